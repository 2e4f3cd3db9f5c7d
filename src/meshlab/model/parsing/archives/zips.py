"""Read a zip archive from its central directory, or from the local headers if the file is truncated.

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
"""The first bytes of a non-empty and an empty archive."""
_NO_LIST = "its central directory is missing; the file may be truncated"
ENCRYPTED = "is encrypted: unpack it with its password and pass the folder"
_HEADER = struct.Struct("<4sHHHHHLLLHH")
_FARTHEST = 1 << 60
"""Larger offsets are not safe to pass to `seek`."""
_NEXT = (_MAGIC, b"PK\x01\x02")
_MOST_LIST = 64 << 20
"""The size limit of the central directory, enough for half a million members."""


def zip_members(file: BinaryIO, counted: Callable[[Stream], Stream]) -> Members:
    """Yield the members in order, except directories. `wrap_stream` lets the caller count decompressed bytes.

    Raises
    ------
    CorruptStreamError
        The rest of the archive is unreadable.
    """
    try:
        entries = zipfile.ZipFile(_Careful(file)).infolist()
    except (zipfile.BadZipFile, OSError, ValueError, NotImplementedError, struct.error):
        file.seek(0)
        yield from _one_after_the_other(Stream(iter(lambda: file.read(PART), b"")), counted)
        raise Damaged(_NO_LIST) from None
    for info in entries:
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
    """Yield the decompressed content of a central directory entry."""
    if not 0 <= info.header_offset < _FARTHEST:
        raise Damaged("it is damaged")
    file.seek(info.header_offset)
    head = file.read(_HEADER.size)
    if len(head) < _HEADER.size or head[:4] != _MAGIC:
        raise Damaged("it is damaged")
    *_, name_size, extra_size = _HEADER.unpack(head)
    compressed = Stream(
        _from(file, info.header_offset + _HEADER.size + name_size + extra_size, info.compress_size)
    )
    yield from _checked(IN_ZIP[info.compress_type](compressed), info.CRC)


def _from(file: BinaryIO, at: int, size: int) -> Iterator[bytes]:
    while size > 0:
        file.seek(at)
        chunk = file.read(min(size, PART))
        if not chunk:
            raise Damaged(CUT)
        yield chunk
        at = at + len(chunk)
        size = size - len(chunk)


def _checked(parts: Iterator[bytes], expected: int) -> Iterator[bytes]:
    crc = 0
    for chunk in parts:
        crc = zlib.crc32(chunk, crc)
        yield chunk
    if crc != expected:
        raise Damaged("its checksum does not match")


def _one_after_the_other(source: Stream, counted: Callable[[Stream], Stream]) -> Members:
    """Yield members from their local headers, for as long as the end of each can be determined."""
    while source.peek(4) == _MAGIC:
        head = source.take(_HEADER.size)
        if len(head) < _HEADER.size:
            return
        _, _, flags, method, _, _, _, compressed_size, _, name_size, extra_size = _HEADER.unpack(head)
        name = source.take(name_size).decode("utf-8" if flags & 0x800 else "cp437", "replace")
        extra = source.take(extra_size)
        has_data_descriptor = bool(flags & 8)
        if compressed_size == 0xFFFFFFFF and extra[:2] == b"\x01\x00" and len(extra) >= 20:
            compressed_size = struct.unpack_from("<Q", extra, 12)[0]
        if flags & 1 or method not in IN_ZIP or (has_data_descriptor and method != 8):
            reason = ENCRYPTED if flags & 1 else _unknown(method)
            if has_data_descriptor:
                raise Damaged(f"{_NO_LIST}, and {name} {reason}")
            yield Member(name, None, reason)
            for _ in source.parts(compressed_size):
                pass
            continue
        if name.endswith("/") and not compressed_size and not has_data_descriptor:
            continue
        inner = source if has_data_descriptor else Stream(source.exactly(compressed_size))
        stream = counted(Stream(IN_ZIP[method](inner)))
        yield Member(name, stream)
        for _ in stream.parts():
            pass
        if stream.damage:
            return
        if has_data_descriptor:  # 12 to 24 bytes: signature, CRC and two sizes.
            after = source.peek(28)
            positions = [after.find(signature) for signature in _NEXT]
            end = min((position for position in positions if position >= 0), default=len(after))
            source.take(end)


def _unknown(method: int) -> str:
    return f"uses unsupported compression (method {method}): {BY_HAND}"


class _Careful:
    """A file wrapper that stops `zipfile` from reading an oversized central directory into memory."""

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
