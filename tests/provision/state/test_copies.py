"""The integrity of encrypted snapshots, and detection of etcd snapshot formats."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from meshlab.live.talos.etcd_database import Examined, NotEtcd
from meshlab.live.target import Target
from meshlab.provision.state.copies import Copies, CopyDamaged
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace

PIECES = [b"canary-in-etcd " * 100, b"", b"the end"]


@pytest.fixture
def copies(target: Target) -> Copies:
    workspace = Workspace.of(target, "hybrid")
    return Copies(workspace, Strongbox.of(workspace))


def file_of(target: Target) -> Path:
    return Workspace.of(target, "hybrid").directory / "copies" / "etcd-1"


def test_a_copy_comes_back_as_it_was_and_shows_nothing_on_the_disk(copies: Copies, target: Target) -> None:
    assert copies.keep("etcd-1", iter(PIECES)) == len(b"".join(PIECES))
    assert b"".join(copies.read("etcd-1")) == b"".join(PIECES)
    assert copies.names() == ("etcd-1",)
    assert b"canary" not in file_of(target).read_bytes()
    assert file_of(target).stat().st_mode & 0o777 == 0o600


def test_a_copy_that_was_cut_off_or_altered_does_not_open(copies: Copies, target: Target) -> None:
    copies.keep("etcd-1", PIECES)
    original = file_of(target).read_bytes()
    for damaged in (
        original[:-1],
        original[:-20],
        original[:60],
        original[:40] + b"x" + original[41:],
        original + b"x",
    ):
        file_of(target).write_bytes(damaged)
        if damaged.startswith(original):  # bytes after the end marker are ignored
            assert b"".join(copies.read("etcd-1")) == b"".join(PIECES)
            continue
        with pytest.raises(CopyDamaged, match="etcd-1 is damaged after chunk"):
            list(copies.read("etcd-1"))


def test_a_copy_that_could_not_be_written_to_its_end_is_none(copies: Copies) -> None:
    def fail_midstream() -> object:
        yield b"first"
        raise ConnectionError

    with pytest.raises(ConnectionError):
        copies.keep("etcd-1", fail_midstream())  # type: ignore[arg-type]
    assert copies.names() == ()


DATABASE = bytes(16) + (0xED0CDAED).to_bytes(4, "little") + bytes(4096 - 20)


def passed(data: bytes, size: int) -> Examined:
    stream = Examined(data[start : start + size] for start in range(0, len(data), size))
    assert b"".join(stream) == data
    return stream


@pytest.mark.parametrize("size", [7, 32, 4096, 5000])
def test_a_snapshot_is_told_from_a_bare_database_by_its_hash(size: int) -> None:
    snapshot = DATABASE + hashlib.sha256(DATABASE).digest()
    assert passed(snapshot, size).kind == "snapshot"
    assert passed(DATABASE, size).kind == "database"
    with pytest.raises(NotEtcd, match="hash mismatch"):
        _ = passed(snapshot[:-1], size).kind
    with pytest.raises(NotEtcd, match="hash mismatch"):
        _ = passed(DATABASE + bytes(32), size).kind
    with pytest.raises(NotEtcd, match="not an etcd snapshot"):
        _ = passed(b"apiVersion: v1\n", size).kind
