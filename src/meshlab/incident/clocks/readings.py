"""Order the readings of a clock that may have been stepped backward.

A reading's position is its UTC value plus `BACKWARD_STEP_SPACING` for each earlier backward step. Positions
sort chronologically, and the remainder of a position gives the reading back.
"""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.clocks.observations import ClockReading
from meshlab.incident.clocks.records import StepWindow
from meshlab.incident.clocks.streams import TimestampSection

BACKWARD_STEP_SPACING = 1e11
"""Larger than any Unix time, so positions on either side of a backward step cannot overlap."""
JUMP_TOLERANCE_S = 5.0
MAX_IDLE_S = 10.0
"""A jump that exceeds a step by more than this is not matched to it by size alone."""


def to_reading(position: float) -> float:
    """Return the clock's UTC reading at a position."""
    return position % BACKWARD_STEP_SPACING


class ClockHistory:
    """The chronological positions of one clock's readings across all its streams.

    The log with the most backward jumps is the reference. Sections of logs that lack those jumps are assigned
    to the nearest reference section.
    """

    def __init__(self, sections: Sequence[TimestampSection]) -> None:
        self._sections = sections
        ordered = (section for section in sections if not section.stream.unordered)
        latest = max(ordered, key=lambda section: section.backward_jumps, default=None)
        self._backward_steps = latest.backward_jumps if latest else 0
        self._reference_sections = latest.stream.sections if latest and self._backward_steps else []
        self._steps_before: dict[TimestampSection, int] = {}

    def locate(self, section: TimestampSection, seconds: float) -> float:
        """Return the position of a timestamp."""
        if section not in self._steps_before:
            self._steps_before[section] = self._count_steps_before(section)
        return self._steps_before[section] * BACKWARD_STEP_SPACING + seconds + section.shift

    def locate_reading(self, reading: ClockReading) -> float:
        return self.locate(reading.section, reading.seconds)

    def locate_logged_step(self, reading: ClockReading, step_s: float) -> tuple[float, float]:
        """Return the positions just before and after a step logged at `reading`.

        Programs log a step either before or after making it. If the log starts or ends there, the missing side
        is infinite.
        """
        position = self.locate_reading(reading)
        for before, after in self._find_possible_steps(step_s):
            if abs(before - position) <= JUMP_TOLERANCE_S or abs(after - position) <= JUMP_TOLERANCE_S:
                return before, after
        if position <= min(self.locate(section, section.low) for section in self._sections):
            return -math.inf, position
        if position >= max(self.locate(section, section.high) for section in self._sections):
            return position, math.inf
        return position - reading.resolution, position

    def narrow_step_window(self, window: StepWindow, step_s: float) -> StepWindow:
        """Narrow the range of positions known to contain a step.

        A forward step leaves a gap in every log. A backward step shows as a backward jump. If no jump is
        visible, the range is widened, since repeated readings could belong to either side.
        """
        before, after = window
        if step_s < 0:
            for jump in self._iter_backward_jumps():
                if jump.before >= before - JUMP_TOLERANCE_S and jump.after <= after + JUMP_TOLERANCE_S:
                    return jump
            return StepWindow(before + step_s, after - step_s)
        for section in self._sections:
            gaps = [
                gap for gap in self._find_gaps(step_s, [section]) if gap.before < after and gap.after > before
            ]
            if gaps:
                before = max(before, gaps[0].before)
                after = min(after, gaps[-1].after)
        return StepWindow(before, after)

    def find_matching_jumps(self, step_s: float) -> list[StepWindow]:
        """Return the jumps that match a step's size, allowing for a short idle period."""

        def measure_idle_time(jump: StepWindow) -> float:
            # The modulo removes the `BACKWARD_STEP_SPACING` that a backward jump adds to positions.
            half = BACKWARD_STEP_SPACING / 2
            return (jump.after - jump.before - step_s + half) % BACKWARD_STEP_SPACING - half

        jumps = self._find_possible_steps(step_s)
        return [jump for jump in jumps if -JUMP_TOLERANCE_S <= measure_idle_time(jump) <= MAX_IDLE_S]

    def find_jumps_after(self, position: float) -> list[StepWindow]:
        """Return the backward jumps after a position, and the gaps common to all the clock's logs."""
        logs = [section for section in self._sections if section.line]
        gaps = [
            gap for gap in self._find_gaps(JUMP_TOLERANCE_S) if all(self._is_idle(log, gap) for log in logs)
        ]
        return sorted(jump for jump in (*self._iter_backward_jumps(), *gaps) if jump.before >= position)

    @property
    def has_backward_jump(self) -> bool:
        return bool(self._backward_steps)

    @property
    def end(self) -> float:
        """The position of the last timestamp."""
        return max(self.locate(section, section.high) for section in self._sections)

    def _is_idle(self, section: TimestampSection, period: StepWindow) -> bool:
        """Return whether the midpoint of a period lies outside a section or in one of its gaps."""
        middle = (period.before + period.after) / 2
        if not self.locate(section, section.low) < middle < self.locate(section, section.high):
            return True
        return any(gap.before <= middle <= gap.after for gap in self._find_gaps(JUMP_TOLERANCE_S, [section]))

    def _find_possible_steps(self, step_s: float) -> list[StepWindow]:
        return list(self._iter_backward_jumps()) if step_s < 0 else self._find_gaps(step_s)

    def _iter_backward_jumps(self) -> Iterator[StepWindow]:
        for previous, following in pairwise(self._reference_sections):
            if following.backward_jumps > previous.backward_jumps:
                yield StepWindow(self.locate(previous, previous.high), self.locate(following, following.low))

    def _find_gaps(self, step_s: float, sections: Sequence[TimestampSection] = ()) -> list[StepWindow]:
        """Return the gaps long enough to contain a forward step of `step_s`."""
        return sorted(
            StepWindow(self.locate(section, gap.before), self.locate(section, gap.after))
            for section in sections or self._sections
            for gap in section.gaps
            if gap.after - gap.before >= step_s - JUMP_TOLERANCE_S
        )

    def _count_steps_before(self, section: TimestampSection) -> int:
        """Count the backward steps before a section, from its own log or the nearest reference section."""
        if not self._reference_sections:
            return 0
        if (
            section.stream.sections[-1].backward_jumps == self._backward_steps
            and not section.stream.unordered
        ):
            return section.backward_jumps
        low, high = section.utc_span

        def rank_by_distance(other: TimestampSection) -> tuple[float, float]:
            start, end = other.utc_span
            return max(start - high, low - end, 0.0), max(low, start) - min(high, end)

        return min(self._reference_sections, key=rank_by_distance).backward_jumps
