"""The place of the copies: ``sources/`` in the incident's folder, and beside it ``sources.json``, which lists them.

The list is there from the beginning, marked as unfinished: so a folder that was left half-made is known as such.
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
"""Files that tell a folder of meshlab's."""
WATCH, LOGS = "samples.jsonl", "logs"
"""What a watch writes into its folder. They are evidence like any other, and copied too: people may add to them."""
RESERVE = 256 << 20
"""Bytes of the disk that stay free: others need it too, and what is found in the evidence is written as well."""
_LOOK_AGAIN = 64 << 20
_PART = "sources.part"
_FULL = "does not fit on the disk: free some space or choose another output folder"


class Store:
    """Writes the copies, each under a name of its own, as long as there is room."""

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
        """Makes the folder, or takes it up where it is ours, for files of a size.

        Raises
        ------
        InputError
            There are files in it that meshlab did not write, or one of these; or it cannot be written, or not so much.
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
        """Makes sure that the folder is new or ours, and remembers what an earlier run copied to it."""
        if self.root.is_symlink():
            self.root.unlink()
        there = {entry.name for entry in os.scandir(self.folder)} - {_PART}
        if there and (not is_ours(self.folder) or (SOURCES in there and LIST not in there)):
            message = "contains files that meshlab did not write"
            raise InputError.single(self.folder, message, "choose a new or empty folder")
        _check_formats(self.folder)
        if LIST in there:
            # One that was spoiled remembers nothing.
            with suppress(InputError, AttributeError, KeyError, TypeError):
                listed = read_json(self.folder / LIST)
                names = [*listed.get("before", ()), *(row["name"] for row in listed.get("sources", ()))]
                self._before = {name for name in names if name == safe(name)}

    def no_room(self, size: int) -> str:
        """Gives why a file of so many bytes is not copied, before it is; nothing where there is room."""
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
        """Gives a file that nobody else sees, as long as it is used: nothing in it is masked yet."""
        left = self._left
        with _room(), TemporaryFile(dir=self.folder) as file:
            try:
                for part in parts:
                    self._take(len(part))
                    file.write(part)
            finally:
                self._left = left
            file.seek(0)
            yield file

    def keep(self, name: str, parts: Iterable[bytes]) -> tuple[Path, str, int]:
        """Writes a copy; gives where it is, its digest and its size.

        Raises
        ------
        LimitExceeded
            There is no room for all of it; nothing of it is left then.
        """
        path = self.root / name
        half = self.folder / _PART
        digest = hashlib.sha256()
        size = 0
        left = self._left
        try:
            half.unlink(missing_ok=True)
            with _room(), half.open("xb") as file:  # through no link
                for part in parts:
                    self._take(len(part))
                    file.write(part)
                    digest.update(part)
                    size += len(part)
                self._make(path.parent)
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)  # of an earlier run
            half.replace(path)
        except LimitExceeded:
            self._left = left
            raise
        finally:
            half.unlink(missing_ok=True)
        return path, digest.hexdigest(), size

    def drop(self, source: Source) -> None:
        """Takes back a copy that is not needed."""
        source.path.unlink()
        self._left += source.size

    def finish(self, sources: Sequence[Source], not_read: Sequence[NotRead]) -> None:
        """Writes the list, and removes what an earlier run copied and this one did not."""
        for name in self._before - {source.name for source in sources}:
            path = self.root / name
            with suppress(OSError):  # it is gone, or a folder above is not empty
                if Path(os.path.realpath(path.parent)).is_relative_to(os.path.realpath(self.root)):
                    path.unlink()
                    for above in path.relative_to(self.root).parents:
                        (self.root / above).rmdir()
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
            "not_read": [{"name": name, "why": why} for name, why in not_read],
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
            why = (error.strerror or str(error)).lower()
            raise InputError.single(
                self.folder, f"cannot be written: {why}", "choose another folder"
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
        most = self._limits.size
        return f"the {told(most)} limit: --limits size={ceil(4 * most / 1e9)}GB"

    def _make(self, folder: Path) -> None:
        """Makes a folder for copies; a file of an earlier run that is in its place, or a link, is removed."""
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
        half = self.folder / _PART
        half.unlink(missing_ok=True)
        with half.open("x", encoding="utf-8") as file:
            json.dump({"format": FORMAT, **content}, file, indent=1)
        half.replace(self.folder / LIST)


@contextmanager
def _room() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise LimitExceeded(_FULL) from None
        raise


def changed(folder: Path) -> list[str]:
    """Gives the copies that are gone, or are not what was read: offsets and lines in them mean nothing any more.

    Raises
    ------
    InputError
        The list cannot be read.
    """
    again = "read the files again: meshlab incident ingest"
    _check_formats(folder)
    try:
        listed = {row["name"]: row["sha256"] for row in read_json(folder / LIST, again)["sources"]}
        return [name for name, digest in listed.items() if _digest(folder / SOURCES / safe(name)) != digest]
    except (KeyError, TypeError, AttributeError):
        raise InputError.single(folder / LIST, "is not a valid list of sources", again) from None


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
    """Tells whether meshlab made a folder."""
    for name in OWN_FILES:
        try:
            with (folder / name).open("rb") as file:
                if OURS.match(file.read(200)):
                    return True
        except OSError:
            continue
    return False
