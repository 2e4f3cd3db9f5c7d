"""Journal durability, fencing and the runner's lease."""

from __future__ import annotations

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest

from meshlab.live.secret import Secret
from meshlab.provision.state import hung_writer
from meshlab.provision.state import journal as journals
from meshlab.provision.state.journal import Fenced, Journal, JournalDamaged, JournalError, read_record
from meshlab.provision.state.lease import Busy, Lease, is_runner_alive, is_runner_hung
from meshlab.provision.state.records import Outcome, RecordKind, checksum
from meshlab.provision.state.workspace import Workspace
from support.clock import WAIT_TIMEOUT_S, ManualClock
from support.processes import spawn_python


@pytest.fixture
def workspace(tmp_path: Path) -> Workspace:
    return Workspace(tmp_path)


def open_writer(workspace: Workspace) -> Journal:
    journal = Journal(workspace.journal)
    journal.acquire_lease(lambda current_expiry: 0.0)
    return journal


def test_new_journal_can_be_opened_concurrently(tmp_path: Path) -> None:
    def open_journal(path: Path, barrier: threading.Barrier) -> None:
        barrier.wait()
        with Journal(path):
            pass

    with ThreadPoolExecutor(6) as pool:
        for number in range(60):  # about one round in ten hits SQLite's WAL switch race
            barrier = threading.Barrier(6)
            for future in [
                pool.submit(open_journal, tmp_path / f"{number}.sqlite", barrier) for _ in range(6)
            ]:
                future.result()


