"""Run the API reads of a cluster snapshot in parallel, within one deadline.

Each read fetches one kind of record in one scope (a namespace, machine or region). Its outcome is recorded as a
`Coverage` entry, so a failed read does not raise.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from meshlab.base.environment import extras
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.importers.snapshot import Coverage, Outcome, Record, Snapshot
from meshlab.importers.snapshot.kinds import get_reporting_system
from meshlab.live import permission
from meshlab.live.clients import SYSTEMS, describe_client_error, without_userinfo
from meshlab.model import LiveError, MeshlabError

Progress = Callable[[int, int, str], None]
"""Called with the number of finished reads, the number of all reads, and the current activity."""
_PROGRESS_INTERVAL_S = 0.2
_ACCESS_DENIED_CODES = {"401", "403", "PERMISSION_DENIED", "UNAUTHENTICATED", "denied", "forbidden"}
"""The `code` or `kind` with which the clients' errors report missing permissions."""


@dataclass
class _Read:
    kind: str
    scope: str
    result: Snapshot | None = None


class ParallelReads:
    """Runs reads in daemon threads, so that a client that hangs blocks neither the caller nor Ctrl-C."""

    def __init__(self, timeout_s: float) -> None:
        self.activity = ""
        """The progress text, which running reads may set."""
        self._timeout_s = timeout_s
        self._deadline = time.monotonic() + timeout_s
        self._condition = threading.Condition()
        self._reads: list[_Read] = []
        self._abandoned = False  # set when `finish` stops waiting; later requests of the reads then raise

    def start(self, kind: str, scope: str, read: Callable[[], Iterable[Record]]) -> None:
        """Start a read, which may start further ones. If it returns a `Snapshot`, that snapshot's coverage is used."""
        entry = _Read(kind, scope)
        with self._condition:
            self._reads.append(entry)
        threading.Thread(target=self._run, args=(entry, read), name=f"read-{kind}", daemon=True).start()

    def finish(self, progress: Progress | None = None) -> list[Snapshot]:
        """Wait for all reads or for the deadline. Return one snapshot per read, sorted by kind and scope."""
        with self._condition:
            try:
                self._wait(progress)
            finally:
                self._abandoned = True
            timeout_error = LiveError(f"no response within {self._timeout_s:g} s")
            reads = sorted(self._reads, key=lambda read: (read.kind, read.scope))
            return [
                read.result or Snapshot((), [describe_failed_read(read.kind, read.scope, timeout_error)])
                for read in reads
            ]

    def _wait(self, progress: Progress | None) -> None:
        while True:
            finished = sum(read.result is not None for read in self._reads)
            if progress is not None:
                progress(finished, len(self._reads), self.activity)
            remaining_s = self._deadline - time.monotonic()
            if finished == len(self._reads) or remaining_s <= 0:
                return
            self._condition.wait(min(remaining_s, _PROGRESS_INTERVAL_S))

    def _raise_if_abandoned(self) -> None:
        if self._abandoned:
            raise LiveError("the read was abandoned after a timeout or interrupt")

    def _run(self, entry: _Read, read: Callable[[], Iterable[Record]]) -> None:
        try:
            with permission.guard_requests(self._raise_if_abandoned):
                result = read()
                if not isinstance(result, Snapshot):
                    records = list(result)
                    source = SYSTEMS[get_reporting_system(entry.kind)]
                    coverage = Coverage(entry.kind, Outcome.READ, entry.scope, time.time(), source)
                    result = Snapshot(records, [coverage])
        except Exception as error:
            result = Snapshot((), [describe_failed_read(entry.kind, entry.scope, error)])
        with self._condition:
            entry.result = result
            self._condition.notify_all()


class BackgroundRead[ValueT]:
    """One read that returns any value instead of records. It starts at once and has its own deadline."""

    def __init__(self, read: Callable[[], ValueT], timeout_s: float) -> None:
        self.failure = ""
        """After `wait`, why the read raised or timed out."""
        self._value: ValueT | None = None
        self._reads = ParallelReads(timeout_s)

        def run() -> tuple[()]:
            self._value = read()
            return ()

        self._reads.start("value", "", run)

    def wait(self) -> ValueT | None:
        """Return the value, or None if the read failed."""
        (snapshot,) = self._reads.finish()
        self.failure = snapshot.why_unread("value")
        return None if self.failure else self._value


def describe_failed_read(kind: str, scope: str, error: Exception) -> Coverage:
    """Return the coverage of a read that raised."""
    system = get_reporting_system(kind)
    denied = any(str(getattr(error, name, "")) in _ACCESS_DENIED_CODES for name in ("code", "kind"))
    outcome = Outcome.DENIED if denied else Outcome.FAILED
    return Coverage(
        kind, outcome, scope, at=time.time(), source=SYSTEMS[system], detail=format_error(system, error)
    )


def format_error(system: str, error: Exception) -> str:
    """Describe an error in one line that contains no credential."""
    if isinstance(error, ModuleNotFoundError):
        try:
            return str(extras.to_missing_extra_error(error))
        except ModuleNotFoundError:
            return f"the package {error.name} is not installed"
    if isinstance(error, MeshlabError):
        return sanitize_text(without_userinfo(str(error)), single_line=True).removeprefix(
            f"{SYSTEMS.get(system)}: "
        )[:400]
    return describe_client_error(system, error) if system in SYSTEMS else type(error).__name__
