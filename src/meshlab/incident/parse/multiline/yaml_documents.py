"""YAML output of talosctl and kubectl. Each ``---``-separated document becomes an item."""

import re
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

from meshlab.base.parsing import Limits, parse_yaml
from meshlab.incident.parse.multiline.documents import with_kind
from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock
from meshlab.model import InputError

_DOCUMENT_START_PATTERN = re.compile(
    r"(?:node|apiVersion|kind|metadata|spec|items|machine|cluster|version): ?[^{]*$"
)
_YAML_LINE = re.compile(r"\s|#|-|[\w./\"'-]+:(?: |$)")
_MANAGED_FIELDS = re.compile(r"^( +)managedFields:\n(?:\1[ -].*\n)+", re.M)
"""Often half of a Kubernetes object, and irrelevant to diagnosis."""
_MAX_LINES = 1_000_000


class YamlBlock(MultilineBlock):
    """The lines of consecutive YAML documents."""

    def _continues(self, text: str) -> object:
        previous_line = self._lines[-1]
        if len(self._lines) >= _MAX_LINES:
            return False
        if text and previous_line:
            return text[0] == " " or _YAML_LINE.match(text)
        return (text or previous_line)[:1] in ("", " ") or text == "---"  # block scalars contain blank lines

    def iter_records(self) -> Iterator[BlockRecord]:
        first_line_index = 0
        for number, line in enumerate([*self._lines, "---"]):
            if line.rstrip() == "---":
                if number > first_line_index:
                    yield from _split_document(self._lines[first_line_index:number], first_line_index)
                if number < len(self._lines):
                    yield BlockRecord(number, 1)
                first_line_index = number + 1


def begin_yaml(text: str) -> YamlBlock | None:
    """Start a block if the line holds a known, unindented top-level key."""
    return YamlBlock(text) if _DOCUMENT_START_PATTERN.match(text) else None


def _split_document(lines: list[str], first_line_index: int) -> Iterator[BlockRecord]:
    """Yield a document. The items of a list are parsed one by one, so that each has its own line number."""
    while lines and not lines[-1]:
        lines.pop()
    item_boundaries = _find_item_boundaries(lines)
    if not item_boundaries:
        if isinstance(item := _parse(lines), dict):
            yield BlockRecord(first_line_index, len(lines), item=item)
        return
    parent = _parse(lines[: item_boundaries[0]] + lines[item_boundaries[-1] :])
    yield BlockRecord(first_line_index, item_boundaries[0])
    for begin, end in pairwise(item_boundaries):
        parsed = _parse(lines[begin:end])
        if isinstance(parsed, list) and isinstance(parsed[0], dict):
            item = with_kind(parsed[0], parent if isinstance(parent, dict) else {})
            yield BlockRecord(first_line_index + begin, end - begin, item=item)
    if item_boundaries[-1] < len(lines) and parent is not None:
        yield BlockRecord(first_line_index + item_boundaries[-1], len(lines) - item_boundaries[-1])


def _find_item_boundaries(lines: list[str]) -> list[int]:
    """Return the index of the first line of each entry of ``items``, and of the line after the last entry."""
    begin = lines.index("items:") + 1 if "items:" in lines[:-1] else 0
    dash = re.match(r" *- ", lines[begin]) if begin else None
    if dash is None:
        return []
    end = next((n for n in range(begin, len(lines)) if lines[n][:1] not in " -#"), len(lines))
    return [*(n for n in range(begin, end) if lines[n].startswith(dash[0])), end]


def _parse(lines: list[str]) -> Any:
    text = "\n".join(lines)
    try:
        return parse_yaml(_MANAGED_FIELDS.sub("", text) if "managedFields" in text else text, "", _LIMITS)
    except InputError, RecursionError:
        return None


_LIMITS = Limits(values=5_000_000)
"""The limit is higher than the default, because support bundles list every object in a cluster."""
