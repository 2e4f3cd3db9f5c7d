"""Unpack nested archives and compressed files as streams. Snapshots and incidents both read their input with it."""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import BinaryIO, NamedTuple

from meshlab.base.parsing.archives.compression import COMPRESSION_FORMATS, Compression
from meshlab.base.parsing.archives.members import UNPACK_HINT, ArchiveMembers
from meshlab.base.parsing.archives.tars import is_tar, iter_tar_members
from meshlab.base.parsing.archives.zips import ZIP_SIGNATURES, iter_zip_members
from meshlab.base.parsing.streams import ByteStream, CorruptStreamError

MAX_LAYERS = 4
"""The most archives around a file, and the most times that one is compressed. Some files contain themselves."""
ZERO_RUN_PATTERN = re.compile(rb"\0{16,}")
"""A power loss can leave runs of zero bytes in text logs."""
_HEAD_BYTES = 4096
_MAX_LEADING_ZEROS = 4 << 30


class StreamedFile(NamedTuple):
    """A file's candidate names (best first), content and size in bytes (0 if unknown)."""

    names: tuple[str, ...]
    stream: ByteStream
    size: int = 0


class SkippedFile(NamedTuple):
    """A file or archive that cannot be unpacked."""

    name: str
    reason: str


UnpackedFiles = Iterator[StreamedFile | SkippedFile]


def is_archive(head: bytes) -> bool:
    """Return whether a file with these first 512 bytes is an archive or is compressed."""
    return head.startswith(ZIP_SIGNATURES) or _detect_compression(head) is not None or is_tar(head)


class ArchiveWalker(ABC):
    """Finds the plain files in an input. A subclass names them, limits their size and stores nested zip files."""

    def __init__(self, max_depth: int = MAX_LAYERS) -> None:
        self._max_depth = max_depth
        self._unpacked_bytes = 0

    @abstractmethod
    def _check_unpacked_size(self, total_bytes: int) -> None:
        """Raise an error if the input may not expand to this size."""

    @abstractmethod
    def _spool(self, stream: ByteStream) -> AbstractContextManager[BinaryIO]:
        """Return a seekable copy of a zip file, whose directory is at its end."""

    @abstractmethod
    def _name_member(self, name: str) -> str:
        """Return a safe relative path for the name that an archive states."""

    def _name_archive(self, names: tuple[str, ...]) -> str:
        return names[0]

    def _name_decompressed(self, name: str, compression: Compression) -> str:
        return name

    def unpack(self, file: StreamedFile, path: Path | None = None, depth: int = 0) -> UnpackedFiles:
        """Yield an archive's members, or the file itself. Consume each before requesting the next.

        `path` is given for a regular file, and `depth` counts the archives around it.
        """
        names = file.names
        layers = 0
        while compression := _detect_compression(head := _read_head(file.stream)):
            if layers == MAX_LAYERS:
                yield SkippedFile(names[0], f"is compressed more than {MAX_LAYERS} times: {UNPACK_HINT}")
                return
            stream = self._count_bytes(ByteStream(compression.unpack(file.stream)))
            file = StreamedFile((self._name_decompressed(file.names[0], compression), *names), stream)
            layers += 1
        if not is_archive(head):
            yield file
        elif depth == self._max_depth:
            yield SkippedFile(names[0], f"is nested inside {depth} archives: {UNPACK_HINT}")
        else:
            members = self._iter_members(file.stream, None if layers else path)
            yield from self._unpack_members(members, self._name_archive(names), depth + 1)

    def _iter_members(self, stream: ByteStream, path: Path | None) -> ArchiveMembers:
        if not stream.peek(4).startswith(ZIP_SIGNATURES):
            yield from iter_tar_members(stream)
            return
        with path.open("rb") if path else self._spool(stream) as file:
            yield from iter_zip_members(file, self._count_bytes)

    def _unpack_members(self, members: ArchiveMembers, archive: str, depth: int) -> UnpackedFiles:
        is_empty = True
        try:
            for member in members:
                is_empty = False
                name = f"{archive}/{self._name_member(member.name)}"
                if member.stream is None:
                    yield SkippedFile(name, member.skip_reason)
                else:
                    yield from self.unpack(StreamedFile((name,), member.stream, member.size), None, depth)
        except CorruptStreamError as damage:
            yield SkippedFile(archive, f"is incomplete: {damage}")
        else:
            if is_empty:
                yield SkippedFile(archive, "is an empty archive")

    def _count_bytes(self, source: ByteStream) -> ByteStream:
        def iter_chunks() -> Iterator[bytes]:
            for chunk in source.iter_chunks():
                self._unpacked_bytes += len(chunk)
                self._check_unpacked_size(self._unpacked_bytes)
                yield chunk
            if source.damage:
                raise CorruptStreamError(source.damage)

        return ByteStream(iter_chunks())


def _detect_compression(head: bytes) -> Compression | None:
    return next(
        (compression for compression in COMPRESSION_FORMATS if head.startswith(compression.magic)), None
    )


def _read_head(stream: ByteStream) -> bytes:
    """Peek past the zero bytes that appear when a log is truncated while its writer keeps the old offset."""
    while (
        stream.bytes_read < _MAX_LEADING_ZEROS
        and (head := stream.peek(_HEAD_BYTES))
        and not head.strip(b"\0")
    ):
        stream.take(len(head))
    if zeros := ZERO_RUN_PATTERN.match(stream.peek(_HEAD_BYTES)):
        stream.take(zeros.end())
    return stream.peek(_HEAD_BYTES)
