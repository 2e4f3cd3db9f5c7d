"""Read a zip archive from its central directory, or from the local headers if the file is truncated.

Sizes and methods are those of APPNOTE.TXT 6.3.10, sections 4.3 and 4.4.
"""

import stat
import struct
import zipfile
import zlib
from collections.abc import Callable, Iterator
from typing import BinaryIO

from meshlab.base.parsing.archives.compression import ZIP_DECOMPRESSORS
from meshlab.base.parsing.archives.members import (
    DEVICE_SKIP_REASON,
    LINK_SKIP_REASON,
    UNPACK_HINT,
    ArchiveMember,
    ArchiveMembers,
)
from meshlab.base.parsing.streams import STREAM_CHUNK_BYTES, TRUNCATED_REASON, ByteStream, CorruptStreamError

_MAGIC = b"PK\x03\x04"
ZIP_SIGNATURES = (_MAGIC, b"PK\x05\x06")
"""The first bytes of a non-empty and an empty archive."""
_NO_DIRECTORY_REASON = "its central directory is missing; the file may be truncated"
ENCRYPTED_SKIP_REASON = "is encrypted: unpack it with its password and pass the folder"
_LOCAL_HEADER = struct.Struct("<4sHHHHHLLLHH")
"""The local file header. In its flags, 1 means encrypted, 8 that the sizes follow the data, and 0x800 a UTF-8 name."""
_MAX_OFFSET = 1 << 60
"""Larger offsets are not safe to pass to `seek`."""
_HEADER_SIGNATURES = (_MAGIC, b"PK\x01\x02")
_MAX_DIRECTORY_BYTES = 64 << 20
"""The size limit of the central directory, enough for half a million members."""


def iter_zip_members(file: BinaryIO, wrap_stream: Callable[[ByteStream], ByteStream]) -> ArchiveMembers:
    """Yield the members in order, except directories. `wrap_stream` lets the caller count decompressed bytes.

    Raises
    ------
    CorruptStreamError
        The rest of the archive is unreadable.
    """
    try:
        entries = zipfile.ZipFile(_SizeLimitedFile(file)).infolist()
    except zipfile.BadZipFile, OSError, ValueError, NotImplementedError, struct.error:
        file.seek(0)
        yield from _scan_local_headers(
            ByteStream(iter(lambda: file.read(STREAM_CHUNK_BYTES), b"")), wrap_stream
        )
        raise CorruptStreamError(_NO_DIRECTORY_REASON) from None
    for info in entries:
        if info.filename.endswith("/"):
            continue
        name = info.filename if "/" in info.filename else info.filename.replace("\\", "/")
        mode = info.external_attr >> 16
        if info.flag_bits & 1:
            yield ArchiveMember(name, None, ENCRYPTED_SKIP_REASON)
        elif stat.S_ISLNK(mode):
            yield ArchiveMember(name, None, LINK_SKIP_REASON)
        elif stat.S_IFMT(mode) not in (0, stat.S_IFREG):
            yield ArchiveMember(name, None, DEVICE_SKIP_REASON)
        elif info.compress_type not in ZIP_DECOMPRESSORS:
            yield ArchiveMember(name, None, _describe_unsupported_method(info.compress_type))
        else:
            yield ArchiveMember(name, wrap_stream(ByteStream(_read_entry(file, info))), size=info.file_size)


def _read_entry(file: BinaryIO, info: zipfile.ZipInfo) -> Iterator[bytes]:
    """Yield the decompressed content of a central directory entry."""
    if not 0 <= info.header_offset < _MAX_OFFSET:
        raise CorruptStreamError("it is damaged")
    file.seek(info.header_offset)
    head = file.read(_LOCAL_HEADER.size)
    if len(head) < _LOCAL_HEADER.size or head[:4] != _MAGIC:
        raise CorruptStreamError("it is damaged")
    *_, name_size, extra_size = _LOCAL_HEADER.unpack(head)
    compressed = ByteStream(
        _read_range(
            file, info.header_offset + _LOCAL_HEADER.size + name_size + extra_size, info.compress_size
        )
    )
    yield from _verify_crc(ZIP_DECOMPRESSORS[info.compress_type](compressed), info.CRC)


def _read_range(file: BinaryIO, offset: int, size: int) -> Iterator[bytes]:
    while size > 0:
        file.seek(offset)
        chunk = file.read(min(size, STREAM_CHUNK_BYTES))
        if not chunk:
            raise CorruptStreamError(TRUNCATED_REASON)
        yield chunk
        offset = offset + len(chunk)
        size = size - len(chunk)


def _verify_crc(chunks: Iterator[bytes], expected: int) -> Iterator[bytes]:
    crc = 0
    for chunk in chunks:
        crc = zlib.crc32(chunk, crc)
        yield chunk
    if crc != expected:
        raise CorruptStreamError("its checksum does not match")


def _scan_local_headers(
    source: ByteStream, wrap_stream: Callable[[ByteStream], ByteStream]
) -> ArchiveMembers:
    """Yield members from their local headers, for as long as the end of each can be determined."""
    while source.peek(4) == _MAGIC:
        head = source.take(_LOCAL_HEADER.size)
        if len(head) < _LOCAL_HEADER.size:
            return
        _, _, flags, method, _, _, _, compressed_size, _, name_size, extra_size = _LOCAL_HEADER.unpack(head)
        name = source.take(name_size).decode("utf-8" if flags & 0x800 else "cp437", "replace")
        extra = source.take(extra_size)
        has_data_descriptor = bool(flags & 8)
        if compressed_size == 0xFFFFFFFF and extra[:2] == b"\x01\x00" and len(extra) >= 20:
            # Zip64: the extra field holds a tag, a length, the original size and then the compressed size.
            compressed_size = struct.unpack_from("<Q", extra, 12)[0]
        if flags & 1 or method not in ZIP_DECOMPRESSORS or (has_data_descriptor and method != 8):
            reason = ENCRYPTED_SKIP_REASON if flags & 1 else _describe_unsupported_method(method)
            if has_data_descriptor:
                raise CorruptStreamError(f"{_NO_DIRECTORY_REASON}, and {name} {reason}")
            yield ArchiveMember(name, None, reason)
            for _ in source.iter_chunks(compressed_size):
                pass
            continue
        if name.endswith("/") and not compressed_size and not has_data_descriptor:
            continue
        compressed_stream = (
            source if has_data_descriptor else ByteStream(source.iter_exactly(compressed_size))
        )
        stream = wrap_stream(ByteStream(ZIP_DECOMPRESSORS[method](compressed_stream)))
        yield ArchiveMember(name, stream)
        for _ in stream.iter_chunks():
            pass
        if stream.damage:
            return
        if has_data_descriptor:  # 12 to 24 bytes: signature, CRC and two sizes.
            lookahead = source.peek(28)
            positions = [lookahead.find(signature) for signature in _HEADER_SIGNATURES]
            end = min((position for position in positions if position >= 0), default=len(lookahead))
            source.take(end)


def _describe_unsupported_method(method: int) -> str:
    return f"uses unsupported compression (method {method}): {UNPACK_HINT}"


class _SizeLimitedFile:
    """A file wrapper that stops `zipfile` from reading an oversized central directory into memory."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self.seek = file.seek
        self.tell = file.tell

    def read(self, size: int = -1) -> bytes:
        if size > _MAX_DIRECTORY_BYTES:
            raise ValueError("the list of members is too long")
        return self._file.read(size)

    def seekable(self) -> bool:
        return True
