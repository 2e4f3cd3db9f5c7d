"""Mark the bytes of a text that are secret. Everything that masks text uses `Scanner`.

The scanner never edits the text. It fills `marks`, which has one byte for each byte of the text, and its caller
replaces the marked runs. So patterns can overlap, and an offset means the same to all of them::

    data   password=hunter2 user=app
    marks  0000000001111111000000000

`prefilter` finds the keywords that may announce a secret. The pattern of each keyword then finds the secret's bytes.
Each of these hazards has its own handling:

- A secret can be inside an encoded value (see `escapes`) or inside base64. A nested scanner reads the decoded text.
  Its marks are mapped back to an encoded value, and base64 is marked as a whole. Nesting stops at `_MAX_DEPTH`.
- A secret may have no end in sight. It and the context that identifies it must end within `MAX_SECRET_BYTES`, or the
  rest of their document is withheld. So the result at any offset depends only on the text near it.
- Several patterns, or two windows of a stream, can find the same secret. It is counted only if it has an unmarked byte.
"""

import base64
import re
from collections import Counter

from meshlab.base.masking.documents import DocumentReader, find_document_end
from meshlab.base.masking.escapes import FORM_WORDS, STRING, EncodedValue, iter_values
from meshlab.base.masking.kubernetes import BoundExceeded, Span
from meshlab.base.masking.patterns import DOCUMENT, SecretPattern
from meshlab.base.masking.prefilter import BASE64_TEXT, iter_suspect_lines, list_suspect_values
from meshlab.base.masking.shapes import GENERATED_WORD

UNMARKED = b"\0"
SECRET = b"\1"
WITHHELD = b"\2"
"""The mark of text that could not be shown to be safe."""
KEY_ARRAY = b"\3"
"""The mark of a key that is written as 64 numbers. In a file it is blanked, because letters would break the JSON."""
MARKED_RUN_PATTERN = re.compile(rb"\x01\x01*|\x02\x02*|\x03\x03*")
"""Consecutive bytes with the same mark."""
WITHHELD_LABEL = "withheld"

_MAX_PREFIX_BYTES = 1 << 12
"""The most text that a prefilter needs to recognize a secret."""
_MAX_DEPTH = 4
"""The number of nested encodings that are undone."""
_COVERED_BYTES = 128
"""A keyword is skipped if this much text after it is marked. Otherwise a long secret would be read many times."""
_ESCAPED_PATTERN = re.compile(rb'\\(?:[ntu]|(?<=[{\[ =]\\)")')
"""Shows that a string holds several lines, a quoted argument, a document or an escaped character."""
_KEY_ARRAY_PATTERN = re.compile(rb"\d{1,3}(?:,\s*\d{1,3}){63}")
_CUT_ESCAPE_PATTERN = re.compile(rb"\\u[0-9a-fA-F]{0,3}\Z")


