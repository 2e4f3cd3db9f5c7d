"""The write-ahead journal of a cluster's runs.

A step's intent is made durable before its API call, and its result afterwards. Storage is SQLite in WAL mode
with synchronous=FULL. In the schema, `life` is the cluster's generation (its number of complete destroys), and
`fence` is the fencing token that stops a replaced runner from writing. Changes to records, runs, approvals and those
two counters also add a link to a hash chain, which reveals edits from outside meshlab.
"""

import json
import re
import sqlite3
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from meshlab.base.formats import VERSIONS, check_format
from meshlab.model import LiveError
from meshlab.provision.plan.outcome import Result
from meshlab.provision.state import hash_chain
from meshlab.provision.state.hung_writer import kill_hung_writer, mark_if_protected
from meshlab.provision.state.records import COMPLETION_KINDS, Outcome, Record, RecordKind, checksum, dumps

BUSY_TIMEOUT_S = 10.0
"""How long to wait for another writer. A healthy write takes less than a hundredth of this."""
_SCHEMA = """
CREATE TABLE IF NOT EXISTS records (
    seq INTEGER PRIMARY KEY AUTOINCREMENT, run TEXT NOT NULL, step TEXT NOT NULL, kind TEXT NOT NULL,
    attempt INTEGER NOT NULL, life INTEGER NOT NULL, token TEXT NOT NULL, natural_key TEXT NOT NULL,
    request_id TEXT NOT NULL, time REAL NOT NULL, fence INTEGER NOT NULL, text TEXT NOT NULL, data TEXT NOT NULL,
    digest TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS records_by_step ON records (step, kind);
CREATE TABLE IF NOT EXISTS runs (
    run TEXT PRIMARY KEY, plan_hash TEXT NOT NULL, purpose TEXT NOT NULL, serial INTEGER NOT NULL,
    outcome TEXT NOT NULL, started REAL NOT NULL, finished REAL, text TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS approvals (
    nonce TEXT PRIMARY KEY, plan_hash TEXT NOT NULL, purpose TEXT NOT NULL, person TEXT NOT NULL,
    given REAL NOT NULL, expires REAL NOT NULL, used_by TEXT);
CREATE TABLE IF NOT EXISTS state (name TEXT PRIMARY KEY, value TEXT NOT NULL);
"""


COLUMNS = (
    "seq, run, step, kind, attempt, life, token, natural_key, request_id, time, fence, text, data, digest"
)
"""The columns of the records table, in the order of the fields of `Record`, and then their checksum."""


_SERIAL_PATTERN = re.compile(r"-(\d+)-[0-9a-f]{12}$")
"""Extracts the serial number from a run id (`Plan.run`)."""


class JournalError(LiveError):
    """The journal cannot be read or written, so the live systems must not be changed."""


class JournalDamaged(JournalError):
    """The journal is corrupt or was modified outside meshlab."""

    def __init__(self, message: str) -> None:
        super().__init__(f"{message}; run `meshlab journal repair` to keep the intact records")


class Fenced(LiveError):
    """Another runner has taken over: this one must not act any more."""


@dataclass(frozen=True)
class JournalRun:
    """A row of the runs table."""

    run: str
    plan_hash: str
    purpose: str
    serial: int
    outcome: Outcome
    started: float
    finished: float | None
    text: str
    """The reason for the outcome, if the run is not done."""


