"""What a Kubernetes Secret holds, wherever one stands in YAML or JSON.

Its data may come before its kind (kubectl sorts the keys) or after it (the API server and people do not), so from
either the neighbours are looked through for the other.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

Span = tuple[int, int]
MORE: list[Span] = [(-1, -1)]
"""Stands for: it depends on what has not come yet."""

_HOLDS = (b"data", b"stringData")
_LINE = re.compile(rb"(?P<indent>[ -]*)(?P<key>[\w.\"'-]+):(?:[ \t]+(?P<value>[^\r\n]+))?")
BLOCK = re.compile(rb"[|>][-+\d]*\s*$")
"""What says in YAML that a text stands in the deeper lines after it."""


class _Member(NamedTuple):
    """A key of an object with where its value begins and ends; without a key, what has come ends there."""

    key: bytes
    begin: int = 0
    end: int = 0
    plain: bool = True


def secret_values(data: bytes, at: int, *, more: bool) -> list[Span]:
    """Gives where the values of a Secret are; nothing where there is none, or `MORE`.

    `at` is where its ``data:``, ``stringData:`` or ``kind:`` may stand; in JSON, where the quote before one does.
    """
    json = None
    if data[at : at + 1] == b'"':
        first = at - len(data[max(0, at - 7) : at]) + len(data[max(0, at - 7) : at].rstrip(b"\\"))
        json = _Json(data[first : at + 1])
        at = first
    else:
        line = data.rfind(b"\n", 0, at) + 1
        if data[line:at].removesuffix(b"string").strip(b" -"):
            return []  # metadata:
        at = line
    held: list[Span] = []
    secret = False
    seen: set[bytes] = set()
    for member in json.members(data, at) if json else _yaml_members(data, at):
        if not member.key and more:
            return MORE
        if member.key in seen:
            break  # no map has a key twice
        seen.add(member.key)
        if member.key == b"kind":
            if secret or data[member.begin : member.end].strip(b"\\\"' \t\r") != b"Secret":
                break
            secret = True
            if held:
                return held  # what else it holds stands behind its kind, where it is found from there
        elif member.key in _HOLDS:
            values = json.values(data, member) if json else _yaml_values(data, member)
            if values is None:
                break
            held += values
        elif not secret and not member.plain:
            break  # between data and kind there is nothing of that sort
    return held if secret else []


class _Json:
    """Objects whose quotes are written so: ``\\"`` where the object stands within a text of JSON."""

    def __init__(self, quote: bytes) -> None:
        self._string, self._key, self._pair, self._token = _json_patterns(quote)

    def members(self, data: bytes, at: int) -> Iterator[_Member]:
        """Gives the members of an object from one of them on."""
        while key := self._key.match(data, at):
            begin = end = key.end()
            plain = data[begin : begin + 1] not in (b"{", b"[")
            depth = 0
            for token in self._token.finditer(data, begin):
                if token["secret"]:
                    return  # an object within is a Secret of its own, and is found by itself
                if token["edge"] in (b"{", b"["):
                    if depth and key["key"] in _HOLDS:
                        return  # a Secret holds texts only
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
        """Gives the values of a map of strings; None where it is none."""
        at = member.begin + 1
        found: list[Span] = []
        while pair := self._pair.match(data, at, member.end):
            found.append(pair.span("value"))
            at = pair.end()
        return found if data[at : member.end].strip() == b"}" else None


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
    """Gives the members of a map from the one on, whose line begins here."""
    first = _LINE.match(data, at)
    if first is None:
        return
    width = len(first["indent"])
    open_: re.Match[bytes] | None = first
    while (end := data.find(b"\n", at)) >= 0:
        at = end + 1
        line = _LINE.match(data, at)
        blank = data[at : at + width + 1].strip(b" ") in (b"", b"\n", b"\r")
        if blank or data.startswith(b"#", at):
            continue
        left = re.match(rb" *", data[at : at + width + 1])
        assert left is not None and open_ is not None
        if len(left[0]) > width:
            continue
        yield _yaml_member(open_, at)
        if len(left[0]) < width or line is None or len(line["indent"]) != width:
            return
        open_ = line
    yield _Member(b"")
    if open_ is not None:
        yield _yaml_member(open_, len(data))


def _yaml_member(line: re.Match[bytes], end: int) -> _Member:
    begin = line.start("value") if line["value"] else line.end()
    return _Member(
        line["key"].strip(b"\"'"), begin, line.end() if line["value"] else end, bool(line["value"])
    )


def _yaml_values(data: bytes, member: _Member) -> list[Span]:
    """Gives the values of a map of strings, those of several lines line by line."""
    found: list[Span] = []
    width = None
    at = member.begin
    while at < member.end:
        end = data.find(b"\n", at, member.end)
        end = member.end if end < 0 else end
        line = _LINE.match(data, at, end)
        if line and width is None:
            width = len(line["indent"])
        if line and len(line["indent"]) == width:
            if line["value"] and not BLOCK.match(line["value"]):
                found.append(line.span("value"))
        elif data[at:end].strip():
            found.append((at, end))
        at = end + 1
    return found
