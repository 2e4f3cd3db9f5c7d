"""Two-line records: log lines copied from the Omni web UI, and the output of ``talosctl events``."""

import re
from collections.abc import Iterator

from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_DATE_LINE_PATTERN = re.compile(r"\d\d/\d\d/\d{4},? \d\d?:\d\d:\d\d$")
_EVENT_HEADINGS_PATTERN = re.compile(r"NODE +ID +EVENT +(?:ACTOR +)?SOURCE +MESSAGE$")
_EVENT_LINE_PATTERN = re.compile(r"(?:(\S+) +)?([0-9a-v]{20}) +(talos/runtime/\S+)(?: +(.*))?$")
"""Captures the node, the event ID, its type, and the remaining columns if they share the line."""
_COLUMN_GAP_PATTERN = re.compile(r" {2,}")


class DatedLineBlock(MultilineBlock):
    """A date on a line of its own, and the line below it."""

    def _continues(self, text: str) -> object:
        return len(self._lines) == 1 and text.strip() and not _DATE_LINE_PATTERN.match(text)

    def iter_records(self) -> Iterator[BlockRecord]:
        date, *text = self._lines
        yield BlockRecord(0, len(self._lines), cells={"date": date, "dated": text[0] if text else ""})


class TalosEventsBlock(MultilineBlock):
    """The output of ``talosctl events``: node, ID and type, then a line with actor, source and message.

    Up to Talos 1.1, each event was a single line.
    """

    def _continues(self, text: str) -> object:
        previous_event = _EVENT_LINE_PATTERN.match(self._lines[-1])
        return (previous_event and not previous_event[4] and text.strip()) or _starts_event_row(text)

    def iter_records(self) -> Iterator[BlockRecord]:
        for number, line in enumerate(self._lines):
            event = _EVENT_LINE_PATTERN.match(line)
            if event is None:
                if _EVENT_HEADINGS_PATTERN.match(line):
                    yield BlockRecord(number, 1)
                continue
            next_line = self._lines[number + 1] if number + 1 < len(self._lines) else ""
            has_second_line = not event[4] and bool(next_line) and not _EVENT_LINE_PATTERN.match(next_line)
            rest = next_line if has_second_line else event[4] or ""
            columns = [column for column in _COLUMN_GAP_PATTERN.split(rest.strip()) if column]
            actor = (
                columns.pop(0) if has_second_line and not rest.startswith(" ") and len(columns) > 1 else ""
            )
            cells = {"node": event[1] or "", "id": event[2], "event": event[3], "actor": actor}
            cells |= {"source": columns[0] if columns else "", "message": "  ".join(columns[1:])}
            yield BlockRecord(number, 1 + has_second_line, cells=cells)


def begin_two_lines(text: str) -> DatedLineBlock | TalosEventsBlock | None:
    """Start a block if the line is a date, a Talos event or the header of the events."""
    if _DATE_LINE_PATTERN.match(text):
        return DatedLineBlock(text)
    return TalosEventsBlock(text) if _starts_event_row(text) else None


def _starts_event_row(text: str) -> bool:
    return bool(_EVENT_LINE_PATTERN.match(text) or _EVENT_HEADINGS_PATTERN.match(text))
