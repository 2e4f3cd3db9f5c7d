"""Secrets in a stream of bytes, masked: as many bytes come out as go in, so that every offset and line stays true.

What is masked is listed in `forms`. Spaces and line ends stay, and the letter of the mask means nothing in JSON,
YAML or an address.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor

from meshlab.incident.collect.files.cores import cores
from meshlab.incident.collect.files.masking.forms import LINES, MORE, Form, Span, places

MASK = b"x"
LONGEST = 2 << 20
"""Bytes that one secret may have: a Kubernetes Secret holds 1 MiB at most, and base64 adds a third."""
_NEAR = 1 << 16
"""What begins nearer to the end of what has come is looked at again when more has."""
_WORDS = 1 << 10
"""As far as the beginning of a secret goes, by which it is found."""
_AT_ONCE = 8 << 20
"""Bytes that are waited for before they are looked through; RE2 needs some milliseconds to begin with each."""
_SHORT = 1 << 15
"""A text for which no engine is made ready."""
_THREADS = 4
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
        held, come, size = b"".join((held, *come)), [], 0
        end, spans = _secrets(held, begin, found, ended=False)
        if end > begin:
            yield _with(held, begin, end, spans)
            keep = max(held.rfind(b"\n", 0, end) + 1, end - _NEAR)
            held, begin = held[keep:], end - keep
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
    last = min(len(data), end + _WORDS)  # a word that begins before the end may end after it
    for first, behind in [(begin, last)] if last - begin < _SHORT else _lines(data, begin, last):
        for at, form in places(data[first:behind].lower()):
            if first + at < end:
                yield first + at, form


def _lines(data: bytes, begin: int, end: int) -> list[tuple[int, int]]:
    """Gives the lines that may hold a secret, those that follow each other as one.

    RE2 (in pyarrow) finds them thirty times as fast as `re`; only they are searched for words.
    """
    import numpy as np
    import pyarrow as pa
    import pyarrow.compute as pc

    ends = np.flatnonzero(np.frombuffer(data, np.uint8, end - begin, begin) == ord("\n")) + begin
    edges = np.concatenate(([begin], ends + 1, [end])).astype(np.int32)
    buffers = [None, pa.py_buffer(edges), pa.py_buffer(data)]  # the lines as they stand: nothing is copied
    lines = pa.Array.from_buffers(pa.binary(), len(edges) - 1, buffers)
    each = -(-len(lines) // min(cores(), _THREADS))

    def search(first: int) -> np.ndarray:
        found = pc.match_substring_regex(lines.slice(first, each), LINES, ignore_case=True)
        return np.asarray(found.to_numpy(zero_copy_only=False))

    with ThreadPoolExecutor(_THREADS, "meshlab-masks") as beside:
        others = beside.map(search, range(each, len(lines), each))
        suspect = np.concatenate((search(0), *others))
    turns = np.flatnonzero(np.diff(np.concatenate(([0], suspect.astype(np.int8), [0]))))
    return [(int(first), int(last)) for first, last in edges[turns].reshape(-1, 2)]
