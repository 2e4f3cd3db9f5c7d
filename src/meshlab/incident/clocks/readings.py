"""Order the readings of a clock that may have been stepped backward.

A reading's position is its UTC value plus `BACKWARD_STEP_SPACING` for each earlier backward step. Positions
sort chronologically, and the remainder of a position gives the reading back.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.clocks.observations import Moment
from meshlab.incident.clocks.streams import Stretch

FAR = 1e11
"""Larger than any Unix time, so positions on either side of a backward step cannot overlap."""
NEAR_S = 5.0
QUIET_S = 10.0
"""A jump that exceeds a step by more than this is not matched to it by size alone."""


class Readings:
    """The chronological positions of one clock's readings across all its streams.

    The log with the most backward jumps is the reference. Stretches of logs that lack those jumps are assigned
    to the nearest reference stretch.
    """

    def __init__(self, stretches: Sequence[Stretch]) -> None:
        self._stretches = stretches
        self._backs = max((stretch.back for stretch in stretches if not stretch.stream.unordered), default=0)
        reference = next(
            (s.stream for s in stretches if s.back == self._backs and not s.stream.unordered), None
        )
        self._guide = reference.stretches if reference is not None and self._backs else []
        self._side: dict[Stretch, int] = {}

    def place(self, stretch: Stretch, seconds: float) -> float:
        """Return the position of a timestamp."""
        if stretch not in self._side:
            self._side[stretch] = self._back(stretch)
        return self._side[stretch] * FAR + seconds + stretch.shift

    def of(self, moment: Moment) -> float:
        return self.place(moment.stretch, moment.seconds)

    def set_at(self, moment: Moment, by: float) -> tuple[float, float]:
        """Return the positions just before and after a step logged at `reading`.

        Programs log a step either before or after making it. If the log starts or ends there, the missing side
        is infinite.
        """
        position = self.of(moment)
        jumps = self._runs_back() if by < 0 else self._leaps(by)
        for before, after in jumps:
            if abs(before - position) <= NEAR_S or abs(after - position) <= NEAR_S:
                return before, after
        if position <= min(self.place(stretch, stretch.low) for stretch in self._stretches):
            return -math.inf, position
        if position >= max(self.place(stretch, stretch.high) for stretch in self._stretches):
            return position, math.inf
        return position - moment.resolution, position

    def narrowed(self, before: float, after: float, by: float) -> tuple[float, float]:
        """Narrow the range of positions known to contain a step.

        A forward step leaves a gap in every log. A backward step shows as a backward jump. If no jump is
        visible, the range is widened, since repeated readings could belong to either side.
        """
        if by < 0:
            jumps = [(a, b) for a, b in self._runs_back() if a >= before - NEAR_S and b <= after + NEAR_S]
            return jumps[0] if jumps else (before + by, after - by)
        for stretch in self._stretches:
            gaps = [(a, b) for a, b in self._leaps(by, (stretch,)) if a < after and b > before]
            if gaps:
                before = max(before, gaps[0][0])
                after = min(after, gaps[-1][1])
        return before, after

    def turns_of(self, by: float) -> list[tuple[float, float]]:
        """Return the jumps that match a step's size, allowing for a short idle period."""
        jumps = self._runs_back() if by < 0 else self._leaps(by)
        return [(a, b) for a, b in jumps if -NEAR_S <= (b - a - by + FAR / 2) % FAR - FAR / 2 <= QUIET_S]

    def turns_after(self, place: float) -> list[tuple[float, float]]:
        """Return the backward jumps after a position, and the gaps common to all the clock's logs."""
        logs = [stretch for stretch in self._stretches if stretch.line]
        gaps = [
            (a, b) for a, b in self._leaps(NEAR_S) if all(self._silent(stretch, a, b) for stretch in logs)
        ]
        return sorted(jump for jump in (*self._runs_back(), *gaps) if jump[0] >= place)

    @property
    def ran_back(self) -> bool:
        return bool(self._backs)

    @property
    def end(self) -> float:
        """The position of the last timestamp."""
        return max(self.place(stretch, stretch.high) for stretch in self._stretches)

    def _silent(self, stretch: Stretch, begin: float, end: float) -> bool:
        """Return whether the midpoint of a period lies outside a stretch or in one of its gaps."""
        middle = (begin + end) / 2
        within = self.place(stretch, stretch.low) < middle < self.place(stretch, stretch.high)
        return not within or any(a <= middle <= b for a, b in self._leaps(NEAR_S, (stretch,)))

    def _runs_back(self) -> Iterator[tuple[float, float]]:
        for previous, following in pairwise(self._guide):
            if following.back > previous.back:
                yield self.place(previous, previous.high), self.place(following, following.low)

    def _leaps(self, by: float, stretches: Sequence[Stretch] = ()) -> list[tuple[float, float]]:
        """Return the gaps long enough to contain a forward step of `step_s`."""
        return sorted(
            (self.place(stretch, gap.before), self.place(stretch, gap.after))
            for stretch in stretches or self._stretches
            for gap in stretch.silences
            if gap.after - gap.before >= by - NEAR_S
        )

    def _back(self, stretch: Stretch) -> int:
        """Count the backward steps before a stretch, from its own log or the nearest reference stretch."""
        if not self._guide:
            return 0
        if stretch.stream.stretches[-1].back == self._backs and not stretch.stream.unordered:
            return stretch.back
        low = stretch.low + stretch.shift
        high = stretch.high + stretch.shift

        def rank_by_distance(other: Stretch) -> tuple[float, float]:
            start = other.low + other.shift
            end = other.high + other.shift
            return max(start - high, low - end, 0.0), max(low, start) - min(high, end)

        return min(self._guide, key=rank_by_distance).back
