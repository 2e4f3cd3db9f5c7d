"""Order the readings of a clock that may have been stepped backward.

A reading's position is its UTC value plus `BACKWARD_STEP_SPACING` for each earlier backward step. Positions
sort chronologically, and the remainder of a position gives the reading back.
"""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.clocks.observations import ClockReading
from meshlab.incident.clocks.streams import TimestampStretch

BACKWARD_STEP_SPACING = 1e11
"""Larger than any Unix time, so positions on either side of a backward step cannot overlap."""
JUMP_TOLERANCE_S = 5.0
MAX_IDLE_S = 10.0
"""A jump that exceeds a step by more than this is not matched to it by size alone."""


class ClockHistory:
    """The chronological positions of one clock's readings across all its streams.

    The log with the most backward jumps is the reference. Stretches of logs that lack those jumps are assigned
    to the nearest reference stretch.
    """

    def __init__(self, stretches: Sequence[TimestampStretch]) -> None:
        self._stretches = stretches
        self._backward_steps = max(
            (stretch.backward_jumps for stretch in stretches if not stretch.stream.unordered), default=0
        )
        reference = next(
            (
                stretch.stream
                for stretch in stretches
                if stretch.backward_jumps == self._backward_steps and not stretch.stream.unordered
            ),
            None,
        )
        self._reference_stretches = (
            reference.stretches if reference is not None and self._backward_steps else []
        )
        self._steps_before: dict[TimestampStretch, int] = {}

    def locate(self, stretch: TimestampStretch, seconds: float) -> float:
        """Return the position of a timestamp."""
        if stretch not in self._steps_before:
            self._steps_before[stretch] = self._count_steps_before(stretch)
        return self._steps_before[stretch] * BACKWARD_STEP_SPACING + seconds + stretch.shift

    def locate_reading(self, reading: ClockReading) -> float:
        return self.locate(reading.stretch, reading.seconds)

    def locate_logged_step(self, reading: ClockReading, step_s: float) -> tuple[float, float]:
        """Return the positions just before and after a step logged at `reading`.

        Programs log a step either before or after making it. If the log starts or ends there, the missing side
        is infinite.
        """
        position = self.locate_reading(reading)
        jumps = self._iter_backward_jumps() if step_s < 0 else self._find_gaps(step_s)
        for before, after in jumps:
            if abs(before - position) <= JUMP_TOLERANCE_S or abs(after - position) <= JUMP_TOLERANCE_S:
                return before, after
        if position <= min(self.locate(stretch, stretch.low) for stretch in self._stretches):
            return -math.inf, position
        if position >= max(self.locate(stretch, stretch.high) for stretch in self._stretches):
            return position, math.inf
        return position - reading.resolution, position

    def narrow_step_window(self, before: float, after: float, step_s: float) -> tuple[float, float]:
        """Narrow the range of positions known to contain a step.

        A forward step leaves a gap in every log. A backward step shows as a backward jump. If no jump is
        visible, the range is widened, since repeated readings could belong to either side.
        """
        if step_s < 0:
            jumps = [
                (jump_start, jump_end)
                for jump_start, jump_end in self._iter_backward_jumps()
                if jump_start >= before - JUMP_TOLERANCE_S and jump_end <= after + JUMP_TOLERANCE_S
            ]
            return jumps[0] if jumps else (before + step_s, after - step_s)
        for stretch in self._stretches:
            gaps = [
                (jump_start, jump_end)
                for jump_start, jump_end in self._find_gaps(step_s, (stretch,))
                if jump_start < after and jump_end > before
            ]
            if gaps:
                before = max(before, gaps[0][0])
                after = min(after, gaps[-1][1])
        return before, after

    def find_matching_jumps(self, step_s: float) -> list[tuple[float, float]]:
        """Return the jumps that match a step's size, allowing for a short idle period."""
        jumps = self._iter_backward_jumps() if step_s < 0 else self._find_gaps(step_s)
        return [
            # The modulo removes the `BACKWARD_STEP_SPACING` that a backward jump adds to positions.
            (jump_start, jump_end)
            for jump_start, jump_end in jumps
            if -JUMP_TOLERANCE_S
            <= (jump_end - jump_start - step_s + BACKWARD_STEP_SPACING / 2) % BACKWARD_STEP_SPACING
            - BACKWARD_STEP_SPACING / 2
            <= MAX_IDLE_S
        ]

    def find_jumps_after(self, position: float) -> list[tuple[float, float]]:
        """Return the backward jumps after a position, and the gaps common to all the clock's logs."""
        logs = [stretch for stretch in self._stretches if stretch.line]
        gaps = [
            (jump_start, jump_end)
            for jump_start, jump_end in self._find_gaps(JUMP_TOLERANCE_S)
            if all(self._is_idle(stretch, jump_start, jump_end) for stretch in logs)
        ]
        return sorted(jump for jump in (*self._iter_backward_jumps(), *gaps) if jump[0] >= position)

    @property
    def has_backward_jump(self) -> bool:
        return bool(self._backward_steps)

    @property
    def end(self) -> float:
        """The position of the last timestamp."""
        return max(self.locate(stretch, stretch.high) for stretch in self._stretches)

    def _is_idle(self, stretch: TimestampStretch, begin: float, end: float) -> bool:
        """Return whether the midpoint of a period lies outside a stretch or in one of its gaps."""
        middle = (begin + end) / 2
        within = self.locate(stretch, stretch.low) < middle < self.locate(stretch, stretch.high)
        return not within or any(
            jump_start <= middle <= jump_end
            for jump_start, jump_end in self._find_gaps(JUMP_TOLERANCE_S, (stretch,))
        )

    def _iter_backward_jumps(self) -> Iterator[tuple[float, float]]:
        for previous, following in pairwise(self._reference_stretches):
            if following.backward_jumps > previous.backward_jumps:
                yield self.locate(previous, previous.high), self.locate(following, following.low)

    def _find_gaps(
        self, step_s: float, stretches: Sequence[TimestampStretch] = ()
    ) -> list[tuple[float, float]]:
        """Return the gaps long enough to contain a forward step of `step_s`."""
        return sorted(
            (self.locate(stretch, gap.before), self.locate(stretch, gap.after))
            for stretch in stretches or self._stretches
            for gap in stretch.gaps
            if gap.after - gap.before >= step_s - JUMP_TOLERANCE_S
        )

    def _count_steps_before(self, stretch: TimestampStretch) -> int:
        """Count the backward steps before a stretch, from its own log or the nearest reference stretch."""
        if not self._reference_stretches:
            return 0
        if (
            stretch.stream.stretches[-1].backward_jumps == self._backward_steps
            and not stretch.stream.unordered
        ):
            return stretch.backward_jumps
        low = stretch.low + stretch.shift
        high = stretch.high + stretch.shift

        def rank_by_distance(other: TimestampStretch) -> tuple[float, float]:
            start = other.low + other.shift
            end = other.high + other.shift
            return max(start - high, low - end, 0.0), max(low, start) - min(high, end)

        return min(self._reference_stretches, key=rank_by_distance).backward_jumps
