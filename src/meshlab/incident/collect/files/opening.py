"""Unpack input paths and copy each text file into the incident folder, with secrets masked."""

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
"""Limits on total text bytes, archive nesting, file count and seconds spent waiting for a pipe."""


def opened(paths: Iterable[str | Path], folder: Path, limits: Limits = EVIDENCE) -> Opened:
    """Return an iterable that copies each text file in `paths` to a folder.

    Parameters
    ----------
    paths
        Files, folders, archives (zip, tar) and compressed files (gzip, bzip2, xz, zstd, lz4).
        ``-`` is standard input.
    folder
        The incident folder: new, empty or created by meshlab. Copies from an earlier run are replaced.
    limits
        ``meshlab --limits`` can raise these but never lowers them.

    Raises
    ------
    InputError
        The folder contains unrelated files or an input path, or the disk has too little space.
    """
    return Opened([Path(path) for path in paths], folder, limits)


class Opened:
    """A single-use iterable that yields each evidence file once its copy is complete.

    `copied` lists the files yielded so far, and `not_read` lists skipped or incomplete inputs. Both are final
    when iteration ends.
    """

    def __init__(self, paths: list[Path], folder: Path, limits: Limits) -> None:
        requested = limits.raised()
        self._limits = replace(
            limits,
            size=max(limits.size, requested.size),
            values=max(limits.values, requested.values),
            time=max(limits.time, requested.time),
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
        """Return the total size of the input files in bytes, before unpacking."""
        readable_paths = (
            file.path for path in self._paths for file in named(path, self._store.folder) if not file.why
        )
        return sum(_size(path) or 0 for path in readable_paths)

    def _all(self) -> Iterator[Source]:
        for path in self._paths:
            yield from self._of(path)
        if self._skipped:
            others = f"and {len(self._skipped) - 1} more were" if self._skipped[1:] else "was"
            self._leave(self._skipped[0], f"{others} skipped: secrets, manifests and schemas are not read")
        self._store.finish(self.kept, self.not_read)

    def _of(self, path: Path) -> Iterator[Source]:
        max_files = self._limits.values
        for file in named(path, self._store.folder):
            try:
                for entry in self._files(file):
                    if self._count == max_files:
                        hint = f"--limits values={10 * max_files}"
                        self._leave(str(path), f"exceeds the limit of {max_files:,} files: {hint}")
                        return
                    self._count += 1
                    if isinstance(entry, NotRead):
                        self._leave(*entry)
                    elif NOT_EVIDENCE.search(entry.names[0]):
                        self._skipped.append(entry.names[0])
                    elif (source := self._source(entry)) is not None:
                        yield source
            except LimitExceeded as error:
                self._leave(file.names[0], str(error))

    def _files(self, file: InputFile) -> Iterator[File | NotRead]:
        """Yield the members of an archive, or the file itself if it is not one."""
        if file.why:
            yield NotRead(file.names[0], file.why)
            return
        stream = Stream(_parts(file.path, self._limits))
        if not stream.peek(1) and stream.damage:
            yield NotRead(file.names[0], stream.damage)
            return
        size = _size(file.path)
        unpacker = Unpacker(self._store, self._limits.depth, lambda: size or stream.came)
        yield from unpacker.files(File(file.names, stream, size or 0), None if size is None else file.path)

    def _source(self, file: File) -> Source | None:
        """Copy a text file. Record a reason and return None for unusable files and duplicates."""
        stream = file.stream
        head = stream.peek(HEAD)
        if BEGINS.match(head):
            for missing in lacking(file.names[0], masked(stream.parts(), Counter())):
                self._leave(*missing)
            return None
        if head:
            reason = no_evidence(head) or self._store.no_room(file.size)
        elif stream.damage:
            reason = f"is incomplete: {stream.damage}"
        else:
            reason = "contains only zero bytes" if stream.came else "is empty"
        if reason:
            self._leave(file.names[0], reason)
            return None
        secret_counts: Counter[str] = Counter()
        name = self._store.names.first_free(file.names)
        try:
            text = with_line_feeds(as_utf8(stream.parts(), head))
            path, digest, size = self._store.keep(name, masked(text, secret_counts))
        except OSError as error:
            self._leave(name, f"cannot be copied: {(error.strerror or str(error)).lower()}")
            return None
        origin, tool_generated = about(safe(file.names[0]))
        source = Source(name, path, digest, size, origin, dict(secret_counts))
        for other, other_tool_generated in self._alike.setdefault(digest, []):
            # Two machines can produce identical output, but assume a duplicate unless a tool wrote both paths.
            if other.about == origin or not (tool_generated and other_tool_generated):
                self._store.drop(source)
                self._leave(name, f"is identical to {other.name}")
                return None
        self._alike[digest].append((source, tool_generated))
        self.kept.append(source)
        if stream.damage:
            self._leave(name, f"is incomplete: {stream.damage}; the intact part was read")
        return source

    def _leave(self, name: str, why: str) -> None:
        self.not_read.append(NotRead(shown(name), why))


def _size(path: Path) -> int | None:
    """Return the size of a regular file, or None for a pipe or an inaccessible path."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_size if stat.S_ISREG(status.st_mode) else None


def _parts(path: Path, limits: Limits) -> Iterator[bytes]:
    try:
        yield from file_parts(path, replace(limits, size=float("inf")))
    except InputError as error:
        problem = error.problems[0]
        raise Damaged(problem.message) from None
