"""Collect a multi-line JSON document up to its closing bracket, and locate the items in it.

Terminals wrap long lines anywhere, so a string that is open at the end of a line continues on the next.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

import orjson

from meshlab.base.parsing import JSON_LIMITS
from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_DECODER = json.JSONDecoder()
_JSON_LINE_START_PATTERN = re.compile(r"\s*(?:$|[\"{}\[\],:\d-]|true|false|null)")
_BRACKET_OR_ESCAPE_PATTERN = re.compile(r"[][{}\\]")
_JSON_STRING_PATTERN = re.compile(r'"(?>[^"\\]++|\\.)*+"|(").*', re.S)
_MAX_WRAPPED_LINES = 20
"""Keeps a truncated object, which looks like a wrapped one, from swallowing the rest of the file."""


class JsonBlock(MultilineBlock):
    """The lines of one JSON document."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._depth = self._size = 0
        # `_wrapped` means that a terminal broke a line inside a string, so lines are joined without newlines.
        self._in_string = self._wrapped = False
        self._max_size = int(JSON_LIMITS.with_env_overrides().size)
        self._continues(text)

    def _continues(self, text: str) -> object:
        if self._size > self._max_size or not self._is_plausible_line(text):
            return False
        self._size += len(text) + 1
        if self._in_string or _BRACKET_OR_ESCAPE_PATTERN.search(text) or text.count('"') % 2:
            outside_strings, unclosed, _ = _JSON_STRING_PATTERN.sub(
                r"\1", '"' * self._in_string + text
            ).partition('"')
            self._in_string = bool(unclosed)
            self._wrapped |= self._in_string
            self._depth += sum(map(outside_strings.count, "{[")) - sum(map(outside_strings.count, "}]"))
            self.closed = self._depth <= 0
        return True

    def _is_plausible_line(self, text: str) -> bool:
        if self._wrapped:
            return text[:1] != "{" and len(self._lines) < _MAX_WRAPPED_LINES
        return _JSON_LINE_START_PATTERN.match(text) is not None

    def iter_records(self) -> Iterator[BlockRecord]:
        try:
            document = orjson.loads(("" if self._wrapped else "\n").join(self._lines))
        except ValueError, RecursionError:
            return
        yield BlockRecord(
            0, len(self._lines), item=document if isinstance(document, dict) else {"items": document}
        )


def begin_json(text: str) -> JsonBlock | None:
    """Start a block if the line opens a JSON object or array."""
    return JsonBlock(text) if text.lstrip()[:1] in ("{", "[") else None


def iter_list_items(document: dict[str, Any], text: str) -> Iterator[BlockRecord]:
    """Yield the objects of a document's longest list, such as ``items`` or ``Events``, with their positions."""
    list_keys = [
        name for name, value in document.items() if isinstance(value, list) and _is_object_list(value)
    ]
    if not list_keys:
        return
    start = text.lstrip()[:1]
    name = max(list_keys, key=lambda name: len(document[name]))
    if start not in ("{", "["):  # YAML items share the position of their document
        yield from (
            BlockRecord(0, text.count("\n") + 1, item=entry, span=(0, _count_bytes(text)))
            for entry in document[name]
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
        except ValueError, RecursionError:
            return
        line += text.count("\n", previous_end, position)
        offset_bytes += _count_bytes(text[previous_end:position])
        length = _count_bytes(text[position:end])
        lines = text.count("\n", position, end)
        if isinstance(value, dict):
            yield BlockRecord(
                line, lines + 1, item=with_kind(value, document), span=(offset_bytes, offset_bytes + length)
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
    if item is None:
        return False
    if "selfLink" in item:  # the layout of an old kubectl
        return item.get("Items", True) in ([], None)
    return "metadata" in item and item.get("items", True) in ([], None)


def is_webhook_payload(item: dict[str, Any]) -> bool:
    """Return whether an item of a list has a list of its own, of Alertmanager, Grafana or PagerDuty."""
    return any(isinstance(item.get(key), list) for key in ("alerts", "messages"))


def slice_bytes(text: str, offset: int, length: int) -> str:
    """Return the part of a text at a position in its UTF-8 encoding."""
    return text.encode("utf-8", "surrogateescape")[offset : offset + length].decode(
        "utf-8", "surrogateescape"
    )


def _count_bytes(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogateescape"))


def _is_object_list(value: list[Any]) -> bool:
    return bool(value) and isinstance(value[0], dict)
