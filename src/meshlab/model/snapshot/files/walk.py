"""Walk files, folders and archives within limits. Nothing is extracted to disk."""

from __future__ import annotations

import io
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from meshlab.model.errors import InputError
from meshlab.model.parsing import JSON, beyond, file_parts
from meshlab.model.parsing.archives.compression import PACKINGS
from meshlab.model.parsing.archives.members import BY_HAND, Member, Members
from meshlab.model.parsing.archives.tars import BLOCK, is_tar, tar_members
from meshlab.model.parsing.archives.zips import BEGINNINGS, zip_members
from meshlab.model.parsing.limits import told
from meshlab.model.parsing.streams import Damaged, Stream

AGE_HEADER = b"age-encryption.org/"
"""Talos 1.14 encrypts support bundles with age by default."""
MAX_FILES = 500_000
_MAX_LAYERS = 4
"""Archives and compressions around one file. Some archives contain themselves."""
_UNPACKED_SIZE_FACTOR = 64
"""A walk unpacks at most this many times the size limit of one file. Skipping a log in a tar file unpacks it too."""


def is_archive(head: bytes) -> bool:
    """Return whether a file with these first 512 bytes is an archive or is compressed."""
    return head.startswith((*BEGINNINGS, *(compression.magic for compression in PACKINGS))) or is_tar(head)


class Walk:
    """Yields each plain file as an `ArchiveMember`, whose stream is valid until the next one is requested.

    An unreadable member has a `skip_reason` instead of a stream. Exceeding the limits raises `InputError`.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file_limit = int(JSON.raised().size)
        self._limits = replace(JSON.raised(), size=_UNPACKED_SIZE_FACTOR * self._file_limit)
        self._unpacked = 0
        self._files = 0

    def __iter__(self) -> Members:
        if os.path.isdir(self._path):  # noqa: PTH112 (Path.is_dir raises if permission is denied)
            return self._folder()
        return self._unpack(str(self._path), Stream(file_parts(self._path, self._limits)), 0)

    def _folder(self) -> Members:
        errors: list[OSError] = []
        for parent, folders, files in os.walk(self._path, onerror=errors.append):
            folders[:] = sorted(name for name in folders if not _is_hidden(name))
            links = [name for name in folders if os.path.islink(Path(parent, name))]  # noqa: PTH114
            yield from (
                Member(str(Path(parent, name)), None, "is a link; pass it separately") for name in links
            )
            for path in sorted(Path(parent, name) for name in files if not _is_hidden(name)):
                stream = Stream(file_parts(path, self._limits))
                try:
                    stream.peek(1)
                except InputError as error:
                    yield Member(str(path), None, error.problems[0].message)
                else:
                    yield from self._unpack(str(path), stream, 0)
        for failure in errors:
            yield Member(failure.filename, None, f"cannot be read: {str(failure.strerror).lower()}")

    def _unpack(self, name: str, stream: Stream, layers: int) -> Members:
        head = stream.peek(BLOCK)
        compression = next(
            (compression for compression in PACKINGS if head.startswith(compression.magic)), None
        )
        if head.startswith(AGE_HEADER):
            yield Member(
                name, None, "is encrypted; decrypt it with `age`, or run `talosctl support --no-encryption`"
            )
        elif not is_archive(head):
            self._count_file()
            yield Member(name, stream)
        elif layers == _MAX_LAYERS:
            yield Member(name, None, f"is nested too deeply; {BY_HAND}")
        elif compression:
            yield from self._unpack(name, self._counted(Stream(compression.unpack(stream))), layers + 1)
        elif not head.startswith(BEGINNINGS):
            yield from self._archive(name, tar_members(stream), layers)
        elif layers == 0 and Path(name).is_file():
            with Path(name).open("rb") as file:
                yield from self._archive(name, zip_members(file, self._counted), layers)
        elif len(data := stream.take(self._file_limit + 1)) <= self._file_limit:
            yield from self._archive(name, zip_members(io.BytesIO(data), self._counted), layers)
        else:
            yield Member(name, None, f"is a nested zip file larger than {told(self._file_limit)}; {BY_HAND}")

    def _archive(self, name: str, members: Members, layers: int) -> Members:
        try:
            for member in members:
                printable = "".join(letter if letter.isprintable() else "_" for letter in member.name[-1000:])
                parts = [part for part in printable.split("/") if part not in ("", ".", "..")]
                inner = "/".join([name, *parts])
                if parts and _is_hidden(parts[-1]):
                    self._count_file()
                elif member.stream is None:
                    self._count_file()
                    yield Member(inner, None, member.why)
                else:
                    yield from self._unpack(inner, member.stream, layers + 1)
        except Damaged as damage:
            yield Member(name, None, f"is incomplete: {damage}")

    def _count_file(self) -> None:
        self._files += 1
        if self._files > MAX_FILES:
            raise InputError.single(self._path, f"has more than {MAX_FILES:,} files", "pass a part of it")

    def _counted(self, source: Stream) -> Stream:
        def parts() -> Iterator[bytes]:
            for part in source.parts():
                self._unpacked += len(part)
                if self._unpacked > self._limits.size:
                    raise beyond(str(self._path), f"unpacks to more than {told(self._limits.size)}", "size")
                yield part
            if source.damage:
                raise Damaged(source.damage)

        return Stream(parts())


def _is_hidden(name: str) -> bool:
    return name.startswith(".")
