"""Guess the year or day of incomplete timestamps by placing them near the end of dated logs."""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator
from datetime import UTC, datetime

from meshlab.incident.clocks.observations import ClockReading
from meshlab.incident.clocks.records import Interval
from meshlab.incident.clocks.streams import TimestampStream, apply_year
from meshlab.incident.parse.timestamps import DAY_S

_MAX_TIMESTAMP = datetime(9998, 1, 1, tzinfo=UTC).timestamp()


class DatedPeriods:
    """The periods covered by dated logs, indexed by source, program and clock, and overall."""

    def __init__(self, streams: Iterable[TimestampStream], clock: Callable[[TimestampStream], str]) -> None:
        self._get_clock_name = clock
        spans: dict[Hashable, list[Interval]] = defaultdict(list)
        for stream in streams:
            for section in stream.sections:
                if section.low <= section.high:
                    for group in self._iter_group_keys(stream):
                        spans[group].append(section.utc_span)
        self._spans = {group: _merge_spans(group_spans) for group, group_spans in spans.items()}

    def _iter_group_keys(self, stream: TimestampStream) -> Iterator[Hashable]:
        yield "source", stream.source
        if stream.program:
            yield "program", stream.program
        yield "clock", self._get_clock_name(stream)
        yield "all"

    def guess_year(self, stream: TimestampStream) -> int | None:
        """Return the likeliest start year of a stream, or None if no log has a date."""
        first_section = stream.sections[0]
        last_section = stream.sections[-1]

        def span(year: int) -> Interval:
            start = apply_year(first_section.low, year + first_section.rollovers)
            return Interval(start, apply_year(last_section.high, year + last_section.rollovers))

        years = {
            get_year(end) + delta
            for period in self._find_related_periods(stream)
            for end in period
            for delta in (-1, 0, 1)
        }
        return min(years, key=lambda year: self._rank_placement(span(year), stream), default=None)

    def guess_day_shift(self, stream: TimestampStream) -> float | None:
        """Return the whole days to add to a stream without dates, in seconds, or None if no log has a date."""
        first_section = stream.sections[0]
        last_section = stream.sections[-1]
        low = first_section.low
        high = last_section.high + last_section.rollovers * DAY_S
        days = {
            (end - high) // DAY_S * DAY_S + delta
            for period in self._find_related_periods(stream)
            for end in period
            for delta in (0.0, DAY_S)
        }
        return min(
            days, key=lambda day: self._rank_placement(Interval(low, high).shift(day), stream), default=None
        )

    def _find_related_periods(self, stream: TimestampStream) -> list[Interval]:
        """Return the periods of the dated logs most closely related to a stream."""
        return next(
            (self._spans[group] for group in self._iter_group_keys(stream) if group in self._spans), []
        )

    def _rank_placement(self, span: Interval, stream: TimestampStream) -> tuple[float, float, float]:
        """Return a sort key: the gap to the nearest related period, then the distance between their ends."""
        distance = min(
            (max(span.low - high, low - span.high, 0.0), abs(span.high - high))
            for low, high in self._find_related_periods(stream)
        )
        return (*distance, span.low)


def _merge_spans(spans: list[Interval]) -> list[Interval]:
    """Merge spans that are at most a day apart."""
    merged: list[Interval] = []
    for span in sorted(spans):
        if merged and span.low <= merged[-1].high + DAY_S:
            merged[-1] = merged[-1].cover(span)
        else:
            merged.append(span)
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
    return nearest_year - reading.section.rollovers


def find_latest_start_year(stream: TimestampStream, now: float) -> int:
    """Return the latest start year that does not put the stream in the future."""
    last_section = stream.sections[-1]
    year = get_year(now)
    return year - last_section.rollovers - (apply_year(last_section.high, year) > now + DAY_S)
