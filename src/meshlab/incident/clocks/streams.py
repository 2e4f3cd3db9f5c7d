"""Split a log's timestamps at date rollovers and clock jumps, before their year and zone are known.

A stream holds all timestamps of one format in one log. Each of its continuous sections is corrected separately.
Long pauses are recorded as gaps, because the clock may have been stepped forward in them.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.clocks.records import Interval, StepWindow
from meshlab.incident.parse.timestamps import DAY_S, LEAP_YEAR, move_to_year

if TYPE_CHECKING:
    import numpy as np

OUT_OF_ORDER_S = 5.0
"""How far out of order lines can be in a file with several writers."""
OUT_OF_ORDER_BY_PROGRAM_S = {"etcd": 1.0}
"""Tighter limits for programs that timestamp each line as they write it."""
SAME_LINE_TOLERANCE_S = 5.0
"""The largest difference between two timestamps of one line, apart from the time zone."""
MAX_STEP_IDLE_S = 60.0
"""How long a log may be idle around a clock step."""
MIN_GAP_S = 5.0
"""The shortest gap that is recorded as a possible forward step."""
HOUR_S = 3600.0
"""The gap left by the start of daylight saving time."""
MAX_BACKWARD_JUMPS = 8
"""A stream with more backward jumps is treated as unordered."""
MAX_GAPS = 8
MAX_SECTIONS = 2_000
_MARCH_FIRST_TIMESTAMP = move_to_year(60 * DAY_S, LEAP_YEAR)
"""From 1 March, dates parsed in `LEAP_YEAR` need a shift that differs by one day in common years."""


def apply_year(seconds: float, year: int) -> float:
    """Return the Unix time of a yearless timestamp in `year`, clamped to years 1 to 9999."""
    return move_to_year(seconds, min(max(year, 1), 9999))


class ClockChange(NamedTuple):
    """The timestamps from `at` on need `by_s` more seconds than the earlier ones."""

    at: float
    by_s: float


@dataclass(eq=False, slots=True)
class TimestampSection:
    """Consecutive timestamps of a stream that one shift converts to the clock's UTC reading.

    Attributes
    ----------
    low, high
        The earliest and latest timestamps.
    backward_jumps, rollovers
        The number of backward jumps, and of day or year rollovers, earlier in the stream.
    zone_s
        The UTC offset, or None until resolved. For timestamps without a date, it includes the day shift.
    clock_change
        Set if the clocks went back while the log paused, so that its timestamps show no backward jump.
    """

    stream: TimestampStream = field(repr=False)
    name: str
    line: int = 0
    """The first line number, or 0 for times that are only quoted in messages."""
    low: float = math.inf
    high: float = -math.inf
    backward_jumps: int = 0
    rollovers: int = 0
    gaps: list[StepWindow] = field(default_factory=list)
    shortest_gap_s: float = -math.inf
    zone_s: float | None = None
    clock_change: ClockChange | None = None

    @property
    def shift(self) -> float:
        """Seconds to add to a timestamp to get the clock's UTC reading, given the zone resolved so far."""
        missing = self.stream.lacks
        zone = self.zone_s or 0.0
        if missing == "year":
            return apply_year(self.low, (self.stream.year or LEAP_YEAR) + self.rollovers) - self.low - zone
        return self.rollovers * DAY_S - zone if missing == "date" else -zone

    @property
    def utc_span(self) -> Interval:
        """The clock's first and last UTC reading."""
        return Interval(self.low, self.high).shift(self.shift)

    def record_gap(self, before: float, after: float) -> None:
        """Keep a gap if it is among the `MAX_GAPS` longest."""
        if after - before < self.shortest_gap_s:
            return
        self.gaps.append(StepWindow(before, after))
        if len(self.gaps) > MAX_GAPS:
            self.gaps.remove(min(self.gaps, key=lambda gap: gap.after - gap.before))
            self.shortest_gap_s = min(gap.after - gap.before for gap in self.gaps)


