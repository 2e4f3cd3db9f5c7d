"""The year or the day of stamps that have none: where the evidence has stamps with a date, nearest to its end."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from datetime import UTC, datetime

from meshlab.incident.clocks.observations import Moment
from meshlab.incident.clocks.streams import Stream, dated
from meshlab.incident.parse.timestamps import DAY_S

Span = tuple[float, float]
_LATEST = datetime(9998, 1, 1, tzinfo=UTC).timestamp()


class Dated:
    """When things with a date were written: in each source, by each program, on each clock, and at all."""

    def __init__(self, streams: Iterable[Stream], clock: Callable[[Stream], str]) -> None:
        self._clock = clock
        spans: dict[Hashable, list[Span]] = defaultdict(list)
        for stream in streams:
            for stretch in stream.stretches:
                if stretch.low <= stretch.high:
                    for group in self._groups(stream):
                        spans[group].append((stretch.low + stretch.shift, stretch.high + stretch.shift))
        self._spans = {group: _joined(found) for group, found in spans.items()}

    def _groups(self, stream: Stream) -> Iterator[Hashable]:
        yield "source", stream.source
        if stream.program:
            yield "program", stream.program
        yield "clock", self._clock(stream)
        yield "all"

    def year(self, stream: Stream) -> int | None:
        """Gives the year in which a stream without years begins; None where nothing has a date."""
        first = stream.stretches[0]
        last = stream.stretches[-1]

        def span(year: int) -> Span:
            return dated(first.low, year + first.turn), dated(last.high, year + last.turn)

        years = {year_of(end) + more for near in self._near(stream) for end in near for more in (-1, 0, 1)}
        return min(years, key=lambda year: self._apart(span(year), stream), default=None)

    def day(self, stream: Stream) -> float | None:
        """Gives what is added to the stamps of a stream without dates: whole days; None where nothing has a date."""
        first = stream.stretches[0]
        last = stream.stretches[-1]
        low = first.low
        high = last.high + last.turn * DAY_S
        days = {
            (end - high) // DAY_S * DAY_S + more
            for near in self._near(stream)
            for end in near
            for more in (0.0, DAY_S)
        }
        return min(days, key=lambda day: self._apart((low + day, high + day), stream), default=None)

    def _near(self, stream: Stream) -> list[Span]:
        """Gives when things were written that have most to do with a stream."""
        return next((self._spans[group] for group in self._groups(stream) if group in self._spans), [])

    def _apart(self, span: Span, stream: Stream) -> tuple[float, float, float]:
        """Tells how far a stream's time would be from that of others; where it is within it, from its end."""
        apart = min(
            (max(span[0] - high, low - span[1], 0.0), abs(span[1] - high)) for low, high in self._near(stream)
        )
        return (*apart, span[0])


def _joined(spans: list[Span]) -> list[Span]:
    """Gives spans with those as one that are less than a day apart."""
    found: list[Span] = []
    for low, high in sorted(spans):
        if found and low <= found[-1][1] + DAY_S:
            found[-1] = found[-1][0], max(found[-1][1], high)
        else:
            found.append((low, high))
    return found


def year_of(instant: float) -> int:
    """Gives the year of an instant; of one that no calendar has, the nearest."""
    return datetime.fromtimestamp(min(max(instant, 0.0), _LATEST), UTC).year


def first_year(moment: Moment, instant: float) -> int:
    """Gives the year in which a stream begins if one of its stamps is of about an instant."""
    year = year_of(instant)
    near = min((year, year - 1, year + 1), key=lambda one: abs(dated(moment.seconds, one) - instant))
    return near - moment.stretch.turn


def last_year(stream: Stream, now: float) -> int:
    """Gives the last year in which a stream can have begun."""
    last = stream.stretches[-1]
    year = year_of(now)
    return year - last.turn - (dated(last.high, year) > now + DAY_S)
