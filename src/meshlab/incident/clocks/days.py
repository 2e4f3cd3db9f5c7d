"""Guess the year or day of incomplete timestamps by placing them near the end of dated logs.

A stream holds the timestamps of one format in one log, split into stretches at clock jumps and date rollovers.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from datetime import UTC, datetime

from meshlab.incident.clocks.observations import ClockReading
from meshlab.incident.clocks.streams import TimestampStream, apply_year
from meshlab.incident.parse.timestamps import DAY_S

Span = tuple[float, float]
_MAX_TIMESTAMP = datetime(9998, 1, 1, tzinfo=UTC).timestamp()


class DatedPeriods:
    """The periods covered by dated logs, indexed by source, program and clock, and overall."""

    def __init__(self, streams: Iterable[TimestampStream], clock: Callable[[TimestampStream], str]) -> None:
        self._get_clock_name = clock
        spans: dict[Hashable, list[Span]] = defaultdict(list)
        for stream in streams:
            for stretch in stream.stretches:
                if stretch.low <= stretch.high:
                    for group in self._iter_group_keys(stream):
                        spans[group].append((stretch.low + stretch.shift, stretch.high + stretch.shift))
        self._spans = {group: _merge_spans(group_spans) for group, group_spans in spans.items()}

    def _iter_group_keys(self, stream: TimestampStream) -> Iterator[Hashable]:
        yield "source", stream.source
        if stream.program:
            yield "program", stream.program
        yield "clock", self._get_clock_name(stream)
        yield "all"

    def guess_year(self, stream: TimestampStream) -> int | None:
        """Return the likeliest start year of a stream, or None if no log has a date."""
        first_stretch = stream.stretches[0]
        last_stretch = stream.stretches[-1]

        def span(year: int) -> Span:
            return apply_year(first_stretch.low, year + first_stretch.rollovers), apply_year(
                last_stretch.high, year + last_stretch.rollovers
            )

        years = {
            get_year(end) + delta
            for period in self._find_related_periods(stream)
            for end in period
            for delta in (-1, 0, 1)
        }
        return min(years, key=lambda year: self._rank_placement(span(year), stream), default=None)

    def guess_day_shift(self, stream: TimestampStream) -> float | None:
        """Return the whole days to add to a stream without dates, in seconds, or None if no log has a date."""
        first_stretch = stream.stretches[0]
        last_stretch = stream.stretches[-1]
        low = first_stretch.low
        high = last_stretch.high + last_stretch.rollovers * DAY_S
        days = {
            (end - high) // DAY_S * DAY_S + delta
            for period in self._find_related_periods(stream)
            for end in period
            for delta in (0.0, DAY_S)
        }
        return min(days, key=lambda day: self._rank_placement((low + day, high + day), stream), default=None)

    def _find_related_periods(self, stream: TimestampStream) -> list[Span]:
        """Return the periods of the dated logs most closely related to a stream."""
        return next(
            (self._spans[group] for group in self._iter_group_keys(stream) if group in self._spans), []
        )

    def _rank_placement(self, span: Span, stream: TimestampStream) -> tuple[float, float, float]:
        """Return a sort key: the gap to the nearest related period, then the distance between their ends."""
        distance = min(
            (max(span[0] - high, low - span[1], 0.0), abs(span[1] - high))
            for low, high in self._find_related_periods(stream)
        )
        return (*distance, span[0])


def _merge_spans(spans: list[Span]) -> list[Span]:
    """Merge spans that are at most a day apart."""
    merged: list[Span] = []
    for low, high in sorted(spans):
        if merged and low <= merged[-1][1] + DAY_S:
            merged[-1] = merged[-1][0], max(merged[-1][1], high)
        else:
            merged.append((low, high))
    return merged


def get_year(instant: float) -> int:
    """Return the year of a Unix time, clamped to the supported range."""
    return datetime.fromtimestamp(min(max(instant, 0.0), _MAX_TIMESTAMP), UTC).year


def infer_start_year(reading: ClockReading, instant: float) -> int:
    """Return a stream's start year, given that one of its readings is close to `instant`."""
    year = get_year(instant)
    nearest_year = min(
        (year, year - 1, year + 1),
        key=lambda candidate: abs(apply_year(reading.seconds, candidate) - instant),
    )
    return nearest_year - reading.stretch.rollovers


def find_latest_start_year(stream: TimestampStream, now: float) -> int:
    """Return the latest start year that does not put the stream in the future."""
    last_stretch = stream.stretches[-1]
    year = get_year(now)
    return year - last_stretch.rollovers - (apply_year(last_stretch.high, year) > now + DAY_S)
