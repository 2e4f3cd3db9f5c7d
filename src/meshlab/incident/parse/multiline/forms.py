"""Forms: one thing told in lines of a label and a value, as vault and talosctl print a single thing."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from meshlab.incident.parse.multiline.interface import Block, Record

_SHEET = re.compile(r"Key {2,}Value$|NODE(?: {2,}\S+)?$|ID {2,}[a-z][\w.-]*$")
_SHEET_LINE = re.compile(r"\S+(?: \S+)* {2,}\S| {3,}\S")
_OUTLINE = re.compile(r"Healthy: {3,}(?:true|false)$|(?:Client|Server):$")
_OUTLINE_LINE = re.compile(r"\s+\S|[A-Z][\w ]*:(?: +\S.*)?$")
_LABEL = re.compile(r"([^:]+):(?: +(.*))?$")


class Sheet(Block):
    """Labels and values in two columns. What is indented goes on with the value above; the first label begins anew."""

    def _continues(self, text: str) -> object:
        return _SHEET_LINE.match(text)

    def records(self) -> Iterator[Record]:
        opening = self._lines[0].split("  ")[0]
        starts = [n for n, line in enumerate(self._lines) if line.split("  ")[0] == opening]
        for start, end in zip(starts, [*starts[1:], len(self._lines)], strict=True):
            item: dict[str, Any] = {}
            label = ""
            for line in self._lines[start:end]:
                name, _, value = line.partition("  ")
                if name:
                    label = name
                    item[label] = value.strip()
                else:
                    item[label] = f"{item[label]}\n{line.strip()}"
            if opening == "ID" and label == "EVENTS":  # a .state file: each event keeps its line number
                events = item.pop(label).split("\n")
                yield Record(start, end - start - len(events), item=item)
                for number, event in enumerate(events, end - len(events)):
                    yield Record(number, 1, item={"ID": item["ID"], "EVENTS": event})
            elif len(item) > 1:
                yield Record(start, end - start, item=item)


class Outline(Block):
    """Labels with a colon, and below them, indented, what they hold. A line without a colon is a name."""

    def _continues(self, text: str) -> object:
        return _OUTLINE_LINE.match(text)

    def records(self) -> Iterator[Record]:
        top: dict[str, Any] = {}
        above: list[tuple[int, dict[str, Any]]] = [(-1, top)]
        for line in self._lines:
            indent = len(line) - len(line.lstrip())
            while above[-1][0] >= indent:
                above.pop()
            match = _LABEL.match(line.strip())
            name, value = (match[1], match[2]) if match else (line.strip(), None)
            below: dict[str, Any] = {}
            above[-1][1][name] = value if value else below
            above.append((indent, below))
        if len(self._lines) > 1:
            yield Record(0, len(self._lines), item=top)


def begin_form(text: str) -> Sheet | Outline | None:
    """Gives the form that a line begins; only lines that nothing else begins with do."""
    if _SHEET.match(text):
        return Sheet(text)
    return Outline(text) if _OUTLINE.match(text) else None
