"""Count the exceptions of parsers, and discard implausible timestamps and durations."""

from collections import Counter
from collections.abc import Mapping

from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.timestamps import MAX_DURATION_S, MAX_PLAUSIBLE_TIME, MIN_PLAUSIBLE_TIME

_MALFORMED_INPUT_ERRORS = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""Raised by input such as a 5,000-digit number, a missing key, or a list in place of a string."""


class TolerantReader(LogParser):
    """Wraps a parser so that it declines malformed input instead of raising.

    An exception can also be a bug, so `errors` counts them. Their messages can quote secrets and are left out.
    """

    def __init__(self, reader: LogParser, errors: Counter[str] | None = None) -> None:
        self.name = reader.name
        self._reader = reader
        self.errors = Counter[str]() if errors is None else errors

    def _count(self, error: Exception) -> None:
        self.errors[f"{self.name}: {type(error).__name__}"] += 1

    def parse_line(self, text: str) -> LogRecord | None:
        try:
            record = self._reader.parse_line(text)
            return record and _drop_implausible_times(record)
        except _MALFORMED_INPUT_ERRORS as error:
            self._count(error)
            return None

    def parse_item(self, item: Item) -> list[LogRecord] | None:
        try:
            records = self._reader.parse_item(item)
            return None if records is None else [_drop_implausible_times(record) for record in records]
        except _MALFORMED_INPUT_ERRORS as error:
            self._count(error)
            return None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        try:
            record = self._reader.parse_row(cells)
            return record and _drop_implausible_times(record)
        except _MALFORMED_INPUT_ERRORS as error:
            self._count(error)
            return None

    def detect_shape(self, text: str) -> LineShape | None:
        try:
            return self._reader.detect_shape(text)
        except _MALFORMED_INPUT_ERRORS as error:
            self._count(error)
            return None


def _drop_implausible_times(record: LogRecord) -> LogRecord:
    if (
        record.timestamp is not None
        and not MIN_PLAUSIBLE_TIME < record.timestamp.seconds < MAX_PLAUSIBLE_TIME
    ):
        record = record._replace(timestamp=None)
    return record if abs(record.duration_s) < MAX_DURATION_S else record._replace(duration_s=0.0)
