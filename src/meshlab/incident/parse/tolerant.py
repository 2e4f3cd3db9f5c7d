"""Treat lines that raise parser errors as unparsed, and discard implausible timestamps and durations."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.parse.parsers.interface import Item, LogRecord, Reader
from meshlab.incident.parse.parsers.shapes import Shape
from meshlab.incident.parse.timestamps import EARLIEST, LATEST, LONGEST_S

_SPOILED = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Raised by input such as a 5,000-digit number, a missing key, or a list in place of a string."""


class TolerantReader(Reader):
    """Wraps a parser so that it declines malformed input instead of raising."""

    def __init__(self, reader: Reader) -> None:
        self.name = reader.name
        self._reader = reader

    def afresh(self) -> Reader:
        return TolerantReader(self._reader.afresh())

    def line(self, text: str) -> LogRecord | None:
        try:
            record = self._reader.line(text)
            return record and _possible(record)
        except _SPOILED:
            return None

    def item(self, item: Item) -> list[LogRecord] | None:
        try:
            records = self._reader.item(item)
            return None if records is None else [_possible(record) for record in records]
        except _SPOILED:
            return None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        try:
            record = self._reader.row(cells)
            return record and _possible(record)
        except _SPOILED:
            return None

    def glance(self, text: str) -> Shape | None:
        try:
            return self._reader.glance(text)
        except _SPOILED:
            return None


def _possible(said: LogRecord) -> LogRecord:
    if said.stamp is not None and not EARLIEST < said.stamp.seconds < LATEST:
        said = said._replace(stamp=None)
    return said if abs(said.took) < LONGEST_S else said._replace(took=0.0)
