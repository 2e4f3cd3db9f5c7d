"""Atomic writes of files that only their owner can read."""

from __future__ import annotations

import contextlib
import os
import secrets
from pathlib import Path

from meshlab.model.errors import InputError


def write(path: Path, text: str) -> None:
    """Replace a file atomically, with mode 0600. A symlink is replaced, not followed.

    Raises
    ------
    InputError
        The path is not a regular file or cannot be written. It is left unchanged.
    """
    if not path.is_symlink() and path.exists() and not path.is_file():
        file_type = "a directory" if path.is_dir() else "not a regular file"
        raise InputError.single(path, f"the output path is {file_type}", "specify a file path")
    temporary_path = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    try:
        with os.fdopen(os.open(temporary_path, flags, 0o600), "w", encoding="utf-8") as file:
            file.write(text)
        temporary_path.replace(path)
    except OSError as error:
        with contextlib.suppress(OSError):
            temporary_path.unlink()
        raise InputError.single(path, f"cannot be written: {error.strerror or error}") from None
