"""Store evidence copies in the incident's ``sources/`` folder and index them in ``sources.json``.

The index is first written with an "unfinished" flag, so that an interrupted import can be detected.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import ceil
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO

from meshlab.incident.collect.files.content_types import OURS
from meshlab.incident.collect.files.names import Names, safe
from meshlab.incident.collect.files.source import LimitExceeded, NotRead, Source
from meshlab.model import InputError
from meshlab.model.formats import check_document
from meshlab.model.parsing import STDIN, Limits, read_json
from meshlab.model.units import size as told

FORMAT = "meshlab-sources-1"
SOURCES = "sources"
LIST = "sources.json"
OWN_FILES = (LIST, "incident.json")
"""Files that identify an incident folder."""
WATCH, LOGS = "samples.jsonl", "logs"
"""The output of a watch. It is copied like other evidence, because users may add to it."""
RESERVE = 256 << 20
"""Disk space left free for other programs and for the analysis results."""
_LOOK_AGAIN = 64 << 20
_PART = "sources.part"
_FULL = "does not fit on the disk: free some space or choose another output folder"


class Store:
    """Write uniquely named copies within the size limit and the available disk space."""

    def __init__(self, folder: Path, limits: Limits) -> None:
        self.folder = folder
        self.root = folder / SOURCES
        self.names = Names()
        self._limits = limits
        self._left = limits.size
        self._unseen = _LOOK_AGAIN
        self._made: set[Path] = set()
        self._before: set[str] = set()

    def begin(self, paths: Iterable[Path], size: int) -> None:
        """Create or reuse the incident folder for inputs that total `size` bytes.

        Raises
        ------
        InputError
            The folder contains unrelated files or an input path, is not writable, or has too little space.
        """
        for path in paths:
            inside = Path(os.path.realpath(path)).is_relative_to(os.path.realpath(self.folder))
            if inside and str(path) != STDIN and not (path == self.folder and (path / WATCH).is_file()):
                message = f"is inside the output folder {self.folder}"
                raise InputError.single(path, message, "choose another output folder")
        with self._writing():
            self.folder.mkdir(parents=True, exist_ok=True)
            self._take_up()
            free = shutil.disk_usage(self.folder).free
            if min(size, self._limits.size) + RESERVE > free:
                message = f"not enough space for {told(size)}: the disk has {told(free)} left"
                raise InputError.single(
                    self.folder, message, "free some space or choose another output folder"
                )
            self._list({"unfinished": True, "before": sorted(self._before)})

    def _take_up(self) -> None:
        """Check that the folder is empty or an incident folder, and load the names of earlier copies."""
        if self.root.is_symlink():
            self.root.unlink()
        existing = {entry.name for entry in os.scandir(self.folder)} - {_PART}
        if existing and (not is_ours(self.folder) or (SOURCES in existing and LIST not in existing)):
            message = "contains files that meshlab did not write"
            raise InputError.single(self.folder, message, "choose a new or empty folder")
        _check_formats(self.folder)
        if LIST in existing:
            # Treat a corrupt index as empty.
            with suppress(InputError, AttributeError, KeyError, TypeError):
                index = read_json(self.folder / LIST)
                names = [*index.get("before", ()), *(row["name"] for row in index.get("sources", ()))]
                self._before = {name for name in names if name == safe(name)}

    def no_room(self, size: int) -> str:
        """Return why a file of `size` bytes does not fit, or an empty string if it does."""
        if size > self._left:
            return f"needs {told(size)}, but only {told(self._left)} remain of {self._most()}"
        free = shutil.disk_usage(self.folder).free
        if size + RESERVE > free:
            return (
                f"needs {told(size)}, and the disk has {told(free)} left: free some space or write elsewhere"
            )
        return ""

    @contextmanager
    def aside(self, parts: Iterable[bytes]) -> Iterator[BinaryIO]:
        """Yield the data as a seekable temporary file. It is private because secrets are not yet masked."""
        remaining_bytes = self._left
        with _room(), TemporaryFile(dir=self.folder) as file:
            try:
                for part in parts:
                    self._take(len(part))
                    file.write(part)
            finally:
                self._left = remaining_bytes
            file.seek(0)
            yield file

    def keep(self, name: str, parts: Iterable[bytes]) -> tuple[Path, str, int]:
        """Write a copy atomically and return its path, digest and size.

        Raises
        ------
        LimitExceeded
            The file does not fit. No partial copy remains.
        """
        path = self.root / name
        temp_path = self.folder / _PART
        digest = hashlib.sha256()
        size = 0
        remaining_bytes = self._left
        try:
            temp_path.unlink(missing_ok=True)
            with _room(), temp_path.open("xb") as file:  # exclusive creation does not follow symlinks
                for part in parts:
                    self._take(len(part))
                    file.write(part)
                    digest.update(part)
                    size += len(part)
                self._make(path.parent)
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)  # left by an earlier run
            temp_path.replace(path)
        except LimitExceeded:
            self._left = remaining_bytes
            raise
        finally:
            temp_path.unlink(missing_ok=True)
        return path, digest.hexdigest(), size

    def drop(self, source: Source) -> None:
        """Delete a copy and release its share of the size limit."""
        source.path.unlink()
        self._left += source.size

    def finish(self, sources: Sequence[Source], not_read: Sequence[NotRead]) -> None:
        """Remove stale copies from earlier runs and write the final index."""
        for name in self._before - {source.name for source in sources}:
            path = self.root / name
            with suppress(OSError):  # already removed, or a parent folder is not empty
                if Path(os.path.realpath(path.parent)).is_relative_to(os.path.realpath(self.root)):
                    path.unlink()
                    for parent in path.relative_to(self.root).parents:
                        (self.root / parent).rmdir()
        content = {
            "sources": [
                {
                    "name": source.name,
                    "sha256": source.digest,
                    "size": source.size,
                    "about": dict(source.about),
                    "masked": dict(source.masked),
                }
                for source in sources
            ],
            "not_read": [{"name": name, "why": reason} for name, reason in not_read],
        }
        with self._writing():
            self._list(content)

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except (FileExistsError, NotADirectoryError):
            raise InputError.single(self.folder, "is a file, not a folder", "pass a folder") from None
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
            raise InputError.single(
                self.folder, f"cannot be written: {reason}", "choose another folder"
            ) from None

    def _take(self, size: int) -> None:
        self._left -= size
        self._unseen += size
        if self._left < 0:
            raise LimitExceeded(f"exceeds the remainder of {self._most()}")
        if self._unseen >= _LOOK_AGAIN:
            self._unseen = 0
            if shutil.disk_usage(self.folder).free < RESERVE:
                raise LimitExceeded(_FULL)

    def _most(self) -> str:
        max_bytes = self._limits.size
        return f"the {told(max_bytes)} limit: --limits size={ceil(4 * max_bytes / 1e9)}GB"

    def _make(self, folder: Path) -> None:
        """Create a folder and its parents, replacing any file or symlink at those paths."""
        if folder in self._made:
            return
        if folder != self.root:
            self._make(folder.parent)
        try:
            folder.mkdir()
        except FileExistsError:
            if folder.is_symlink() or not folder.is_dir():
                folder.unlink()
                folder.mkdir()
        self._made.add(folder)

    def _list(self, content: dict[str, Any]) -> None:
        temp_path = self.folder / _PART
        temp_path.unlink(missing_ok=True)
        with temp_path.open("x", encoding="utf-8") as file:
            json.dump({"format": FORMAT, **content}, file, indent=1)
        temp_path.replace(self.folder / LIST)


@contextmanager
def _room() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise LimitExceeded(_FULL) from None
        raise


def changed(folder: Path) -> list[str]:
    """Return the names of missing or modified copies, whose cited offsets and lines are no longer valid.

    Raises
    ------
    InputError
        The index cannot be read.
    """
    hint = "read the files again: meshlab incident ingest"
    _check_formats(folder)
    try:
        index = {row["name"]: row["sha256"] for row in read_json(folder / LIST, hint)["sources"]}
        return [name for name, digest in index.items() if _digest(folder / SOURCES / safe(name)) != digest]
    except (KeyError, TypeError, AttributeError):
        raise InputError.single(folder / LIST, "is not a valid list of sources", hint) from None


def _check_formats(folder: Path) -> None:
    """Refuse a folder written by a newer release. Missing or damaged files are left to their readers."""
    for name in OWN_FILES:
        try:
            document = read_json(folder / name)
        except InputError:
            continue
        check_document(Path(name).stem, document, folder / name)


def _digest(path: Path) -> str:
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def is_ours(folder: Path) -> bool:
    """Return whether the folder contains incident metadata written by meshlab."""
    for name in OWN_FILES:
        try:
            with (folder / name).open("rb") as file:
                if OURS.match(file.read(200)):
                    return True
        except OSError:
            continue
    return False
