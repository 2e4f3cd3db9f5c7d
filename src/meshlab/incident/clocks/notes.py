"""What the ledger has of two clocks, as bounds of how far they are apart."""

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
"""How far a clock is off, at most, right after NTP set it."""


class Notes:
    """Reads the ledger with the dates and zones that were found."""

    def __init__(self, dials: Mapping[Stream, TimeBase], readings: Mapping[str, Readings]) -> None:
        self._dials = dials
        self._readings = readings

    def of(self, ledger: Ledger, links: Sequence[Link]) -> Iterator[Note]:
        """Gives all that is noted of two clocks, or of one at two times."""
        for link in links:
            yield from self._linked(link)
        for moment, clock, least, most, lag, why in ledger.differences.items:
            key, at = self._place(moment)
            other, _ = self._place(Moment(clock, 0.0))
            if key != other:
                told = Link(moment, moment, least - moment.resolution, most, 3, lag, why)
                yield Note(other, at % FAR + least, key, at, told)
        for moment, by in ledger.steps:
            yield from self._set(moment, by)
        for stream in self._dials:
            yield from self._backward(stream)

    def _place(self, moment: Moment) -> tuple[Key, float]:
        dial = self._dials[moment.stretch.stream]
        return dial.key, self._readings[dial.clock].of(moment)

    def _linked(self, link: Link) -> Iterator[Note]:
        (one, at), (other, other_at) = self._place(link.first), self._place(link.then)
        if one != other:
            apart = at % FAR - other_at % FAR
            least = link.least + apart - link.then.resolution
            most = link.most + apart + link.first.resolution
            yield Note(one, at, other, other_at, link._replace(least=least, most=most))

    def _set(self, moment: Moment, by: float) -> Iterator[Note]:
        """Gives what a log says of its clock being set: how far off it was before, and that it was right then."""
        dial = self._dials[moment.stretch.stream]
        before, after = self._readings[dial.clock].set_at(moment, by)
        link = Link(moment, moment, 0.0, 0.0, 3, False, f"its clock was stepped by {by:.3f} s")
        if not dial.unknown:
            for at, off in ((before, by), (after, 0.0)):
                if math.isfinite(at):
                    yield Note(TRUE[0], at % FAR + off, dial.key, at, _by(link, off))
        elif math.isfinite(before) and math.isfinite(after):
            yield Note(dial.key, before, dial.key, after, _by(link, -by))

    def _backward(self, stream: Stream) -> Iterator[Note]:
        """Gives the places where the stamps of a log run back: its lines are in the order of time, as a rule."""
        if stream.unordered:
            return
        for one, other in pairwise(stream.stretches):
            if other.back > one.back:
                first = Moment(one, one.high, 0.0, other.line - 1)
                then = Moment(other, other.low, 0.0, other.line)
                (key, at), (_, other_at) = self._place(first), self._place(then)
                by = at % FAR - other_at % FAR
                link = Link(first, then, by, by + SILENCE_S, 1, True, "the timestamps jump back")
                yield Note(key, at, key, other_at, link)


def _by(link: Link, seconds: float) -> Link:
    return link._replace(least=seconds - NTP_S, most=seconds + NTP_S)
