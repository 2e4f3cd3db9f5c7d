"""Ensure that only one runner acts on a cluster at a time.

A file lock is released when its process dies. A lease expires when its runner hangs. A fencing token stops a
replaced runner from writing.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from meshlab.base.units import humanize_duration
from meshlab.model import LiveError
from meshlab.provision.state import file_lock
from meshlab.provision.state.journal import Fenced, Journal, JournalError
from meshlab.provision.state.workspace import Workspace

LEASE_S = 10.0
LOCK_RETRY_S = 0.3
"""How long to retry the lock. A viewer holds it for microseconds when it checks for a runner."""


class Busy(LiveError):
    """Another runner is active on this cluster."""


class Lease:
    """Exclusive permission to act on a cluster during a `with` block.

    The kernel releases the file lock when its process dies, so a killed runner leaves no stale lock. A hung or
    stopped runner keeps the lock, but its lease expires after `LEASE_S`. Another runner may then replace the
    lock file. If the old runner resumes, it gets `Fenced` at its next journal write and before its next request
    (`ensure_held`).

    Parameters
    ----------
    clock
        A monotonic clock shared by all processes. It may stop while the machine sleeps, when no lease can be
        renewed.
    """

    def __init__(
        self, workspace: Workspace, lease_s: float = LEASE_S, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._workspace = workspace
        self._lease_s = lease_s
        self._clock = clock
        self._expires_at = 0.0
        self._lock_descriptor: int | None = None
        self._stop_event = threading.Event()
        self._heartbeat_thread: threading.Thread | None = None
        self.lost = threading.Event()
        """Set once another runner has taken over."""
        self.journal: Journal

    def __enter__(self) -> Journal:
        self.journal = Journal(self._workspace.journal)
        try:
            self.journal.acquire_lease(self._acquire_lock)
        except BaseException:
            self._close()
            raise
        self._heartbeat_thread = threading.Thread(target=self._run_heartbeat, name="lease", daemon=True)
        self._heartbeat_thread.start()
        return self.journal

    def _acquire_lock(self, current_expiry: float) -> float:
        path = self._workspace.lock
        self._lock_descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        if not _try_lock(self._lock_descriptor, LOCK_RETRY_S):
            os.close(self._lock_descriptor)
            self._lock_descriptor = None
            remaining_s = current_expiry - self._clock()
            if remaining_s > 0:
                raise Busy(
                    "another runner is active on this cluster"
                    f" (its lease has {humanize_duration(round(remaining_s))} left): attach to it instead"
                )
            # The lock's holder is hung and its lease has expired, so replace the lock file.
            replacement = path.with_suffix(".new")
            self._lock_descriptor = os.open(replacement, os.O_RDWR | os.O_CREAT, 0o600)
            file_lock.lock(self._lock_descriptor, wait=False)
            replacement.replace(path)
        self._expires_at = self._clock() + self._lease_s
        return self._expires_at

    def __exit__(self, *_: object) -> None:
        self._stop_event.set()
        if self._heartbeat_thread:
            self._heartbeat_thread.join()
        if not self.lost.is_set():
            self.journal.drop_lease()
        self._close()

    def ensure_held(self) -> None:
        """Ensure that at least half of the lease remains, renewing it if necessary.

        Raises
        ------
        Fenced
            Another runner has taken over.
        JournalError
            The lease cannot be renewed.
        """
        while not self.lost.is_set():
            if self._expires_at - self._clock() >= self._lease_s / 2:
                return
            self._renew()
        raise Fenced("another runner has taken over the lease; this runner is stopping")

    def _renew(self) -> None:
        until = self._clock() + self._lease_s
        try:
            self.journal.renew_lease(until)
        except Fenced:
            self.lost.set()
            return
        self._expires_at = until

    def _run_heartbeat(self) -> None:
        while not self._stop_event.wait(self._lease_s / 4) and not self.lost.is_set():
            with suppress(JournalError):
                self._renew()

    def _close(self) -> None:
        self.journal.close()
        if self._lock_descriptor is not None:
            os.close(self._lock_descriptor)


def is_runner_alive(workspace: Workspace, clock: Callable[[], float] = time.monotonic) -> bool:
    """Return whether a runner holds the cluster's lock and an unexpired lease."""
    return is_lock_held(workspace) and _read_lease_expiry(workspace) > clock()


@contextmanager
def exclude_runners(workspace: Workspace) -> Iterator[None]:
    """Hold the cluster's lock without opening the journal. Raises `Busy` if a runner is active."""
    descriptor = os.open(workspace.lock, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        if not _try_lock(descriptor, 0.0):
            raise Busy("a runner is active on this cluster: stop it with `meshlab pause SPEC --stop`")
        yield
    finally:
        os.close(descriptor)


def is_runner_hung(workspace: Workspace, clock: Callable[[], float] = time.monotonic) -> bool:
    """Return whether a runner holds the lock with an expired lease, so that another may take over."""
    return is_lock_held(workspace) and _read_lease_expiry(workspace) <= clock()


def _read_lease_expiry(workspace: Workspace) -> float:
    with Journal(workspace.journal) as journal:
        return journal.lease_until


def _try_lock(descriptor: int, timeout_s: float) -> bool:
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            file_lock.lock(descriptor, wait=False)
        except OSError:
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.01)
        else:
            return True


def is_lock_held(workspace: Workspace) -> bool:
    """Return whether a runner holds the cluster's lock, even if its lease has expired."""
    if sys.platform == "win32":  # it has no runners
        return False
    try:
        descriptor = os.open(workspace.lock, os.O_RDWR)
    except FileNotFoundError, NotADirectoryError:
        return False
    try:
        file_lock.lock(descriptor, shared=True, wait=False)
    except OSError:
        return True
    else:
        return False
    finally:
        os.close(descriptor)
