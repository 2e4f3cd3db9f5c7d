"""What time it was when something was written: an interval, and how it is known."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    import numpy as np

    Stamps = np.ndarray[Any, np.dtype[np.float64]]

Interval = tuple[float, float]
ALWAYS: Interval = (-math.inf, math.inf)


class Step(NamedTuple):
    """A clock was set at a time, and by from `by[0]` to `by[1]` seconds."""

    at: float
    by: Interval


class Shift(NamedTuple):
    """What is added to the stamps of a stretch for true time; more than one interval where its clock was set.

    `cuts` are the last stamp before the clock was set, as far as is known, and the first after it.
    """

    intervals: tuple[Interval, ...]
    cuts: tuple[Interval, ...] = ()

    def at(self, seconds: float) -> Interval:
        """Gives the interval for a stamp; where it cannot be told on which side of a cut it is, that of both."""
        number = bisect_right(self.cuts, seconds, key=lambda cut: cut[1])
        if number < len(self.cuts) and seconds > self.cuts[number][0]:
            (low, high), (other_low, other_high) = self.intervals[number : number + 2]
            return min(low, other_low), max(high, other_high)
        return self.intervals[number]


@dataclass(frozen=True)
class ClockSummary:
    """What a person is told of one clock."""

    clock: str
    offset: Interval
    steps: tuple[Step, ...]
    how: str
    why: str


@dataclass(frozen=True)
class Settled:
    """The clocks of an incident, laid on one another.

    Parameters
    ----------
    contradictions
        Pairs of lines that cannot both be right, each as a sentence, and what was made of it.
    """

    shifts: Mapping[str, Shift] = field(repr=False)
    clocks: Sequence[ClockSummary] = ()
    contradictions: Sequence[str] = ()

    def interval(self, stream: str, stamp: float, resolution: float = 0.0) -> Interval:
        """Gives the earliest and the latest Unix time that a stamp may mean.

        Parameters
        ----------
        stream
            What `Clocks.see` gave for the piece.
        stamp, resolution
            Those of the stamp, as it was written.
        """
        shift = self.shifts.get(stream)
        if shift is None:
            return ALWAYS
        low, high = shift.at(stamp) if shift.cuts else shift.intervals[0]
        return stamp + low, stamp + high + resolution

    def intervals(self, stream: str, stamps: Stamps, resolutions: Stamps) -> tuple[Stamps, Stamps]:
        """Gives what `interval` does, for many stamps of one stream."""
        import numpy as np

        shift = self.shifts.get(stream)
        if shift is not None and shift.cuts:
            pairs = [
                self.interval(stream, *one) for one in zip(stamps.tolist(), resolutions.tolist(), strict=True)
            ]
            ends = np.array(pairs).reshape(-1, 2)
            return ends[:, 0], ends[:, 1]
        low, high = shift.intervals[0] if shift is not None else ALWAYS
        return stamps + low, stamps + high + resolutions

    def told(self) -> list[dict[str, Any]]:
        """Gives what is known of each clock, for JSON: true time is a stamp, read as UTC, plus the offset.

        The offset is that before the first step; each step then says by how much the clock was set. An end that is not
        known is None.
        """
        return [
            {
                "clock": one.clock,
                "offset_s": _plain(one.offset),
                "steps": [{"at": _rfc3339(step.at), "by_s": _plain(step.by)} for step in one.steps],
                "how": one.how,
                "why": one.why,
            }
            for one in self.clocks
        ]


def _plain(interval: Interval) -> list[float | None]:
    return [round(end, 6) if math.isfinite(end) else None for end in interval]


def _rfc3339(seconds: float) -> str | None:
    if not -6e10 < seconds < 2.5e11:
        return None  # no calendar has it
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
