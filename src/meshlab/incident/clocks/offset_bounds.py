"""Convert clock observations into bounds on the difference between two clock offsets."""

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.observations import (
    HEURISTIC,
    PROOF,
    ClockObservations,
    ClockReading,
    ReadingLink,
)
from meshlab.incident.clocks.readings import ClockHistory, to_reading
from meshlab.incident.clocks.records import ClockKey
from meshlab.incident.clocks.solver.agreements import OffsetBound
from meshlab.incident.clocks.solver.reference_clocks import TRUE_TIME
from meshlab.incident.clocks.streams import MAX_STEP_IDLE_S, TimestampStream

NTP_ERROR_S = 0.5
"""The maximum error of a clock just after NTP steps it."""


class OffsetBoundBuilder:
    """Derive offset bounds once dates and zones are resolved."""

    def __init__(
        self, time_bases: Mapping[TimestampStream, TimeBase], histories: Mapping[str, ClockHistory]
    ) -> None:
        self._time_bases = time_bases
        self._histories = histories

    def build_bounds(
        self, observations: ClockObservations, links: Sequence[ReadingLink]
    ) -> Iterator[OffsetBound]:
        """Yield all bounds between two clocks, or between two readings of one clock."""
        for link in links:
            yield from self._convert_link(link)
        for reading, clock, min_s, max_s, lag, reason in observations.differences.items:
            key, position = self._locate(reading)
            other, _ = self._locate(ClockReading(clock, 0.0))
            if key != other:
                measurement = ReadingLink(
                    reading, reading, min_s - reading.resolution, max_s, PROOF, lag=lag, reason=reason
                )
                yield OffsetBound(other, to_reading(position) + min_s, key, position, measurement)
        for reading, step_s in observations.steps:
            yield from self._convert_step(reading, step_s)
        for stream in self._time_bases:
            yield from self._convert_backward_jumps(stream)

    def _locate(self, reading: ClockReading) -> tuple[ClockKey, float]:
        time_base = self._time_bases[reading.section.stream]
        return time_base.key, self._histories[time_base.clock].locate_reading(reading)

    def _convert_link(self, link: ReadingLink) -> Iterator[OffsetBound]:
        key, position = self._locate(link.first)
        other_key, other_position = self._locate(link.second)
        if key != other_key:
            difference_s = to_reading(position) - to_reading(other_position)
            min_s = link.min_s + difference_s - link.second.resolution
            max_s = link.max_s + difference_s + link.first.resolution
            yield OffsetBound(
                key, position, other_key, other_position, link._replace(min_s=min_s, max_s=max_s)
            )

    def _convert_step(self, reading: ClockReading, step_s: float) -> Iterator[OffsetBound]:
        """Yield the bounds from a logged step: the clock was off by `step_s` before and correct afterwards."""
        time_base = self._time_bases[reading.section.stream]
        before, after = self._histories[time_base.clock].locate_logged_step(reading, step_s)
        reason = f"its clock was stepped by {step_s:.3f} s"
        link = ReadingLink(reading, reading, 0.0, 0.0, PROOF, lag=False, reason=reason)
        if not time_base.unknown:
            for position, offset_s in ((before, step_s), (after, 0.0)):
                if math.isfinite(position):
                    true_time = to_reading(position) + offset_s
                    measurement = _add_ntp_bounds(link, offset_s)
                    yield OffsetBound(TRUE_TIME.clock, true_time, time_base.key, position, measurement)
        elif math.isfinite(before) and math.isfinite(after):
            yield OffsetBound(time_base.key, before, time_base.key, after, _add_ntp_bounds(link, -step_s))

    def _convert_backward_jumps(self, stream: TimestampStream) -> Iterator[OffsetBound]:
        """Yield a bound for each backward jump, assuming that log lines are in chronological order."""
        if stream.unordered:
            return
        for previous, following in pairwise(stream.sections):
            if following.backward_jumps > previous.backward_jumps:
                first = ClockReading(previous, previous.high, 0.0, following.line - 1)
                second = ClockReading(following, following.low, 0.0, following.line)
                (key, position), (_, other_position) = self._locate(first), self._locate(second)
                step_s = to_reading(position) - to_reading(other_position)
                link = ReadingLink(
                    first,
                    second,
                    step_s,
                    step_s + MAX_STEP_IDLE_S,
                    HEURISTIC,
                    True,
                    "the timestamps jump back",
                )
                yield OffsetBound(key, position, key, other_position, link)


def _add_ntp_bounds(link: ReadingLink, seconds: float) -> ReadingLink:
    return link._replace(min_s=seconds - NTP_ERROR_S, max_s=seconds + NTP_ERROR_S)
