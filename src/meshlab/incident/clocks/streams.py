"""Split timestamp sequences at date rollovers and clock jumps, before their year and zone are known."""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.parse.timestamps import DAY_S, LEAP_YEAR, in_year

if TYPE_CHECKING:
    import numpy as np

OUT_OF_ORDER_S = 5.0
"""How far out of order lines can be in a file with several writers."""
ONE_WRITER = {"etcd": 1.0}
"""Tighter limits for programs that timestamp each line as they write it."""
ASIDE_S = 5.0
"""The largest difference between two timestamps of one line, apart from the time zone."""
SILENCE_S = 60.0
"""How long a log may be idle around a clock step."""
LEAP_S = 5.0
"""The shortest gap that is recorded as a possible forward step."""
HOUR_S = 3600.0
"""The gap left by the start of daylight saving time."""
MOST_BACKS = 8
"""A stream with more backward jumps is treated as unordered."""
MOST_SILENCES = 8
MOST_STRETCHES = 2_000
_MARCH = in_year(60 * DAY_S, LEAP_YEAR)
"""From 1 March, dates parsed in `LEAP_YEAR` need a shift that differs by one day in common years."""


def dated(seconds: float, year: int) -> float:
    """Return the Unix time of a yearless timestamp in `year`, clamped to years 1 to 9999."""
    return in_year(seconds, min(max(year, 1), 9999))


class Silence(NamedTuple):
    """Two consecutive timestamps that are far apart."""

    before: float
    after: float


@dataclass(eq=False, slots=True)
class Stretch:
    """Consecutive timestamps of a stream that one shift converts to the clock's UTC reading.

    Attributes
    ----------
    low, high
        The earliest and latest timestamps.
    backward_jumps, rollovers
        The number of backward jumps, and of day or year rollovers, earlier in the stream.
    zone_s
        The UTC offset, or None until resolved. For timestamps without a date, it includes the day shift.
    """

    stream: Stream = field(repr=False)
    name: str
    line: int = 0
    low: float = math.inf
    high: float = -math.inf
    back: int = 0
    turn: int = 0
    silences: list[Silence] = field(default_factory=list)
    shortest: float = -math.inf
    zone_s: float | None = None

    @property
    def shift(self) -> float:
        """Seconds to add to a timestamp to get the clock's UTC reading, given the zone resolved so far."""
        missing = self.stream.lacks
        zone = self.zone_s or 0.0
        if missing == "year":
            return dated(self.low, (self.stream.year or LEAP_YEAR) + self.turn) - self.low - zone
        return self.turn * DAY_S - zone if missing == "date" else -zone

    def silent(self, before: float, after: float) -> None:
        """Keep a gap if it is among the `MAX_GAPS` longest."""
        if after - before < self.shortest:
            return
        self.silences.append(Silence(before, after))
        if len(self.silences) > MOST_SILENCES:
            self.silences.remove(min(self.silences, key=lambda gap: gap.after - gap.before))
            self.shortest = min(gap.after - gap.before for gap in self.silences)


