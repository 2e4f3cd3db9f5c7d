"""Read a tar archive from a forward-only stream.

`tarfile` buffers headers of any length and discards truncated members, so only its header parser
(`TarInfo.frombuf`) is used. Supported formats: ustar, GNU and pax (POSIX.1-2001, "pax Interchange Format").
"""

from __future__ import annotations

import re
import tarfile

from meshlab.model.parsing.archives.members import BY_HAND, DEVICE, LINK, Member, Members
from meshlab.model.parsing.streams import CUT, Damaged, Stream

BLOCK = 512
_MOST_HEADER = 1 << 20
"""The limit for a long-name or pax header. A path has at most 4,096 bytes."""
_FILES = (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.CONTTYPE)
_LINKS = (tarfile.SYMTYPE, tarfile.LNKTYPE)
_LONG_NAME = tarfile.GNUTYPE_LONGNAME
_PAX = tarfile.XHDTYPE
_PAX_FOR_ALL = tarfile.XGLTYPE
_SIZE = re.compile(r"[0-9]{1,20}$")
_RECORD = re.compile(rb"(\d{1,7}) ([^=]{1,100})=")


def is_tar(head: bytes) -> bool:
    """Return whether `head` starts with a tar header that has a valid checksum."""
    return len(head) >= BLOCK and _block(head[:BLOCK]) is not None


def tar_members(source: Stream) -> Members:
    """Yield the members in order, except directories.

    Raises
    ------
    CorruptStreamError
        The rest of the archive is unreadable.
    """
    name = ""
    size = None
    is_sparse = False
    while (head := source.take(BLOCK)).strip(b"\0"):
        info = _block(head)
        if info is None:
            raise Damaged(source.damage or (CUT if len(head) < BLOCK else "the remaining data is damaged"))
        padding = -info.size % BLOCK
        if info.type in (_LONG_NAME, _PAX, _PAX_FOR_ALL, tarfile.GNUTYPE_LONGLINK, tarfile.SOLARIS_XHDTYPE):
            if info.size > _MOST_HEADER:
                raise Damaged("it has an oversized header")
            data = source.take(info.size + padding)[: info.size]
            if info.type == _LONG_NAME:
                name = _text(data.rstrip(b"\0"))
            elif info.type in (_PAX, tarfile.SOLARIS_XHDTYPE):
                attributes = _attributes(data)
                name = attributes.get("path", name)
                size = int(attributes["size"]) if _SIZE.match(attributes.get("size", "")) else size
                is_sparse = any(key.startswith("GNU.sparse.") for key in attributes)
            continue
        length = info.size if size is None else size
        member_name = name or info.name
        if is_sparse or info.type == tarfile.GNUTYPE_SPARSE:
            _pass(source, head, length + -length % BLOCK)
            yield Member(member_name, None, f"has holes (tar --sparse): {BY_HAND}")
        elif info.type in _FILES:
            stream = Stream(source.exactly(length))
            yield Member(member_name, stream, size=length)
            for _ in stream.parts():
                pass  # Discard whatever the caller did not read.
            if stream.damage:
                raise Damaged(stream.damage)
            source.take(-length % BLOCK)
        elif info.type in _LINKS:
            yield Member(member_name, None, LINK)
        elif info.type != tarfile.DIRTYPE:
            yield Member(member_name, None, DEVICE)
        name = ""
        size = None
        is_sparse = False
    if not head:
        raise Damaged(source.damage or "the end-of-archive marker is missing")


def _pass(source: Stream, head: bytes, size: int) -> None:
    """Skip a sparse file, including the extension blocks of a GNU sparse header."""
    is_extended = (
        tarfile.TarInfo.frombuf(head, "utf-8", "replace").type == tarfile.GNUTYPE_SPARSE and head[482]
    )
    while is_extended and (block := source.take(BLOCK)):
        is_extended = len(block) == BLOCK and block[504]
    for _ in source.parts(size):
        pass


def _block(head: bytes) -> tarfile.TarInfo | None:
    try:
        info = tarfile.TarInfo.frombuf(head, "utf-8", "surrogateescape")
    except tarfile.HeaderError:
        return None
    return info if info.size >= 0 else None


def _attributes(data: bytes) -> dict[str, str]:
    """Parse the length-prefixed records of a pax header."""
    attributes = {}
    offset = 0
    while record := _RECORD.match(data, offset):
        end = offset + int(record[1])
        if end <= record.end():
            break
        attributes[_text(record[2])] = _text(data[record.end() : end - 1])
        offset = end
    return attributes


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")
