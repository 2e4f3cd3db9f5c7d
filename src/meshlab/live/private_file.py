"""Write files that only their owner can read."""

import contextlib
import os
import secrets
from collections.abc import Iterable
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.folders.access import describe_read_only, is_read_only


def open_private(path: str, flags: int) -> int:
    """An ``opener`` for `open` that creates a file with mode 0600. On Windows, it inherits its folder's permissions."""
    return os.open(path, flags, 0o600)


def create(path: Path, chunks: Iterable[bytes]) -> None:
    """Write a new file with mode 0600. If that fails, or `chunks` raises, no file is left.

    Raises
    ------
    InputError
        The path exists, even as a dangling symlink, or cannot be written.
    """
    try:
        with open(path, "xb", opener=open_private) as file:
            try:
                file.writelines(chunks)
                file.flush()
            except BaseException:
                with contextlib.suppress(OSError):
                    file.close()  # Windows cannot delete an open file
                path.unlink()
                raise
    except FileExistsError:
        raise InputError.single(path, "file already exists", "name a new file") from None
    except OSError as error:
        raise InputError.single(path, f"cannot be written: {error.strerror or error}") from None


def write(path: Path, text: str) -> None:
    """Replace a file atomically, with mode 0600. A symlink is replaced, not followed.

    Raises
    ------
    InputError
        The path is not a regular file, is read-only or cannot be written. It is left unchanged.
    """
    if not path.is_symlink() and path.exists() and not path.is_file():
        file_type = "a directory" if path.is_dir() else "not a regular file"
        raise InputError.single(path, f"the output path is {file_type}", "specify a file path")
    if is_read_only(path):
        raise InputError([describe_read_only(path)])
    temporary_path = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    try:
        # Exclusive creation does not follow a symlink.
        with open(temporary_path, "x", encoding="utf-8", newline="", opener=open_private) as file:
            file.write(text)
        temporary_path.replace(path)
    except OSError as error:
        with contextlib.suppress(OSError):
            temporary_path.unlink()
        raise InputError.single(path, f"cannot be written: {error.strerror or error}") from None
