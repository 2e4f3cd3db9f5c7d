"""Walk files, folders and archives within limits. Nothing is extracted to disk."""

from __future__ import annotations

import io
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from meshlab.model.errors import InputError
from meshlab.model.parsing import JSON_LIMITS, iter_file_chunks, make_limit_error
from meshlab.model.parsing.archives.compression import COMPRESSION_FORMATS
from meshlab.model.parsing.archives.members import UNPACK_HINT, ArchiveMember, ArchiveMembers
from meshlab.model.parsing.archives.tars import TAR_BLOCK_BYTES, is_tar, iter_tar_members
from meshlab.model.parsing.archives.zips import ZIP_SIGNATURES, iter_zip_members
from meshlab.model.parsing.limits import format_size_limit
from meshlab.model.parsing.streams import ByteStream, CorruptStreamError

AGE_HEADER = b"age-encryption.org/"
"""Talos 1.14 encrypts support bundles with age by default."""
MAX_FILES = 500_000
_MAX_LAYERS = 4
"""The most archive and compression layers allowed around one file. Some archives contain themselves."""
_UNPACKED_SIZE_FACTOR = 64
"""A walk unpacks at most this many times the size limit of one file. Skipping a log in a tar file unpacks it too."""


def is_archive(head: bytes) -> bool:
    """Return whether a file with these first 512 bytes is an archive or is compressed."""
    return head.startswith(
        (*ZIP_SIGNATURES, *(compression.magic for compression in COMPRESSION_FORMATS))
    ) or is_tar(head)


class SnapshotFileWalker:
    """Yields each plain file as an `ArchiveMember`, whose stream is valid until the next one is requested.

    An unreadable member has a `skip_reason` instead of a stream. Exceeding the limits raises `InputError`.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file_limit = int(JSON_LIMITS.with_env_overrides().size)
        self._limits = replace(
            JSON_LIMITS.with_env_overrides(), size=_UNPACKED_SIZE_FACTOR * self._file_limit
        )
        self._unpacked_bytes = 0
        self._file_count = 0

    def __iter__(self) -> ArchiveMembers:
        if os.path.isdir(self._path):  # noqa: PTH112 (Path.is_dir raises if permission is denied)
            return self._walk_folder()
        return self._unpack(str(self._path), ByteStream(iter_file_chunks(self._path, self._limits)), 0)

    def _walk_folder(self) -> ArchiveMembers:
        errors: list[OSError] = []
        for parent, folders, files in os.walk(self._path, onerror=errors.append):
            folders[:] = sorted(name for name in folders if not _is_hidden(name))
            links = [name for name in folders if os.path.islink(Path(parent, name))]  # noqa: PTH114
            yield from (
                ArchiveMember(str(Path(parent, name)), None, "is a link; pass it separately")
                for name in links
            )
            for path in sorted(Path(parent, name) for name in files if not _is_hidden(name)):
                stream = ByteStream(iter_file_chunks(path, self._limits))
                try:
                    stream.peek(1)
                except InputError as error:
                    yield ArchiveMember(str(path), None, error.problems[0].message)
                else:
                    yield from self._unpack(str(path), stream, 0)
        for failure in errors:
            yield ArchiveMember(failure.filename, None, f"cannot be read: {str(failure.strerror).lower()}")

    def _unpack(self, name: str, stream: ByteStream, layers: int) -> ArchiveMembers:
        head = stream.peek(TAR_BLOCK_BYTES)
        compression = next(
            (compression for compression in COMPRESSION_FORMATS if head.startswith(compression.magic)), None
        )
        if head.startswith(AGE_HEADER):
            yield ArchiveMember(
                name, None, "is encrypted; decrypt it with `age`, or run `talosctl support --no-encryption`"
            )
        elif not is_archive(head):
            self._count_file()
            yield ArchiveMember(name, stream)
        elif layers == _MAX_LAYERS:
            yield ArchiveMember(name, None, f"is nested too deeply; {UNPACK_HINT}")
        elif compression:
            yield from self._unpack(
                name, self._limit_unpacked_size(ByteStream(compression.unpack(stream))), layers + 1
            )
        elif not head.startswith(ZIP_SIGNATURES):
            yield from self._walk_archive(name, iter_tar_members(stream), layers)
        elif layers == 0 and Path(name).is_file():
            with Path(name).open("rb") as file:
                yield from self._walk_archive(name, iter_zip_members(file, self._limit_unpacked_size), layers)
        elif len(data := stream.take(self._file_limit + 1)) <= self._file_limit:
            yield from self._walk_archive(
                name, iter_zip_members(io.BytesIO(data), self._limit_unpacked_size), layers
            )
        else:
            yield ArchiveMember(
                name,
                None,
                f"is a nested zip file larger than {format_size_limit(self._file_limit)}; {UNPACK_HINT}",
            )

    def _walk_archive(self, name: str, members: ArchiveMembers, layers: int) -> ArchiveMembers:
        try:
            for member in members:
                printable_name = "".join(
                    letter if letter.isprintable() else "_" for letter in member.name[-1000:]
                )
                parts = [part for part in printable_name.split("/") if part not in ("", ".", "..")]
                member_path = "/".join([name, *parts])
                if parts and _is_hidden(parts[-1]):
                    self._count_file()
                elif member.stream is None:
                    self._count_file()
                    yield ArchiveMember(member_path, None, member.skip_reason)
                else:
                    yield from self._unpack(member_path, member.stream, layers + 1)
        except CorruptStreamError as damage:
            yield ArchiveMember(name, None, f"is incomplete: {damage}")

    def _count_file(self) -> None:
        self._file_count += 1
        if self._file_count > MAX_FILES:
            raise InputError.single(self._path, f"has more than {MAX_FILES:,} files", "pass a part of it")

    def _limit_unpacked_size(self, source: ByteStream) -> ByteStream:
        def iter_counted_chunks() -> Iterator[bytes]:
            for chunk in source.iter_chunks():
                self._unpacked_bytes += len(chunk)
                if self._unpacked_bytes > self._limits.size:
                    raise make_limit_error(
                        str(self._path),
                        f"unpacks to more than {format_size_limit(self._limits.size)}",
                        "size",
                    )
                yield chunk
            if source.damage:
                raise CorruptStreamError(source.damage)

        return ByteStream(iter_counted_chunks())


def _is_hidden(name: str) -> bool:
    return name.startswith(".")
