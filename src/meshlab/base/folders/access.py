"""What every writer needs: the lock of a folder, the refusal of a read-only file, and the names of backups."""

import errno
import filecmp
import itertools
import os
import stat
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from meshlab.base.errors import InputError, Problem

_held_locks: set[tuple[int, str]] = set()
"""The thread and the real path of each folder that this process has locked."""


def is_read_only(path: Path) -> bool:
    """Return whether an existing file must not be replaced. A rename would ignore its mode, and so would root."""
    if path.is_symlink() or not path.is_file():
        return False
    write_bits = stat.S_IWUSR | stat.S_IWGRP | stat.S_IWOTH
    return not (path.stat().st_mode & write_bits and os.access(path, os.W_OK))


def describe_read_only(path: Path) -> Problem:
    """Return the refusal to replace a read-only file."""
    return Problem(
        str(path), 0, 0, "cannot be written: it is read-only", "make it writable, or write elsewhere"
    )


def is_out_of_space(error: Exception) -> bool:
    """Return whether a write failed because of a full disk, a quota or a limit on the size of files."""
    return isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


@contextmanager
def explain_write_errors(path: Path) -> Iterator[None]:
    """Turn an `OSError` in the block into an `InputError` that names `path`."""
    try:
        yield
    except OSError as error:
        reason = (error.strerror or str(error)).lower()
        raise InputError.single(path, f"cannot be written: {reason}", "choose another path") from None


def choose_backup(path: Path, original: Path | None = None) -> Path:
    """Return the first of ``NAME.bak``, ``NAME.2.bak`` and so on that is free, or already has the same content.

    `original` has the content to keep, if `path` no longer does.
    """
    original = original or path
    suffixes = itertools.chain([".bak"], (f".{number}.bak" for number in itertools.count(2)))
    backups = (path.with_name(path.name + suffix) for suffix in suffixes)
    return next(
        backup for backup in backups if not os.path.lexists(backup) or have_same_bytes(backup, original)
    )


def have_same_bytes(first: Path, second: Path) -> bool:
    """Return whether both paths lead to regular files with equal content."""
    filecmp.clear_cache()  # It trusts sizes and modification times.
    return first.is_file() and second.is_file() and filecmp.cmp(first, second, shallow=False)


@contextmanager
def lock_folder(folder: Path) -> Iterator[None]:
    """Make other writers of a folder wait. A thread that has the lock may take it again.

    Windows and some network file systems have no such lock.
    """
    holder = (threading.get_ident(), os.path.realpath(folder))
    with ExitStack() as stack:
        if sys.platform != "win32" and holder not in _held_locks:
            import fcntl

            # A lock on a file would be lost when it is replaced, and a lock file would litter the project.
            with suppress(OSError):
                descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
                stack.callback(os.close, descriptor)
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                # Closing would not release the lock, if a forked child shares the descriptor.
                stack.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
                _held_locks.add(holder)
                stack.callback(_held_locks.remove, holder)
        yield
