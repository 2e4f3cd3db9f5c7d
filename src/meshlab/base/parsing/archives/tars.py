"""Read a tar archive from a forward-only stream.

`tarfile` buffers headers of any length and discards truncated members, so only its header parser
(`TarInfo.frombuf`) is used. Supported formats: ustar, GNU and pax (POSIX.1-2001, "pax Interchange Format").
"""

import re
import tarfile

from meshlab.base.parsing.archives.members import (
    DEVICE_SKIP_REASON,
    LINK_SKIP_REASON,
    UNPACK_HINT,
    ArchiveMember,
    ArchiveMembers,
)
from meshlab.base.parsing.streams import TRUNCATED_REASON, ByteStream, CorruptStreamError

TAR_BLOCK_BYTES = 512
_MAX_HEADER_BYTES = 1 << 20
"""The limit for a long-name or pax header. A path has at most 4,096 bytes."""
_FILE_TYPES = (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.CONTTYPE)
_LINK_TYPES = (tarfile.SYMTYPE, tarfile.LNKTYPE)
_LONG_NAME = tarfile.GNUTYPE_LONGNAME
_PAX = tarfile.XHDTYPE
_PAX_GLOBAL = tarfile.XGLTYPE
_PAX_SIZE_PATTERN = re.compile(r"[0-9]{1,20}$")
_PAX_RECORD_PATTERN = re.compile(rb"(\d{1,7}) ([^=]{1,100})=")


def is_tar(head: bytes) -> bool:
    """Return whether `head` starts with a tar header that has a valid checksum."""
    return len(head) >= TAR_BLOCK_BYTES and _parse_header(head[:TAR_BLOCK_BYTES]) is not None


def iter_tar_members(source: ByteStream) -> ArchiveMembers:
    """Yield the members in order, except directories.

    Raises
    ------
    CorruptStreamError
        The rest of the archive is unreadable.
    """
    # A long-name or pax header sets these for the member that follows it.
    name = ""
    size = None
    is_sparse = False
    while (head := source.take(TAR_BLOCK_BYTES)).strip(b"\0"):
        info = _parse_header(head)
        if info is None:
            raise CorruptStreamError(
                source.damage
                or (TRUNCATED_REASON if len(head) < TAR_BLOCK_BYTES else "the remaining data is damaged")
            )
        padding = _count_padding(info.size)
        if info.type in (_LONG_NAME, _PAX, _PAX_GLOBAL, tarfile.GNUTYPE_LONGLINK, tarfile.SOLARIS_XHDTYPE):
            if info.size > _MAX_HEADER_BYTES:
                raise CorruptStreamError("it has an oversized header")
            data = source.take(info.size + padding)[: info.size]
            if info.type == _LONG_NAME:
                name = _decode(data.rstrip(b"\0"))
            elif info.type in (_PAX, tarfile.SOLARIS_XHDTYPE):
                attributes = _parse_pax_attributes(data)
                name = attributes.get("path", name)
                if _PAX_SIZE_PATTERN.match(attributes.get("size", "")):
                    size = int(attributes["size"])
                is_sparse = any(key.startswith("GNU.sparse.") for key in attributes)
            continue
        length = info.size if size is None else size
        member_name = name or info.name
        if is_sparse or info.type == tarfile.GNUTYPE_SPARSE:
            _skip_sparse_member(source, head, length + _count_padding(length))
            yield ArchiveMember(member_name, None, f"has holes (tar --sparse): {UNPACK_HINT}")
        elif info.type in _FILE_TYPES:
            stream = ByteStream(source.iter_exactly(length))
            yield ArchiveMember(member_name, stream, size=length)
            for _ in stream.iter_chunks():
                pass  # Discard whatever the caller did not read.
            if stream.damage:
                raise CorruptStreamError(stream.damage)
            source.take(_count_padding(length))
        elif info.type in _LINK_TYPES:
            yield ArchiveMember(member_name, None, LINK_SKIP_REASON)
        elif info.type != tarfile.DIRTYPE:
            yield ArchiveMember(member_name, None, DEVICE_SKIP_REASON)
        name = ""
        size = None
        is_sparse = False
    if not head:
        raise CorruptStreamError(source.damage or "the end-of-archive marker is missing")


def _count_padding(size: int) -> int:
    """Return the bytes that fill the last block of some data."""
    return -size % TAR_BLOCK_BYTES


def _skip_sparse_member(source: ByteStream, head: bytes, size: int) -> None:
    """Skip a sparse file, including the extension blocks of a GNU sparse header.

    Byte 482 of the header and byte 504 of an extension block are set if another extension block follows.
    """
    is_extended = (
        tarfile.TarInfo.frombuf(head, "utf-8", "replace").type == tarfile.GNUTYPE_SPARSE and head[482]
    )
    while is_extended and (block := source.take(TAR_BLOCK_BYTES)):
        is_extended = len(block) == TAR_BLOCK_BYTES and block[504]
    for _ in source.iter_chunks(size):
        pass


def _parse_header(head: bytes) -> tarfile.TarInfo | None:
    try:
        info = tarfile.TarInfo.frombuf(head, "utf-8", "surrogateescape")
    except tarfile.HeaderError:
        return None
    return info if info.size >= 0 else None


def _parse_pax_attributes(data: bytes) -> dict[str, str]:
    """Parse the length-prefixed records of a pax header."""
    attributes = {}
    offset = 0
    while record := _PAX_RECORD_PATTERN.match(data, offset):
        end = offset + int(record[1])
        if end <= record.end():
            break
        attributes[_decode(record[2])] = _decode(data[record.end() : end - 1])
        offset = end
    return attributes


def _decode(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")
