"""Mask secrets in a byte stream without changing any offset or line number.

Whitespace and line endings are preserved. The mask character has no special meaning in JSON, YAML or URLs.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise

from meshlab.base.masking.encodings import LogContent
from meshlab.base.masking.kubernetes import MAX_SECRET_BYTES
from meshlab.base.masking.scanner import KEY_ARRAY, MARKED_RUN_PATTERN, WITHHELD, WITHHELD_LABEL, Scanner

MASK = b"x"
WINDOW_BYTES = MAX_SECRET_BYTES * 5 // 4
"""Each window is scanned once, with the windows before and after it as context."""
_MAX_LINE_BYTES = 1 << 16
"""A window ends at a line break, unless the line is longer than this."""
_CUT_COLOUR_PATTERN = re.compile(rb"(?:\x1b|\\+(?:u[01b]{0,4})?)(?:\[[0-9;]*)?\Z")
_MASK_TABLE = bytes(byte if byte in b" \t\r\n" else MASK[0] for byte in range(256))
_BLANK_TABLE = _MASK_TABLE.replace(MASK, b" ")
"""An array of key bytes becomes empty, so that JSON stays valid."""


class _Window:
    """A part of the stream, and the marks on its content."""

    def __init__(self, data: bytes, starts_line: bool = True) -> None:
        self.data = data
        self.content = LogContent(data, starts_line)
        self.marks = bytearray(len(self.content.text))

    def mask(self) -> bytes:
        if self.marks.count(0) == len(self.marks):
            return self.data
        masked = bytearray(self.data)
        for run in MARKED_RUN_PATTERN.finditer(self.content.map_to_log(self.marks)):
            table = _BLANK_TABLE if run[0].startswith(KEY_ARRAY) else _MASK_TABLE
            masked[run.start() : run.end()] = self.data[run.start() : run.end()].translate(table)
        return bytes(masked)


def mask_secrets(chunks: Iterable[bytes], counts: Counter[str]) -> Iterator[bytes]:
    """Yield the stream with secrets masked, regardless of chunk boundaries and of their position.

    Update `counts` with the number of masked secrets by type. `describe_withheld` reads it.
    """
    previous = _Window(b"")
    for current, following in pairwise(chain(_iter_windows(chunks), [_Window(b"")])):
        counts.update(_scan_window(previous, current, following))
        if previous.data:
            yield previous.mask()
        previous = current
    if previous.data:
        yield previous.mask()


def _scan_window(previous: _Window, current: _Window, following: _Window) -> Counter[str]:
    """Mark the secrets whose keyword is in the current window, and return their number by type."""
    windows = (previous, current, following)
    scanner = Scanner(
        b"".join(window.content.text for window in windows),
        bytearray().join(window.marks for window in windows),
    )
    begin = len(previous.marks)
    end = begin + len(current.marks)
    if current.marks.endswith(WITHHELD):
        scanner.withhold_from(end - 1)
    scanner.scan(begin, end)
    previous.marks = scanner.marks[:begin]
    current.marks = scanner.marks[begin:end]
    following.marks = scanner.marks[end:]
    return scanner.counts


def describe_withheld(counts: Counter[str]) -> str:
    """Return what `mask_secrets` withheld, or an empty string if it could mask everything."""
    count = counts[WITHHELD_LABEL]
    if not count:
        return ""
    subject = "1 passage was" if count == 1 else f"{count} passages were"
    return f"{subject} withheld as too long or too complex to mask"


def _find_window_end(buffer: bytearray, size: int) -> int:
    """Return the end of the last line. Within a long line, do not cut a colour code, which would then remain."""
    if line_end := buffer.rfind(b"\n", max(size - _MAX_LINE_BYTES, 0), size) + 1:
        return line_end
    cut_code = _CUT_COLOUR_PATTERN.search(buffer, max(size - 64, 0), size)
    return cut_code.start() if cut_code else size


def _iter_windows(chunks: Iterable[bytes]) -> Iterator[_Window]:
    """Split a stream so that the content of each window but the last can hold the longest secret."""
    buffer = bytearray()
    size = WINDOW_BYTES
    starts_line = True
    for chunk in chunks:
        buffer += chunk
        while len(buffer) > size:
            end = _find_window_end(buffer, size)
            window = _Window(bytes(buffer[:end]), starts_line)
            if len(window.marks) <= MAX_SECRET_BYTES:  # Too much of it is line prefixes.
                size *= 2
                continue
            yield window
            starts_line = window.data.endswith(b"\n")
            del buffer[:end]
    if buffer:
        yield _Window(bytes(buffer), starts_line)