@dataclass(eq=False, slots=True)
class TimestampStream:
    """The timestamps of one format in one source, written by one machine's clock.

    Attributes
    ----------
    lacks
        The field missing from the timestamps: ``zone``, ``year``, ``date`` or none.
    host_added
        A host, collector or log viewer prefixed the timestamps, in its own arbitrary zone.
    year
        The year of the first section, for timestamps without one.
    pair_difference_s, pair_count
        For lines with an inner and an outer timestamp: the last sampled difference and the line count.
    """

    source: str
    machine: str
    used_section_names: set[str]
    lacks: str = ""
    resolution: float = 0.0
    program: str = ""
    host_added: bool = False
    year: int | None = None
    unordered: bool = False
    """The lines are not chronological, so a backward jump does not indicate a clock step."""
    sections: list[TimestampSection] = field(default_factory=list)
    current_section: TimestampSection = field(init=False, repr=False)
    last_timestamp: float = math.inf
    next_split_at: float = -math.inf
    """The timestamp at which a new section must start: 1 March, if the year is missing."""
    pair_difference_s: float = 0.0
    pair_count: int = 0
    _previous_section: TimestampSection | None = None

    def sample_pair(self, difference_s: float) -> bool:
        """Count a line with two timestamps. Return True at powers of two, and when their difference changes."""
        self.pair_count += 1
        if (
            self.pair_count & (self.pair_count - 1)
            and abs(difference_s - self.pair_difference_s) <= SAME_LINE_TOLERANCE_S
        ):
            return False
        self.pair_difference_s = difference_s
        return True

    def read(self, seconds: float, line: int, lines: int = 1) -> TimestampSection:
        """Add the next timestamp in line order and return its section.

        `line` and `lines` are the record's first line and length. Multi-line documents need not be chronological.
        """
        if not self.sections:
            return self._start_section(seconds, line, 0, 0)
        current = self.current_section
        delta_s = seconds - self.last_timestamp
        if 0 <= delta_s < MIN_GAP_S and seconds < self.next_split_at:
            self.last_timestamp = seconds
            return current
        tolerance_s = (
            OUT_OF_ORDER_S if self.host_added else OUT_OF_ORDER_BY_PROGRAM_S.get(self.program, OUT_OF_ORDER_S)
        )
        if -tolerance_s <= delta_s < 0:
            return self._add_out_of_order(seconds)
        previous_section = self._previous_section
        # After the clocks went back by an hour, the log reaches the end of the previous section again.
        has_caught_up = delta_s >= 0 and self.last_timestamp - current.low > HOUR_S / 2
        if previous_section and not has_caught_up and abs(seconds - previous_section.high) <= tolerance_s:
            return previous_section
        rollover = self._detect_rollover(delta_s)
        if rollover:
            return self._start_section(seconds, line, current.backward_jumps, current.rollovers + rollover)
        if delta_s < 0:
            if lines > 1 or line <= current.line or current.backward_jumps >= MAX_BACKWARD_JUMPS:
                self.unordered = True
                return self._add_out_of_order(seconds)
            return self._start_section(seconds, line, current.backward_jumps + 1, current.rollovers)
        current.record_gap(self.last_timestamp, seconds)
        if seconds >= self.next_split_at or (self.lacks and delta_s >= HOUR_S):
            return self._start_section(seconds, line, current.backward_jumps, current.rollovers)
        self.last_timestamp = seconds
        return current

    def read_many(self, seconds: np.ndarray, lines: np.ndarray) -> tuple[list[TimestampSection], list[int]]:
        """Apply `read` to an array. Return the sections and the number of consecutive timestamps in each."""
        delta_s = seconds[1:] - seconds[:-1]
        is_jump = (delta_s < 0) | (delta_s >= MIN_GAP_S)
        jump_indices = [*(is_jump.nonzero()[0] + 1).tolist(), len(seconds)]
        sections = []
        counts = []
        index = 0
        while index < len(seconds):
            section = self.read(seconds.item(index), lines.item(index))
            end = index + 1
            next_jump = jump_indices[bisect_right(jump_indices, index)]
            if next_jump > end and section is self.current_section and self.last_timestamp == seconds[index]:
                end += int(seconds[end:next_jump].searchsorted(self.next_split_at))
                self.last_timestamp = seconds.item(end - 1)
            sections.append(section)
            counts.append(end - index)
            index = end
        return sections, counts

    def reset_dates(self) -> None:
        """Clear the inferred year and zones so that they can be resolved again."""
        self.year = None
        for section in self.sections:
            section.zone_s = section.clock_change = None

    def close(self) -> None:
        """Extend the current section to the last timestamp. More timestamps can still be added."""
        if self.sections:
            self.current_section.high = max(self.current_section.high, self.last_timestamp)

    def _add_out_of_order(self, seconds: float) -> TimestampSection:
        current = self.current_section
        if self.unordered:
            current.high = max(current.high, self.last_timestamp)
            self.last_timestamp = seconds
        current.low = min(current.low, seconds)
        return current

    def _detect_rollover(self, delta_s: float) -> int:
        """Return 1 if a jump wraps into the next day or year, -1 for the previous one, and otherwise 0."""
        if self.lacks == "year":
            # Half a year.
            max_forward_s = max_backward_s = 183 * DAY_S
        elif self.lacks == "date":
            max_forward_s, max_backward_s = DAY_S - HOUR_S, HOUR_S
        else:
            return 0
        if delta_s > max_forward_s:
            return -1
        return 1 if delta_s < -max_backward_s else 0

    def _start_section(
        self, seconds: float, line: int, backward_jumps: int, rollovers: int
    ) -> TimestampSection:
        self.close()
        if len(self.sections) >= MAX_SECTIONS:
            self.last_timestamp = seconds
            return self.current_section
        name = f"{self.source}:{line}" if self.source in self.used_section_names else self.source
        while name in self.used_section_names:
            name += "'"
        self.used_section_names.add(name)
        self._previous_section = self.sections[-1] if self.sections else None
        self.current_section = TimestampSection(
            self, name, line, seconds, seconds, backward_jumps=backward_jumps, rollovers=rollovers
        )
        self.sections.append(self.current_section)
        self.next_split_at = (
            _MARCH_FIRST_TIMESTAMP if self.lacks == "year" and seconds < _MARCH_FIRST_TIMESTAMP else math.inf
        )
        self.last_timestamp = seconds
        return self.current_section
