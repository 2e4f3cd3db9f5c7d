"""What an archive holds: members with a name, each a stream, or the reason why it is none."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.model.parsing.streams import Stream

LINK = "is a link; its target is read separately"
BY_HAND = "unpack it and pass the folder"
DEVICE = "is a device or a pipe, not a file"


class Member(NamedTuple):
    """A member of an archive, of the size that the archive claims; one without a stream says why."""

    name: str
    stream: Stream | None
    why: str = ""
    size: int = 0


Members = Iterator[Member]
