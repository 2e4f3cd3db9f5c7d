"""Who may act: one runner at a time. A lock dies with its process, a lease ends a hung one, a fence stops both."""

from __future__ import annotations

import fcntl
import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import TracebackType

from meshlab.model import LiveError
from meshlab.provision.state.journal import Fenced, Journal, JournalError
from meshlab.provision.state.workspace import Workspace

LEASE_S = 10.0
GRACE_S = 0.3
"""How long a taken lock is tried again: a viewer that looks whether somebody holds it has it for microseconds."""


class Busy(LiveError):
    """Another runner is at work on this cluster."""


class Lease:
    """The right to act on one cluster, held while its `with` block runs.

    The lock file is released by the kernel when its process dies, so a killed runner leaves no stale lock. A
    runner that hangs (or is stopped) keeps the lock but not its lease: after `LEASE_S` seconds another may take
    over. It then holds a lock file of its own under the same name, and the older one, if it ever goes on, is told so
    at its next row and before its next request (`insist`).

    Parameters
    ----------
    clock
        Seconds that pass alike for all processes since the machine's start, whatever is done to its date. While the
        machine sleeps they may stand still, for then no runner could renew anything.
    """

    def __init__(
        self, workspace: Workspace, lease_s: float = LEASE_S, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._workspace = workspace
        self._lease_s = lease_s
        self._clock = clock
        self._until = 0.0
        self._lock: int | None = None
        self._quit = threading.Event()
        self._beating: threading.Thread | None = None
        self.lost = threading.Event()
        self.journal: Journal

    def __enter__(self) -> Journal:
        self.journal = Journal(self._workspace.journal)
        try:
            self.journal.seize(self._take)
        except BaseException:
            self._close()
            raise
        self._beating = threading.Thread(target=self._beat, name="lease", daemon=True)
        self._beating.start()
        return self.journal

    def _take(self, stands_until: float) -> float:
        path = self._workspace.lock
        self._lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        if not _try_lock(self._lock, GRACE_S):
            os.close(self._lock)
            self._lock = None
            left = stands_until - self._clock()
            if left > 0:
                raise Busy(
                    f"another runner is active on this cluster (its lease has {left:.0f} s left): attach to it instead"
                )
            own = path.with_suffix(".new")
            self._lock = os.open(own, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            own.replace(path)
        self._until = self._clock() + self._lease_s
        return self._until

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._quit.set()
        if self._beating:
            self._beating.join()
        if not self.lost.is_set():
            self.journal.drop_lease()
        self._close()

    def insist(self) -> None:
        """Returns where this runner may act for half a lease from now; a lease that ran low is renewed first.

        Raises
        ------
        Fenced
            Another runner has taken over.
        JournalError
            The lease cannot be renewed.
        """
        while not self.lost.is_set():
            if self._until - self._clock() >= self._lease_s / 2:
                return
            self._renew()
        raise Fenced("another runner has taken over the lease; this runner is stopping")

    def _renew(self) -> None:
        until = self._clock() + self._lease_s
        try:
            self.journal.beat(until)
        except Fenced:
            self.lost.set()
            return
        self._until = until

    def _beat(self) -> None:
        while not self._quit.wait(self._lease_s / 4) and not self.lost.is_set():
            try:
                self._renew()
            except JournalError:
                continue

    def _close(self) -> None:
        self.journal.close()
        if self._lock is not None:
            os.close(self._lock)


def runner_alive(workspace: Workspace, clock: Callable[[], float] = time.monotonic) -> bool:
    """Says whether a runner is at work on the cluster now: it holds the lock, and its lease stands."""
    return lock_held(workspace) and _lease_until(workspace) > clock()


@contextmanager
def no_runner(workspace: Workspace) -> Iterator[None]:
    """Keeps every runner from the cluster while its `with` block runs; the journal is not asked.

    Raises
    ------
    Busy
        One is at work.
    """
    descriptor = os.open(workspace.lock, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        if not _try_lock(descriptor, 0.0):
            raise Busy("a runner is active on this cluster: stop it with `meshlab pause SPEC --stop`")
        yield
    finally:
        os.close(descriptor)


def runner_hangs(workspace: Workspace, clock: Callable[[], float] = time.monotonic) -> bool:
    """Says whether a runner holds the cluster's lock and has let its lease run out: another may take over."""
    return lock_held(workspace) and _lease_until(workspace) <= clock()


def _lease_until(workspace: Workspace) -> float:
    with Journal(workspace.journal) as journal:
        return journal.lease_until


def _try_lock(descriptor: int, seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.01)
        else:
            return True


def lock_held(workspace: Workspace) -> bool:
    """Return whether a runner holds the cluster's lock, even if its lease has expired."""
    try:
        descriptor = os.open(workspace.lock, os.O_RDWR | os.O_CLOEXEC)
    except (FileNotFoundError, NotADirectoryError):
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return True
    else:
        return False
    finally:
        os.close(descriptor)
