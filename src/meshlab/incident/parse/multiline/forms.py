"""Parse the label-value listings ("forms") that vault and talosctl print for a single object."""

import re
from collections.abc import Iterator
from typing import Any

from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_KEY_VALUE_START = re.compile(r"Key {2,}Value$|NODE(?: {2,}\S+)?$|ID {2,}[a-z][\w.-]*$")
_KEY_VALUE_LINE = re.compile(r"\S+(?: \S+)* {2,}\S| {3,}\S")
_OUTLINE_START = re.compile(r"Healthy: {3,}(?:true|false)$|(?:Client|Server):$")
_OUTLINE_LINE = re.compile(r"\s+\S|[A-Z][\w ]*:(?: +\S.*)?$")
_LABEL_PATTERN = re.compile(r"([^:]+):(?: +(.*))?$")


class KeyValueBlock(MultilineBlock):
    """Labels and values in two columns.

    An indented line continues the previous value. A repeat of the first label starts a new record.
    """

    def _continues(self, text: str) -> object:
        return _KEY_VALUE_LINE.match(text)

    def iter_records(self) -> Iterator[BlockRecord]:
        first_label = self._lines[0].split("  ")[0]
        starts = [index for index, line in enumerate(self._lines) if line.split("  ")[0] == first_label]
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
            if first_label == "ID" and label == "EVENTS":  # a .state file: each event keeps its line number
                events = item.pop(label).split("\n")
                yield BlockRecord(start, end - start - len(events), item=item)
                for number, event in enumerate(events, end - len(events)):
                    yield BlockRecord(number, 1, item={"ID": item["ID"], "EVENTS": event})
            elif len(item) > 1:
                yield BlockRecord(start, end - start, item=item)


class OutlineBlock(MultilineBlock):
    """``Label: value`` lines nested by indentation. A line without a colon is a key without a value."""

    def _continues(self, text: str) -> object:
        return _OUTLINE_LINE.match(text)

    def iter_records(self) -> Iterator[BlockRecord]:
        root: dict[str, Any] = {}
        ancestors: list[tuple[int, dict[str, Any]]] = [(-1, root)]
        for line in self._lines:
            indent = len(line) - len(line.lstrip())
            while ancestors[-1][0] >= indent:
                ancestors.pop()
            match = _LABEL_PATTERN.match(line.strip())
            name, value = (match[1], match[2]) if match else (line.strip(), None)
            children: dict[str, Any] = {}
            ancestors[-1][1][name] = value if value else children
            ancestors.append((indent, children))
        if len(self._lines) > 1:
            yield BlockRecord(0, len(self._lines), item=root)


def begin_form(text: str) -> KeyValueBlock | OutlineBlock | None:
    """Start a block if the line unambiguously opens a label-value listing."""
    if _KEY_VALUE_START.match(text):
        return KeyValueBlock(text)
    return OutlineBlock(text) if _OUTLINE_START.match(text) else None
