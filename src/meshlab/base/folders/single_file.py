"""Replace one file in one step, and keep a backup of it."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.folders.access import choose_backup, describe_read_only, explain_write_errors, is_read_only
from meshlab.base.folders.durable import sync
from meshlab.base.folders.staging import open_stage


def replace_file(path: Path, content: str | bytes) -> None:
    """Write a file as `replacing_file` does. Text is written in UTF-8, with its own line ends."""
    with replacing_file(path) as draft:
        draft.write_bytes(content.encode() if isinstance(content, str) else content)


@contextmanager
def replacing_file(path: Path, *, private: bool = False) -> Iterator[Path]:
    """Yield a path of the same name to write to. It replaces `path` in one step, unless the block raises.

    Only its owner can read a `private` file, and any other keeps its permissions. A symbolic link is followed.

    Raises
    ------
    InputError
        The file is read-only or not a regular file, or cannot be written. It is unchanged.
    """
    with explain_write_errors(path):
        target = Path(os.path.realpath(path))
        if os.path.lexists(target) and not target.is_file():
            raise InputError.single(path, "cannot be written: it is not a regular file", "give a file name")
        if is_read_only(target):
            raise InputError([describe_read_only(path)])
        with open_stage(target.parent) as stage:  # One rename needs no journal.
            draft = stage.path / target.name
            yield draft
            sync(draft)
            if private:
                draft.chmod(0o600)
            elif target.exists():
                shutil.copymode(target, draft)
            draft.replace(target)


def keep_backup(path: Path, content: bytes) -> Path | None:
    """Copy a file that `content` is about to replace, and return the copy; None if nothing would be lost."""
    with explain_write_errors(path):
        if not path.is_file() or path.read_bytes() in (b"", content):
            return None
        if is_read_only(Path(os.path.realpath(path))):
            raise InputError([describe_read_only(path)])
        backup = choose_backup(path)
        if not os.path.lexists(backup):
            with replacing_file(backup) as draft:
                shutil.copy(path, draft)
    return backup
