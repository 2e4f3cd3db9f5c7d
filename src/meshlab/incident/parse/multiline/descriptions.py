"""Find the lines of one object in the output of ``kubectl describe``, and the rows of its events."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.parse.multiline.interface import Block, Record
from meshlab.model.parsing.columns import split_cells

_BEGIN = re.compile(r"Name:(?: {2,}|\t+)\S")
_KEY = re.compile(r"\s*(?P<key>[^\s:][^:]{0,80}):(?:\s+(?P<value>.*))?$")
_EVENTS = re.compile(r"Events:\s*$")


class Description(Block):
    """The description of one object, from its ``Name:`` up to an empty line."""

    def _continues(self, text: str) -> object:
        return text.strip() and (text[0].isspace() or _KEY.match(text)) and not _BEGIN.match(text)

    def records(self) -> Iterator[Record]:
        """Yield the text of the object, then each of its events with the object's name."""
        events = next((n for n, line in enumerate(self._lines) if _EVENTS.match(line)), len(self._lines))
        yield Record(0, events, item={"description": "\n".join(self._lines[:events])})
        if events + 1 >= len(self._lines):
            return
        yield Record(events, min(3, len(self._lines) - events))  # the key, the headings and their underlines
        heads = [head.lower() for head in split_cells(self._lines[events + 1])]
        subject = {"object": self._lines[0].removeprefix("Name:").strip(), "of": _kind(self._lines)}
        for number in range(events + 3, len(self._lines)):
            cells = split_cells(self._lines[number], maxsplit=len(heads) - 1)
            if len(cells) == len(heads):
                named = dict(zip(heads, cells, strict=True))
                yield Record(number, 1, cells=named | subject)


def begin_description(text: str) -> Description | None:
    """Gives the description that a line begins."""
    return Description(text) if _BEGIN.match(text) else None


def _kind(lines: list[str]) -> str:
    headings = {line.partition(":")[0] for line in lines}
    if headings & {"System Info", "Roles"}:
        return "Node"
    return "Pod" if headings >= {"Containers", "Node"} else ""
