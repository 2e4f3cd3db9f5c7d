"""The readings of a clock in the order in which it showed them, though it may have been set back in between."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise

from meshlab.incident.clocks.observations import Moment
from meshlab.incident.clocks.streams import Stretch

FAR = 1e11
"""More than any Unix time: how far apart readings are put between which the clock was set back."""
NEAR_S = 5.0
QUIET_S = 10.0
"""A leap that is longer by more than this is not taken for a step by its length alone."""


class Readings:
    """What a clock showed, as all its streams tell: each reading has a place in the order of time.

    A log in which time runs back shows where the clock was set back. Other logs of the machine that do not show it are
    put on the side on which their stamps are.
    """

    def __init__(self, stretches: Sequence[Stretch]) -> None:
        self._stretches = stretches
        self._backs = max((one.back for one in stretches if not one.stream.unordered), default=0)
        guide = next((s.stream for s in stretches if s.back == self._backs and not s.stream.unordered), None)
        self._guide = guide.stretches if guide is not None and self._backs else []
        self._side: dict[Stretch, int] = {}

    def place(self, stretch: Stretch, seconds: float) -> float:
        """Gives the place of a stamp."""
        if stretch not in self._side:
            self._side[stretch] = self._back(stretch)
        return self._side[stretch] * FAR + seconds + stretch.shift

    def of(self, moment: Moment) -> float:
        return self.place(moment.stretch, moment.seconds)

    def set_at(self, moment: Moment, by: float) -> tuple[float, float]:
        """Gives the places right before and right after a clock was set, which its log tells of at a moment.

        Some programs tell of it before they do it, some after. Where the log ends or begins with it, there is none of
        the other side: infinity.
        """
        here = self.of(moment)
        turns = self._runs_back() if by < 0 else self._leaps(by)
        for before, after in turns:
            if abs(before - here) <= NEAR_S or abs(after - here) <= NEAR_S:
                return before, after
        if here <= min(self.place(one, one.low) for one in self._stretches):
            return -math.inf, here
        if here >= max(self.place(one, one.high) for one in self._stretches):
            return here, math.inf
        return here - moment.resolution, here

    def narrowed(self, before: float, after: float, by: float) -> tuple[float, float]:
        """Gives the places between which a clock was set by so many seconds, known to be between two others.

        Where it was set back, a log runs back; if none does by enough to be noticed, the readings that it showed
        twice may be of either side. Where it was set on, no log has a line of the time left out.
        """
        if by < 0:
            turns = [(a, b) for a, b in self._runs_back() if a >= before - NEAR_S and b <= after + NEAR_S]
            return turns[0] if turns else (before + by, after - by)
        for stretch in self._stretches:
            places = [(a, b) for a, b in self._leaps(by, (stretch,)) if a < after and b > before]
            if places:
                before = max(before, places[0][0])
                after = min(after, places[-1][1])
        return before, after

    def turns_of(self, by: float) -> list[tuple[float, float]]:
        """Gives the places between which a log leaps by so many seconds, but for a moment in which nothing was said."""
        turns = self._runs_back() if by < 0 else self._leaps(by)
        return [(a, b) for a, b in turns if -NEAR_S <= (b - a - by + FAR / 2) % FAR - FAR / 2 <= QUIET_S]

    def turns_after(self, place: float) -> list[tuple[float, float]]:
        """Gives the places after one between which a log runs back, or all of the clock's logs are silent for long."""
        logs = [one for one in self._stretches if one.line]
        silences = [(a, b) for a, b in self._leaps(NEAR_S) if all(self._silent(one, a, b) for one in logs)]
        return sorted(turn for turn in (*self._runs_back(), *silences) if turn[0] >= place)

    @property
    def ran_back(self) -> bool:
        """Whether time runs back in one of its logs."""
        return bool(self._backs)

    @property
    def end(self) -> float:
        """The place of the last stamp."""
        return max(self.place(one, one.high) for one in self._stretches)

    def _silent(self, stretch: Stretch, begin: float, end: float) -> bool:
        """Tells whether a stretch has no line in most of a time."""
        middle = (begin + end) / 2
        within = self.place(stretch, stretch.low) < middle < self.place(stretch, stretch.high)
        return not within or any(a <= middle <= b for a, b in self._leaps(NEAR_S, (stretch,)))

    def _runs_back(self) -> Iterator[tuple[float, float]]:
        for one, other in pairwise(self._guide):
            if other.back > one.back:
                yield self.place(one, one.high), self.place(other, other.low)

    def _leaps(self, by: float, stretches: Sequence[Stretch] = ()) -> list[tuple[float, float]]:
        """Gives the silences in which a clock can have been set on by so much."""
        return sorted(
            (self.place(stretch, one.before), self.place(stretch, one.after))
            for stretch in stretches or self._stretches
            for one in stretch.silences
            if one.after - one.before >= by - NEAR_S
        )

    def _back(self, stretch: Stretch) -> int:
        """Gives how often the clock was set back before a stretch: as its log shows it, else by the nearest stamps."""
        if not self._guide:
            return 0
        if stretch.stream.stretches[-1].back == self._backs and not stretch.stream.unordered:
            return stretch.back
        low = stretch.low + stretch.shift
        high = stretch.high + stretch.shift

        def fit(other: Stretch) -> tuple[float, float]:
            start = other.low + other.shift
            end = other.high + other.shift
            return max(start - high, low - end, 0.0), max(low, start) - min(high, end)

        return min(self._guide, key=fit).back
