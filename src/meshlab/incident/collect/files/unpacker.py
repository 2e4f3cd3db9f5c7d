"""Unpack nested archives and compressed files, with limits on depth and expansion."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from meshlab.incident.collect.files.content_types import HEAD_BYTES, skip_leading_zeros
from meshlab.incident.collect.files.names import sanitize_path
from meshlab.incident.collect.files.source import LimitExceeded, UnreadFile
from meshlab.incident.collect.files.store import EvidenceFileStore
from meshlab.model.parsing.archives.compression import COMPRESSION_FORMATS, Compression
from meshlab.model.parsing.archives.members import UNPACK_HINT, ArchiveMembers
from meshlab.model.parsing.archives.tars import is_tar, iter_tar_members
from meshlab.model.parsing.archives.zips import ZIP_SIGNATURES, iter_zip_members
from meshlab.model.parsing.streams import ByteStream, CorruptStreamError

MAX_EXPANSION_RATIO = 1_000
"""The limit on unpacked size divided by input size, enforced above `EXPANSION_CHECK_BYTES`.

A log that repeats one message every second compresses 300:1 with gzip, and more with xz or zstd.
"""
EXPANSION_CHECK_BYTES = 256 << 20
MAX_COMPRESSION_LAYERS = 2
"""A limit is needed because some files decompress to themselves."""


class StreamedFile(NamedTuple):
    """A file's candidate names (best first), content and size in bytes (0 if unknown)."""

    names: tuple[str, ...]
    stream: ByteStream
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

    def __init__(self, store: EvidenceFileStore, max_depth: int, get_input_size: Callable[[], int]) -> None:
        self._store = store
        self._max_depth = max_depth
        self._get_input_size = get_input_size
        self._unpacked_bytes = 0

    def unpack(self, file: StreamedFile, path: Path | None = None) -> Iterator[StreamedFile | UnreadFile]:
        """Yield an archive's members, or the file itself. Consume each before requesting the next.

        Raises
        ------
        LimitExceeded
            The input expands beyond `MAX_EXPANSION_RATIO`.
        """
        yield from self._unpack(file, file.names, path)

    def _unpack(
        self,
        file: StreamedFile,
        original_names: tuple[str, ...],
        path: Path | None,
        archive_depth: int = 0,
        compression_depth: int = 0,
    ) -> Iterator[StreamedFile | UnreadFile]:
        """Unpack recursively. `original_names` still have their compression extensions."""
        skip_leading_zeros(file.stream)
        head = file.stream.peek(HEAD_BYTES)
        compression = next(
            (compression for compression in COMPRESSION_FORMATS if head.startswith(compression.magic)), None
        )
        if compression is not None:
            if compression_depth == MAX_COMPRESSION_LAYERS:
                yield UnreadFile(
                    original_names[0],
                    f"is compressed more than {MAX_COMPRESSION_LAYERS} times: {UNPACK_HINT}",
                )
                return
            stream = self._limit_expansion(ByteStream(compression.unpack(file.stream)))
            inner = StreamedFile((_strip_extension(file.names[0], compression), *original_names), stream)
            yield from self._unpack(inner, original_names, None, archive_depth, compression_depth + 1)
        elif head.startswith(ZIP_SIGNATURES) or is_tar(head):
            if archive_depth == self._max_depth:
                yield UnreadFile(
                    original_names[0], f"is nested inside {archive_depth} archives: {UNPACK_HINT}"
                )
                return
            name = self._store.names.allocate(original_names, folder=True)
            with self._open_archive(file.stream, path) as members:
                yield from self._unpack_members(members, name, archive_depth + 1)
        else:
            yield file

    def _unpack_members(
        self, members: ArchiveMembers, name: str, archive_depth: int
    ) -> Iterator[StreamedFile | UnreadFile]:
        is_empty = True
        try:
            for member in members:
                is_empty = False
                member_name = f"{name}/{sanitize_path(member.name)}"
                if member.stream is None:
                    yield UnreadFile(member_name, member.skip_reason)
                else:
                    yield from self._unpack(
                        StreamedFile((member_name,), member.stream, member.size),
                        (member_name,),
                        None,
                        archive_depth,
                    )
        except CorruptStreamError as damage:
            yield UnreadFile(name, f"is incomplete: {damage}")
        else:
            if is_empty:
                yield UnreadFile(name, "is an empty archive")

    @contextmanager
    def _open_archive(self, stream: ByteStream, path: Path | None) -> Iterator[ArchiveMembers]:
        """Open a tar or zip archive. A zip has its directory at the end, so a streamed zip is spooled first."""
        if not stream.peek(4).startswith(ZIP_SIGNATURES):
            yield iter_tar_members(stream)
            return
        with path.open("rb") if path else self._store.spool(stream.iter_chunks()) as file:
            yield iter_zip_members(file, self._limit_expansion)

    def _limit_expansion(self, source: ByteStream) -> ByteStream:
        """Wrap a stream so that it raises `LimitExceeded` beyond `MAX_EXPANSION_RATIO`."""

        def read_chunks() -> Iterator[bytes]:
            for chunk in source.iter_chunks():
                self._unpacked_bytes += len(chunk)
                if (
                    self._unpacked_bytes > EXPANSION_CHECK_BYTES
                    and self._unpacked_bytes > MAX_EXPANSION_RATIO * self._get_input_size()
                ):
                    raise LimitExceeded(
                        f"expands to more than {MAX_EXPANSION_RATIO:,} times its size, "
                        f"like a zip bomb: if trusted, {UNPACK_HINT}"
                    )
                yield chunk
            if source.damage:
                raise CorruptStreamError(source.damage)

        return ByteStream(read_chunks())


def _strip_extension(name: str, compression: Compression) -> str:
    extension = next(
        (extension for extension in compression.suffixes if name.lower().endswith(extension)), ""
    )
    return name[: len(name) - len(extension)] or name
