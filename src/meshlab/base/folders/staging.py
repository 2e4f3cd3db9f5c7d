"""Replace one file in one step, or change several files of a folder, all or none.

The folder may be a working directory, a mount point or very large, so it is never swapped or copied. Instead:

1. The new files are written to ``new/`` in a hidden work folder inside it, and flushed.
2. Each file that will be replaced or removed gets a hard link in ``old/``.
3. A journal lists the changes.
4. The new files are renamed into place, so no file is ever incomplete.
5. Deleting the journal commits the change.

While a journal exists, the change can be undone. An error undoes it at once. After a kill, the next command that
opens the folder does. The user may have edited a file in between, so only a file that is still as it was staged is
taken back.
"""

import hashlib
import json
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path, PurePath
from typing import NamedTuple

from meshlab.base.errors import InputError, Problem
from meshlab.base.folders.access import (
    choose_backup,
    describe_read_only,
    explain_write_errors,
    have_same_bytes,
    is_read_only,
    lock_folder,
)
from meshlab.base.folders.durable import replace_durably, sync

Content = str | bytes | Path
"""Text, which is written in UTF-8 with its own line ends; bytes; or a file to copy."""
WORK_PREFIX = ".meshlab-write-"
"""Starts the name of a folder that holds unfinished files."""
_IGNORE_FILE = ".gitignore"
_JOURNAL_FILE = "journal"
_held_folders: set[str] = set()
"""The real paths of the folders that this process holds. Their work folders are in use."""


class _Change(NamedTuple):
    """A file to write, with the SHA-256 of its new content; or a file to remove, with an empty digest."""

    name: str
    digest: str


