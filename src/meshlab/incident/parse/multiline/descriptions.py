"""Find the lines of one object in the output of ``kubectl describe``, and the rows of its events."""

import re
from collections.abc import Iterator

from meshlab.base.parsing.columns import split_cells
from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_NAME_LINE_PATTERN = re.compile(r"Name:(?: {2,}|\t+)\S")
_KEY_VALUE_PATTERN = re.compile(r"\s*(?P<key>[^\s:][^:]{0,80}):(?:\s+(?P<value>.*))?$")
_FIELD_PATTERN = re.compile(r"[A-Z][\w -]{0,40}:(?: {2,}|\t|$)")
_EVENTS_HEADING_PATTERN = re.compile(r"Events:\s*$")


class DescribeBlock(MultilineBlock):
    """The description of one object, from its ``Name:`` to the end of its events or the first line of other text.

    Empty arguments, scripts and annotations put blank lines inside it.
    """

    _has_events = False

    def _continues(self, text: str) -> object:
        if not text.strip():
            return not self._has_events
        self._has_events = self._has_events or text.startswith("Events:")
        key_pattern = _KEY_VALUE_PATTERN if self._lines[-1].strip() else _FIELD_PATTERN
        return (text[0].isspace() or key_pattern.match(text)) and not _NAME_LINE_PATTERN.match(text)

    def iter_records(self) -> Iterator[BlockRecord]:
        """Yield the text of the object, then each of its events with the object's name."""
        while not self._lines[-1].strip():
            self._lines.pop()
        events_start = next(
            (index for index, line in enumerate(self._lines) if _EVENTS_HEADING_PATTERN.match(line)),
            len(self._lines),
        )
        yield BlockRecord(0, events_start, item={"description": "\n".join(self._lines[:events_start])})
        if events_start + 1 >= len(self._lines):
            return
        # The key, the headings and their underlines.
        yield BlockRecord(events_start, min(3, len(self._lines) - events_start))
        headings = [heading.lower() for heading in split_cells(self._lines[events_start + 1])]
        subject = {"object": self._lines[0].removeprefix("Name:").strip(), "of": _infer_kind(self._lines)}
        for number in range(events_start + 3, len(self._lines)):
            cells = split_cells(self._lines[number], maxsplit=len(headings) - 1)
            if len(cells) == len(headings):
                row = dict(zip(headings, cells, strict=True))
                yield BlockRecord(number, 1, cells=row | subject)


def begin_description(text: str) -> DescribeBlock | None:
    """Start a block if the line opens ``kubectl describe`` output."""
    return DescribeBlock(text) if _NAME_LINE_PATTERN.match(text) else None


def _infer_kind(lines: list[str]) -> str:
    headings = {line.partition(":")[0] for line in lines}
    if headings & {"System Info", "Roles"}:
        return "Node"
    return "Pod" if headings >= {"Containers", "Node"} else ""
