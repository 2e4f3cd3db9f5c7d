"""Mark the bytes of a text that are secret. Everything that masks text uses `Scanner`.

A secret and the context that identifies it must end within `MAX_SECRET_BYTES`. If they do not, the rest of their
document is withheld. So the result at any offset depends only on the text near it.
"""

from __future__ import annotations

import base64
import re
from collections import Counter

from meshlab.model.masking.documents import DocumentReader, find_document_end
from meshlab.model.masking.encodings import map_to_escaped, unescape
from meshlab.model.masking.kubernetes import MAX_SECRET_BYTES, BoundExceeded, Span
from meshlab.model.masking.patterns import DOCUMENT, SecretPattern
from meshlab.model.masking.prefilter import BASE64_TEXT, iter_suspect_lines

SECRET, WITHHELD, KEY_ARRAY = b"\1", b"\2", b"\3"
"""The marks. Other bytes have the mark 0."""
MARKED_RUN_PATTERN = re.compile(rb"\x01\x01*|\x02\x02*|\x03\x03*")
WITHHELD_LABEL = "withheld"

_MAX_PREFIX_BYTES = 1 << 12
"""The most text that a prefilter needs to recognize a secret."""
_MAX_ESCAPE_DEPTH = 3
_COVERED_BYTES = 128
"""A keyword is skipped if this much text after it is marked. Otherwise a long secret would be read many times."""
_ESCAPED_PATTERN = re.compile(rb'\\(?:n|u00|(?<=[{\[ =]\\)")')
"""Shows that a string holds several lines, a quoted argument or a document."""
_KEY_ARRAY_PATTERN = re.compile(rb"\d{1,3}(?:,\s*\d{1,3}){63}")
_STRING_PATTERN = re.compile(rb'(?>[^"\\\n]++|\\.)++')
"""The text between two unescaped quotes."""


class Scanner:
    """Finds the secrets in `data`, sets their `marks`, and keeps their `counts` by type."""

    def __init__(self, data: bytes, marks: bytearray | None = None, depth: int = 0) -> None:
        self.data = data
        self.marks = bytearray(len(data)) if marks is None else marks
        self.counts = Counter[str]()
        self._depth = depth
        self._documents = DocumentReader(data)

    def scan(self, begin: int, end: int) -> None:
        """Mark the secrets whose keyword is between two offsets. The secrets themselves may be outside."""
        first, last = max(begin - _MAX_PREFIX_BYTES, 0), end + _MAX_PREFIX_BYTES
        for line in iter_suspect_lines(self.data, first, last):
            if self._depth < _MAX_ESCAPE_DEPTH and _ESCAPED_PATTERN.search(self.data, line.start, line.end):
                self._scan_escaped_strings(line.start, line.end)
            for offset, pattern in line.find_candidates(self.data):
                if begin <= offset < end and 0 in self.marks[offset : offset + _COVERED_BYTES]:
                    self._apply(pattern, offset)

    def withhold_from(self, offset: int) -> None:
        """Mark the rest of the document as withheld."""
        end = find_document_end(self.data, offset)
        self.marks[offset:end] = WITHHELD * (end - offset)

    def _apply(self, pattern: SecretPattern, offset: int) -> None:
        try:
            spans = pattern.find_spans(self.data, offset)
            if pattern is BASE64_TEXT:
                spans = [span for span in spans if self._encodes_secret(*span)]
            if pattern.label != DOCUMENT:
                self._mark(pattern.label, spans)
            elif spans:
                for label, values in self._documents.iter_secrets(offset):
                    self._mark(label, values)
        except BoundExceeded as error:
            if not self.marks.startswith(WITHHELD, error.offset):
                self.counts[WITHHELD_LABEL] += 1
                self.withhold_from(error.offset)

    def _encodes_secret(self, start: int, end: int) -> bool:
        if self._depth >= _MAX_ESCAPE_DEPTH:
            return False
        digits = self.data[start:end].partition(b"=")[0]
        if len(digits) % 4 == 1:  # The text was cut off.
            digits = digits[:-1]
        inner = Scanner(base64.b64decode(digits + b"=="), depth=self._depth + 1)
        inner.scan(0, len(inner.data))
        return bool(inner.counts.total())

    def _mark(self, label: str, spans: list[Span]) -> None:
        is_new = False
        for start, end in spans:
            start, end = _align_to_escapes(self.data, start, end)
            indent = end - start - len(self.data[start:end].lstrip())  # Patterns may or may not include it.
            is_new = is_new or 0 in self.marks[start + indent : end]
            mark = KEY_ARRAY if _KEY_ARRAY_PATTERN.fullmatch(self.data, start, end) else SECRET
            self.marks[start:end] = self.marks[start:end].replace(b"\0", mark)
        if is_new:
            self.counts[label] += 1

    def _scan_escaped_strings(self, start: int, stop: int) -> None:
        """Scan the content of each string with escapes that overlaps a range."""
        earliest, latest = max(start - MAX_SECRET_BYTES, 0), min(stop + MAX_SECRET_BYTES, len(self.data))
        line_start = self.data.rfind(b"\n", earliest, start) + 1 or earliest
        for string in _STRING_PATTERN.finditer(self.data, line_start, latest):
            if string.start() >= stop:
                break
            if string.end() <= start or not _ESCAPED_PATTERN.search(string[0]):
                continue
            inner = Scanner(unescape(string[0]), depth=self._depth + 1)
            inner.scan(0, len(inner.data))
            if not inner.counts.total():
                continue
            is_new = False
            for run in MARKED_RUN_PATTERN.finditer(map_to_escaped(inner.marks, string[0])):
                first, last = string.start() + run.start(), string.start() + run.end()
                is_new = is_new or 0 in self.marks[first:last]
                self.marks[first:last] = run[0]
            if is_new:
                self.counts += inner.counts


def _align_to_escapes(data: bytes, start: int, end: int) -> Span:
    """Return a span that splits no escape sequence, so that masked JSON stays valid."""
    while start and data[start - 1 : start] == b"\\" and data[start : start + 1] != b'"':
        start -= 1
    if data.startswith(b'"', end):
        end = start + len(data[start:end].rstrip(b"\\"))
    return start, end