class Stage:
    """The new files of `folder`. Write them below `path`, by any means, and then call `commit` once."""

    def __init__(self, folder: Path, work: Path) -> None:
        self.folder = folder
        self.path = work / "new"
        self._work = work
        self._private: set[str] = set()
        self._removed: list[str] = []

    def write(self, name: str, content: Content, *, private: bool = False) -> None:
        """Stage a file. Only its owner can read a `private` one."""
        if not is_inside(name):
            raise InputError.single(self.folder, f"cannot hold a file named {name!r}")
        path = self.path / name
        with explain_write_errors(self.folder / name):
            path.parent.mkdir(parents=True, exist_ok=True)
            if isinstance(content, Path):
                shutil.copyfile(content, path)
            else:
                path.write_bytes(content.encode() if isinstance(content, str) else content)
            if private:
                path.chmod(0o600)
                self._private.add(name)

    def link(self, name: str) -> None:
        """Stage a file of the folder as it is, without copying its data. It must not be written to."""
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        _link_or_copy(self.folder / name, self.path / name)

    def remove(self, name: str) -> None:
        """Delete a file of the folder with the commit, if it exists."""
        if os.path.lexists(self.folder / name):
            self._removed.append(name)

    def back_up(self, name: str) -> str:
        """Stage a backup of a file of the folder, and return its name."""
        backup = choose_backup(self.folder / name)
        backup_name = backup.relative_to(self.folder).as_posix()
        if not os.path.lexists(backup):
            (self.path / backup_name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(self.folder / name, self.path / backup_name, follow_symlinks=False)
        return backup_name

    def list_files(self) -> list[str]:
        """Return the names of the staged files, sorted."""
        paths = (parent / name for parent, _, names in self.path.walk() for name in names)
        return sorted(path.relative_to(self.path).as_posix() for path in paths)

    def list_changed_files(self) -> list[str]:
        """Return the staged files that the folder lacks, or has with other content."""
        return [name for name in self.list_files() if not self._is_unchanged(name)]

    def find_blockers(self, names: Iterable[str]) -> list[Problem]:
        """Return why these files cannot be replaced or removed, even with consent."""
        problems = set()
        for name in names:
            path = self.folder / name
            if parent := find_blocking_parent(self.folder, name):
                message = "is a symbolic link" if parent.is_symlink() else "is not a folder"
                problems.add(Problem(str(parent), 0, 0, message, "move it, or choose another folder"))
            elif is_read_only(path):
                problems.add(describe_read_only(path))
            elif path.exists() and not (path.is_file() or path.is_symlink()):
                message = "cannot be written: it is not a regular file"
                problems.add(Problem(str(path), 0, 0, message, "move it, or choose another folder"))
        return sorted(problems)

    def commit(self) -> None:
        """Move the staged files into the folder, and delete the removed ones. Replaced files keep their modes.

        A symbolic link is replaced, and never followed.

        Raises
        ------
        InputError
            A file is read-only, or something else is in its place. The folder is unchanged.
        """
        written = self.list_changed_files()
        if problems := self.find_blockers([*written, *self._removed]):
            raise InputError(problems)
        if not (self._work / _IGNORE_FILE).exists():  # This can happen only where folders have no lock.
            raise InputError.single(self.folder, "is being written by another command", "try again")
        changes = [_Change(name, _hash_file(self.path / name)) for name in written]
        changes += [_Change(name, "") for name in self._removed]
        self._prepare(changes)
        for name, digest in changes:
            target = self.folder / name
            if digest:
                target.parent.mkdir(parents=True, exist_ok=True)
                (self.path / name).replace(target)
            else:
                target.unlink()
        _close_journal(self.folder, self._work, changes)
        for name in self._removed:
            _remove_empty_parents(self.folder, name)

    def _is_unchanged(self, name: str) -> bool:
        staged, target = self.path / name, self.folder / name
        if name in self._private and target.is_file() and target.lstat().st_mode & 0o077:
            return False
        return target.is_file() and (target.samefile(staged) or have_same_bytes(staged, target))

    def _prepare(self, changes: list[_Change]) -> None:
        """Put everything on the disk that undoing the changes needs, and then the journal."""
        # A power cut can take nothing from an empty folder, and flushing a support bundle's files would take seconds.
        is_empty = all(entry == self._work for entry in self.folder.iterdir())
        (self._work / "old").mkdir()
        for number, (name, digest) in enumerate(changes):
            staged, target = self.path / name, self.folder / name
            if os.path.lexists(target):
                _link_or_copy(target, self._work / "old" / str(number))
            if digest and not (is_empty or staged.is_symlink()):
                sync(staged)
                if target.is_file(follow_symlinks=False) and name not in self._private:
                    shutil.copymode(target, staged)
        sync(self._work / "old")
        replace_durably(self._work / _JOURNAL_FILE, json.dumps(changes).encode())
        sync(self.folder)


@contextmanager
def stage_folder(folder: Path, *, private: bool = False) -> Iterator[Stage]:
    """Hold a folder as `hold_folder` does, and yield a stage. Without its `commit`, the folder is left as it was.

    Raises
    ------
    InputError
        The folder cannot be written, or the block raised an `OSError`.
    """
    with hold_folder(folder, private=private), explain_write_errors(folder), open_stage(folder) as stage:
        yield stage


@contextmanager
def open_stage(folder: Path) -> Iterator[Stage]:
    """Lock an existing folder, and yield a stage. Git ignores whatever a kill leaves of it."""
    with _lock_and_recover(folder):
        work = Path(tempfile.mkdtemp(prefix=WORK_PREFIX, dir=folder))
        try:
            (work / _IGNORE_FILE).write_bytes(b"*\n")
            (work / "new").mkdir()
            yield Stage(folder, work)
        finally:
            _undo(folder, work)
            _discard(work)


@contextmanager
def hold_folder(folder: Path, *, private: bool = False) -> Iterator[None]:
    """Create a folder, make its other writers wait, and undo an interrupted write. Calls may be nested.

    Hold a folder while you read what you are about to replace. If the block raises, a new folder is removed again.
    Only its owner can enter a new `private` folder.
    """
    with ExitStack() as on_error, ExitStack() as stack:
        with explain_write_errors(folder):
            _create_folder(folder, 0o700 if private else 0o777, on_error)
            stack.enter_context(_lock_and_recover(folder))
        yield
        on_error.pop_all()


def recover_folder(folder: Path) -> None:
    """Before reading a folder, wait for a commit that is under way, or undo one that a kill interrupted."""
    if any((work / _JOURNAL_FILE).is_file() for work in _list_work_folders(folder)):
        with hold_folder(folder):
            pass


def is_inside(name: str) -> bool:
    """Return whether a name stays inside its folder and out of Git's data. An index may come from anyone."""
    path = PurePath(name)
    return bool(path.parts) and not path.anchor and ".." not in path.parts and path.parts[0].lower() != ".git"


def find_blocking_parent(folder: Path, name: str) -> Path | None:
    """Return the file or symbolic link that is in the place of one of the subfolders in `name`."""
    parents = (folder / parent for parent in reversed(PurePath(name).parents[:-1]))
    return next(
        (path for path in parents if os.path.lexists(path) and not path.is_dir(follow_symlinks=False)), None
    )


@contextmanager
def _lock_and_recover(folder: Path) -> Iterator[None]:
    real_path = os.path.realpath(folder)
    with lock_folder(folder), ExitStack() as stack:
        if real_path not in _held_folders:
            for work in _list_work_folders(folder):
                _undo(folder, work)
                _discard(work)
            _held_folders.add(real_path)
            stack.callback(_held_folders.discard, real_path)
        yield


def _create_folder(folder: Path, mode: int, on_error: ExitStack) -> None:
    for path in (*reversed(folder.parents), folder):
        if path.is_dir():
            continue
        if os.path.lexists(path) and not path.is_dir():
            raise InputError.single(path, "is not a folder", "move it, or choose another folder")
        path.mkdir(mode if path == folder else 0o777, exist_ok=True)
        on_error.callback(_remove_if_empty, path)


def _list_work_folders(folder: Path) -> list[Path]:
    """Return this user's work folders. In a shared folder such as ``/tmp``, another's journal is not to be obeyed."""
    found = []
    for path in sorted(folder.glob(f"{WORK_PREFIX}*")):
        with suppress(FileNotFoundError):  # Its writer has just finished.
            status = path.lstat()
            if stat.S_ISDIR(status.st_mode) and (sys.platform == "win32" or status.st_uid == os.geteuid()):
                found.append(path)
    return found


def _discard(work: Path) -> None:
    """Delete a work folder. Its ``.gitignore`` goes last, and whatever cannot be deleted is left for a later write."""
    with suppress(OSError):
        for entry in sorted(work.iterdir(), key=lambda entry: entry.name == _IGNORE_FILE):
            if entry.is_dir(follow_symlinks=False):
                shutil.rmtree(entry)
            else:
                entry.unlink()
        work.rmdir()


def _undo(folder: Path, work: Path) -> None:
    """Take back the changes in a work folder's journal, if it has one. This can itself be interrupted and repeated."""
    if not (work / _JOURNAL_FILE).is_file():
        return
    changes = _read_journal(folder, work)
    for number, (name, digest) in enumerate(changes):
        target, old = folder / name, work / "old" / str(number)
        if digest and os.path.lexists(work / "new" / name):
            continue  # It was not yet moved into place.
        is_edited = _hash_file(target) not in ("", digest)
        if not os.path.lexists(old):
            if not is_edited:  # A file that was already restored counts as edited.
                target.unlink(missing_ok=True)
        elif not is_edited:
            target.parent.mkdir(parents=True, exist_ok=True)
            old.replace(target)
        elif _hash_file(target) != _hash_file(old):
            old.replace(choose_backup(target, old))
    _close_journal(folder, work, changes)
    for name, _ in changes:
        _remove_empty_parents(folder, name)


def _read_journal(folder: Path, work: Path) -> list[_Change]:
    journal = work / _JOURNAL_FILE
    with suppress(TypeError, ValueError):
        changes = [_Change(*row) for row in json.loads(journal.read_bytes())]
        is_safe = all(is_inside(name) and not find_blocking_parent(folder, name) for name, _ in changes)
        if is_safe and not (work / "old").is_symlink():
            return changes
    hint = f"take what you need from {work / 'old'}, and delete {work}"
    raise InputError.single(journal, "an interrupted write cannot be undone", hint)


def _close_journal(folder: Path, work: Path, changes: list[_Change]) -> None:
    """Flush the renames, and only then delete the journal."""
    for parent in {folder / parent for name, _ in changes for parent in PurePath(name).parents}:
        if parent.is_dir():
            sync(parent)
    (work / _JOURNAL_FILE).unlink()
    with suppress(OSError):  # The change is complete, so no failure may be reported.
        sync(work)


def _link_or_copy(path: Path, copy: Path) -> None:
    try:
        os.link(path, copy, follow_symlinks=False)
    except OSError, NotImplementedError:  # FAT and some network file systems have no hard links.
        shutil.copy2(path, copy, follow_symlinks=False)


def _hash_file(path: Path) -> str:
    """Return a value that identifies a path's content, which is empty only if nothing is there."""
    if path.is_symlink():
        return f"link to {path.readlink()}"
    if not path.is_file():
        return "not a file" if path.exists() else ""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _remove_empty_parents(folder: Path, name: str) -> None:
    for parent in PurePath(name).parents[:-1]:
        _remove_if_empty(folder / parent)


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()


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
