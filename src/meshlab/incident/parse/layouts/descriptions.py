"""What ``kubectl describe`` prints of an object: keys and values by indentation, and its events as a table."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from meshlab.incident.parse.layouts.interface import Block, Record

_BEGIN = re.compile(r"Name:(?: {2,}|\t+)\S")
_KEY = re.compile(r"\s*(?P<key>[^\s:][^:]{0,80}):(?:\s+(?P<value>.*))?$")
_GAP = re.compile(r"\s{2,}|\t+")
_EVENTS = re.compile(r"Events:\s*$")
_DEEPEST = 30
"""Keys within each other; kubectl needs fewer than ten, and what stands deeper is rows."""


class Description(Block):
    """The description of one object, from its ``Name:`` up to an empty line."""

    def _continues(self, text: str) -> object:
        return text.strip() and (text[0].isspace() or _KEY.match(text)) and not _BEGIN.match(text)

    def records(self) -> Iterator[Record]:
        """Gives the object as a tree, and each of its events with what the object is called."""
        events = next((n for n, line in enumerate(self._lines) if _EVENTS.match(line)), len(self._lines))
        tree = _tree(self._lines[:events])
        yield Record(0, events, item={"description": tree})
        if events + 1 >= len(self._lines):
            return
        yield Record(events, min(3, len(self._lines) - events))  # the key, the headings and their underlines
        heads = [head.lower() for head in _GAP.split(self._lines[events + 1].strip())]
        for number in range(events + 3, len(self._lines)):
            cells = _GAP.split(self._lines[number].strip(), maxsplit=len(heads) - 1)
            if len(cells) == len(heads):
                named = dict(zip(heads, cells, strict=True))
                yield Record(number, 1, cells={**named, "object": str(tree["Name"]), "of": _kind(tree)})


def begin_description(text: str) -> Description | None:
    """Gives the description that a line begins."""
    return Description(text) if _BEGIN.match(text) else None


def _kind(tree: dict[str, Any]) -> str:
    if "System Info" in tree or "Roles" in tree:
        return "Node"
    return "Pod" if "Containers" in tree and "Node" in tree else ""


def _tree(lines: list[str]) -> dict[str, Any]:
    """Gives keys and values by indentation; under a key without one stands a tree, or rows of cells (``:rows``)."""
    root: dict[str, Any] = {}
    above: list[tuple[int, dict[str, Any]]] = [(-1, root)]
    for line in lines:
        indent = len(line) - len(line.lstrip())
        while len(above) > 1 and above[-1][0] >= indent:
            above.pop()
        within = above[-1][1]
        cells = _GAP.split(line.strip())
        match = _KEY.match(line)
        if match is None or len(above) > _DEEPEST or (len(cells) > 2 and not cells[0].endswith(":")):
            within.setdefault(":rows", []).append(cells)
            continue
        inner: dict[str, Any] = {"": (match["value"] or "").strip()}
        within[match["key"]] = inner
        above.append((indent, inner))
    return {key: _flat(value) for key, value in root.items()}


def _flat(tree: Any) -> Any:
    """Gives a plain value where a key has nothing under it."""
    if not isinstance(tree, dict):
        return tree
    return tree[""] if set(tree) == {""} else {key: _flat(value) for key, value in tree.items()}
