"""Mask secrets in a byte stream without changing any offset or line number.

Whitespace and line endings are preserved. The mask character has no special meaning in JSON, YAML or URLs.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import pairwise
from typing import Any

from meshlab.model.masking.documents import iter_document_secrets
from meshlab.model.masking.patterns import (
    KUBERNETES_SECRET,
    NEEDS_MORE_INPUT,
    SECRET_LINE_PREFILTER,
    SecretPattern,
    Span,
    find_secret_candidates,
)
from meshlab.model.parsing.streams import matching_lines

MASK = b"x"
MAX_SECRET_BYTES = 2 << 20
"""A Kubernetes Secret holds at most 1 MiB, and base64 adds a third."""
_LOOKAHEAD_BYTES = 1 << 16
"""A candidate this close to the end of the buffer is checked again when more data arrives."""
_MAX_PREFIX_BYTES = 1 << 10
"""The maximum length of the prefix that identifies a secret."""
_SCAN_BATCH_BYTES = 8 << 20
_PARSED_BYTES = 8 << 20
"""Documents are parsed in this much of a stream. The rest is only scanned."""
_MIN_PREFILTER_BYTES = 1 << 15
"""Shorter texts are not worth compiling the RE2 prefilter for."""
_MASKED_PATTERN = re.compile(rb"[x\"'\s]*+|\{(?> *[\w.\"'-]+: [x\"' ]+[,}])++\s*")
"""A masked value, or a flow mapping of such values."""
_MASK_TABLE = bytes(byte if byte in b" \t\r\n" else MASK[0] for byte in range(256))


def mask_secrets(chunks: Iterable[bytes], counts: Counter[str]) -> Iterator[bytes]:
    """Yield the stream with secrets masked, regardless of chunk boundaries.

    Update `counts` with the number of masked secrets by type.
    """
    buffer, begin = b"", 0  # bytes before `begin` were already yielded and serve as line context
    pending: list[bytes] = []
    size = 0
    for chunk in _mask_documents(iter(chunks), counts):
        pending.append(chunk)
        size += len(chunk)
        if len(buffer) + size - begin < _SCAN_BATCH_BYTES:
            continue
        buffer = b"".join((buffer, *pending))
        pending = []
        size = 0
        end, spans = _find_secrets(buffer, begin, counts, ended=False)
        if end > begin:
            yield _mask_spans(buffer, begin, end, spans)
            context_start = max(buffer.rfind(b"\n", 0, end) + 1, end - _LOOKAHEAD_BYTES)
            buffer = buffer[context_start:]
            begin = end - context_start
    buffer = b"".join((buffer, *pending))
    end, spans = _find_secrets(buffer, begin, counts, ended=True)
    if end > begin:
        yield _mask_spans(buffer, begin, end, spans)


def _mask_documents(chunks: Iterator[bytes], counts: Counter[str]) -> Iterator[bytes]:
    """Yield chunks of the same sizes, with the Secrets of whole YAML and JSON documents masked."""
    head = bytearray()
    ends = [0]
    while len(head) < _PARSED_BYTES and (chunk := next(chunks, None)) is not None:
        head += chunk
        ends.append(len(head))
    for label, spans in iter_document_secrets(bytes(head[:_PARSED_BYTES])):
        counts[label] += 1
        for start, end in spans:
            head[start:end] = head[start:end].translate(_MASK_TABLE)
    yield from (bytes(head[start:end]) for start, end in pairwise(ends))
    head.clear()
    yield from chunks


def _mask_value(value: bytes) -> bytes:
    """Return a mask of the same length. The numbers of a key array become one 0, so that JSON stays valid."""
    masked = value.translate(_MASK_TABLE)
    is_array = value.count(b",") == 63 and not value.strip(b"0123456789, \t\r\n")
    return b"0" + masked[1:].replace(MASK, b" ") if is_array else masked


def _mask_spans(data: bytes, begin: int, end: int, spans: list[Span]) -> bytes:
    if not spans:
        return data[begin:end]
    masked_data = bytearray(data[begin:end])
    for span_start, span_end in spans:
        masked_data[span_start - begin : span_end - begin] = _mask_value(data[span_start:span_end])
    return bytes(masked_data)


def _find_secrets(data: bytes, begin: int, counts: Counter[str], *, ended: bool) -> tuple[int, list[Span]]:
    """Return the offset up to which the scan is conclusive, and the secret spans before it.

    `ended` means that no more data follows.
    """
    size = len(data)
    resolved_end = size if ended else max(data.rfind(b"\n", begin) + 1, begin, size - MAX_SECRET_BYTES)
    secrets: list[tuple[int, str, list[Span]]] = []
    open_spans: list[Span] = []  # a Secret's data can come long after its kind, past other secrets
    for offset, pattern in _find_candidates(data, begin, resolved_end):
        open_spans = [span for span in open_spans if span[1] > offset]
        if any(first <= offset for first, _ in open_spans):
            continue
        may_continue = not ended and size - offset < MAX_SECRET_BYTES
        spans = (
            pattern.find_spans(data, offset, may_continue)
            if not may_continue or size - offset > _LOOKAHEAD_BYTES
            else NEEDS_MORE_INPUT
        )
        if spans is NEEDS_MORE_INPUT:
            resolved_end = offset
            break
        if pattern.label == KUBERNETES_SECRET:  # skip the values that were masked in a parsed document
            spans = [(start, end) for start, end in spans if not _MASKED_PATTERN.fullmatch(data, start, end)]
        if spans and not all(
            any(outer_start <= span_start and span_end <= outer_end for outer_start, outer_end in open_spans)
            for span_start, span_end in spans
        ):
            secrets.append((offset, pattern.label, spans))
            open_spans += spans
    for offset, _, spans in reversed(secrets):
        if spans[-1][1] <= resolved_end or size - offset >= MAX_SECRET_BYTES:
            resolved_end = max(resolved_end, spans[-1][1])
        else:
            resolved_end = offset  # rescan from here once the whole secret has arrived
    complete = [(secret_type, spans) for offset, secret_type, spans in secrets if offset < resolved_end]
    counts.update(secret_type for secret_type, _ in complete)
    return resolved_end, [span for _, spans in complete for span in spans]


def _find_candidates(data: bytes, begin: int, end: int) -> Iterator[tuple[int, SecretPattern]]:
    """Yield the offset and pattern of each possible secret."""
    text = data[begin : end + _MAX_PREFIX_BYTES]  # a prefix may extend past `end`
    for line_start, line_end in (
        [(0, len(text))] if len(text) < _MIN_PREFILTER_BYTES else matching_lines(_compile_prefilter(), text)
    ):
        for offset, pattern in find_secret_candidates(text[line_start:line_end].lower()):
            if begin + line_start + offset < end:
                yield begin + line_start + offset, pattern


@cache
def _compile_prefilter() -> Any:
    """Compile the expression for lines that may hold a secret. RE2 is about thirty times as fast as `re` here."""
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.never_nl = True
    return re2.compile(b"(?im)" + SECRET_LINE_PREFILTER, options)
