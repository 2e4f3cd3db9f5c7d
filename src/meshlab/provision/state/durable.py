"""Files that are there after a loss of power: their bytes, their names, and the names of the folders above."""

from __future__ import annotations

import fcntl
import os
import secrets
from contextlib import suppress
from pathlib import Path


def write_durably(path: Path, data: bytes) -> None:
    """Writes a private file (mode 0600) and syncs its bytes; its name is durable once its folder is synced."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        view = memoryview(data)
        while view:
            view = view[os.write(descriptor, view) :]
        _sync(descriptor)
    finally:
        os.close(descriptor)


def replace_durably(path: Path, data: bytes) -> None:
    """Makes a private file hold these bytes: whenever the power goes, it has all of them or what it had before."""
    scratch = path.with_name(path.name + ".new")
    write_durably(scratch, data)
    scratch.replace(path)
    sync(path.parent)


def create_durably(path: Path, data: bytes, *, replace: bool = False) -> None:
    """Create a private file atomically, without needing a lock. An existing file is kept unless `replace`."""
    scratch = path.with_name(f".{secrets.token_hex(4)}")
    try:
        write_durably(scratch, data)
        if replace:
            scratch.replace(path)
        else:
            with suppress(FileExistsError):
                path.hardlink_to(scratch)
    finally:
        scratch.unlink(missing_ok=True)
    sync(path.parent)


def sync(path: Path) -> None:
    """Makes the bytes of a file durable, or the names in a folder."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        _sync(descriptor)
    finally:
        os.close(descriptor)


def make_folder(path: Path) -> None:
    """Makes a private folder, and those above it that are missing, each with a durable name."""
    missing = [one for one in (path, *path.parents) if not one.is_dir()]
    path.mkdir(parents=True, exist_ok=True, mode=0o700)
    for one in missing:
        sync(one.parent)


def _sync(descriptor: int) -> None:
    """On macOS fsync ends at the drive's own cache (its manual page, fsync(2))."""
    os.fsync(descriptor)
    if hasattr(fcntl, "F_FULLFSYNC"):
        with suppress(OSError):  # not every file system has it
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
