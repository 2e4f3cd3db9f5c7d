"""Convert clock observations into bounds on the difference between two clock offsets."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.observations import Ledger, Link, Moment
from meshlab.incident.clocks.readings import FAR, Readings
from meshlab.incident.clocks.solver.agreements import Note
from meshlab.incident.clocks.solver.reference_clocks import TRUE, Key
from meshlab.incident.clocks.streams import SILENCE_S, Stream

NTP_S = 0.5
"""The maximum error of a clock just after NTP steps it."""


class Notes:
    """Derive offset bounds once dates and zones are resolved."""

    def __init__(self, dials: Mapping[Stream, TimeBase], readings: Mapping[str, Readings]) -> None:
        self._dials = dials
        self._readings = readings

    def of(self, ledger: Ledger, links: Sequence[Link]) -> Iterator[Note]:
        """Yield all bounds between two clocks, or between two readings of one clock."""
        for link in links:
            yield from self._linked(link)
        for reading, clock, min_s, max_s, lag, reason in ledger.differences.items:
            key, position = self._place(reading)
            other, _ = self._place(Moment(clock, 0.0))
            if key != other:
                measurement = Link(reading, reading, min_s - reading.resolution, max_s, 3, lag, reason)
                yield Note(other, position % FAR + min_s, key, position, measurement)
        for reading, step_s in ledger.steps:
            yield from self._set(reading, step_s)
        for stream in self._dials:
            yield from self._backward(stream)

    def _place(self, moment: Moment) -> tuple[Key, float]:
        time_base = self._dials[moment.stretch.stream]
        return time_base.key, self._readings[time_base.clock].of(moment)

    def _linked(self, link: Link) -> Iterator[Note]:
        key, position = self._place(link.first)
        other_key, other_position = self._place(link.then)
        if key != other_key:
            difference_s = position % FAR - other_position % FAR
            min_s = link.least + difference_s - link.then.resolution
            max_s = link.most + difference_s + link.first.resolution
            yield Note(key, position, other_key, other_position, link._replace(least=min_s, most=max_s))

    def _set(self, moment: Moment, by: float) -> Iterator[Note]:
        """Yield the bounds from a logged step: the clock was off by `step_s` before and correct afterwards."""
        time_base = self._dials[moment.stretch.stream]
        before, after = self._readings[time_base.clock].set_at(moment, by)
        link = Link(moment, moment, 0.0, 0.0, 3, False, f"its clock was stepped by {by:.3f} s")
        if not time_base.unknown:
            for position, offset_s in ((before, by), (after, 0.0)):
                if math.isfinite(position):
                    yield Note(
                        TRUE[0], position % FAR + offset_s, time_base.key, position, _by(link, offset_s)
                    )
        elif math.isfinite(before) and math.isfinite(after):
            yield Note(time_base.key, before, time_base.key, after, _by(link, -by))

    def _backward(self, stream: Stream) -> Iterator[Note]:
        """Yield a bound for each backward jump, assuming that log lines are in chronological order."""
        if stream.unordered:
            return
        for previous, following in pairwise(stream.stretches):
            if following.back > previous.back:
                first = Moment(previous, previous.high, 0.0, following.line - 1)
                second = Moment(following, following.low, 0.0, following.line)
                (key, position), (_, other_position) = self._place(first), self._place(second)
                step_s = position % FAR - other_position % FAR
                link = Link(first, second, step_s, step_s + SILENCE_S, 1, True, "the timestamps jump back")
                yield Note(key, position, key, other_position, link)


def _by(link: Link, seconds: float) -> Link:
    return link._replace(least=seconds - NTP_S, most=seconds + NTP_S)
