"""The small records that name a clock, a part of its history, and a range of seconds."""

from typing import NamedTuple


class Interval(NamedTuple):
    """A range of seconds, such as the possible values of an offset."""

    low: float
    high: float

    @property
    def midpoint(self) -> float:
        return (self.low + self.high) / 2

    def shift(self, seconds: float) -> Interval:
        return Interval(self.low + seconds, self.high + seconds)

    def cover(self, other: Interval) -> Interval:
        """Return the smallest interval that contains both."""
        return Interval(min(self.low, other.low), max(self.high, other.high))

    def contains(self, other: Interval) -> bool:
        return self.low <= other.low <= other.high <= self.high


class StepWindow(NamedTuple):
    """The last reading known to precede a clock step, and the first known to follow it."""

    before: float
    after: float


class ClockKey(NamedTuple):
    """A machine's clock as some of its logs show it.

    `zone_group` is 0 for the logs whose time zone is known. Logs whose zone was assumed together share another
    number, because a wrong zone adds the same error to all their timestamps.
    """

    name: str
    zone_group: int = 0


class ClockSegment(NamedTuple):
    """A clock between two of its steps, where it has one offset. `number` counts the earlier steps."""

    clock: ClockKey
    number: int
