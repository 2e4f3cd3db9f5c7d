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
from meshlab.provision.state import journal as journals
from meshlab.provision.state.journal import Fenced, Journal, JournalDamaged, JournalError, read_record
from meshlab.provision.state.lease import Busy, Lease, runner_alive, runner_hangs
from meshlab.provision.state.records import Kind, Outcome, checksum
from meshlab.provision.state.workspace import Workspace
from support.clock import PATIENCE_S, HandClock
from support.processes import running


@pytest.fixture
def workspace(tmp_path: Path) -> Workspace:
    return Workspace(tmp_path)


def writer(workspace: Workspace) -> Journal:
    journal = Journal(workspace.journal)
    journal.seize(lambda current_expiry: 0.0)
    return journal


def test_a_new_journal_can_be_opened_by_many_at_once(tmp_path: Path) -> None:
    def open_journal(path: Path, together: threading.Barrier) -> None:
        together.wait()
        with Journal(path):
            pass

    with ThreadPoolExecutor(6) as pool:
        for number in range(60):  # about one round in ten hits SQLite's WAL switch race
            barrier = threading.Barrier(6)
            for future in [
                pool.submit(open_journal, tmp_path / f"{number}.sqlite", barrier) for _ in range(6)
            ]:
                future.result()


def test_a_torn_tail_loses_only_the_rows_that_were_never_acknowledged(
    workspace: Workspace, tmp_path: Path
) -> None:
    with writer(workspace) as journal:
        for number in range(8):
            journal.add("r", f"step-{number}", Kind.INTENT)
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
    with writer(workspace) as journal:
        journal.add("r", "vpc", Kind.RESULT, data={"vpc_id": "vpc-1"})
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
from meshlab.provision.state.records import Kind
journal = Journal(Path({str(workspace.journal)!r}))
journal.seize(lambda stands_until: 0.0)
journal.add("r", "first", Kind.INTENT)
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
size = Path({str(workspace.journal)!r} + "-wal").stat().st_size
resource.setrlimit(resource.RLIMIT_FSIZE, (size + 100, size + 100))
try:
    for _ in range(3):
        journal.add("r", "second", Kind.INTENT, "x" * 5000)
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
    with writer(workspace) as older, writer(workspace) as newer:
        newer.add("r", "vpc", Kind.INTENT)
        with pytest.raises(Fenced, match="another runner"):
            older.add("r", "vpc", Kind.INTENT)
        assert len(newer.records()) == 1


def test_who_stopped_in_the_middle_of_writing_holds_nobody_up(workspace: Workspace) -> None:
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
    with writer(workspace) as journal:
        journal.add("r", "vpc", Kind.INTENT)
        with running(code) as stopped:
            assert stopped.stdout and stopped.stdout.readline() == "writing\n"
            journal.add("r", "vpc", Kind.RESULT)
            assert stopped.wait(PATIENCE_S) == -signal.SIGKILL
        assert [record.kind for record in journal.records()] == [Kind.INTENT, Kind.RESULT]


def test_two_runners_at_once_are_refused(workspace: Workspace) -> None:
    with Lease(workspace), pytest.raises(Busy, match="attach"), Lease(workspace):
        pass


def test_a_runner_that_hangs_loses_its_lease_and_then_its_right_to_write(workspace: Workspace) -> None:
    code = f"""
import sys, time
from pathlib import Path
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.state.records import Kind
from meshlab.provision.state.journal import Fenced
with Lease(Workspace(Path({str(workspace.directory)!r})), 0.6) as journal:
    print("held", flush=True)
    sys.stdin.readline()
    try:
        journal.add("r", "vpc", Kind.INTENT)
    except Fenced:
        print("fenced", flush=True)
"""
    with running(code) as older:
        assert older.stdin and older.stdout
        assert older.stdout.readline() == "held\n"
        os.kill(older.pid, signal.SIGSTOP)
        with Journal(workspace.journal) as journal:
            deadline = time.monotonic() + PATIENCE_S
            while journal.lease_until > time.monotonic():
                assert time.monotonic() < deadline
                time.sleep(0.05)
        assert runner_hangs(workspace) and not runner_alive(workspace)
        with Lease(workspace) as newer:
            newer.add("r", "vpc", Kind.INTENT)
            os.kill(older.pid, signal.SIGCONT)
            older.stdin.write("\n")
            older.stdin.flush()
            assert older.stdout.readline() == "fenced\n"
            older.wait(PATIENCE_S)
            assert runner_alive(workspace), (
                "the newer one holds the lock, and the older one's end changes nothing"
            )
            with pytest.raises(Busy), Lease(workspace):
                pass


