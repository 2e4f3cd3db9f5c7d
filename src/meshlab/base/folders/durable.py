"""File writes that survive power loss, by syncing both contents and directory entries."""

import os
import secrets
import sys
from contextlib import suppress
from pathlib import Path


def write_durably(path: Path, data: bytes) -> None:
    """Write and sync a file with mode 0600. The caller must sync its directory."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        view = memoryview(data)
        while view:
            view = view[os.write(descriptor, view) :]
        _sync(descriptor)
    finally:
        os.close(descriptor)


def replace_durably(path: Path, data: bytes) -> None:
    """Replace a private file atomically, so that a power loss leaves either the old or the new content."""
    temporary = path.with_name(path.name + ".new")
    write_durably(temporary, data)
    temporary.replace(path)
    sync(path.parent)


def create_durably(path: Path, data: bytes, *, replace: bool = False) -> None:
    """Create a private file atomically, without needing a lock. An existing file is kept unless `replace`."""
    temporary = path.with_name(f".{secrets.token_hex(4)}")
    try:
        write_durably(temporary, data)
        if replace:
            temporary.replace(path)
        else:
            with suppress(FileExistsError):
                path.hardlink_to(temporary)
    finally:
        temporary.unlink(missing_ok=True)
    sync(path.parent)


def sync(path: Path) -> None:
    """Flush a file's content, or a directory's entries, to disk."""
    if sys.platform == "win32":  # It opens no directory, and flushes only a file that is open for writing.
        return
    descriptor = os.open(path, os.O_RDONLY)
    try:
        _sync(descriptor)
    finally:
        os.close(descriptor)


def make_folder(path: Path) -> None:
    """Durably create a private directory and any missing parents."""
    missing = [folder for folder in (path, *path.parents) if not folder.is_dir()]
    path.mkdir(parents=True, exist_ok=True, mode=0o700)
    for folder in missing:
        sync(folder.parent)


def _sync(descriptor: int) -> None:
    """Flush a descriptor. On macOS, plain fsync does not flush the drive's cache; see fsync(2)."""
    os.fsync(descriptor)
    if sys.platform == "darwin":
        import fcntl

        with suppress(OSError):  # not every file system has it
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
