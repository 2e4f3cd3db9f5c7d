"""The integrity of encrypted snapshots, and detection of etcd snapshot formats."""

from __future__ import annotations

import hashlib
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from meshlab.live.talos.etcd_database import EtcdBackupStream, InvalidEtcdBackupError
from meshlab.live.target import Target
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore, SnapshotDamaged
from meshlab.provision.state.workspace import Workspace
from support.clock import ManualClock

CHUNKS = [b"canary-in-etcd " * 100, b"", b"the end"]


@pytest.fixture
def snapshot_store(target: Target) -> EncryptedSnapshotStore:
    workspace = Workspace.ensure(target, "hybrid")
    return EncryptedSnapshotStore(workspace, SecretStore.for_workspace(workspace))


def get_snapshot_path(target: Target) -> Path:
    return Workspace.ensure(target, "hybrid").directory / "copies" / "etcd-1"


def test_snapshot_round_trips_and_is_encrypted(
    snapshot_store: EncryptedSnapshotStore, target: Target
) -> None:
    assert snapshot_store.save("etcd-1", iter(CHUNKS)) == len(b"".join(CHUNKS))
    assert b"".join(snapshot_store.read("etcd-1")) == b"".join(CHUNKS)
    assert snapshot_store.names() == ("etcd-1",)
    assert b"canary" not in get_snapshot_path(target).read_bytes()
    assert get_snapshot_path(target).stat().st_mode & 0o777 == 0o600


def test_truncated_or_altered_snapshot_is_rejected(
    snapshot_store: EncryptedSnapshotStore, target: Target
) -> None:
    snapshot_store.save("etcd-1", CHUNKS)
    original = get_snapshot_path(target).read_bytes()
    for damaged in (
        original[:-1],
        original[:-20],
        original[:60],
        original[:40] + b"x" + original[41:],
        original + b"x",
    ):
        get_snapshot_path(target).write_bytes(damaged)
        if damaged.startswith(original):  # bytes after the end marker are ignored
            assert b"".join(snapshot_store.read("etcd-1")) == b"".join(CHUNKS)
            continue
        with pytest.raises(SnapshotDamaged, match="etcd-1 is damaged after chunk"):
            list(snapshot_store.read("etcd-1"))


def test_interrupted_write_leaves_no_snapshot(snapshot_store: EncryptedSnapshotStore) -> None:
    def fail_midstream() -> object:
        yield b"first"
        raise ConnectionError

    with pytest.raises(ConnectionError):
        snapshot_store.save("etcd-1", fail_midstream())  # type: ignore[arg-type]
    assert snapshot_store.names() == ()


DATABASE = bytes(16) + (0xED0CDAED).to_bytes(4, "little") + bytes(4096 - 20)


def inspect_in_chunks(data: bytes, size: int) -> EtcdBackupStream:
    stream = EtcdBackupStream(data[start : start + size] for start in range(0, len(data), size))
    assert b"".join(stream) == data
    return stream


@pytest.mark.parametrize("size", [7, 32, 4096, 5000])
def test_hash_distinguishes_snapshot_from_database(size: int) -> None:
    snapshot = DATABASE + hashlib.sha256(DATABASE).digest()
    assert inspect_in_chunks(snapshot, size).kind == "snapshot"
    assert inspect_in_chunks(DATABASE, size).kind == "database"
    with pytest.raises(InvalidEtcdBackupError, match="hash mismatch"):
        _ = inspect_in_chunks(snapshot[:-1], size).kind
    with pytest.raises(InvalidEtcdBackupError, match="hash mismatch"):
        _ = inspect_in_chunks(DATABASE + bytes(32), size).kind
    with pytest.raises(InvalidEtcdBackupError, match="not an etcd snapshot"):
        _ = inspect_in_chunks(b"apiVersion: v1\n", size).kind


def test_invalid_snapshot_is_not_kept(snapshot_store: EncryptedSnapshotStore) -> None:
    with pytest.raises(InvalidEtcdBackupError):
        snapshot_store.save("etcd-1", CHUNKS, lambda chunks: inspect_in_chunks(b"".join(chunks), 512).kind)
    assert snapshot_store.names() == ()


def test_a_snapshot_never_takes_the_name_of_the_one_before(
    snapshot_store: EncryptedSnapshotStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = ManualClock()
    manual_time = Mock(wraps=time, sleep=clock.sleep, gmtime=lambda: time.gmtime(clock.now()))
    monkeypatch.setattr("meshlab.provision.state.snapshot_store.time", manual_time)
    for _ in range(3):
        snapshot_store.save(f"vault-{snapshot_store.choose_timestamp()}-a538e80f", CHUNKS)
    assert len(snapshot_store.names()) == 3