class Journal:
    """The durable log of a cluster's runs. Records are append-only, and each append checks the fencing token.

    Parameters
    ----------
    path
        The SQLite file. It is created if missing, unless `read_only`.
    fence
        This writer's fencing token (see `lease`). Viewers use 0 and write only approvals and the hold flag.
    clock
        Returns Unix time.
    prepare
        Creates the file's directory. With it, a missing journal reads as empty and is created at the first write.
    """

    def __init__(
        self,
        path: Path,
        *,
        fence: int = 0,
        clock: Callable[[], float] = time.time,
        read_only: bool = False,
        prepare: Callable[[], None] | None = None,
    ) -> None:
        self.path = path
        self.fence = fence
        self._clock = clock
        self._lock = threading.RLock()
        self._prepare = None if prepare is None or path.exists() else prepare
        """Set only while an empty in-memory database replaces the missing file."""
        if self._prepare is None:
            self._open(read_only)
        else:
            self._db = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
            self._db.executescript(_SCHEMA + hash_chain.SCHEMA)

    def _open_deferred(self, *, create: bool = False) -> None:
        """Switch from the empty placeholder to the file, once it exists or is about to be written."""
        if self._prepare is None:
            return
        if create:
            self._prepare()
        if create or (self.path.exists() and not self._db.in_transaction):
            self.close()
            self._open(read_only=False)

    def _open(self, read_only: bool) -> None:
        path = self.path
        on_failure = ExitStack()
        try:
            if read_only and not path.exists():
                raise JournalError(f"the journal {path.name} does not exist: no plan has been applied yet")
            if path.exists() and not path.is_file():
                raise JournalError(f"the journal {path.name} is not a regular file")
            mark_if_protected(path)
            self._db = sqlite3.connect(
                path, timeout=BUSY_TIMEOUT_S, isolation_level=None, check_same_thread=False
            )
            on_failure.callback(self._db.close)
            # A newer format is refused before any write.
            version = check_format("journal", self._db.execute("PRAGMA user_version").fetchone()[0], path)
            _enable_wal(self._db)
            self._db.execute("PRAGMA synchronous=FULL")
            self._db.execute("PRAGMA fullfsync=ON")  # needed on macOS, ignored elsewhere
            self._db.execute(f"PRAGMA busy_timeout={BUSY_TIMEOUT_S * 1000:.0f}")
            if not read_only:
                path.chmod(0o600)
                self._db.executescript(_SCHEMA + hash_chain.SCHEMA)
                if not self._db.execute("SELECT 1 FROM chain LIMIT 1").fetchone():
                    with self._transaction() as db:
                        hash_chain.initialize_chain(db)
                if version != VERSIONS["journal"]:
                    with self._transaction() as db:
                        db.execute(f"PRAGMA user_version={VERSIONS['journal']}")
            on_failure.pop_all()
        except (sqlite3.Error, OSError) as error:
            error_class = JournalDamaged if type(error) is sqlite3.DatabaseError else JournalError
            raise error_class(f"the journal {path.name} cannot be opened: {error}") from error
        finally:
            on_failure.close()

    def close(self) -> None:
        with self._lock:
            self._prepare = None
            self._db.close()

    def __enter__(self) -> Journal:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    # -- records

    def add(
        self,
        run: str,
        step: str,
        kind: RecordKind,
        text: str = "",
        *,
        attempt: int = 0,
        token: str = "",
        natural_key: str = "",
        request_id: str = "",
        data: Mapping[str, Any] | None = None,
    ) -> Record:
        """Durably append a record.

        Raises
        ------
        Fenced
            A newer runner has taken over.
        JournalError
            The write failed, for example on a full or read-only disk. The caller must not proceed.
        """
        record = Record(
            seq=0,
            run=run,
            step=step,
            kind=kind,
            attempt=attempt,
            life=self.read_generation(),
            token=token,
            natural_key=natural_key,
            request_id=request_id,
            time=self._clock(),
            fence=self.fence,
            text=text,
            data=dict(data or {}),
        )
        with self._transaction() as db:
            self._check_fence(db)
            seq = _insert(db, record)
        return replace(record, seq=seq)

    def import_records(self, records: Iterable[Record], generation: int) -> None:
        """Fill a new journal with the records salvaged from a damaged one."""
        with self._transaction() as db:
            for record in records:
                _insert(db, record)
            self._write_state(db, "life", str(generation))

    def next_serial(self) -> int:
        """Return the next run's serial number. Numbers are not reused, even if only a run's records survive."""
        names = [str(row[0]) for row in self._query("SELECT DISTINCT run FROM records", ())]
        used = [int(match[1]) + 1 for match in map(_SERIAL_PATTERN.search, names) if match]
        return max([len(self.runs()), *used])

    def records(self, run: str | None = None, *, after: int = 0) -> list[Record]:
        """Return the records after a sequence number, of one run or all. A bad checksum raises `JournalDamaged`."""
        where, values = ("seq > ?", (after,)) if run is None else ("seq > ? AND run = ?", (after, run))
        rows = self._query(f"SELECT {COLUMNS} FROM records WHERE {where} ORDER BY seq", values)
        return [read_record(row) for row in rows]

    def read_current_records(self) -> list[Record]:
        """Return the records since the cluster was last destroyed."""
        generation = self.read_generation()
        return [record for record in self.records() if record.life == generation]

    def read_step_records(self, step: str) -> list[Record]:
        """Return a step's records from all runs and generations."""
        rows = self._query(f"SELECT {COLUMNS} FROM records WHERE step = ? ORDER BY seq", (step,))
        return [read_record(row) for row in rows]

    def read_results(self, run: str) -> dict[str, Result]:
        """Return the results of a run's completed steps, by step id."""
        completions = (record for record in self.records(run) if record.kind in COMPLETION_KINDS)
        return {record.step: Result.from_stored(record.data) for record in completions}

    def read_step_history(self, step: str) -> list[Record]:
        """Return a step's intents and their resolutions from all runs of the current generation."""
        generation = self.read_generation()
        kinds = {RecordKind.INTENT, RecordKind.RESULT, RecordKind.ADOPTED, RecordKind.NEVER_HAPPENED}
        return [
            record
            for record in self.read_step_records(step)
            if record.life == generation and record.kind in kinds
        ]

    # -- runs

    def begin(self, run: str, plan_hash: str, purpose: str, serial: int) -> None:
        """Register a run as pending, unless a concurrent command already has."""
        with self._transaction() as db:
            cursor = db.execute(
                "INSERT INTO runs (run, plan_hash, purpose, serial, outcome, started, text) VALUES (?,?,?,?,?,?,'')"
                " ON CONFLICT (run) DO NOTHING",
                (run, plan_hash, purpose, serial, str(Outcome.PENDING), self._clock()),
            )
            if cursor.rowcount == 1:
                hash_chain.append_link(db, "runs", run)

    def set_outcome(self, run: str, outcome: Outcome, text: str = "") -> None:
        with self._transaction() as db:
            self._check_fence(db)
            self._write_outcome(db, run, outcome, text)

    def supersede(self, run: str, text: str) -> None:
        """Close an unfinished run permanently at the operator's request, and fence off its runner."""
        with self._transaction() as db:
            self._write_state(db, "fence", str(self._read_counter("fence") + 1))
            self._write_outcome(db, run, Outcome.SUPERSEDED, text)

    def _write_outcome(self, db: sqlite3.Connection, run: str, outcome: Outcome, text: str) -> None:
        db.execute(
            "UPDATE runs SET outcome = ?, text = ?, finished = ? WHERE run = ?",
            (str(outcome), text, self._clock() if outcome.final else None, run),
        )
        hash_chain.append_link(db, "runs", run)

    def runs(self) -> list[JournalRun]:
        """Return all runs, oldest first."""
        rows = self._query(
            "SELECT run, plan_hash, purpose, serial, outcome, started, finished, text FROM runs"
            " ORDER BY serial, started",
            (),
        )
        try:
            return [
                JournalRun(run, plan_hash, purpose, serial, Outcome(outcome), started, finished, text)
                for run, plan_hash, purpose, serial, outcome, started, finished, text in rows
            ]
        except ValueError as error:
            raise JournalDamaged(f"the journal {self.path.name} has an invalid run record: {error}") from None

    def run(self, run: str) -> JournalRun | None:
        """Return the run with this id, or None."""
        return next((entry for entry in self.runs() if entry.run == run), None)

    # -- approvals

    def add_approval(self, nonce: str, plan_hash: str, purpose: str, person: str, expires: float) -> None:
        with self._transaction() as db:
            db.execute(
                "INSERT INTO approvals (nonce, plan_hash, purpose, person, given, expires) VALUES (?,?,?,?,?,?)",
                (nonce, plan_hash, purpose, person, self._clock(), expires),
            )
            hash_chain.append_link(db, "approvals", nonce)

    def use_approval(self, nonce: str, plan_hash: str, purpose: str, run: str) -> bool:
        """Consume an approval. Return False if it is for another plan, already used or expired."""
        with self._transaction() as db:
            cursor = db.execute(
                "UPDATE approvals SET used_by = ? WHERE nonce = ? AND plan_hash = ? AND purpose = ?"
                " AND used_by IS NULL AND expires > ?",
                (run, nonce, plan_hash, purpose, self._clock()),
            )
            if cursor.rowcount == 1:
                hash_chain.append_link(db, "approvals", nonce)
            return cursor.rowcount == 1

    def is_approved(self, run: str) -> bool:
        """Return whether a run was approved. A plan without changes runs without approval."""
        return bool(self._query("SELECT 1 FROM approvals WHERE purpose = 'apply' AND used_by = ?", (run,)))

    def list_approvals(self, run: str) -> list[tuple[str, str, float]]:
        """Return the purpose, person and Unix time of each approval that a run has used."""
        return self._query(
            "SELECT purpose, person, given FROM approvals WHERE used_by = ? ORDER BY given", (run,)
        )

    def has_override(self, plan_hash: str, run: str) -> bool:
        """Return whether the guard's refusals were overridden for this run of the plan."""
        rows = self._query(
            "SELECT 1 FROM approvals WHERE plan_hash = ? AND purpose = 'override' AND used_by = ?",
            (plan_hash, run),
        )
        return bool(rows)

    def approved_wipes(self) -> frozenset[str]:
        """Return the disks that the unfinished run is approved to wipe."""
        rows = self._query(
            "SELECT approvals.purpose FROM approvals JOIN runs ON used_by = run"
            " WHERE approvals.purpose LIKE 'wipe %' AND outcome NOT IN (?, ?)",
            (str(Outcome.DONE), str(Outcome.SUPERSEDED)),
        )
        return frozenset(str(row[0]).removeprefix("wipe ") for row in rows)

    # -- state: hold flag, fencing token, lease, generation

    def hold(self, enabled: bool, by: str = "") -> None:
        """Durably set or clear the hold flag, which pauses the runner between changes. `by` is the user's name."""
        with self._transaction() as db:
            self._write_state(db, "hold", "1" if enabled else "0")
            self._write_state(db, "held-by", by if enabled else "")

    @property
    def held(self) -> bool:
        return self._read_state("hold", "0") == "1"

    @property
    def held_by(self) -> str:
        """The user who set the hold flag, or "" if it is unset or the user is unknown."""
        return self._read_state("held-by", "")

    def read_generation(self) -> int:
        """Return the cluster's generation: the number of times it has been completely destroyed."""
        return self._read_counter("life")

    def end_generation(self) -> None:
        """Record a complete destroy, after which irreversible steps may run again."""
        with self._transaction() as db:
            self._check_fence(db)
            self._write_state(db, "life", str(self.read_generation() + 1))

    def acquire_lease(self, acquire: Callable[[float], float]) -> None:
        """Atomically become the only writer by incrementing the fencing token.

        Parameters
        ----------
        acquire
            Receives the current lease's expiry and returns the new one. Raises if the lease cannot be taken.
        """
        with self._transaction() as db:
            until = acquire(self.lease_until)
            fence = self._read_counter("fence") + 1
            self._write_state(db, "fence", str(fence))
            self._write_state(db, "lease", json.dumps({"fence": fence, "until": until}))
        self.fence = fence

    def renew_lease(self, until: float) -> None:
        """Extend this writer's lease to `until`, measured on the lease clock."""
        with self._transaction() as db:
            self._check_fence(db)
            self._write_state(db, "lease", json.dumps({"fence": self.fence, "until": until}))

    @property
    def lease_until(self) -> float:
        text = self._read_state("lease", '{"until": 0}')
        try:
            return float(json.loads(text)["until"])
        except ValueError, KeyError, TypeError, RecursionError:
            raise JournalDamaged(
                f"the journal {self.path.name} has an invalid lease: {text[:60]!r}"
            ) from None

    def drop_lease(self) -> None:
        """Release the lease if this writer still holds it."""
        with suppress(Fenced):
            self.renew_lease(0.0)

    def check(self, sealed_head: str = "") -> str:
        """Verify SQLite's integrity, every checksum and the hash chain. Return the head that was verified.

        Parameters
        ----------
        sealed_head
            The result of an earlier check, which the chain must contain.

        Raises
        ------
        JournalDamaged
            Verification failed. The message names the first bad entry.
        """
        verdict = self._query("PRAGMA integrity_check", ())
        if verdict != [("ok",)]:
            raise JournalDamaged(f"the journal {self.path.name} is damaged: {verdict[0][0]}")
        with self._transaction() as db:  # blocks other writers
            first_break = hash_chain.find_first_break(db, sealed_head)
            head = hash_chain.read_head(db)
        if first_break:
            raise JournalDamaged(f"the journal {self.path.name}: {first_break}")
        self.records()  # verifies the checksums
        return head

    # -- database access

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """Let all reads in a `with` block see the same state. Writers are not blocked."""
        with self._lock:
            self._query("BEGIN", ())
            try:
                yield
            finally:
                self._db.rollback()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            self._open_deferred(create=True)
            try:
                self._begin()
                try:
                    yield self._db
                    self._db.execute("COMMIT")
                except BaseException:
                    if self._db.in_transaction:
                        self._db.execute("ROLLBACK")
                    raise
            except sqlite3.Error as error:
                raise JournalError(
                    f"the journal {self.path.name} cannot be written ({error}); no step ran after its last record"
                ) from error

    def _begin(self) -> None:
        try:
            self._db.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_BUSY or not kill_hung_writer(self.path):
                raise
            self._db.execute("BEGIN IMMEDIATE")

    def _check_fence(self, db: sqlite3.Connection) -> None:
        current = self._read_counter("fence")
        if self.fence != current:
            raise Fenced(
                f"another runner has taken over (fencing token {current}; this runner has {self.fence}),"
                " so this one stops"
            )

    def _query(self, sql: str, values: tuple[Any, ...]) -> list[tuple[Any, ...]]:
        with self._lock:
            self._open_deferred()
            try:
                return self._db.execute(sql, values).fetchall()
            except sqlite3.DatabaseError as error:
                raise JournalDamaged(f"the journal {self.path.name} cannot be read: {error}") from error

    def _read_counter(self, name: str) -> int:
        text = self._read_state(name, "0")
        # Up to 18 digits always fit in SQLite's 64-bit integers.
        if not (text.isascii() and text.isdigit() and len(text) < 19):
            raise JournalDamaged(f"the journal {self.path.name} has an invalid {name} value: {text[:60]!r}")
        return int(text)

    def _read_state(self, name: str, default: str) -> str:
        rows = self._query("SELECT value FROM state WHERE name = ?", (name,))
        return str(rows[0][0]) if rows else default

    @staticmethod
    def _write_state(db: sqlite3.Connection, name: str, value: str) -> None:
        db.execute(
            "INSERT INTO state (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value",
            (name, value),
        )
        if name in ("life", "fence"):
            hash_chain.append_link(db, "state", name)


