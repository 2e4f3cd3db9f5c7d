"""Build parsed log records for clock alignment tests."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from meshlab.incident.clocks import ClockAligner, ClockCorrections
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_dateless_timestamp,
    make_yearless_timestamp,
    parse_iso_timestamp,
)


def parse_test_timestamp(text: str) -> ParsedTimestamp:
    """Parse ``2026-03-11T09:00:48Z`` (the Z is optional), ``Mar 11 09:00:48`` or ``09:00:48.5``."""
    if text[:4].isdigit():
        parsed = parse_iso_timestamp(text)
    else:
        day, clock = text.rsplit(" ", 1) if " " in text else ("", text)
        time = clock.replace(".", ":").split(":")
        parsed = make_yearless_timestamp(*day.split(), *time) if day else make_dateless_timestamp(*time)
    assert parsed is not None
    return parsed


def make_record(
    when: str, text: str, program: str = "", kind: str = "", of: str = "", **fields: Any
) -> LogRecord:
    return LogRecord(text, parse_test_timestamp(when) if when else None, "", program, of, kind, fields)


class AlignedLogs:
    """Feed test logs to a `ClockAligner` and look up the corrected time of each line."""

    def __init__(self, **options: Any) -> None:
        self.clocks = ClockAligner(**options)
        self._timestamps: dict[str, tuple[str, ParsedTimestamp]] = {}
        self._corrections: ClockCorrections | None = None

    def add_file(
        self, source: str, machine: str, lines: Sequence[LogRecord | list[LogRecord]]
    ) -> AlignedLogs:
        """Add a log. Each line is a record, or a list of nested records with the outermost first."""
        for number, line in enumerate(lines, 1):
            layers = line if isinstance(line, list) else [line]
            outer = tuple(layer._replace(wrapped_line="the rest") for layer in layers[:-1])
            name = self.clocks.add_record(
                LocatedRecord(layers[-1], outer, "", number, 1, 0, 0), source, machine
            )
            timestamp = next((layer.timestamp for layer in reversed(layers) if layer.timestamp), None)
            if timestamp is not None:
                self._timestamps[f"{source}:{number}"] = name, timestamp
        return self

    @property
    def corrections(self) -> ClockCorrections:
        if self._corrections is None:
            self._corrections = self.clocks.solve()
        return self._corrections

    def get_interval(self, location: str) -> tuple[float, float]:
        name, timestamp = self._timestamps[location]
        return self.corrections.correct(name, timestamp.seconds, timestamp.resolution)

    def get_summary(self, clock: str) -> Mapping[str, Any]:
        return next(summary for summary in self.corrections.summarize() if summary["clock"] == clock)


def parse_utc(text: str) -> float:
    """Return the Unix time of a UTC timestamp such as ``2026-03-11T09:00:48``."""
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def contains_time(interval: tuple[float, float], when: str, max_width_s: float) -> bool:
    """Return whether an interval contains a time and is at most `max_width_s` wide."""
    low, high = interval
    return low <= parse_utc(when) <= high and high - low <= max_width_s
