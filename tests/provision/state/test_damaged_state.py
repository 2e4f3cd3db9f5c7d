"""A damaged journal or secret store produces a clear error."""

from __future__ import annotations

import os
import sqlite3
from pathlib import Path

import psutil
import pytest

from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import InputError
from meshlab.provision.state.journal import Journal, JournalDamaged, JournalError
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.workspace import Workspace


@pytest.mark.parametrize("size_bytes", [0, 10, 20, 36, 40, 63])
def test_truncated_secret_store_is_reported(size_bytes: int, tmp_path: Path) -> None:
    store = SecretStore(tmp_path / "strongbox.bin", tmp_path / "strongbox.key")
    store.put("a", Secret(b"x"))
    (tmp_path / "strongbox.bin").write_bytes((tmp_path / "strongbox.bin").read_bytes()[:size_bytes])
    with pytest.raises(SecretStoreError, match=r"truncated|not a secret store|cannot decrypt"):
        store.names()


def test_named_pipe_as_store_or_key_does_not_block(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "strongbox.bin", 0o600)
    with pytest.raises(SecretStoreError, match="named pipe"):
        SecretStore(tmp_path / "strongbox.bin", tmp_path / "strongbox.key").names()
    (tmp_path / "strongbox.bin").unlink()
    os.mkfifo(tmp_path / "strongbox.key", 0o600)
    with pytest.raises(SecretStoreError, match="not a regular file"):
        SecretStore(tmp_path / "strongbox.bin", tmp_path / "strongbox.key").put("a", Secret(b"x"))


@pytest.mark.parametrize(
    ("name", "value"), [("life", "many"), ("life", "9" * 30), ("lease", "[" * 9_000), ("lease", "{}")]
)
def test_invalid_state_value_is_reported_as_damage(name: str, value: str, tmp_path: Path) -> None:
    with Journal(tmp_path / "journal.sqlite") as journal:
        with journal._transaction() as db:
            journal._write_state(db, name, value)
        with pytest.raises(JournalDamaged, match=f"invalid {name}"):
            journal.read_generation() if name == "life" else journal.lease_until


def test_unknown_outcome_is_reported_as_damage(tmp_path: Path) -> None:
    path = tmp_path / "journal.sqlite"
    with Journal(path) as journal:
        journal.begin("run", "hash", "bring-up", 1)
    with sqlite3.connect(path) as database:
        database.execute("UPDATE runs SET outcome = 'splendid'")
    database.close()
    with Journal(path, read_only=True) as journal, pytest.raises(JournalDamaged, match="splendid"):
        journal.runs()


def test_named_pipe_as_journal_is_rejected(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "journal.sqlite")
    with pytest.raises(JournalError, match="not a regular file"):
        Journal(tmp_path / "journal.sqlite")


def test_uncreatable_state_directory_is_reported(tmp_path: Path) -> None:
    for directory in (Path("/dev/null/state"), tmp_path / ("x" * 300)):
        with pytest.raises(InputError, match="cannot be made"):
            Workspace.ensure(Target.for_loopback(directory), "small")


def test_failed_open_leaks_no_file_handle(tmp_path):
    path = tmp_path / "journal.sqlite"
    path.write_bytes(b"not a database" * 100)
    with pytest.raises(JournalDamaged) as caught:
        Journal(path)
    assert caught.value.__traceback__  # keeps the half-built journal alive, as a notebook does
    assert str(path) not in [file.path for file in psutil.Process().open_files()]