def test_truncated_wal_loses_only_trailing_rows(workspace: Workspace, tmp_path: Path) -> None:
    with open_writer(workspace) as journal:
        for number in range(8):
            journal.add("r", f"step-{number}", RecordKind.INTENT)
        wal = workspace.journal.with_name("journal.sqlite-wal")
        wal_bytes = wal.read_bytes()
        torn = tmp_path / "torn"
        for cut in (1, 100, 1500, 4000, len(wal_bytes) // 2):
            shutil.rmtree(torn, ignore_errors=True)
            torn.mkdir()
            shutil.copy(workspace.journal, torn / "journal.sqlite")
            (torn / "journal.sqlite-wal").write_bytes(wal_bytes[:-cut])
            with Journal(torn / "journal.sqlite") as recovered:
                recovered.check()
                steps = [record.step for record in recovered.records()]
            assert steps == [f"step-{n}" for n in range(len(steps))]
            assert len(steps) < 8


def test_an_altered_row_is_noticed(workspace: Workspace) -> None:
    with open_writer(workspace) as journal:
        journal.add("r", "vpc", RecordKind.RESULT, data={"vpc_id": "vpc-1"})
    with sqlite3.connect(workspace.journal) as db:
        db.execute('UPDATE records SET data = \'{"vpc_id":"vpc-2"}\'')
    db.close()
    with Journal(workspace.journal) as journal, pytest.raises(JournalDamaged, match="row 1"):
        journal.check()


def test_a_full_disk_is_an_error_before_the_effect(workspace: Workspace) -> None:
    """A child process's file-size limit simulates ENOSPC."""
    code = f"""
import resource, signal, sys
from pathlib import Path
from meshlab.provision.state.journal import Journal, JournalError
from meshlab.provision.state.records import RecordKind
journal = Journal(Path({str(workspace.journal)!r}))
journal.acquire_lease(lambda stands_until: 0.0)
journal.add("r", "first", RecordKind.INTENT)
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
size = Path({str(workspace.journal)!r} + "-wal").stat().st_size
resource.setrlimit(resource.RLIMIT_FSIZE, (size + 100, size + 100))
try:
    for _ in range(3):
        journal.add("r", "second", RecordKind.INTENT, "x" * 5000)
except JournalError as error:
    print(error)
    sys.stdout.flush()
    import os; os._exit(7)
"""
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert process.returncode == 7, process.stderr
    assert "cannot be written" in process.stdout
    with Journal(workspace.journal) as journal:
        journal.check()
        assert [record.step for record in journal.records()] == ["first"]


def test_an_older_runner_is_stopped_by_the_fence(workspace: Workspace) -> None:
    with open_writer(workspace) as older, open_writer(workspace) as newer:
        newer.add("r", "vpc", RecordKind.INTENT)
        with pytest.raises(Fenced, match="another runner"):
            older.add("r", "vpc", RecordKind.INTENT)
        assert len(newer.records()) == 1


def test_hung_writer_is_killed_and_rolled_back(workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journals, "BUSY_TIMEOUT_S", 0.01)
    monkeypatch.setattr(hung_writer, "_SAMPLE_INTERVAL_S", 0)
    code = f"""
import os, signal
from pathlib import Path
from meshlab.provision.state.journal import Journal
journal = Journal(Path({str(workspace.journal)!r}))
with journal._transaction() as db:
    db.execute("DELETE FROM records")
    print("writing", flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
"""
    with open_writer(workspace) as journal:
        journal.add("r", "vpc", RecordKind.INTENT)
        with spawn_python(code) as stopped:
            assert stopped.stdout and stopped.stdout.readline() == "writing\n"

            def kill_and_wait(path: Path) -> bool:
                """The journal's short timeout must not depend on how soon the process ends."""
                return hung_writer.kill_hung_writer(path) and bool(stopped.wait(WAIT_TIMEOUT_S))

            monkeypatch.setattr(journals, "kill_hung_writer", kill_and_wait)
            journal.add("r", "vpc", RecordKind.RESULT)
            assert stopped.wait(WAIT_TIMEOUT_S) == -signal.SIGKILL
        assert [record.kind for record in journal.records()] == [RecordKind.INTENT, RecordKind.RESULT]


def test_two_runners_at_once_are_refused(workspace: Workspace) -> None:
    with Lease(workspace), pytest.raises(Busy, match="attach"), Lease(workspace):
        pass


def test_hung_runner_loses_lease_and_is_fenced(workspace: Workspace) -> None:
    code = f"""
import sys, time
from pathlib import Path
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.journal import Fenced
with Lease(Workspace(Path({str(workspace.directory)!r})), 0.6) as journal:
    print("held", flush=True)
    sys.stdin.readline()
    try:
        journal.add("r", "vpc", RecordKind.INTENT)
    except Fenced:
        print("fenced", flush=True)
"""
    with spawn_python(code) as older:
        assert older.stdin and older.stdout
        assert older.stdout.readline() == "held\n"
        os.kill(older.pid, signal.SIGSTOP)
        with Journal(workspace.journal) as journal:
            deadline = time.monotonic() + WAIT_TIMEOUT_S
            while journal.lease_until > time.monotonic():
                assert time.monotonic() < deadline
                time.sleep(0.05)
        assert is_runner_hung(workspace) and not is_runner_alive(workspace)
        with Lease(workspace) as newer:
            newer.add("r", "vpc", RecordKind.INTENT)
            os.kill(older.pid, signal.SIGCONT)
            older.stdin.write("\n")
            older.stdin.flush()
            assert older.stdout.readline() == "fenced\n"
            older.wait(WAIT_TIMEOUT_S)
            assert is_runner_alive(workspace), (
                "the newer one holds the lock, and the older one's end changes nothing"
            )
            with pytest.raises(Busy), Lease(workspace):
                pass


def test_half_expired_lease_is_renewed_before_request(workspace: Workspace) -> None:
    clock = ManualClock()
    lease = Lease(workspace, lease_s=1000.0, clock=clock.now)
    with lease as journal:
        lease.ensure_held()
        first = journal.lease_until
        clock.sleep(501.0)
        lease.ensure_held()
        assert journal.lease_until == first + 501.0


def test_replaced_runner_cannot_send_requests(workspace: Workspace) -> None:
    clock = ManualClock()
    older = Lease(workspace, lease_s=1000.0, clock=clock.now)
    with older:
        clock.sleep(1001.0)
        with Lease(workspace, lease_s=1000.0, clock=clock.now):
            with pytest.raises(Fenced, match="taken over"):
                older.ensure_held()
            assert is_runner_alive(workspace, clock.now)


def test_wall_clock_change_does_not_expire_lease(workspace: Workspace) -> None:
    code = f"""
import time
time.time = lambda: 4e9
from pathlib import Path
from meshlab.provision.state.lease import Busy, Lease, is_runner_alive
from meshlab.provision.state.workspace import Workspace
workspace = Workspace(Path({str(workspace.directory)!r}))
try:
    with Lease(workspace):
        print("took over")
except Busy:
    print("busy", is_runner_alive(workspace))
"""
    with Lease(workspace, lease_s=WAIT_TIMEOUT_S):
        process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert process.stdout == "busy True\n"


def test_superseded_run_cannot_continue(workspace: Workspace) -> None:
    with open_writer(workspace) as hanging, Journal(workspace.journal) as viewer:
        viewer.begin("r", "hash", "bring-up", 0)
        viewer.supersede("r", "given up by a person")
        with pytest.raises(Fenced):
            hanging.add("r", "vpc", RecordKind.INTENT)


def test_a_killed_runner_leaves_no_stale_lock(workspace: Workspace) -> None:
    code = f"""
import time
from pathlib import Path
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.workspace import Workspace
with Lease(Workspace(Path({str(workspace.directory)!r})), 60):
    print("held", flush=True)
    time.sleep(60)
"""
    with spawn_python(code) as runner:
        assert runner.stdout and runner.stdout.readline() == "held\n"
        runner.kill()
    with Lease(workspace) as journal:
        journal.add("r", "vpc", RecordKind.INTENT)


def test_a_secret_cannot_be_journalled(workspace: Workspace) -> None:
    with open_writer(workspace) as journal:
        with pytest.raises(TypeError):
            journal.add("r", "init", RecordKind.RESULT, data={"root_token": Secret("s.123")})
        assert journal.records() == []


def test_step_history_resets_after_destroy(workspace: Workspace) -> None:
    with open_writer(workspace) as journal:
        journal.add("r", "talos/bootstrap", RecordKind.RESULT)
        assert journal.read_step_history("talos/bootstrap")
        journal.end_generation()
        assert not journal.read_step_history("talos/bootstrap")


def test_missing_directory_is_a_clear_error(tmp_path: Path) -> None:
    with pytest.raises(JournalError, match="cannot be opened"):
        Journal(tmp_path / "missing" / "journal.sqlite")


CHANGES: dict[str, Callable[[Journal], object]] = {
    "a run is begun": lambda journal: journal.begin("second", "hash", "bring-up", 1),
    "a run ends": lambda journal: journal.set_outcome("r", Outcome.DONE),
    "a run is given up": lambda journal: journal.supersede("r", "by ann"),
    "an approval is given": lambda journal: journal.add_approval("other", "hash", "apply", "ann", 4e9),
    "an approval is used": lambda journal: journal.use_approval("nonce", "hash", "override", "r"),
    "a row is added": lambda journal: journal.add("r", "a", RecordKind.INTENT),
    "a life ends": lambda journal: journal.end_generation(),
    "an older journal is taken over": lambda journal: journal.import_records([], 3),
}


@pytest.fixture
def active_journal(workspace: Workspace) -> Iterator[Journal]:
    with open_writer(workspace) as journal:
        journal.add_approval("nonce", "hash", "override", "ann", 4e9)
        journal.begin("r", "hash", "bring-up", 0)
        yield journal


@pytest.mark.parametrize("change", CHANGES)
def test_every_change_extends_hash_chain(active_journal: Journal, change: str) -> None:
    before = active_journal.check()
    CHANGES[change](active_journal)
    assert active_journal.check(before) != before


@pytest.mark.parametrize("change", ["a run ends", "a row is added", "a life ends"])
def test_superseded_runner_cannot_write(active_journal: Journal, change: str) -> None:
    active_journal.supersede("r", "by ann")
    with pytest.raises(Fenced):
        CHANGES[change](active_journal)
    assert (active_journal.runs()[0].outcome, active_journal.records(), active_journal.read_generation()) == (
        Outcome.SUPERSEDED,
        [],
        0,
    )


def test_override_applies_to_one_run_only(active_journal: Journal) -> None:
    assert not active_journal.has_override("hash", "r")
    assert [active_journal.use_approval("nonce", "hash", "override", run) for run in ("r", "s")] == [
        True,
        False,
    ]
    assert (active_journal.has_override("hash", "r"), active_journal.has_override("hash", "s")) == (
        True,
        False,
    )


def test_hold_records_user_until_released(active_journal: Journal) -> None:
    active_journal.hold(True, "ann")
    assert (active_journal.held, active_journal.held_by) == (True, "ann")
    active_journal.hold(False, "ben")
    assert (active_journal.held, active_journal.held_by) == (False, "")


def test_imported_records_reserve_run_serials(active_journal: Journal, tmp_path: Path) -> None:
    row = active_journal.add("bring-up-0-4-0123456789ab", "a", RecordKind.RESULT)
    with Journal(tmp_path / "new.sqlite") as new:
        new.import_records([row], 0)
        assert (new.records(), new.read_step_history("a"), new.read_step_history("b"), new.next_serial()) == (
            [row],
            [row],
            [],
            5,
        )


def test_file_mode_pragmas_and_read_only_open(active_journal: Journal, tmp_path: Path) -> None:
    assert active_journal.path.stat().st_mode & 0o777 == 0o600
    pragmas = ("journal_mode", "synchronous", "fullfsync")
    assert [active_journal._query(f"PRAGMA {name}", ())[0][0] for name in pragmas] == ["wal", 2, 1]
    with pytest.raises(JournalError, match="does not exist"):
        Journal(tmp_path / "none.sqlite", read_only=True)


def test_invalid_row_with_valid_checksum_is_damage() -> None:
    values = ("r", "a", "nonsense", 0, 0, "", "", "", 1.0, 0, "", "{}")
    with pytest.raises(JournalDamaged, match=r"row 7 of the journal is invalid.*`meshlab journal repair`"):
        read_record((7, *values, checksum(*values[:8], repr(values[8]), *values[9:])))


@pytest.mark.parametrize(("code", "tries"), [(sqlite3.SQLITE_BUSY, 2), (sqlite3.SQLITE_IOERR, 1)])
def test_wal_switch_is_retried_only_when_busy(code: int, tries: int) -> None:
    error = sqlite3.OperationalError()
    error.sqlite_errorcode = code
    db = Mock(execute=Mock(side_effect=[error, None]))
    with suppress(sqlite3.OperationalError):
        journals._enable_wal(db)
    assert db.execute.call_count == tries
