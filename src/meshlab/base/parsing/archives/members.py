"""The member type that the archive readers yield, and common reasons for skipping a member."""

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.base.parsing.streams import ByteStream

LINK_SKIP_REASON = "is a link; its target is read separately"
UNPACK_HINT = "unpack it and pass the folder"
DEVICE_SKIP_REASON = "is a device or a pipe, not a file"


class ArchiveMember(NamedTuple):
    """A file in an archive, with its declared `size`. If `stream` is None, `skip_reason` explains why."""

    name: str
    stream: ByteStream | None
    skip_reason: str = ""
    size: int = 0


ArchiveMembers = Iterator[ArchiveMember]