class Scanner:
    """Finds the secrets in `data`, sets their `marks`, and keeps their `counts` by type.

    Parameters
    ----------
    marks
        The marks from an earlier scan of overlapping text.
    depth
        The number of encodings that were undone to get `data`.
    has_whole_words
        False if decoding may have split a public value in base64, whose parts would then look like tokens.
    """

    def __init__(
        self, data: bytes, marks: bytearray | None = None, depth: int = 0, has_whole_words: bool = True
    ) -> None:
        self.data = data
        self.marks = bytearray(len(data)) if marks is None else marks
        self.counts = Counter[str]()
        self._depth = depth
        self._has_whole_words = has_whole_words
        self._documents = DocumentReader(data)
        self._scanned_values: set[EncodedValue] = set()

    def scan(self, begin: int, end: int) -> None:
        """Mark the secrets whose keyword is between two offsets. The secrets themselves may be outside."""
        first, last = max(begin - _MAX_PREFIX_BYTES, 0), end + _MAX_PREFIX_BYTES
        for value in list_suspect_values(self.data, begin, end, _MAX_DEPTH - self._depth):
            self._scan_value(value)
        for line in iter_suspect_lines(self.data, first, last):
            if self._depth < _MAX_DEPTH and _ESCAPED_PATTERN.search(self.data, line.start, line.end):
                for string in iter_values(self.data, line.start, line.end, STRING, _ESCAPED_PATTERN):
                    if string.start + len(string.content) >= begin:
                        self._scan_value(string)
            for offset, pattern in line.find_candidates(self.data):
                if begin <= offset < end and self._has_unmarked(offset, offset + _COVERED_BYTES):
                    self._apply(pattern, offset)

    def withhold_from(self, offset: int) -> None:
        """Mark the rest of the document as withheld."""
        end = find_document_end(self.data, offset)
        self.marks[offset:end] = WITHHELD * (end - offset)

    def _has_unmarked(self, start: int, end: int) -> bool:
        return UNMARKED in self.marks[start:end]

    def _apply(self, pattern: SecretPattern, offset: int) -> None:
        """Mark what a pattern finds at its keyword."""
        try:
            spans = pattern.find_spans(self.data, offset)
            if not spans:
                return
            if pattern is BASE64_TEXT:
                self._mark(pattern.label, [span for span in spans if self._encodes_secret(*span)])
            elif pattern is GENERATED_WORD:
                # A pattern that knows the format has left its prefix readable.
                if self._has_whole_words and not self.marks[spans[0][1] - 1]:
                    self._mark(pattern.label, spans)
            elif pattern.label == DOCUMENT:
                # The match only identifies a document. Its structure says which values are secret.
                for label, values in self._documents.iter_secrets(offset):
                    self._mark(label, values)
            else:
                self._mark(pattern.label, spans)
        except BoundExceeded as error:
            is_already_withheld = self.marks.startswith(WITHHELD, error.offset)
            if not is_already_withheld:
                self.counts[WITHHELD_LABEL] += 1
                self.withhold_from(error.offset)

    def _mark(self, label: str, spans: list[Span]) -> None:
        """Mark the spans of one secret. Bytes that have a mark keep it."""
        is_new = False
        for span in spans:
            start, end = _align_to_escapes(self.data, *span)
            # One pattern may include the indent that another left out. That does not make the secret new.
            content_start = end - len(self.data[start:end].lstrip())
            if self._has_unmarked(content_start, end):
                is_new = True
            mark = KEY_ARRAY if _KEY_ARRAY_PATTERN.fullmatch(self.data, start, end) else SECRET
            self.marks[start:end] = self.marks[start:end].replace(UNMARKED, mark)
        if is_new:
            self.counts[label] += 1

    def _scan_decoded(self, decoded: bytes, has_whole_words: bool = True) -> Scanner:
        """Return a nested scanner that has read a decoded part of the text. This is the only recursion."""
        inner = Scanner(decoded, depth=self._depth + 1, has_whole_words=has_whole_words)
        inner.scan(0, len(decoded))
        return inner

    def _encodes_secret(self, start: int, end: int) -> bool:
        """Return whether a span of base64 has a secret."""
        if self._depth >= _MAX_DEPTH:
            return False
        digits = self.data[start:end].partition(b"=")[0]
        if len(digits) % 4 == 1:  # The text was cut off, and one digit is less than a byte.
            digits = digits[:-1]
        decoded = base64.b64decode(digits + b"==")  # Surplus padding is ignored.
        return self._scan_decoded(decoded).counts.total() > 0

    def _scan_value(self, value: EncodedValue) -> None:
        """Scan the decoded form of a value, and copy its marks to the encoded bytes."""
        if value in self._scanned_values:
            return
        self._scanned_values.add(value)
        inner = self._scan_decoded(value.decode(), value.encoding is not FORM_WORDS)
        if not inner.counts.total():
            return
        is_new = False
        for run in MARKED_RUN_PATTERN.finditer(value.map_marks(inner.marks)):
            start, end = _align_to_escapes(self.data, value.start + run.start(), value.start + run.end())
            if self._has_unmarked(start, end):
                is_new = True
            self.marks[start:end] = run[0][:1] * (end - start)
        if is_new:
            self.counts += inner.counts


def _align_to_escapes(data: bytes, start: int, end: int) -> Span:
    """Return a span that splits no escape sequence, so that masked JSON or CSV stays valid."""
    if start and data.startswith(b'""', start - 1):  # CSV doubles a quote.
        start += 1
    if cut_escape := _CUT_ESCAPE_PATTERN.search(data, max(start - 5, 0), start):
        start = cut_escape.start()
    # A backslash before the span would escape the mask, so it joins the span.
    while start and data[start - 1 : start] == b"\\" and data[start : start + 1] != b'"':
        start -= 1
    # A backslash at the end escapes the quote after the span, so it leaves the span.
    if data.startswith(b'"', end):
        end = start + len(data[start:end].rstrip(b"\\"))
    return start, end
