"""Collect a multi-line JSON document up to its closing bracket, and locate the items in it.

Terminals wrap long lines anywhere, so a string that is open at the end of a line continues on the next.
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
"""Keeps a truncated object, which looks like a wrapped one, from swallowing the rest of the file."""


class Document(Block):
    """The lines of one JSON document."""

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
            outside_strings, unclosed, _ = _STRING.sub(r"\1", '"' * self._quoted + text).partition('"')
            self._quoted = bool(unclosed)
            self._broken |= self._quoted
            self._open += (
                outside_strings.count("{")
                + outside_strings.count("[")
                - outside_strings.count("}")
                - outside_strings.count("]")
            )
            self.closed = self._open <= 0
        return True

    def _goes_on(self, text: str) -> bool:
        if self._broken:
            return text[:1] != "{" and len(self._lines) < _MOST_BROKEN
        return _LINE.match(text) is not None

    def records(self) -> Iterator[Record]:
        try:
            document = orjson.loads(("" if self._broken else "\n").join(self._lines))
        except (ValueError, RecursionError):
            return
        yield Record(
            0, len(self._lines), item=document if isinstance(document, dict) else {"items": document}
        )


def begin_document(text: str) -> Document | None:
    """Start a block if the line opens a JSON object or array."""
    return Document(text) if text.lstrip()[:1] in ("{", "[") else None


def items(whole: dict[str, Any], text: str) -> Iterator[Record]:
    """Yield the objects of a document's longest list, such as ``items`` or ``Events``, with their positions."""
    list_keys = [name for name, value in whole.items() if isinstance(value, list) and _objects(value)]
    if not list_keys:
        return
    start = text.lstrip()[:1]
    name = max(list_keys, key=lambda name: len(whole[name]))
    if start not in ("{", "["):  # YAML items share the position of their document
        yield from (
            Record(0, text.count("\n") + 1, item=entry, span=(0, _bytes(text)))
            for entry in whole[name]
            if isinstance(entry, dict)
        )
        return
    position = text.find("[", 0 if start == "[" else text.find(json.dumps(name)))
    line = offset_bytes = previous_end = 0
    position += 1
    while 0 < position < len(text):
        while position < len(text) and text[position] in " \t\r\n,":
            position += 1
        if position >= len(text) or text[position] == "]":
            return
        try:
            value, end = _DECODER.raw_decode(text, position)
        except (ValueError, RecursionError):
            return
        line += text.count("\n", previous_end, position)
        offset_bytes += _bytes(text[previous_end:position])
        length = _bytes(text[position:end])
        lines = text.count("\n", position, end)
        if isinstance(value, dict):
            yield Record(
                line, lines + 1, item=with_kind(value, whole), span=(offset_bytes, offset_bytes + length)
            )
        line = line + lines
        offset_bytes = offset_bytes + length
        previous_end = end
        position = end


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
