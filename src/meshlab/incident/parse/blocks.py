"""A file as blocks of lines: each line is made a text only when somebody asks for it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

if TYPE_CHECKING:
    import pyarrow as pa

LONGEST_LINE = 64 << 20
"""Bytes of a line that are read; the rest of it is skipped, and said."""
ANSI = re.compile(r"(?:\x1b|#033)\[[0-9;?]*[ -/]*[@-~]|\x1b[()][0-9A-B]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)")
_CHUNK = 1 << 20
_BLANK = "\r\n \t\x00"
_NO_TEXT = re.compile("[\udc80-\udcff]")


class Line(NamedTuple):
    """A line as it was read: `number` counts from 1, `offset` and `length` are bytes."""

    text: str
    number: int
    offset: int
    length: int


class Lines:
    """Whole lines as they were read, with the number and the offset of the first; `cut`: the last was too long."""

    def __init__(self, data: bytes, number: int, offset: int, cut: bool) -> None:
        import numpy as np

        self.data = data
        self.number = number
        self.offset = offset
        self.cut = cut
        ends = np.flatnonzero(np.frombuffer(data, np.uint8) == ord("\n"))
        self.edges = np.concatenate(([0], ends + 1, [len(data) + 1]))
        """Where each line begins in the block, and where one more would."""
        self.count = len(ends) + 1

    def line(self, place: int) -> Line:
        """Gives one of them; bytes that are no UTF-8 are kept as surrogates."""
        begin = self.edges.item(place)
        end = self.edges.item(place + 1) - 1
        text = self.data[begin:end].decode("utf-8", "surrogateescape")
        return Line(text, self.number + place, self.offset + begin, end - begin)

    def array(self, begin: int, end: int, data: bytes | None = None) -> pa.Array:
        """Gives some of them as they stand, here or in other bytes of the same length; nothing is copied."""
        import numpy as np
        import pyarrow as pa

        edges = np.minimum(self.edges[begin : end + 1], len(self.data)).astype(np.int32)
        return pa.Array.from_buffers(
            pa.binary(), end - begin, [None, pa.py_buffer(edges), pa.py_buffer(data or self.data)]
        )


def blocks(stream: BinaryIO) -> Iterator[Lines]:
    """Gives the lines of a stream, many at a time."""
    offset = 0
    number = 1
    while chunk := stream.read(_CHUNK):
        if chunk[-1:] != b"\n":
            chunk += stream.readline(LONGEST_LINE)
        size = len(chunk)
        cut = chunk[-1:] != b"\n" and len(chunk) >= LONGEST_LINE
        while cut and (rest := stream.readline(_CHUNK)):
            size += len(rest)
            if rest[-1:] == b"\n":
                break
        block = Lines(chunk.removesuffix(b"\n"), number, offset, cut)
        yield block
        number += block.count
        offset += size


def clean(text: str, number: int) -> str:
    """Gives a line without what only a terminal or an editor needs."""
    if number == 1:
        text = text.removeprefix("\ufeff")
    if not text.isascii():
        text = _NO_TEXT.sub("\ufffd", text).replace("\xa0", " ")  # text copied from a browser
    if "\x1b" in text:
        text = ANSI.sub("", text)
    return text.rstrip(_BLANK)
