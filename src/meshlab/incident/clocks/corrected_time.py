"""The result of clock alignment: corrections that map each timestamp to an interval of true time."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.incident.clocks.records import Interval, StepWindow

if TYPE_CHECKING:
    import numpy as np

    TimestampArray = np.ndarray[Any, np.dtype[np.float64]]

UNBOUNDED = Interval(-math.inf, math.inf)


class ClockStep(NamedTuple):
    """A clock adjustment at Unix time `at`, by a number of seconds within `by`."""

    at: float
    by: Interval


class SectionCorrection(NamedTuple):
    """The offsets that convert a section's timestamps to true time: one before each step, and one after the last."""

    intervals: tuple[Interval, ...]
    steps: tuple[StepWindow, ...] = ()

    def find_offset(self, seconds: float) -> Interval:
        """Return the offset for a timestamp. Inside the window of a step, cover the offsets on both sides."""
        index = bisect_right(self.steps, seconds, key=lambda step: step.after)
        if index < len(self.steps) and seconds > self.steps[index].before:
            return self.intervals[index].cover(self.intervals[index + 1])
        return self.intervals[index]


@dataclass(frozen=True)
class ClockSummary:
    """A clock's offset and steps for reports. `how` names the method and `why` cites the evidence."""

    clock: str
    offset: Interval
    steps: tuple[ClockStep, ...]
    how: str
    why: str


@dataclass(frozen=True)
class ClockCorrections:
    """The solved corrections for all clocks of an incident.

    Parameters
    ----------
    contradictions
        Messages that describe conflicting log lines and how each conflict was resolved.
    assumed_zones
        The names of the sections whose time zone is a guess.
    zone_warnings
        Messages that name the ambiguous hours.
    """

    shifts: Mapping[str, SectionCorrection] = field(repr=False)
    """The correction of each section, by name."""
    clocks: Sequence[ClockSummary] = ()
    contradictions: Sequence[str] = ()
    assumed_zones: frozenset[str] = frozenset()
    zone_warnings: Sequence[str] = ()

    def correct(self, stream: str, timestamp: float, resolution: float = 0.0) -> tuple[float, float]:
        """Return the earliest and latest Unix time that a timestamp can represent.

        Parameters
        ----------
        stream
            The name that `ClockAligner.add_record` returned for the record.
        timestamp, resolution
            The timestamp as written and its resolution, in seconds.
        """
        correction = self.shifts.get(stream)
        if correction is None:
            return UNBOUNDED
        low, high = correction.find_offset(timestamp) if correction.steps else correction.intervals[0]
        return timestamp + low, timestamp + high + resolution

    def correct_many(
        self, stream: str, timestamps: TimestampArray, resolutions: TimestampArray
    ) -> tuple[TimestampArray, TimestampArray]:
        """Apply `correct` to an array of timestamps from one stream."""
        import numpy as np

        correction = self.shifts.get(stream)
        if correction is not None and correction.steps:
            pairs = [
                self.correct(stream, *pair)
                for pair in zip(timestamps.tolist(), resolutions.tolist(), strict=True)
            ]
            ends = np.array(pairs).reshape(-1, 2)
            return ends[:, 0], ends[:, 1]
        low, high = correction.intervals[0] if correction is not None else UNBOUNDED
        return timestamps + low, timestamps + high + resolutions

    def summarize(self) -> list[dict[str, Any]]:
        """Return a JSON-compatible summary of each clock.

        True time is the timestamp, read as UTC, plus the offset. The offset applies before the first step, and
        each step has its own size. Unknown bounds are None.
        """
        return [
            {
                "clock": summary.clock,
                "offset_s": _serialize_interval(summary.offset),
                "steps": [
                    {"at": _format_rfc3339(step.at), "by_s": _serialize_interval(step.by)}
                    for step in summary.steps
                ],
                "how": summary.how,
                "why": summary.why,
            }
            for summary in self.clocks
        ]


def _serialize_interval(interval: Interval) -> list[float | None]:
    return [round(end, 6) if math.isfinite(end) else None for end in interval]


def _format_rfc3339(seconds: float) -> str | None:
    if not -6e10 < seconds < 2.5e11:
        return None  # outside the range of datetime
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
