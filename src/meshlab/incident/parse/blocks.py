"""Read a file in blocks of lines, decoding each line only on demand."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

if TYPE_CHECKING:
    import pyarrow as pa

MAX_LINE_BYTES = 64 << 20
"""The rest of a longer line is skipped, and the line is counted as truncated."""
ANSI_ESCAPE_PATTERN = re.compile(
    r"(?:\x1b|#033)\[[0-9;?]*[ -/]*[@-~]|\x1b[()][0-9A-B]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)"
)
_CHUNK_BYTES = 1 << 20
_TRAILING_CHARACTERS = "\r\n \t\x00"
_SURROGATE_PATTERN = re.compile("[\udc80-\udcff]")


class SourceLine(NamedTuple):
    """A line and its position in the file. `number` is 1-based; `offset` and `length` are in bytes."""

    text: str
    number: int
    offset: int
    length: int


class LineBlock:
    """Consecutive undecoded lines.

    `number` and `offset` locate the first line in the file. `truncated` is true if the last line was too long.
    """

    def __init__(self, data: bytes, number: int, offset: int, truncated: bool) -> None:
        import numpy as np

        self.data = data
        self.number = number
        self.offset = offset
        self.truncated = truncated
        newlines = np.flatnonzero(np.frombuffer(data, np.uint8) == ord("\n"))
        self.line_starts = np.concatenate(([0], newlines + 1, [len(data) + 1]))
        """The offset of each line in the block, plus the offset at which a further line would start."""
        self.count = len(newlines) + 1

    def decode_line(self, index: int) -> SourceLine:
        """Decode one line, keeping invalid UTF-8 bytes as surrogates."""
        begin = self.line_starts.item(index)
        end = self.line_starts.item(index + 1) - 1
        text = self.data[begin:end].decode("utf-8", "surrogateescape")
        return SourceLine(text, self.number + index, self.offset + begin, end - begin)

    def to_arrow(self, begin: int, end: int, data: bytes | None = None) -> pa.Array:
        """Return a zero-copy Arrow view of a range of lines, optionally over other `data` of the same length."""
        import numpy as np
        import pyarrow as pa

        offsets = np.minimum(self.line_starts[begin : end + 1], len(self.data)).astype(np.int32)
        return pa.Array.from_buffers(
            pa.binary(), end - begin, [None, pa.py_buffer(offsets), pa.py_buffer(data or self.data)]
        )


def read_blocks(stream: BinaryIO) -> Iterator[LineBlock]:
    """Yield a stream as blocks that end at line boundaries."""
    offset = 0
    number = 1
    while chunk := stream.read(_CHUNK_BYTES):
        if chunk[-1:] != b"\n":
            chunk += stream.readline(MAX_LINE_BYTES)
        size = len(chunk)
        truncated = chunk[-1:] != b"\n" and len(chunk) >= MAX_LINE_BYTES
        while truncated and (rest := stream.readline(_CHUNK_BYTES)):
            size += len(rest)
            if rest[-1:] == b"\n":
                break
        block = LineBlock(chunk.removesuffix(b"\n"), number, offset, truncated)
        yield block
        number += block.count
        offset += size


def clean_line(text: str, number: int) -> str:
    """Strip the byte order mark, ANSI escapes and trailing whitespace, and replace invalid bytes."""
    if number == 1:
        text = text.removeprefix("\ufeff")
    if not text.isascii():
        text = _SURROGATE_PATTERN.sub("\ufffd", text).replace("\xa0", " ")  # text copied from a browser
    if "\x1b" in text:
        text = ANSI_ESCAPE_PATTERN.sub("", text)
    return text.rstrip(_TRAILING_CHARACTERS)
