"""Unpack nested archives and compressed files, with limits on depth and expansion."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from meshlab.incident.collect.files.content_types import HEAD, past_zeros
from meshlab.incident.collect.files.names import safe
from meshlab.incident.collect.files.source import LimitExceeded, NotRead
from meshlab.incident.collect.files.store import Store
from meshlab.model.parsing.archives.compression import PACKINGS, Compression
from meshlab.model.parsing.archives.members import BY_HAND, Members
from meshlab.model.parsing.archives.tars import is_tar, tar_members
from meshlab.model.parsing.archives.zips import BEGINNINGS, zip_members
from meshlab.model.parsing.streams import Damaged, Stream

MOST_GROWTH = 1_000
"""The limit on unpacked size divided by input size, enforced above `EXPANSION_CHECK_BYTES`.

A log that repeats one message every second compresses 300:1 with gzip, and more with xz or zstd.
"""
SMALL = 256 << 20
MOST_PACKED = 2
"""A limit is needed because some files decompress to themselves."""


class File(NamedTuple):
    """A file's candidate names (best first), content and size in bytes (0 if unknown)."""

    names: tuple[str, ...]
    stream: Stream
    size: int = 0


class Unpacker:
    """Unpack one input file.

    Parameters
    ----------
    store
        Provides temporary storage for nested archives.
    max_depth
        The maximum nesting of archives.
    get_input_size
        Returns the size of the input file, or the bytes read so far from a pipe.
    """

    def __init__(self, store: Store, deepest: int, packed: Callable[[], int]) -> None:
        self._store = store
        self._deepest = deepest
        self._packed = packed
        self._grown = 0

    def files(self, file: File, place: Path | None = None) -> Iterator[File | NotRead]:
        """Yield an archive's members, or the file itself. Consume each before requesting the next.

        Raises
        ------
        LimitExceeded
            The input expands beyond `MAX_EXPANSION_RATIO`.
        """
        yield from self._files(file, file.names, place)

    def _files(
        self, file: File, called: tuple[str, ...], place: Path | None, archives: int = 0, packings: int = 0
    ) -> Iterator[File | NotRead]:
        """Unpack recursively. `original_names` still have their compression extensions."""
        past_zeros(file.stream)
        head = file.stream.peek(HEAD)
        compression = next(
            (compression for compression in PACKINGS if head.startswith(compression.magic)), None
        )
        if compression is not None:
            if packings == MOST_PACKED:
                yield NotRead(called[0], f"is compressed more than {MOST_PACKED} times: {BY_HAND}")
                return
            stream = self._counted(Stream(compression.unpack(file.stream)))
            inner = File((_without_ending(file.names[0], compression), *called), stream)
            yield from self._files(inner, called, None, archives, packings + 1)
        elif head.startswith(BEGINNINGS) or is_tar(head):
            if archives == self._deepest:
                yield NotRead(called[0], f"is nested inside {archives} archives: {BY_HAND}")
                return
            name = self._store.names.first_free(called, folder=True)
            with self._members(file.stream, place) as members:
                yield from self._of_archive(members, name, archives + 1)
        else:
            yield file

    def _of_archive(self, members: Members, name: str, archives: int) -> Iterator[File | NotRead]:
        empty = True
        try:
            for member in members:
                empty = False
                inner = f"{name}/{safe(member.name)}"
                if member.stream is None:
                    yield NotRead(inner, member.why)
                else:
                    yield from self._files(
                        File((inner,), member.stream, member.size), (inner,), None, archives
                    )
        except Damaged as damage:
            yield NotRead(name, f"is incomplete: {damage}")
        else:
            if empty:
                yield NotRead(name, "is an empty archive")

    @contextmanager
    def _members(self, stream: Stream, place: Path | None) -> Iterator[Members]:
        """Open a tar or zip archive. A zip has its directory at the end, so a streamed zip is spooled first."""
        if not stream.peek(4).startswith(BEGINNINGS):
            yield tar_members(stream)
            return
        with place.open("rb") if place else self._store.aside(stream.parts()) as file:
            yield zip_members(file, self._counted)

    def _counted(self, source: Stream) -> Stream:
        """Wrap a stream so that it raises `LimitExceeded` beyond `MAX_EXPANSION_RATIO`."""

        def read_chunks() -> Iterator[bytes]:
            for part in source.parts():
                self._grown += len(part)
                if self._grown > SMALL and self._grown > MOST_GROWTH * self._packed():
                    raise LimitExceeded(
                        f"expands to more than {MOST_GROWTH:,} times its size, like a zip bomb: if trusted, {BY_HAND}"
                    )
                yield part
            if source.damage:
                raise Damaged(source.damage)

        return Stream(read_chunks())


def _without_ending(name: str, packing: Compression) -> str:
    extension = next((extension for extension in packing.endings if name.lower().endswith(extension)), "")
    return name[: len(name) - len(extension)] or name
