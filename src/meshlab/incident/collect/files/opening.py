"""What a person names becomes texts, one after the other: each is copied, its secrets masked, and described."""

from __future__ import annotations

import stat
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path

from meshlab.incident.collect.files.content_types import HEAD, as_utf8, no_evidence, with_line_feeds
from meshlab.incident.collect.files.manifest import BEGINS, lacking
from meshlab.incident.collect.files.masking.masked import masked
from meshlab.incident.collect.files.names import safe, shown
from meshlab.incident.collect.files.places import NOT_EVIDENCE, about
from meshlab.incident.collect.files.source import LimitExceeded, NotRead, Source
from meshlab.incident.collect.files.store import Store
from meshlab.incident.collect.files.unfolded import File, Unpacker
from meshlab.incident.collect.files.walk import InputFile, named
from meshlab.model import InputError
from meshlab.model.parsing import Limits, file_parts
from meshlab.model.parsing.streams import Damaged, Stream

EVIDENCE = Limits(size=20 * 2.0**30, depth=2, values=100_000, time=600)
"""Of all evidence together: bytes of text, archives within each other, files, seconds of waiting for a pipe."""


def opened(paths: Iterable[str | Path], folder: Path, limits: Limits = EVIDENCE) -> Opened:
    """Opens what a person names, and copies each text in it to a folder.

    Parameters
    ----------
    paths
        Files, folders, archives (zip, tar) and packed files (gzip, bzip2, xz, zstd, lz4); ``-`` is standard input.
    folder
        The incident's folder. It is new, empty, or meshlab's own; what an earlier run copied is replaced.
    limits
        ``meshlab --limits`` raises them, and never lowers them.

    Raises
    ------
    InputError
        The folder is not ours, something that is named lies in it, or the disk has no room for what is named.
    """
    return Opened([Path(path) for path in paths], folder, limits)


class Opened:
    """The sources, which come once and one at a time; a copy is complete when its source comes.

    `not_read` has what could not be read, or not all of it: it grows on the way and is whole after the last source.
    So does `kept`, which has the sources.
    """

    def __init__(self, paths: list[Path], folder: Path, limits: Limits) -> None:
        asked = limits.raised()
        self._limits = replace(
            limits,
            size=max(limits.size, asked.size),
            values=max(limits.values, asked.values),
            time=max(limits.time, asked.time),
        )
        self._paths = paths
        self._store = Store(folder, self._limits)
        self.kept: list[Source] = []
        self._alike: dict[str, list[tuple[Source, bool]]] = {}
        self._count = 0
        self._skipped: list[str] = []
        self.not_read: list[NotRead] = []
        self._store.begin(paths, self._size())
        self._sources = self._all()

    def __iter__(self) -> Iterator[Source]:
        return self._sources

    def _size(self) -> int:
        """Gives how large the files are that were named, before anything is unpacked."""
        found = (
            file.path for path in self._paths for file in named(path, self._store.folder) if not file.why
        )
        return sum(_size(path) or 0 for path in found)

    def _all(self) -> Iterator[Source]:
        for path in self._paths:
            yield from self._of(path)
        if self._skipped:
            others = f"and {len(self._skipped) - 1} more were" if self._skipped[1:] else "was"
            self._leave(self._skipped[0], f"{others} skipped: secrets, manifests and schemas are not read")
        self._store.finish(self.kept, self.not_read)

    def _of(self, path: Path) -> Iterator[Source]:
        most = self._limits.values
        for file in named(path, self._store.folder):
            try:
                for found in self._files(file):
                    if self._count == most:
                        raising = f"--limits values={10 * most}"
                        self._leave(str(path), f"exceeds the limit of {most:,} files: {raising}")
                        return
                    self._count += 1
                    if isinstance(found, NotRead):
                        self._leave(*found)
                    elif NOT_EVIDENCE.search(found.names[0]):
                        self._skipped.append(found.names[0])
                    elif (source := self._source(found)) is not None:
                        yield source
            except LimitExceeded as over:
                self._leave(file.names[0], str(over))

    def _files(self, file: InputFile) -> Iterator[File | NotRead]:
        """Gives the files within one that was named, or within a folder that was."""
        if file.why:
            yield NotRead(file.names[0], file.why)
            return
        stream = Stream(_parts(file.path, self._limits))
        if not stream.peek(1) and stream.damage:
            yield NotRead(file.names[0], stream.damage)
            return
        size = _size(file.path)
        unfolding = Unpacker(self._store, self._limits.depth, lambda: size or stream.came)
        yield from unfolding.files(File(file.names, stream, size or 0), None if size is None else file.path)

    def _source(self, file: File) -> Source | None:
        """Copies a file where it is a text that was not there before; says why not where it is none."""
        stream = file.stream
        head = stream.peek(HEAD)
        if BEGINS.match(head):
            for one in lacking(file.names[0], masked(stream.parts(), Counter())):
                self._leave(*one)
            return None
        if head:
            why = no_evidence(head) or self._store.no_room(file.size)
        elif stream.damage:
            why = f"is incomplete: {stream.damage}"
        else:
            why = "contains only zero bytes" if stream.came else "is empty"
        if why:
            self._leave(file.names[0], why)
            return None
        found: Counter[str] = Counter()
        name = self._store.names.first_free(file.names)
        try:
            text = with_line_feeds(as_utf8(stream.parts(), head))
            path, digest, size = self._store.keep(name, masked(text, found))
        except OSError as error:
            self._leave(name, f"cannot be copied: {(error.strerror or str(error)).lower()}")
            return None
        said, sure = about(safe(file.names[0]))
        source = Source(name, path, digest, size, said, dict(found))
        for other, other_sure in self._alike.setdefault(digest, []):
            # Two machines may well say the same of themselves; that a person has one file twice is more likely.
            if other.about == said or not (sure and other_sure):
                self._store.drop(source)
                self._leave(name, f"is identical to {other.name}")
                return None
        self._alike[digest].append((source, sure))
        self.kept.append(source)
        if stream.damage:
            self._leave(name, f"is incomplete: {stream.damage}; the intact part was read")
        return source

    def _leave(self, name: str, why: str) -> None:
        self.not_read.append(NotRead(shown(name), why))


def _size(path: Path) -> int | None:
    """Gives the size of a file; nothing for a pipe, and for what cannot be seen."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_size if stat.S_ISREG(found.st_mode) else None


def _parts(path: Path, limits: Limits) -> Iterator[bytes]:
    try:
        yield from file_parts(path, replace(limits, size=float("inf")))
    except InputError as error:
        problem = error.problems[0]
        raise Damaged(problem.message) from None
