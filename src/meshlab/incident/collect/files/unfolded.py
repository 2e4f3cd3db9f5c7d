"""Archives and packed files taken apart, within each other as far as the limits go, down to what is neither."""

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
"""How much more than its packed size may come out of an archive, once it is more than `SMALL`.

A log that says the same every second shrinks to a 300th in gzip, and further in xz and zstd.
"""
SMALL = 256 << 20
MOST_PACKED = 2
"""Packings around one file: there are files that unpack to themselves."""


class File(NamedTuple):
    """A file that is no archive: the names that it may have, the best one first, and its size where that is known."""

    names: tuple[str, ...]
    stream: Stream
    size: int = 0


class Unpacker:
    """Takes one named file apart.

    Parameters
    ----------
    store
        Where an archive within another is put while it is read.
    deepest
        Archives within each other that are opened.
    packed
        Gives how large the named file is, or how much of it came so far.
    """

    def __init__(self, store: Store, deepest: int, packed: Callable[[], int]) -> None:
        self._store = store
        self._deepest = deepest
        self._packed = packed
        self._grown = 0

    def files(self, file: File, place: Path | None = None) -> Iterator[File | NotRead]:
        """Gives the files that one holds, or itself; each must be taken before the next is asked for.

        Raises
        ------
        LimitExceeded
            More comes out of it than any evidence holds.
        """
        yield from self._files(file, file.names, place)

    def _files(
        self, file: File, called: tuple[str, ...], place: Path | None, archives: int = 0, packings: int = 0
    ) -> Iterator[File | NotRead]:
        """`called` are the names with the endings that tell of a packing."""
        past_zeros(file.stream)
        head = file.stream.peek(HEAD)
        packing = next((packing for packing in PACKINGS if head.startswith(packing.magic)), None)
        if packing is not None:
            if packings == MOST_PACKED:
                yield NotRead(called[0], f"is compressed more than {MOST_PACKED} times: {BY_HAND}")
                return
            stream = self._counted(Stream(packing.unpack(file.stream)))
            inner = File((_without_ending(file.names[0], packing), *called), stream)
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
        """Opens an archive; a zip is read from its end, so one that only comes by is put aside."""
        if not stream.peek(4).startswith(BEGINNINGS):
            yield tar_members(stream)
            return
        with place.open("rb") if place else self._store.aside(stream.parts()) as file:
            yield zip_members(file, self._counted)

    def _counted(self, source: Stream) -> Stream:
        """Gives a stream that ends the reading where more comes out than any evidence holds."""

        def parts() -> Iterator[bytes]:
            for part in source.parts():
                self._grown += len(part)
                if self._grown > SMALL and self._grown > MOST_GROWTH * self._packed():
                    raise LimitExceeded(
                        f"expands to more than {MOST_GROWTH:,} times its size, like a zip bomb: if trusted, {BY_HAND}"
                    )
                yield part
            if source.damage:
                raise Damaged(source.damage)

        return Stream(parts())


def _without_ending(name: str, packing: Compression) -> str:
    ending = next((ending for ending in packing.endings if name.lower().endswith(ending)), "")
    return name[: len(name) - len(ending)] or name
