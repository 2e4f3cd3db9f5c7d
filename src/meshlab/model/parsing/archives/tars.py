"""The members of a tar archive, from a stream that comes once.

Python's `tarfile` keeps headers of any length in memory and gives nothing of a member that is cut, so only its reading
of one block is used (`TarInfo.frombuf`). Formats: ustar, GNU, pax (POSIX.1-2001, "pax Interchange Format").
"""

from __future__ import annotations

import re
import tarfile

from meshlab.model.parsing.archives.members import BY_HAND, DEVICE, LINK, Member, Members
from meshlab.model.parsing.streams import CUT, Damaged, Stream

BLOCK = 512
_MOST_HEADER = 1 << 20
"""Bytes of a header with a long name or attributes; a path has 4,096 at most."""
_FILES = (tarfile.REGTYPE, tarfile.AREGTYPE, tarfile.CONTTYPE)
_LINKS = (tarfile.SYMTYPE, tarfile.LNKTYPE)
_LONG_NAME = tarfile.GNUTYPE_LONGNAME
_PAX = tarfile.XHDTYPE
_PAX_FOR_ALL = tarfile.XGLTYPE
_SIZE = re.compile(r"[0-9]{1,20}$")
_RECORD = re.compile(rb"(\d{1,7}) ([^=]{1,100})=")


def is_tar(head: bytes) -> bool:
    """Tells whether a file that begins so is a tar archive: its first block carries a sum of itself."""
    return len(head) >= BLOCK and _block(head[:BLOCK]) is not None


def tar_members(source: Stream) -> Members:
    """Gives the members in their order; folders are left out.

    Raises
    ------
    Damaged
        What follows the members that were given cannot be had.
    """
    name = ""
    size = None
    holes = False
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
                found = _attributes(data)
                name = found.get("path", name)
                size = int(found["size"]) if _SIZE.match(found.get("size", "")) else size
                holes = any(key.startswith("GNU.sparse.") for key in found)
            continue
        length = info.size if size is None else size
        called = name or info.name
        if holes or info.type == tarfile.GNUTYPE_SPARSE:
            _pass(source, head, length + -length % BLOCK)
            yield Member(called, None, f"has holes (tar --sparse): {BY_HAND}")
        elif info.type in _FILES:
            stream = Stream(source.exactly(length))
            yield Member(called, stream, size=length)
            for _ in stream.parts():
                pass  # what was not wanted of it
            if stream.damage:
                raise Damaged(stream.damage)
            source.take(-length % BLOCK)
        elif info.type in _LINKS:
            yield Member(called, None, LINK)
        elif info.type != tarfile.DIRTYPE:
            yield Member(called, None, DEVICE)
        name = ""
        size = None
        holes = False
    if not head:
        raise Damaged(source.damage or "the end-of-archive marker is missing")


def _pass(source: Stream, head: bytes, size: int) -> None:
    """Leaves a file with holes behind; GNU's own kind has further blocks that say where these are."""
    more = tarfile.TarInfo.frombuf(head, "utf-8", "replace").type == tarfile.GNUTYPE_SPARSE and head[482]
    while more and (block := source.take(BLOCK)):
        more = len(block) == BLOCK and block[504]
    for _ in source.parts(size):
        pass


def _block(head: bytes) -> tarfile.TarInfo | None:
    try:
        info = tarfile.TarInfo.frombuf(head, "utf-8", "surrogateescape")
    except tarfile.HeaderError:
        return None
    return info if info.size >= 0 else None


def _attributes(data: bytes) -> dict[str, str]:
    """The attributes of a pax header: each record says its own length first."""
    found = {}
    at = 0
    while record := _RECORD.match(data, at):
        end = at + int(record[1])
        if end <= record.end():
            break
        found[_text(record[2])] = _text(data[record.end() : end - 1])
        at = end
    return found


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")
