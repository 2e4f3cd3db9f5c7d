"""A process that stopped in the middle of writing the journal keeps everybody else from it: here it is ended.

Writing a row takes milliseconds. Who is at one for longer than a lease lasts was stopped, or hangs; SQLite undoes the
half-written row, and what was begun on the live systems is found out as after any other kill.
"""

from __future__ import annotations

import atexit
import fcntl
import os
import signal
import struct
import sys
import time
from contextlib import suppress
from pathlib import Path

_WRITE_LOCK = 120
"""The byte of the -shm file that a writer locks (sqlite.org/walformat.html 2.3.2: WAL_WRITE_LOCK)."""
_SAMPLES = 100
_PAUSE_S = 0.01
_protected: set[Path] = set()


def protect_this_process(journal: Path) -> None:
    """Exempt this process from `end_who_blocks`: it is the user's own, such as a notebook kernel.

    If the cluster has no state yet, the exemption is written when this process first opens the journal.
    """
    _protected.add(journal)
    if journal.parent.is_dir():
        mark_if_protected(journal)


def mark_if_protected(journal: Path) -> None:
    """Write this process's exemption, if it has requested one."""
    marker = _protection(journal, os.getpid())
    if journal in _protected and not marker.exists():
        marker.touch(mode=0o600)
        atexit.register(marker.unlink, missing_ok=True)


def _protection(journal: Path, pid: int) -> Path:
    return journal.with_name(f".user-process-{pid}")


def end_who_blocks(journal: Path) -> bool:
    """Ends the process that writes the journal all the while we look, for a second; says whether there was one."""
    try:
        # Never closed: closing it would drop the locks that SQLite itself holds on this file for this process.
        descriptor = os.open(f"{journal}-shm", os.O_RDWR | os.O_CLOEXEC)
    except OSError:
        return False
    writer = _writer(descriptor)
    if _protection(journal, writer).exists():
        return False
    for _ in range(_SAMPLES):
        if not writer or _writer(descriptor) != writer:
            return False
        time.sleep(_PAUSE_S)
    with suppress(ProcessLookupError):
        os.kill(writer, signal.SIGKILL)
    return True


def _writer(descriptor: int) -> int:
    """Gives the process that holds the lock, as the kernel knows it; 0 where there is none, or it is ourselves."""
    # struct flock: type, whence, start, length, pid on Linux; start, length, pid, type, whence on macOS.
    if sys.platform == "darwin":
        asked = struct.pack("@qqihh", _WRITE_LOCK, 1, 0, fcntl.F_WRLCK, os.SEEK_SET)
        _, _, pid, kind, _ = struct.unpack("@qqihh", fcntl.fcntl(descriptor, fcntl.F_GETLK, asked))
    else:
        asked = struct.pack("@hhqqi", fcntl.F_WRLCK, os.SEEK_SET, _WRITE_LOCK, 1, 0)
        kind, _, _, _, pid = struct.unpack("@hhqqi", fcntl.fcntl(descriptor, fcntl.F_GETLK, asked))
    # A lock may belong to no process of this machine (-1, as of a network file system): that one is not ours to end.
    return 0 if kind == fcntl.F_UNLCK else max(0, int(pid))
