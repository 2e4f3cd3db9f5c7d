"""Locate the values of Kubernetes Secrets embedded in YAML or JSON text.

``data`` precedes ``kind`` in kubectl output, which sorts keys, and follows it in API responses and hand-written
manifests. The scan therefore starts at either key and searches its siblings for the other.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

Span = tuple[int, int]
MORE: list[Span] = [(-1, -1)]
"""Sentinel result: the buffer ended before the secret could be delimited."""

_HOLDS = (b"data", b"stringData")
_LINE = re.compile(rb"(?P<indent>[ -]*)(?P<key>[\w.\"'-]+):(?:[ \t]+(?P<value>[^\r\n]+))?")
BLOCK = re.compile(rb"[|>][-+\d]*\s*$")
"""The indicator that starts a multi-line YAML string."""


class _Member(NamedTuple):
    """A mapping key and the byte range of its value. An empty key marks the end of the buffer."""

    key: bytes
    begin: int = 0
    end: int = 0
    plain: bool = True


def secret_values(data: bytes, at: int, *, more: bool) -> list[Span]:
    """Return the byte ranges of a Secret's values, an empty list for other objects, or `NEEDS_MORE_INPUT`.

    `offset` points at a candidate ``data:``, ``stringData:`` or ``kind:`` key, or in JSON at its opening quote.
    """
    scanner = None
    if data[at : at + 1] == b'"':
        prefix = data[max(0, at - 7) : at]
        backslashes = len(prefix) - len(prefix.rstrip(b"\\"))
        quote_start = at - backslashes
        scanner = _Json(data[quote_start : at + 1])
        at = quote_start
    else:
        line_start = data.rfind(b"\n", 0, at) + 1
        if data[line_start:at].removesuffix(b"string").strip(b" -"):
            return []  # A longer key, such as "metadata:".
        at = line_start
    spans: list[Span] = []
    is_secret = False
    seen: set[bytes] = set()
    for member in scanner.members(data, at) if scanner else _yaml_members(data, at):
        if not member.key and more:
            return MORE
        if member.key in seen:
            break  # A repeated key belongs to the next object.
        seen.add(member.key)
        if member.key == b"kind":
            if is_secret or data[member.begin : member.end].strip(b"\\\"' \t\r") != b"Secret":
                break
            is_secret = True
            if spans:
                return spans  # The scan that starts at "kind" finds any later values.
        elif member.key in _HOLDS:
            values = scanner.values(data, member) if scanner else _yaml_values(data, member)
            if values is None:
                break
            spans += values
        elif not is_secret and not member.plain:
            break  # A Secret has only scalars between "data" and "kind".
    return spans if is_secret else []


class _Json:
    """Scans JSON objects with a given quote sequence. Quotes are escaped if the JSON is nested in a string."""

    def __init__(self, quote: bytes) -> None:
        self._string, self._key, self._pair, self._token = _json_patterns(quote)

    def members(self, data: bytes, at: int) -> Iterator[_Member]:
        """Yield an object's entries, starting with the one at `offset`."""
        while key := self._key.match(data, at):
            begin = end = key.end()
            plain = data[begin : begin + 1] not in (b"{", b"[")
            depth = 0
            for token in self._token.finditer(data, begin):
                if token["secret"]:
                    return  # A nested Secret gets its own scan.
                if token["edge"] in (b"{", b"["):
                    if depth and key["key"] in _HOLDS:
                        return  # Secret data contains only strings.
                    depth += 1
                elif token["edge"] in (b"}", b"]"):
                    depth -= 1
                if depth < 0 or (depth == 0 and token["edge"] == b","):
                    end = token.start()
                    break
            else:
                yield _Member(b"")
                return
            yield _Member(key["key"], begin, end, plain)
            if depth < 0:
                return
            at = end + 1
        if len(data) - at < 200:
            yield _Member(b"")

    def values(self, data: bytes, member: _Member) -> list[Span] | None:
        """Return the value spans of a string map, or None if the entry is not a string map."""
        offset = member.begin + 1
        spans: list[Span] = []
        while pair := self._pair.match(data, offset, member.end):
            spans.append(pair.span("value"))
            offset = pair.end()
        return spans if data[offset : member.end].strip() == b"}" else None


@lru_cache(8)
def _json_patterns(quote: bytes) -> tuple[re.Pattern[bytes], ...]:
    q = re.escape(quote)
    inside = rb"(?>[^\"\\]|\\.)*+" if quote == b'"' else rb"(?>(?!(?<!\\)" + q + rb")[^\n])*+"
    string = q + inside + q
    key = rb"\s*" + q + rb"(?P<key>" + inside + rb")" + q + rb"\s*:\s*"
    pair = key + q + rb"(?P<value>" + inside + rb")" + q + rb"\s*,?"
    secret = q + rb"kind" + q + rb"\s*:\s*" + q + rb"Secret" + q
    token = rb"(?P<secret>" + secret + rb")|" + string + rb"|(?P<edge>[\[\]{},])"
    return tuple(re.compile(pattern, re.DOTALL) for pattern in (string, key, pair, token))


def _yaml_members(data: bytes, at: int) -> Iterator[_Member]:
    """Yield a mapping's entries, starting with the line at `offset`."""
    first = _LINE.match(data, at)
    if first is None:
        return
    width = len(first["indent"])
    current: re.Match[bytes] | None = first
    while (end := data.find(b"\n", at)) >= 0:
        at = end + 1
        line = _LINE.match(data, at)
        blank = data[at : at + width + 1].strip(b" ") in (b"", b"\n", b"\r")
        if blank or data.startswith(b"#", at):
            continue
        indent = re.match(rb" *", data[at : at + width + 1])
        assert indent is not None and current is not None
        if len(indent[0]) > width:
            continue
        yield _yaml_member(current, at)
        if len(indent[0]) < width or line is None or len(line["indent"]) != width:
            return
        current = line
    yield _Member(b"")
    if current is not None:
        yield _yaml_member(current, len(data))


def _yaml_member(line: re.Match[bytes], end: int) -> _Member:
    begin = line.start("value") if line["value"] else line.end()
    return _Member(
        line["key"].strip(b"\"'"), begin, line.end() if line["value"] else end, bool(line["value"])
    )


def _yaml_values(data: bytes, member: _Member) -> list[Span]:
    """Return the value spans of a string map, with one span per line for multi-line values."""
    spans: list[Span] = []
    width = None
    offset = member.begin
    while offset < member.end:
        end = data.find(b"\n", offset, member.end)
        end = member.end if end < 0 else end
        line = _LINE.match(data, offset, end)
        if line and width is None:
            width = len(line["indent"])
        if line and len(line["indent"]) == width:
            if line["value"] and not BLOCK.match(line["value"]):
                spans.append(line.span("value"))
        elif data[offset:end].strip():
            spans.append((offset, end))
        offset = end + 1
    return spans