def test_no_request_goes_out_on_what_is_left_of_a_lease(workspace: Workspace) -> None:
    clock = HandClock()
    lease = Lease(workspace, lease_s=1000.0, clock=clock.now)
    with lease as journal:
        lease.insist()
        first = journal.lease_until
        clock.sleep(501.0)
        lease.insist()
        assert journal.lease_until == first + 501.0


def test_a_runner_that_was_replaced_may_send_nothing(workspace: Workspace) -> None:
    clock = HandClock()
    older = Lease(workspace, lease_s=1000.0, clock=clock.now)
    with older:
        clock.sleep(1001.0)
        with Lease(workspace, lease_s=1000.0, clock=clock.now):
            with pytest.raises(Fenced, match="taken over"):
                older.insist()
            assert runner_alive(workspace, clock.now)


def test_a_change_of_the_date_ends_no_lease(workspace: Workspace) -> None:
    code = f"""
import time
time.time = lambda: 4e9
from pathlib import Path
from meshlab.provision.state.lease import Busy, Lease, runner_alive
from meshlab.provision.state.workspace import Workspace
workspace = Workspace(Path({str(workspace.directory)!r}))
try:
    with Lease(workspace):
        print("took over")
except Busy:
    print("busy", runner_alive(workspace))
"""
    with Lease(workspace, lease_s=PATIENCE_S):
        process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert process.stdout == "busy True\n"


def test_a_run_that_was_given_up_is_not_gone_on_with(workspace: Workspace) -> None:
    with writer(workspace) as hanging, Journal(workspace.journal) as viewer:
        viewer.begin("r", "hash", "bring-up", 0)
        viewer.supersede("r", "given up by a person")
        with pytest.raises(Fenced):
            hanging.add("r", "vpc", Kind.INTENT)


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
    with running(code) as runner:
        assert runner.stdout and runner.stdout.readline() == "held\n"
        runner.kill()
    with Lease(workspace) as journal:
        journal.add("r", "vpc", Kind.INTENT)


def test_a_secret_cannot_be_journalled(workspace: Workspace) -> None:
    with writer(workspace) as journal:
        with pytest.raises(TypeError):
            journal.add("r", "init", Kind.RESULT, data={"root_token": Secret("s.123")})
        assert journal.records() == []


def test_what_was_irreversible_in_one_life_does_not_bind_the_next(workspace: Workspace) -> None:
    with writer(workspace) as journal:
        journal.add("r", "talos/bootstrap", Kind.RESULT)
        assert journal.ever("talos/bootstrap")
        journal.end_life()
        assert not journal.ever("talos/bootstrap")


def test_a_directory_that_cannot_be_written_is_a_clear_error(tmp_path: Path) -> None:
    with pytest.raises(JournalError, match="cannot be opened"):
        Journal(tmp_path / "missing" / "journal.sqlite")


CHANGES: dict[str, Callable[[Journal], object]] = {
    "a run is begun": lambda journal: journal.begin("second", "hash", "bring-up", 1),
    "a run ends": lambda journal: journal.set_outcome("r", Outcome.DONE),
    "a run is given up": lambda journal: journal.supersede("r", "by ann"),
    "an approval is given": lambda journal: journal.enter_approval("other", "hash", "apply", "ann", 4e9),
    "an approval is used": lambda journal: journal.use_approval("nonce", "hash", "override", "r"),
    "a row is added": lambda journal: journal.add("r", "a", Kind.INTENT),
    "a life ends": lambda journal: journal.end_life(),
    "an older journal is taken over": lambda journal: journal.begin_with([], 3),
}


