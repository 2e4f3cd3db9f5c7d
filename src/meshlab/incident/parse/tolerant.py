"""No line is fatal: one over which its reader falls is not understood, and a time that no calendar has is none."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.parse.parsers.interface import Item, LogRecord, Reader
from meshlab.incident.parse.parsers.shapes import Shape
from meshlab.incident.parse.timestamps import EARLIEST, LATEST, LONGEST_S

_SPOILED = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""What comes of a number of 5,000 digits, a key that is missing, a list in the place of a text."""


class TolerantReader(Reader):
    """A reader that leaves what is too spoiled for it to the others, or to the list of lines not understood."""

    def __init__(self, reader: Reader) -> None:
        self.name = reader.name
        self._reader = reader

    def afresh(self) -> Reader:
        return TolerantReader(self._reader.afresh())

    def line(self, text: str) -> LogRecord | None:
        try:
            said = self._reader.line(text)
            return said and _possible(said)
        except _SPOILED:
            return None

    def item(self, item: Item) -> list[LogRecord] | None:
        try:
            found = self._reader.item(item)
            return None if found is None else [_possible(said) for said in found]
        except _SPOILED:
            return None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        try:
            said = self._reader.row(cells)
            return said and _possible(said)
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