@dataclass(eq=False, slots=True)
class Stream:
    """The timestamps of one format in one source, written by one machine's clock.

    Attributes
    ----------
    lacks
        The field missing from the timestamps: ``zone``, ``year``, ``date`` or none.
    host_added
        A host, collector or log viewer prefixed the timestamps, in its own arbitrary zone.
    year
        The year of the first stretch, for timestamps without one.
    pair_difference_s, pair_count
        For lines with an inner and an outer timestamp: the last sampled difference and the line count.
    """

    source: str
    machine: str
    names: set[str]
    lacks: str = ""
    resolution: float = 0.0
    program: str = ""
    printed: bool = False
    year: int | None = None
    unordered: bool = False
    stretches: list[Stretch] = field(default_factory=list)
    now: Stretch = field(init=False, repr=False)
    last: float = math.inf
    end: float = -math.inf
    aside: float = 0.0
    asides: int = 0
    _before: Stretch | None = None

    def samples(self, apart: float) -> bool:
        """Count a line with two timestamps. Return True at powers of two, and when their difference changes."""
        self.asides += 1
        if self.asides & (self.asides - 1) and abs(apart - self.aside) <= ASIDE_S:
            return False
        self.aside = apart
        return True

    def read(self, seconds: float, line: int, lines: int = 1) -> Stretch:
        """Add the next timestamp in line order and return its stretch.

        `line` and `lines` are the record's first line and length. Multi-line documents need not be chronological.
        """
        if not self.stretches:
            return self._begin(seconds, line, 0, 0)
        current = self.now
        delta_s = seconds - self.last
        if 0 <= delta_s < LEAP_S and seconds < self.end:
            self.last = seconds
            return current
        slack = OUT_OF_ORDER_S if self.printed else ONE_WRITER.get(self.program, OUT_OF_ORDER_S)
        if -slack <= delta_s < 0:
            return self._stray(seconds)
        before = self._before
        if before is not None and abs(seconds - before.high) <= slack:
            return before
        rollover = self._turned(delta_s)
        if rollover:
            return self._begin(seconds, line, current.back, current.turn + rollover)
        if delta_s < 0:
            if lines > 1 or line <= current.line or current.back >= MOST_BACKS:
                self.unordered = True
                return self._stray(seconds)
            return self._begin(seconds, line, current.back + 1, current.turn)
        current.silent(self.last, seconds)
        if seconds >= self.end or (self.lacks and delta_s >= HOUR_S):
            return self._begin(seconds, line, current.back, current.turn)
        self.last = seconds
        return current

    def read_many(self, seconds: np.ndarray, lines: np.ndarray) -> tuple[list[Stretch], list[int]]:
        """Apply `read` to an array. Return the stretches and the number of consecutive timestamps in each."""
        delta_s = seconds[1:] - seconds[:-1]
        is_jump = (delta_s < 0) | (delta_s >= LEAP_S)
        jump_indices = [*(is_jump.nonzero()[0] + 1).tolist(), len(seconds)]
        stretches = []
        counts = []
        index = 0
        while index < len(seconds):
            stretch = self.read(seconds.item(index), lines.item(index))
            end = index + 1
            next_jump = jump_indices[bisect_right(jump_indices, index)]
            if next_jump > end and stretch is self.now and self.last == seconds[index]:
                end += int(seconds[end:next_jump].searchsorted(self.end))
                self.last = seconds.item(end - 1)
            stretches.append(stretch)
            counts.append(end - index)
            index = end
        return stretches, counts

    def afresh(self) -> None:
        """Clear the inferred year and zones so that they can be resolved again."""
        self.year = None
        for stretch in self.stretches:
            stretch.zone_s = None

    def close(self) -> None:
        """Extend the current stretch to the last timestamp. More timestamps can still be added."""
        if self.stretches:
            self.now.high = max(self.now.high, self.last)

    def _stray(self, seconds: float) -> Stretch:
        current = self.now
        if self.unordered:
            current.high = max(current.high, self.last)
            self.last = seconds
        current.low = min(current.low, seconds)
        return current

    def _turned(self, ahead: float) -> int:
        """Return 1 if a jump wraps into the next day or year, -1 for the previous one, and otherwise 0."""
        if self.lacks == "year":
            max_forward_s = max_backward_s = 183 * DAY_S
        elif self.lacks == "date":
            max_forward_s, max_backward_s = DAY_S - HOUR_S, HOUR_S
        else:
            return 0
        if ahead > max_forward_s:
            return -1
        return 1 if ahead < -max_backward_s else 0

    def _begin(self, seconds: float, line: int, back: int, turn: int) -> Stretch:
        self.close()
        if len(self.stretches) >= MOST_STRETCHES:
            self.last = seconds
            return self.now
        name = f"{self.source}:{line}" if self.source in self.names else self.source
        while name in self.names:
            name += "'"
        self.names.add(name)
        self._before = self.stretches[-1] if self.stretches else None
        self.now = Stretch(self, name, line, seconds, seconds, back, turn)
        self.stretches.append(self.now)
        self.end = _MARCH if self.lacks == "year" and seconds < _MARCH else math.inf
        self.last = seconds
        return self.now
