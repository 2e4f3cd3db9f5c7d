"""Secrets in a stream of bytes, masked: as many bytes come out as go in, so that every offset and line stays true.

What is masked is listed in `forms`. Spaces and line ends stay, and the letter of the mask means nothing in JSON,
YAML or an address.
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
"""Bytes that one secret may have: a Kubernetes Secret holds 1 MiB at most, and base64 adds a third."""
_NEAR = 1 << 16
"""What begins nearer to the end of what has come is looked at again when more has."""
_WORDS = 1 << 10
"""As far as the beginning of a secret goes, by which it is found."""
_AT_ONCE = 8 << 20
"""Bytes that are waited for before they are looked through."""
_SHORT = 1 << 15
"""A text for which no engine is made ready."""
_MASKED = bytes(byte if byte in b" \t\r\n" else MASK[0] for byte in range(256))


def masked(parts: Iterable[bytes], found: Counter[str]) -> Iterator[bytes]:
    """Gives a stream with its secrets masked, byte for byte, however it is cut into parts.

    `found` counts what was masked, by what it was.
    """
    held, begin = b"", 0  # before `begin` stands the line so far, which was given out already
    come: list[bytes] = []
    size = 0
    for part in parts:
        come.append(part)
        size += len(part)
        if len(held) + size - begin < _AT_ONCE:
            continue
        held = b"".join((held, *come))
        come = []
        size = 0
        end, spans = _secrets(held, begin, found, ended=False)
        if end > begin:
            yield _with(held, begin, end, spans)
            keep = max(held.rfind(b"\n", 0, end) + 1, end - _NEAR)
            held = held[keep:]
            begin = end - keep
    held = b"".join((held, *come))
    end, spans = _secrets(held, begin, found, ended=True)
    if end > begin:
        yield _with(held, begin, end, spans)


def _with(data: bytes, begin: int, end: int, spans: list[Span]) -> bytes:
    if not spans:
        return data[begin:end]
    out = bytearray(data[begin:end])
    for first, last in spans:
        out[first - begin : last - begin] = data[first:last].translate(_MASKED)
    return bytes(out)


def _secrets(data: bytes, begin: int, found: Counter[str], *, ended: bool) -> tuple[int, list[Span]]:
    """Gives how far it is known what is secret, and the spans that are."""
    size = len(data)
    sure = size if ended else max(data.rfind(b"\n", begin) + 1, begin, size - LONGEST)
    secrets: list[tuple[int, str, list[Span]]] = []
    ahead: list[Span] = []  # a Secret's data may stand far behind its kind, with other secrets in between
    for at, form in _suspects(data, begin, sure):
        ahead = [span for span in ahead if span[1] > at]
        if any(first <= at for first, _ in ahead):
            continue
        more = not ended and size - at < LONGEST
        spans = form.spans(data, at, more) if not more or size - at > _NEAR else MORE
        if spans is MORE:
            sure = at
            break
        if spans and not all(any(a <= b and d <= c for a, c in ahead) for b, d in spans):
            secrets.append((at, form.what, spans))
            ahead += spans
    for at, _, spans in reversed(secrets):
        if spans[-1][1] <= sure or size - at >= LONGEST:
            sure = max(sure, spans[-1][1])
        else:
            sure = at  # what begins here is taken up again when it is all there
    kept = [(what, spans) for at, what, spans in secrets if at < sure]
    found.update(what for what, _ in kept)
    return sure, [span for _, spans in kept for span in spans]


def _suspects(data: bytes, begin: int, end: int) -> Iterator[tuple[int, Form]]:
    """Gives where a secret may begin, and of which form."""
    text = data[begin : end + _WORDS]  # a word that begins before the end may end after it
    for first, last in [(0, len(text))] if len(text) < _SHORT else matching_lines(_prefilter(), text):
        for at, form in places(text[first:last].lower()):
            if begin + first + at < end:
                yield begin + first + at, form


@cache
def _prefilter() -> Any:
    """Compile the expression for lines that may hold a secret. RE2 is about thirty times as fast as `re` here."""
    import re2

    options = re2.Options()
    options.encoding = re2.Options.Encoding.LATIN1
    options.never_nl = True
    return re2.compile(b"(?im)" + LINES, options)
