"""Terminate a process that hangs during a journal write and blocks all other writers.

A write takes milliseconds, so a writer that outlasts a lease is stopped or hung. SQLite rolls back its
transaction, and its in-flight steps are resolved as after any crash.
"""

import atexit
import os
import signal
import struct
import sys
import time
from contextlib import suppress
from pathlib import Path

_WRITE_LOCK_OFFSET = 120
"""The byte of the -shm file that a writer locks (sqlite.org/walformat.html 2.3.2: WAL_WRITE_LOCK)."""
_SAMPLES = 100
_SAMPLE_INTERVAL_S = 0.01
_protected_journals: set[Path] = set()


def protect_this_process(journal: Path) -> None:
    """Exempt this process from `kill_hung_writer`: it is the user's own, such as a notebook kernel.

    If the cluster has no state yet, the exemption is written when this process first opens the journal.
    """
    _protected_journals.add(journal)
    if journal.parent.is_dir():
        mark_if_protected(journal)


def mark_if_protected(journal: Path) -> None:
    """Write this process's exemption, if it has requested one."""
    marker = _get_marker_path(journal, os.getpid())
    if journal in _protected_journals and not marker.exists():
        marker.touch(mode=0o600)
        atexit.register(marker.unlink, missing_ok=True)


def _get_marker_path(journal: Path, pid: int) -> Path:
    return journal.with_name(f".user-process-{pid}")


def kill_hung_writer(journal: Path) -> bool:
    """Kill the process that holds the journal's write lock for a full second. Return whether there was one."""
    if sys.platform == "win32":
        return False
    try:
        # Never closed: closing it would drop the locks that SQLite itself holds on this file for this process.
        descriptor = os.open(f"{journal}-shm", os.O_RDWR)
    except OSError:
        return False
    writer = _find_writer_pid(descriptor)
    if _get_marker_path(journal, writer).exists():
        return False
    for _ in range(_SAMPLES):
        if not writer or _find_writer_pid(descriptor) != writer:
            return False
        time.sleep(_SAMPLE_INTERVAL_S)
    with suppress(ProcessLookupError):
        os.kill(writer, signal.SIGKILL)
    return True


def _find_writer_pid(descriptor: int) -> int:
    """Return the pid that holds the write lock, or 0 if no other process does."""
    if sys.platform == "win32":
        return 0
    import fcntl

    # struct flock: type, whence, start, length, pid on Linux; start, length, pid, type, whence on macOS.
    if sys.platform == "darwin":
        query = struct.pack("@qqihh", _WRITE_LOCK_OFFSET, 1, 0, fcntl.F_WRLCK, os.SEEK_SET)
        _, _, pid, lock_type, _ = struct.unpack("@qqihh", fcntl.fcntl(descriptor, fcntl.F_GETLK, query))
    else:
        query = struct.pack("@hhqqi", fcntl.F_WRLCK, os.SEEK_SET, _WRITE_LOCK_OFFSET, 1, 0)
        lock_type, _, _, _, pid = struct.unpack("@hhqqi", fcntl.fcntl(descriptor, fcntl.F_GETLK, query))
    # A lock without a local process, as on a network file system, has pid -1, which must never be signalled.
    return 0 if lock_type == fcntl.F_UNLCK else max(0, int(pid))
