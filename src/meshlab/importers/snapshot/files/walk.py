"""Walk files, folders and archives within limits. Nothing is extracted to disk."""

import io
import os
from dataclasses import replace
from pathlib import Path

from meshlab.base.errors import InputError
from meshlab.base.parsing import JSON_LIMITS, iter_file_chunks, make_limit_error
from meshlab.base.parsing.archives.members import UNPACK_HINT, ArchiveMember, ArchiveMembers
from meshlab.base.parsing.archives.walker import ArchiveWalker, SkippedFile, StreamedFile
from meshlab.base.parsing.limits import format_size_limit
from meshlab.base.parsing.streams import ByteStream, CorruptStreamError

AGE_HEADER = b"age-encryption.org/"
"""Talos 1.14 encrypts support bundles with age by default."""
MAX_FILES = 500_000
_UNPACKED_SIZE_FACTOR = 64
"""A walk unpacks at most this many times the size limit of one file. Skipping a log in a tar file unpacks it too."""


class SnapshotFileWalker(ArchiveWalker):
    """Yields each plain file as an `ArchiveMember`, whose stream is valid until the next one is requested.

    An unreadable member has a `skip_reason` instead of a stream. Exceeding the limits raises `InputError`.
    """

    def __init__(self, path: Path) -> None:
        super().__init__()
        self._path = path
        self._file_limit = int(JSON_LIMITS.with_env_overrides().size)
        self._limits = replace(
            JSON_LIMITS.with_env_overrides(), size=_UNPACKED_SIZE_FACTOR * self._file_limit
        )
        self._file_count = 0

    def __iter__(self) -> ArchiveMembers:
        if os.path.isdir(self._path):  # noqa: PTH112 (Path.is_dir raises if permission is denied)
            return self._walk_folder()
        return self._walk_file(self._path, ByteStream(iter_file_chunks(self._path, self._limits)))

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
                    yield from self._walk_file(path, stream)
        for failure in errors:
            yield ArchiveMember(failure.filename, None, f"cannot be read: {str(failure.strerror).lower()}")

    def _walk_file(self, path: Path, stream: ByteStream) -> ArchiveMembers:
        regular_file = path if os.path.isfile(path) else None  # noqa: PTH113
        for file in self.unpack(StreamedFile((str(path),), stream), regular_file):
            self._file_count += 1
            if self._file_count > MAX_FILES:
                raise InputError.single(self._path, f"has more than {MAX_FILES:,} files", "pass a part of it")
            name = file.name if isinstance(file, SkippedFile) else file.names[0]
            if name != str(path) and _is_hidden(name.rpartition("/")[2]):
                continue
            if isinstance(file, SkippedFile):
                yield ArchiveMember(name, None, file.reason)
            elif file.stream.peek(len(AGE_HEADER)).startswith(AGE_HEADER):
                reason = "is encrypted; decrypt it with `age`, or run `talosctl support --no-encryption`"
                yield ArchiveMember(name, None, reason)
            else:
                yield ArchiveMember(name, file.stream)

    def _check_unpacked_size(self, total_bytes: int) -> None:
        if total_bytes > self._limits.size:
            message = f"unpacks to more than {format_size_limit(self._limits.size)}"
            raise make_limit_error(str(self._path), message, "size")

    def _spool(self, stream: ByteStream) -> io.BytesIO:
        data = stream.take(self._file_limit + 1)
        if len(data) > self._file_limit:
            limit = format_size_limit(self._file_limit)
            raise CorruptStreamError(f"a nested zip file is read only up to {limit}; {UNPACK_HINT}")
        return io.BytesIO(data)

    def _name_member(self, name: str) -> str:
        printable_name = "".join(letter if letter.isprintable() else "_" for letter in name[-1000:])
        return "/".join(part for part in printable_name.split("/") if part not in ("", ".", ".."))


def _is_hidden(name: str) -> bool:
    return name.startswith(".")
