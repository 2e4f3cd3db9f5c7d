"""JSON over several lines: read when its last bracket closes, item by item, each with its own lines.

A terminal breaks a long line anywhere: a string that is still open at a line's end goes on in the next.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import orjson

from meshlab.incident.parse.multiline.interface import Block, Record
from meshlab.model.parsing import JSON

_DECODER = json.JSONDecoder()
_LINE = re.compile(r"\s*(?:$|[\"{}\[\],:\d-]|true|false|null)")
_SPECIAL = re.compile(r"[][{}\\]")
_STRING = re.compile(r'"(?>[^"\\]++|\\.)*+"|(").*', re.S)
_MOST_BROKEN = 20
"""Lines over which an object may be broken; one that was only cut must not take what comes after it."""


class Document(Block):
    """A JSON document that begins with the line it was made of."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._open = self._size = 0
        self._quoted = self._broken = False
        self._most = int(JSON.raised().size)
        self._continues(text)

    def _continues(self, text: str) -> object:
        if self._size > self._most or not self._goes_on(text):
            return False
        self._size += len(text) + 1
        if self._quoted or _SPECIAL.search(text) or text.count('"') % 2:
            bare, unclosed, _ = _STRING.sub(r"\1", '"' * self._quoted + text).partition('"')
            self._quoted = bool(unclosed)
            self._broken |= self._quoted
            self._open += bare.count("{") + bare.count("[") - bare.count("}") - bare.count("]")
            self.closed = self._open <= 0
        return True

    def _goes_on(self, text: str) -> bool:
        if self._broken:
            return text[:1] != "{" and len(self._lines) < _MOST_BROKEN
        return _LINE.match(text) is not None

    def records(self) -> Iterator[Record]:
        try:
            whole = orjson.loads(("" if self._broken else "\n").join(self._lines))
        except (ValueError, RecursionError):
            return
        yield Record(0, len(self._lines), item=whole if isinstance(whole, dict) else {"items": whole})


def begin_document(text: str) -> Document | None:
    """Gives the document that a line begins, be it the whole of it."""
    return Document(text) if text.lstrip()[:1] in ("{", "[") else None


def items(whole: dict[str, Any], text: str) -> Iterator[Record]:
    """Gives the objects of the longest list in a document (``items``, ``Events`` …), each where it stands."""
    lists = [name for name, value in whole.items() if isinstance(value, list) and _objects(value)]
    if not lists:
        return
    start = text.lstrip()[:1]
    name = max(lists, key=lambda name: len(whole[name]))
    if start not in ("{", "["):  # YAML: its objects are known by their document only
        yield from (
            Record(0, text.count("\n") + 1, item=one, span=(0, _bytes(text)))
            for one in whole[name]
            if isinstance(one, dict)
        )
        return
    at = text.find("[", 0 if start == "[" else text.find(json.dumps(name)))
    line = size = counted = 0
    at += 1
    while 0 < at < len(text):
        while at < len(text) and text[at] in " \t\r\n,":
            at += 1
        if at >= len(text) or text[at] == "]":
            return
        try:
            value, end = _DECODER.raw_decode(text, at)
        except (ValueError, RecursionError):
            return
        line += text.count("\n", counted, at)
        size += _bytes(text[counted:at])
        length = _bytes(text[at:end])
        lines = text.count("\n", at, end)
        if isinstance(value, dict):
            yield Record(line, lines + 1, item=with_kind(value, whole), span=(size, size + length))
        line = line + lines
        size = size + length
        counted = end
        at = end


def with_kind(item: dict[str, Any], parent: dict[str, Any]) -> dict[str, Any]:
    """Add the kind that the Kubernetes API omits from the items of a typed list such as ``DaemonSetList``."""
    kind = str(parent.get("kind", ""))
    if kind == "List" or not kind.endswith("List"):
        return item
    return {"kind": kind.removesuffix("List"), "apiVersion": parent.get("apiVersion"), **item}


def is_empty_list(item: dict[str, Any] | None) -> bool:
    """Return whether a document is a Kubernetes list without items."""
    return item is not None and "metadata" in item and item.get("items", True) in ([], None)


def _bytes(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogateescape"))


def _objects(value: list[Any]) -> bool:
    return bool(value) and isinstance(value[0], dict)
