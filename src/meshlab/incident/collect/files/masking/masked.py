"""Mask secrets in a byte stream without changing any offset or line number.

Whitespace and line endings are preserved. The mask character has no special meaning in JSON, YAML or URLs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Any

from meshlab.model.masking.forms import LINES, MORE, Form, Span, places
from meshlab.model.parsing.streams import matching_lines

MASK = b"x"
LONGEST = 2 << 20
"""A Kubernetes Secret holds at most 1 MiB, and base64 adds a third."""
_NEAR = 1 << 16
"""A candidate this close to the end of the buffer is checked again when more data arrives."""
_WORDS = 1 << 10
"""The maximum length of the prefix that identifies a secret."""
_AT_ONCE = 8 << 20
_SHORT = 1 << 15
"""Shorter texts are not worth compiling the RE2 prefilter for."""
_MASKED = bytes(byte if byte in b" \t\r\n" else MASK[0] for byte in range(256))


def masked(parts: Iterable[bytes], found: Counter[str]) -> Iterator[bytes]:
    """Yield the stream with secrets masked, regardless of chunk boundaries.

    Update `counts` with the number of masked secrets by type.
    """
    buffer, begin = b"", 0  # bytes before `begin` were already yielded and serve as line context
    pending: list[bytes] = []
    size = 0
    for part in parts:
        pending.append(part)
        size += len(part)
        if len(buffer) + size - begin < _AT_ONCE:
            continue
        buffer = b"".join((buffer, *pending))
        pending = []
        size = 0
        end, spans = _secrets(buffer, begin, found, ended=False)
        if end > begin:
            yield _with(buffer, begin, end, spans)
            keep = max(buffer.rfind(b"\n", 0, end) + 1, end - _NEAR)
            buffer = buffer[keep:]
            begin = end - keep
    buffer = b"".join((buffer, *pending))
    end, spans = _secrets(buffer, begin, found, ended=True)
    if end > begin:
        yield _with(buffer, begin, end, spans)


def _with(data: bytes, begin: int, end: int, spans: list[Span]) -> bytes:
    if not spans:
        return data[begin:end]
    out = bytearray(data[begin:end])
    for first, last in spans:
        out[first - begin : last - begin] = data[first:last].translate(_MASKED)
    return bytes(out)


def _secrets(data: bytes, begin: int, found: Counter[str], *, ended: bool) -> tuple[int, list[Span]]:
    """Return the offset up to which the scan is conclusive, and the secret spans before it."""
    size = len(data)
    resolved_end = size if ended else max(data.rfind(b"\n", begin) + 1, begin, size - LONGEST)
    secrets: list[tuple[int, str, list[Span]]] = []
    open_spans: list[Span] = []  # a Secret's data can come long after its kind, past other secrets
    for offset, form in _suspects(data, begin, resolved_end):
        open_spans = [span for span in open_spans if span[1] > offset]
        if any(first <= offset for first, _ in open_spans):
            continue
        may_continue = not ended and size - offset < LONGEST
        spans = form.spans(data, offset, may_continue) if not may_continue or size - offset > _NEAR else MORE
        if spans is MORE:
            resolved_end = offset
            break
        if spans and not all(
            any(outer_start <= span_start and span_end <= outer_end for outer_start, outer_end in open_spans)
            for span_start, span_end in spans
        ):
            secrets.append((offset, form.what, spans))
            open_spans += spans
    for offset, _, spans in reversed(secrets):
        if spans[-1][1] <= resolved_end or size - offset >= LONGEST:
            resolved_end = max(resolved_end, spans[-1][1])
        else:
            resolved_end = offset  # rescan from here once the whole secret has arrived
    complete = [(secret_type, spans) for offset, secret_type, spans in secrets if offset < resolved_end]
    found.update(secret_type for secret_type, _ in complete)
    return resolved_end, [span for _, spans in complete for span in spans]


def _suspects(data: bytes, begin: int, end: int) -> Iterator[tuple[int, Form]]:
    """Yield the offset and form of each possible secret."""
    text = data[begin : end + _WORDS]  # a prefix may extend past `end`
    for first, last in [(0, len(text))] if len(text) < _SHORT else matching_lines(_prefilter(), text):
        for offset, form in places(text[first:last].lower()):
            if begin + first + offset < end:
                yield begin + first + offset, form


@cache
def _prefilter() -> Any:
    """Compile the expression for lines that may hold a secret. RE2 is about thirty times as fast as `re` here."""
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.never_nl = True
    return re2.compile(b"(?im)" + LINES, options)