@pytest.fixture
def begun(workspace: Workspace) -> Iterator[Journal]:
    with writer(workspace) as journal:
        journal.enter_approval("nonce", "hash", "override", "ann", 4e9)
        journal.begin("r", "hash", "bring-up", 0)
        yield journal


@pytest.mark.parametrize("change", CHANGES)
def test_each_change_is_a_link_of_the_chain_at_once(begun: Journal, change: str) -> None:
    before = begun.check()
    CHANGES[change](begun)
    assert begun.check(before) != before


@pytest.mark.parametrize("change", ["a run ends", "a row is added", "a life ends"])
def test_who_carried_a_run_that_was_given_up_changes_nothing_more(begun: Journal, change: str) -> None:
    begun.supersede("r", "by ann")
    with pytest.raises(Fenced):
        CHANGES[change](begun)
    assert (begun.runs()[0].outcome, begun.records(), begun.life()) == (Outcome.SUPERSEDED, [], 0)


def test_an_override_counts_for_its_run_once_it_was_used_and_it_is_used_once(begun: Journal) -> None:
    assert not begun.overrides("hash", "r")
    assert [begun.use_approval("nonce", "hash", "override", run) for run in ("r", "s")] == [True, False]
    assert (begun.overrides("hash", "r"), begun.overrides("hash", "s")) == (True, False)


def test_who_holds_a_run_is_known_until_it_is_let_go(begun: Journal) -> None:
    begun.hold(True, "ann")
    assert (begun.held, begun.held_by) == (True, "ann")
    begun.hold(False, "ben")
    assert (begun.held, begun.held_by) == (False, "")


def test_what_is_left_of_an_older_journal_is_kept_and_no_name_of_a_run_comes_again(
    begun: Journal, tmp_path: Path
) -> None:
    row = begun.add("bring-up-0-4-0123456789ab", "a", Kind.RESULT)
    with Journal(tmp_path / "new.sqlite") as new:
        new.begin_with([row], 0)
        assert (new.records(), new.ever("a"), new.ever("b"), new.next_serial()) == ([row], [row], [], 5)


def test_a_journal_is_its_owners_alone_waits_for_the_disk_and_is_not_made_by_who_only_reads(
    begun: Journal, tmp_path: Path
) -> None:
    assert begun.path.stat().st_mode & 0o777 == 0o600
    pragmas = ("journal_mode", "synchronous", "fullfsync")
    assert [begun._rows(f"PRAGMA {name}", ())[0][0] for name in pragmas] == ["wal", 2, 1]
    with pytest.raises(JournalError, match="does not exist"):
        Journal(tmp_path / "none.sqlite", read_only=True)


def test_a_row_whose_checksum_fits_and_that_is_none_is_called_damaged() -> None:
    values = ("r", "a", "nonsense", 0, 0, "", "", "", 1.0, 0, "", "{}")
    with pytest.raises(JournalDamaged, match=r"row 7 of the journal is invalid.*`meshlab journal repair`"):
        read_record((7, *values, checksum(*values[:8], repr(values[8]), *values[9:])))


@pytest.mark.parametrize(("code", "tries"), [(sqlite3.SQLITE_BUSY, 2), (sqlite3.SQLITE_IOERR, 1)])
def test_only_a_journal_that_is_busy_is_opened_once_more(code: int, tries: int) -> None:
    error = sqlite3.OperationalError()
    error.sqlite_errorcode = code
    db = Mock(execute=Mock(side_effect=[error, None]))
    with suppress(sqlite3.OperationalError):
        journals._write_ahead(db)
    assert db.execute.call_count == tries
