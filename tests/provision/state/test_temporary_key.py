"""A key that earlier releases' tests put in a temporary folder is moved without risk of loss."""

from __future__ import annotations

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path

import pytest

from meshlab.base.folders import durable
from meshlab.commands.bringup.credentials import restore
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.model.spec import data_file
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.workspace import Workspace
from support.another_user import NOBODY, needs_root

SECRET = Secret(b"unseal share")


class AffectedCluster:
    """A live cluster whose store was created while its pointer named the temporary folder."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setenv("MESHLAB_STATE", str(folder / "state"))
        monkeypatch.setenv("MESHLAB_KEYS", str(folder / "meshlab-test-keys"))
        self.workspace = Workspace.ensure(Target.live(), "hybrid")
        SecretStore.for_workspace(self.workspace).put("share", SECRET)
        monkeypatch.setenv("MESHLAB_KEYS", str(folder / "keys"))
        self.source = self.workspace.secret_store_key
        self.destination = folder / "keys" / self.source.name
        self.key = self.source.read_bytes()

    def can_decrypt(self) -> bool:
        return SecretStore.for_workspace(self.workspace).require("share") == SECRET

    def assert_moved(self) -> None:
        assert self.workspace.secret_store_key == self.destination
        assert self.destination.read_bytes() == self.key
        assert self.destination.stat().st_mode & 0o777 == 0o600

    def assert_not_moved(self) -> None:
        assert self.workspace.secret_store_key == self.source
        assert self.source.read_bytes() == self.key

    def assert_refused(self, reason: str) -> None:
        with pytest.raises(SecretStoreError, match=reason) as caught:
            SecretStore.for_workspace(self.workspace).put("other", SECRET)
        assert str(self.source) in str(caught.value)
        assert self.workspace.secret_store_key == self.source
        assert not self.destination.parent.exists()


@pytest.fixture
def affected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AffectedCluster:
    return AffectedCluster(tmp_path, monkeypatch)


def test_the_first_read_moves_the_key(affected: AffectedCluster, caplog: pytest.LogCaptureFixture) -> None:
    opened_earlier = SecretStore(affected.workspace.secret_store, affected.source)
    other_key = affected.source.with_name("other.key")
    other_key.touch()
    assert affected.can_decrypt()
    affected.assert_moved()
    assert list(affected.source.parent.iterdir()) == [other_key]
    assert opened_earlier.require("share") == SECRET
    [notice] = caplog.messages
    assert str(affected.destination) in notice


def test_concurrent_readers_agree(affected: AffectedCluster) -> None:
    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(AffectedCluster.can_decrypt, [affected] * 8))
    affected.assert_moved()
    assert list(affected.destination.parent.iterdir()) == [affected.destination]


class Crash(BaseException):
    """Interrupts the move without being handled as an error."""


def crash_during_move(affected: AffectedCluster, at_sync: int) -> bool:
    calls = count()

    def sync(descriptor: int) -> None:
        if next(calls) == at_sync:
            raise Crash

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(durable, "_sync", sync)
        try:
            affected.can_decrypt()
        except Crash:
            return True
    return False


def test_the_original_outlives_every_sync(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in count():
        affected = AffectedCluster(tmp_path / str(number), monkeypatch)
        if not crash_during_move(affected, number):
            break
        assert (
            affected.source.read_bytes() == affected.workspace.secret_store_key.read_bytes() == affected.key
        )
        assert affected.can_decrypt()
        affected.assert_moved()
    assert number >= 4  # the content and the name of both the key and the pointer


def test_an_active_runner_keeps_the_original(affected: AffectedCluster) -> None:
    with Lease(affected.workspace):
        assert affected.can_decrypt()
        affected.assert_not_moved()
    shutil.rmtree(affected.source.parent)
    assert affected.can_decrypt()
    affected.assert_moved()


@pytest.mark.parametrize("obstacle", ["no folder", "other key", "link to the source", "corrupt write"])
def test_without_a_verified_copy_the_original_is_used(
    affected: AffectedCluster,
    obstacle: str,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    if obstacle == "no folder":
        affected.destination.parent.touch()
    elif obstacle == "corrupt write":
        monkeypatch.setattr(durable, "write_durably", lambda path, data: path.write_bytes(bytes(32)))
    elif obstacle == "other key":
        affected.destination.parent.mkdir()
        affected.destination.write_bytes(bytes(32))
    else:
        affected.destination.parent.mkdir()
        affected.destination.symlink_to(affected.source)
    assert affected.can_decrypt() and affected.can_decrypt()
    affected.assert_not_moved()
    [warning] = caplog.messages
    assert "MESHLAB_KEYS" in warning


def test_symlinked_key_folder_keeps_key(affected: AffectedCluster) -> None:
    affected.destination.parent.symlink_to(affected.source.parent)
    assert affected.can_decrypt()
    affected.assert_not_moved()


@pytest.mark.parametrize("content", [b"", b"short", bytes(32), bytes(64)], ids=len)
def test_a_wrong_key_is_left_alone(affected: AffectedCluster, content: bytes) -> None:
    affected.source.write_bytes(content)
    affected.assert_refused("does not decrypt")
    assert affected.source.read_bytes() == content


@pytest.mark.parametrize("part", ["folder", "file"])
@pytest.mark.parametrize("fault", [pytest.param("foreign", marks=needs_root), "writable", "link"])
def test_untrusted_key_must_be_copied_by_user(
    affected: AffectedCluster, part: str, fault: str, tmp_path: Path
) -> None:
    path = affected.source if part == "file" else affected.source.parent
    if fault == "foreign":
        os.chown(path, NOBODY, NOBODY)
    elif fault == "writable":
        path.chmod(0o777)
    else:
        path.symlink_to(path.rename(tmp_path / "elsewhere"))
    affected.assert_refused("not trusted")

    affected.destination.parent.mkdir()
    durable.write_durably(affected.destination, affected.key)
    assert affected.can_decrypt()
    affected.assert_moved()
    assert affected.source.exists()


def test_a_lost_key_is_reported_and_a_backup_recovers(affected: AffectedCluster, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    passphrase = tmp_path / "passphrase"
    passphrase.write_text("five plain words in line")
    SecretStore(backup, passphrase=Secret(passphrase.read_text())).put("share", SECRET)
    shutil.rmtree(affected.source.parent)
    affected.assert_refused("is missing.*meshlab restore")

    affected.workspace.secret_store.rename(tmp_path / "unreadable")
    restore(data_file("reference.yaml"), backup, "live", passphrase_file=passphrase)
    assert affected.can_decrypt()
    assert not affected.source.parent.exists()


@pytest.mark.parametrize("cleaned", [True, False])
def test_a_pointer_without_a_store_is_harmless(
    affected: AffectedCluster, cleaned: bool, caplog: pytest.LogCaptureFixture
) -> None:
    affected.workspace.secret_store.unlink()
    if cleaned:
        shutil.rmtree(affected.source.parent)
    store = SecretStore.for_workspace(affected.workspace)
    assert store.names() == ()
    assert not affected.destination.parent.exists()

    store.put("share", SECRET)
    assert affected.can_decrypt()
    assert affected.workspace.secret_store_key == affected.destination
    assert affected.destination.read_bytes() != affected.key
    assert affected.source.exists() is not cleaned
    assert not caplog.messages


@pytest.mark.parametrize("text", ["{}\n", "\ufeff{}\r\n"])
def test_a_pointer_saved_by_an_editor_is_read(affected: AffectedCluster, text: str) -> None:
    (affected.workspace.directory / "strongbox.key-at").write_bytes(text.format(affected.source).encode())
    assert affected.can_decrypt()


@pytest.mark.parametrize("content", [b"", b"\0\xff", b"/one\n/two"])
def test_a_damaged_pointer_is_named(affected: AffectedCluster, content: bytes) -> None:
    (affected.workspace.directory / "strongbox.key-at").write_bytes(content)
    with pytest.raises(InputError, match=r"strongbox\.key-at"):
        affected.can_decrypt()
