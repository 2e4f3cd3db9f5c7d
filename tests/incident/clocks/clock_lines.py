"""Build parsed log records for clock alignment tests."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from meshlab.incident.clocks import Clocks, Settled
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Piece
from meshlab.incident.parse.timestamps import Stamp, dateless, full, time_of_day, yearless


def stamp(text: str) -> Stamp:
    """Parse ``2026-03-11T09:00:48Z`` (the Z is optional), ``Mar 11 09:00:48`` or ``09:00:48.5``."""
    if text[:4].isdigit():
        parsed = full(text)
    else:
        day, clock = text.rsplit(" ", 1) if " " in text else ("", text)
        time, _, fraction = clock.partition(".")
        seconds = time_of_day(*time.split(":"), fraction or None)
        parsed = (
            yearless(*day.split(), seconds, fraction or None) if day else dateless(seconds, fraction or None)
        )
    assert parsed is not None
    return parsed


def said(when: str, text: str, program: str = "", kind: str = "", of: str = "", **fields: Any) -> LogRecord:
    return LogRecord(text, stamp(when) if when else None, "", program, of, kind, fields)


class Evidence:
    """Feed test logs to a `ClockAligner` and look up the corrected time of each line."""

    def __init__(self, **given: Any) -> None:
        self.clocks = Clocks(**given)
        self._seen: dict[str, tuple[str, Stamp]] = {}
        self._settled: Settled | None = None

    def file(self, source: str, machine: str, lines: Sequence[LogRecord | list[LogRecord]]) -> Evidence:
        """Add a log. Each line is a record, or a list of nested records with the outermost first."""
        for number, line in enumerate(lines, 1):
            layers = line if isinstance(line, list) else [line]
            outer = tuple(layer._replace(inner="the rest") for layer in layers[:-1])
            name = self.clocks.see(Piece(layers[-1], outer, "", number, 1, 0, 0), source, machine)
            timestamp = next((layer.stamp for layer in reversed(layers) if layer.stamp), None)
            if timestamp is not None:
                self._seen[f"{source}:{number}"] = name, timestamp
        return self

    @property
    def settled(self) -> Settled:
        if self._settled is None:
            self._settled = self.clocks.settled()
        return self._settled

    def when(self, place: str) -> tuple[float, float]:
        name, timestamp = self._seen[place]
        return self.settled.interval(name, timestamp.seconds, timestamp.resolution)

    def told(self, clock: str) -> Mapping[str, Any]:
        return next(summary for summary in self.settled.told() if summary["clock"] == clock)


def instant(text: str) -> float:
    """Return the Unix time of a UTC timestamp such as ``2026-03-11T09:00:48``."""
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def holds(interval: tuple[float, float], when: str, within: float) -> bool:
    """Return whether an interval contains a time and is at most `max_width_s` wide."""
    low, high = interval
    return low <= instant(when) <= high and high - low <= within