def _insert(db: sqlite3.Connection, record: Record) -> int:
    values = (
        record.run,
        record.step,
        str(record.kind),
        record.attempt,
        record.life,
        record.token,
        record.natural_key,
        record.request_id,
        record.time,
        record.fence,
        record.text,
        dumps(record.data),
    )
    row = (*values, checksum(*values))
    columns = COLUMNS.removeprefix("seq, ")
    cursor = db.execute(f"INSERT INTO records ({columns}) VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?)", row)
    seq = cursor.lastrowid or 0
    hash_chain.append_link(db, "records", seq)
    return seq


def read_record(row: tuple[Any, ...]) -> Record:
    """Parse a row of `COLUMNS`. Raises `JournalDamaged` if it is invalid or fails its checksum."""
    seq, *values, digest = row
    if checksum(*values) != digest:
        raise JournalDamaged(f"row {seq} of the journal does not match its checksum")
    run, step, kind, *details, data = values
    try:
        details.append(json.loads(data))
        return Record(seq, run, step, RecordKind(kind), *details)
    except (ValueError, TypeError, RecursionError) as error:
        raise JournalDamaged(f"row {seq} of the journal is invalid: {error}") from None


def _enable_wal(db: sqlite3.Connection) -> None:
    """Switch to WAL mode. Retry, because SQLite fails immediately while another process is switching."""
    deadline = time.monotonic() + BUSY_TIMEOUT_S
    while True:
        try:
            db.execute("PRAGMA journal_mode=WAL")
            return
        except sqlite3.OperationalError as error:
            # The low byte of an extended result code is the primary code.
            if error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY or time.monotonic() >= deadline:
                raise
            time.sleep(0.01)
