"""Lines of logs as readers give them, for tests of the clocks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from meshlab.incident.clocks import Clocks, Settled
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Piece
from meshlab.incident.parse.timestamps import Stamp, dateless, full, time_of_day, yearless


def stamp(text: str) -> Stamp:
    """Gives a stamp: ``2026-03-11T09:00:48Z``, without the Z it has no zone; ``Mar 11 09:00:48``; ``09:00:48.5``."""
    if text[:4].isdigit():
        found = full(text)
    else:
        day, clock = text.rsplit(" ", 1) if " " in text else ("", text)
        time, _, fraction = clock.partition(".")
        seconds = time_of_day(*time.split(":"), fraction or None)
        found = (
            yearless(*day.split(), seconds, fraction or None) if day else dateless(seconds, fraction or None)
        )
    assert found is not None
    return found


def said(when: str, text: str, program: str = "", kind: str = "", of: str = "", **fields: Any) -> LogRecord:
    return LogRecord(text, stamp(when) if when else None, "", program, of, kind, fields)


class Evidence:
    """Files with lines, seen by clocks; `when` then tells when a line was written."""

    def __init__(self, **given: Any) -> None:
        self.clocks = Clocks(**given)
        self._seen: dict[str, tuple[str, Stamp]] = {}
        self._settled: Settled | None = None

    def file(self, source: str, machine: str, lines: Sequence[LogRecord | list[LogRecord]]) -> Evidence:
        """Adds a file; a line is what was said, or a list of all its layers, outermost first."""
        for number, line in enumerate(lines, 1):
            layers = line if isinstance(line, list) else [line]
            outer = tuple(layer._replace(inner="the rest") for layer in layers[:-1])
            name = self.clocks.see(Piece(layers[-1], outer, "", number, 1, 0, 0), source, machine)
            written = next((layer.stamp for layer in reversed(layers) if layer.stamp), None)
            if written is not None:
                self._seen[f"{source}:{number}"] = name, written
        return self

    @property
    def settled(self) -> Settled:
        if self._settled is None:
            self._settled = self.clocks.settled()
        return self._settled

    def when(self, place: str) -> tuple[float, float]:
        name, written = self._seen[place]
        return self.settled.interval(name, written.seconds, written.resolution)

    def told(self, clock: str) -> Mapping[str, Any]:
        return next(one for one in self.settled.told() if one["clock"] == clock)


def instant(text: str) -> float:
    """Gives the Unix time of ``2026-03-11T09:00:48``, which is UTC."""
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def holds(interval: tuple[float, float], when: str, within: float) -> bool:
    """Tells whether an interval holds an instant and is no wider than `within`."""
    low, high = interval
    return low <= instant(when) <= high and high - low <= within
