"""The secret store's encryption, integrity checks and overwrite protection."""

from __future__ import annotations

import fcntl
import threading
from pathlib import Path

import pytest

from meshlab.live.secret import Secret
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from support.clock import WAIT_TIMEOUT_S


@pytest.fixture
def store(tmp_path: Path) -> SecretStore:
    return SecretStore(tmp_path / "strongbox.bin", tmp_path / "strongbox.key")


def test_secret_round_trips_and_is_encrypted(store: SecretStore, tmp_path: Path) -> None:
    store.put("root token", Secret("s.canary"))
    assert store.require("root token").reveal() == b"s.canary"
    assert all(b"canary" not in path.read_bytes() for path in tmp_path.iterdir())
    assert {path.stat().st_mode & 0o777 for path in tmp_path.iterdir()} == {0o600}


def test_two_writers_lose_nothing(
    store: SecretStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The second write starts between the first writer's read and write."""
    other = SecretStore(tmp_path / "strongbox.bin", tmp_path / "strongbox.key")
    lock = fcntl.flock
    write = store._write
    waits_or_is_done = threading.Event()

    def put() -> None:
        other.put("second", Secret("x"))
        waits_or_is_done.set()

    second = threading.Thread(target=put)

    def signal_then_lock(file: int, how: int) -> None:
        if threading.current_thread() is second:
            waits_or_is_done.set()
        lock(file, how)

    def race_then_write(content: dict[str, bytes]) -> None:
        second.start()
        assert waits_or_is_done.wait(WAIT_TIMEOUT_S)
        write(content)

    monkeypatch.setattr(fcntl, "flock", signal_then_lock)
    monkeypatch.setattr(store, "_write", race_then_write)
    store.put("first", Secret("x"))
    second.join(WAIT_TIMEOUT_S)
    assert store.names() == ("first", "second")


def test_wrong_key_cannot_decrypt(store: SecretStore, tmp_path: Path) -> None:
    store.put("a", Secret("b"))
    (tmp_path / "strongbox.key").write_bytes(b"x" * 32)
    with pytest.raises(SecretStoreError, match="cannot decrypt"):
        store.get("a")


def test_a_flipped_byte_is_noticed(store: SecretStore, tmp_path: Path) -> None:
    store.put("a", Secret("b"))
    path = tmp_path / "strongbox.bin"
    raw = bytearray(path.read_bytes())
    raw[-3] ^= 1
    path.write_bytes(bytes(raw))
    with pytest.raises(SecretStoreError, match="damaged"):
        store.get("a")


def test_a_key_file_that_others_can_read_is_refused(store: SecretStore, tmp_path: Path) -> None:
    store.put("a", Secret("b"))
    (tmp_path / "strongbox.key").chmod(0o644)
    with pytest.raises(SecretStoreError, match="chmod 600"):
        store.get("a")


def test_a_lost_key_file_is_not_replaced_by_a_new_one(store: SecretStore, tmp_path: Path) -> None:
    store.put("a", Secret("b"))
    (tmp_path / "strongbox.key").unlink()
    with pytest.raises(SecretStoreError, match="is missing"):
        store.put("c", Secret("d"))


def test_existing_secret_is_not_overwritten(store: SecretStore) -> None:
    store.put("unseal keys", Secret("first"))
    with pytest.raises(SecretStoreError, match="refusing to overwrite"):
        store.put("unseal keys", Secret("second"))
    assert store.require("unseal keys").reveal() == b"first"


def test_retired_secrets_are_archived(store: SecretStore) -> None:
    store.put("root token", Secret("old"))
    store.retire(("root token",), 0)
    store.put("root token", Secret("new"))
    assert store.require("retired/0/root token").reveal() == b"old"


def test_passphrase_replaces_key_file(tmp_path: Path) -> None:
    SecretStore(tmp_path / "box", passphrase=Secret("correct horse")).put("a", Secret("b"))
    assert SecretStore(tmp_path / "box", passphrase=Secret("correct horse")).require("a").reveal() == b"b"
    with pytest.raises(SecretStoreError, match="cannot decrypt"):
        SecretStore(tmp_path / "box", passphrase=Secret("wrong")).get("a")


def test_unwritable_store_fails_write_check(store: SecretStore, tmp_path: Path) -> None:
    (tmp_path / "strongbox.bin.new").mkdir()
    with pytest.raises(SecretStoreError, match="cannot be written"):
        store.verify_writable()


def test_write_check_leaves_no_entry(store: SecretStore) -> None:
    store.verify_writable()
    assert store.names() == ()
