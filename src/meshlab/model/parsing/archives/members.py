"""The member type that the archive readers yield, and common reasons for skipping a member."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from meshlab.model.parsing.streams import Stream

LINK = "is a link; its target is read separately"
BY_HAND = "unpack it and pass the folder"
DEVICE = "is a device or a pipe, not a file"


class Member(NamedTuple):
    """A file in an archive, with its declared `size`. If `stream` is None, `skip_reason` explains why."""

    name: str
    stream: Stream | None
    why: str = ""
    size: int = 0


Members = Iterator[Member]
