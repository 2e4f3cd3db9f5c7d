"""The members of a zip archive: by its list at the end, or one after the other where that is missing (a cut download).

Sizes and methods are those of APPNOTE.TXT 6.3.10, sections 4.3 and 4.4.
"""

from __future__ import annotations

import stat
import struct
import zipfile
import zlib
from collections.abc import Callable, Iterator
from typing import BinaryIO

from meshlab.model.parsing.archives.compression import IN_ZIP
from meshlab.model.parsing.archives.members import BY_HAND, DEVICE, LINK, Member, Members
from meshlab.model.parsing.streams import CUT, PART, Damaged, Stream

_MAGIC = b"PK\x03\x04"
BEGINNINGS = (_MAGIC, b"PK\x05\x06")
"""Of an archive with members, and of one without."""
_NO_LIST = "its central directory is missing; the file may be truncated"
ENCRYPTED = "is encrypted: unpack it with its password and pass the folder"
_HEADER = struct.Struct("<4sHHHHHLLLHH")
_FARTHEST = 1 << 60
"""Beyond it no file can be asked."""
_NEXT = (_MAGIC, b"PK\x01\x02")
_MOST_LIST = 64 << 20
"""Bytes of the list at the end: half a million members."""


def zip_members(file: BinaryIO, counted: Callable[[Stream], Stream]) -> Members:
    """Gives the members in their order; folders are left out. `counted` sees whatever is unpacked.

    Raises
    ------
    Damaged
        What follows the members that were given cannot be had.
    """
    try:
        listed = zipfile.ZipFile(_Careful(file)).infolist()
    except (zipfile.BadZipFile, OSError, ValueError, NotImplementedError, struct.error):
        file.seek(0)
        yield from _one_after_the_other(Stream(iter(lambda: file.read(PART), b"")), counted)
        raise Damaged(_NO_LIST) from None
    for info in listed:
        if info.filename.endswith("/"):
            continue
        name = info.filename if "/" in info.filename else info.filename.replace("\\", "/")
        mode = info.external_attr >> 16
        if info.flag_bits & 1:
            yield Member(name, None, ENCRYPTED)
        elif stat.S_ISLNK(mode):
            yield Member(name, None, LINK)
        elif stat.S_IFMT(mode) not in (0, stat.S_IFREG):
            yield Member(name, None, DEVICE)
        elif info.compress_type not in IN_ZIP:
            yield Member(name, None, _unknown(info.compress_type))
        else:
            yield Member(name, counted(Stream(_listed(file, info))), size=info.file_size)


def _listed(file: BinaryIO, info: zipfile.ZipInfo) -> Iterator[bytes]:
    """Gives what a member of the list holds."""
    if not 0 <= info.header_offset < _FARTHEST:
        raise Damaged("it is damaged")
    file.seek(info.header_offset)
    head = file.read(_HEADER.size)
    if len(head) < _HEADER.size or head[:4] != _MAGIC:
        raise Damaged("it is damaged")
    *_, name, extra = _HEADER.unpack(head)
    packed = Stream(_from(file, info.header_offset + _HEADER.size + name + extra, info.compress_size))
    yield from _checked(IN_ZIP[info.compress_type](packed), info.CRC)


def _from(file: BinaryIO, at: int, size: int) -> Iterator[bytes]:
    while size > 0:
        file.seek(at)
        part = file.read(min(size, PART))
        if not part:
            raise Damaged(CUT)
        yield part
        at = at + len(part)
        size = size - len(part)


def _checked(parts: Iterator[bytes], expected: int) -> Iterator[bytes]:
    found = 0
    for part in parts:
        found = zlib.crc32(part, found)
        yield part
    if found != expected:
        raise Damaged("its checksum does not match")


def _one_after_the_other(source: Stream, counted: Callable[[Stream], Stream]) -> Members:
    """Gives members by the headers before each, as far as these say where it ends."""
    while source.peek(4) == _MAGIC:
        head = source.take(_HEADER.size)
        if len(head) < _HEADER.size:
            return
        _, _, flags, method, _, _, _, packed, _, name_size, extra_size = _HEADER.unpack(head)
        name = source.take(name_size).decode("utf-8" if flags & 0x800 else "cp437", "replace")
        extra = source.take(extra_size)
        sized_after = bool(flags & 8)
        if packed == 0xFFFFFFFF and extra[:2] == b"\x01\x00" and len(extra) >= 20:
            packed = struct.unpack_from("<Q", extra, 12)[0]
        if flags & 1 or method not in IN_ZIP or (sized_after and method != 8):
            why = ENCRYPTED if flags & 1 else _unknown(method)
            if sized_after:
                raise Damaged(f"{_NO_LIST}, and {name} {why}")
            yield Member(name, None, why)
            for _ in source.parts(packed):
                pass
            continue
        if name.endswith("/") and not packed and not sized_after:
            continue
        inner = source if sized_after else Stream(source.exactly(packed))
        stream = counted(Stream(IN_ZIP[method](inner)))
        yield Member(name, stream)
        for _ in stream.parts():
            pass
        if stream.damage:
            return
        if sized_after:  # 12 to 24 bytes: a mark, a checksum, two sizes
            after = source.peek(28)
            end = min((at for mark in _NEXT if (at := after.find(mark)) >= 0), default=len(after))
            source.take(end)


def _unknown(method: int) -> str:
    return f"uses unsupported compression (method {method}): {BY_HAND}"


class _Careful:
    """A file of which no more is read at once than a list of members may have."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.seek = file.seek
        self.tell = file.tell

    def read(self, size: int = -1) -> bytes:
        if size > _MOST_LIST:
            raise ValueError("the list of members is too long")
        return self._file.read(size)

    def seekable(self) -> bool:
        return True
