"""Infer the missing year, date or time zone of log timestamps from related ones, with fallback assumptions.

The usual fallback is UTC: Talos supports only UTC (siderolabs/talos#7734), and containers default to it.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from meshlab.incident.clocks.days import DatedPeriods, find_latest_start_year, infer_start_year
from meshlab.incident.clocks.local_times import describe_repeated_hour, is_repeated
from meshlab.incident.clocks.observations import ClockObservations, ClockReading, ReadingLink
from meshlab.incident.clocks.records import ClockKey
from meshlab.incident.clocks.streams import (
    HOUR_S,
    SAME_LINE_TOLERANCE_S,
    ClockChange,
    TimestampSection,
    TimestampStream,
)
from meshlab.incident.clocks.zones import ZoneOffsetFunction, round_to_quarter_hour
from meshlab.incident.parse.timestamps import DAY_S


class ReadingPair(NamedTuple):
    """Two readings of about the same instant. The date and zone of `reference` reveal those of `target`."""

    reference: ClockReading
    target: ClockReading


ReadingPairs = Sequence[ReadingPair]


class GivenZone(NamedTuple):
    """The zone of one file, and the reason that reports give for it."""

    get_offset: ZoneOffsetFunction
    reason: str


class DateHints(NamedTuple):
    """External hints: the user's zone and year, the current time, and file headers.

    `headers` maps a source to the UTC offset that its header line declares, in seconds. `files` has the zones of
    single sources, and `containers` the sources whose programs are known to write UTC. `has_local_table` says that
    the user's zone was applied to a table.
    """

    zone: ZoneOffsetFunction | None
    year: int | None
    now: float
    headers: Mapping[str, float] = {}
    files: Mapping[str, GivenZone] = {}
    containers: Collection[str] = ()
    has_local_table: bool = False


class TimeBase(NamedTuple):
    """The clock that a stream follows once its year, date and zone are resolved.

    A nonzero `zone_group` means the zone was assumed. Streams in one group share the same error. `unknown`
    names what could not be inferred: ``zone`` or ``date``. `method` and `reason` appear in reports.
    """

    clock: str
    zone_group: int
    method: str
    reason: str
    unknown: str = ""

    @property
    def key(self) -> ClockKey:
        """The identity shared by streams with the same offset."""
        return ClockKey(self.clock, self.zone_group)


class DateResolver:
    """Resolve each stream's year, date and zone, which determine the shifts of its sections.

    Parameters
    ----------
    clock
        Returns the name of the clock that wrote a stream's timestamps.
    """

    def __init__(
        self,
        streams: Sequence[TimestampStream],
        observations: ClockObservations,
        links: Sequence[ReadingLink],
        clock: Callable[[TimestampStream], str],
    ) -> None:
        self.time_bases: dict[TimestampStream, TimeBase] = {}
        self.warnings: dict[str, str] = {}
        """By source."""
        self._streams = streams
        self._get_clock_name = clock
        self._simultaneous_readings: dict[TimestampStream, list[tuple[TimestampStream, ReadingPairs]]] = (
            defaultdict(list)
        )
        for (stream, other), sampled in observations.simultaneous.items():
            if clock(stream) == clock(other) or not (stream.machine and other.machine):
                pairs = [ReadingPair(*readings) for readings in sampled.items]
                self._simultaneous_readings[stream].append((other, pairs))
                self._simultaneous_readings[other].append((stream, _swap(pairs)))
        self._linked_readings: dict[TimestampStream, list[ReadingPair]] = defaultdict(list)
        for link in links:
            self._linked_readings[link.second.section.stream].append(ReadingPair(link.first, link.second))
            self._linked_readings[link.first.section.stream].append(ReadingPair(link.second, link.first))
        self._streams_by_format: dict[object, TimestampStream] = {}
        self._dated_periods: DatedPeriods

    def resolve(self, hints: DateHints) -> dict[TimestampStream, TimeBase]:
        """Return the time base of each stream.

        In order of precedence, use the timestamp itself, other timestamps of the same line, the user's hints,
        another log of the same host, and the assumption that programs write UTC. The user's zone applies to
        tables, and to timestamps added by a host or log viewer. It applies to programs' own timestamps only if there
        are neither, and never to those of Talos or a container. The zone of a single file applies to all of them.
        """
        for stream in sorted(self._streams, key=lambda stream: not stream.host_added):
            if not stream.lacks and not self._fix_mislabeled_utc(stream):
                reason = "its timestamps include a time zone"
                self._set_zone(stream, 0.0, TimeBase(self._get_clock_name(stream), 0, "stated", reason))
        self._propagate([stream for stream in self._streams if stream in self.time_bases])
        self._dated_periods = DatedPeriods(filter(self._is_dated, self._streams), self._get_clock_name)
        streams_with_guessed_year = [
            stream
            for stream in self._iter_unresolved()
            if stream.lacks == "year" and not self._resolve_year(stream, hints)
        ]
        for stream in self._iter_unresolved():
            if stream.host_added and stream.source in hints.headers:
                self._apply_zone(
                    stream, _make_fixed_zone(hints.headers[stream.source]), "its header gives the time zone"
                )
        self._apply_given_zones(hints)
        for stream in self._iter_unresolved():
            if stream.host_added:
                self._adopt_host_zone(stream)
        for stream in self._iter_unresolved():
            if not stream.host_added:
                self._assume_zone(stream, "assumed to be UTC")
        for stream in self._iter_unresolved():
            self._assume_zone(stream, "unknown time zone: set it with --zone", "zone")
        for stream in streams_with_guessed_year:
            reason = f"unknown year: set it with --year; {self.time_bases[stream].reason}"
            self.time_bases[stream] = self.time_bases[stream]._replace(method="assumed", reason=reason)
        return self.time_bases

    def _apply_given_zones(self, hints: DateHints) -> None:
        for stream in sorted(self._iter_unresolved(), key=lambda stream: not stream.host_added):
            if given := hints.files.get(stream.source):
                self._apply_zone(stream, given.get_offset, given.reason)
        if hints.zone is None:
            return
        streams = [stream for stream in self._iter_unresolved() if stream.host_added]
        if not streams and not hints.has_local_table:
            streams = [
                stream
                for stream in self._iter_unresolved()
                if stream.source not in hints.containers and stream.program != "talos"
            ]
        for stream in streams:
            self._apply_zone(stream, hints.zone)

    def _fix_mislabeled_utc(self, stream: TimestampStream) -> bool:
        """Correct a program that labels local time as UTC, using the host's timestamps. Return whether it did."""
        pairs = [
            pair
            for other, shared in self._simultaneous_readings[stream]
            if other.host_added
            for pair in _swap(shared)
        ]
        pair = None if stream.host_added else self._infer_from_pairs(stream, pairs)
        if pair is None or not stream.sections[0].zone_s:
            return False
        reason = f"{pair.reference.location} has two timestamps that differ by a time zone offset"
        self._register(stream, TimeBase(self._get_clock_name(stream), 0, "found", reason))
        return True

    def _iter_unresolved(self) -> Iterator[TimestampStream]:
        """Yield unresolved streams lazily, skipping those resolved during iteration."""
        return (stream for stream in self._streams if stream not in self.time_bases)

    def _set_zone(self, stream: TimestampStream, zone_s: float, time_base: TimeBase) -> None:
        for section in stream.sections:
            section.zone_s = zone_s
        self._register(stream, time_base)

    def _register(self, stream: TimestampStream, time_base: TimeBase) -> None:
        self.time_bases[stream] = time_base
        if stream.lacks != "date":
            self._streams_by_format.setdefault(self._get_format_key(stream), stream)

    def _get_format_key(self, stream: TimestampStream) -> object:
        return self._get_clock_name(stream), stream.lacks, stream.resolution, stream.host_added

    def _adopt_host_zone(self, stream: TimestampStream) -> None:
        """Apply the known zone of a log that the same host wrote in the same format.

        One of the two may have been exported in UTC, so the zone must bring their ends closer together.
        """
        similar = self._streams_by_format.get(self._get_format_key(stream))
        if similar is None or not (stream.sections and similar.sections[-1].zone_s):
            return
        section, similar_section = stream.sections[-1], similar.sections[-1]
        zone_s = similar_section.zone_s or 0.0
        lead_s = section.high + section.shift - (similar_section.high + similar_section.shift)
        if abs(lead_s - zone_s) < abs(lead_s):
            reason = f"it has the time zone of {similar.source}"
            self._set_zone(stream, zone_s, self.time_bases[similar]._replace(reason=reason))
            self._propagate([stream])

    def _assume_zone(self, stream: TimestampStream, reason: str, unknown: str = "") -> None:
        """Assume the zone of a similar stream, or UTC in a new zone group, and propagate it."""
        day_shift_s = self._infer_day_shift(stream)
        if day_shift_s is None:
            day_shift_s = 0.0
            reason = "unknown date"
            unknown = "date"
        similar = self._streams_by_format.get(self._get_format_key(stream))
        if unknown == "zone" and similar is not None:
            time_base = self.time_bases[similar]._replace(
                reason=f"assumed to have the time zone of {similar.source}"
            )
            self._set_zone(stream, similar.sections[-1].zone_s or 0.0, time_base)
        else:
            time_base = TimeBase(
                self._get_clock_name(stream), len(self.time_bases) + 1, "assumed", reason, unknown
            )
            self._set_zone(stream, -day_shift_s, time_base)
        self._propagate([stream])

    def _apply_zone(
        self, stream: TimestampStream, zone: ZoneOffsetFunction, reason: str = "time zone set with --zone"
    ) -> None:
        """Apply a zone from the user or a file header."""
        if stream in self.time_bases or (day_shift_s := self._infer_day_shift(stream)) is None:
            return
        self._set_zone(stream, -day_shift_s, TimeBase(self._get_clock_name(stream), 0, "given", reason))
        backward_jumps = 0
        for section in stream.sections:
            to_local_s = section.shift
            first, last = section.low + to_local_s, section.high + to_local_s
            # A log that leaves the repeated hour without a backward jump was in its second pass.
            is_second_pass = section.backward_jumps > backward_jumps or not is_repeated(last, zone)
            offset_s = zone(first, is_second_pass)
            section.zone_s = offset_s - day_shift_s
            backward_jumps = section.backward_jumps
            repeated = [local for local in (first, last) if is_repeated(local, zone)]
            if offset_s > zone(last, False):
                repeated.append(_find_repeated_hour(first, last, zone))
                resumed = _find_resumption(section, repeated[-1] - to_local_s)
                section.clock_change = ClockChange(resumed, offset_s - zone(last, False))
            if repeated:
                self.warnings[stream.source] = describe_repeated_hour(stream.source, repeated[0])
        self._propagate([stream])

    def _propagate(self, queue: list[TimestampStream]) -> None:
        """Extend resolved zones, breadth first, to streams that timestamp the same lines."""
        while queue:
            stream = queue.pop(0)
            time_base = self.time_bases[stream]
            for other, pairs in self._simultaneous_readings[stream]:
                if other not in self.time_bases and (pair := self._infer_from_pairs(other, pairs)):
                    method = time_base.method if time_base.zone_group else "found"
                    reference, target = pair.reference.location, pair.target.location
                    reason = f"{target} is the same line as {reference}"
                    if reference == target:
                        reason = f"{reference} has two timestamps"
                    self._register(other, time_base._replace(method=method, reason=reason))
                    queue.append(other)

    def _infer_from_pairs(self, stream: TimestampStream, pairs: ReadingPairs) -> ReadingPair | None:
        """Infer a stream's year and zone from simultaneous readings. Return a supporting pair, or None."""
        pairs = [pair for pair in pairs if pair.reference.section.zone_s is not None]
        if stream.lacks == "year" and stream.year is None:
            years = Counter(infer_start_year(target, _to_utc(reference)) for reference, target in pairs)
            if years:
                stream.year = years.most_common(1)[0][0]
        votes: dict[TimestampSection, Counter[float]] = defaultdict(Counter)
        evidence = None
        for reference, target in pairs:
            difference_s = _to_utc(target) - _to_utc(reference)
            if abs(difference_s - round_to_quarter_hour(difference_s)) <= SAME_LINE_TOLERANCE_S:
                votes[target.section][round_to_quarter_hour(difference_s)] += 1
                evidence = evidence or ReadingPair(reference, target)
        # At least a third of the pairs must differ by a whole number of quarter hours.
        if sum(map(Counter.total, votes.values())) * 3 < len(pairs) or evidence is None:
            return None
        zone_s = votes[min(votes, key=lambda section: section.line)].most_common(1)[0][0]
        for section in stream.sections:
            if section in votes:
                zone_s = votes[section].most_common(1)[0][0]
            section.zone_s = zone_s
        return evidence

    def _resolve_year(self, stream: TimestampStream, hints: DateHints) -> bool:
        """Set the year in which a stream starts, and return False if it is only a guess.

        Prefer events shared with dated streams, then the user's year, then nearby dated logs. Fall back to the
        latest possible year.
        """
        votes = Counter(
            infer_start_year(target, _to_utc(reference))
            for reference, target in self._iter_dated_pairs(stream)
        )
        year = votes.most_common(1)[0][0] if votes else hints.year or self._dated_periods.guess_year(stream)
        stream.year = find_latest_start_year(stream, hints.now) if year is None else year
        return year is not None

    def _infer_day_shift(self, stream: TimestampStream) -> float | None:
        """Return the whole days to add to a stream's timestamps, in seconds, or None if unknown."""
        if stream.lacks != "date":
            return 0.0
        votes = Counter(
            round((_to_utc(reference) - _to_utc(target)) / DAY_S) * DAY_S
            for reference, target in self._iter_dated_pairs(stream)
        )
        return votes.most_common(1)[0][0] if votes else self._dated_periods.guess_day_shift(stream)

    def _iter_dated_pairs(self, stream: TimestampStream) -> Iterator[ReadingPair]:
        """Yield the events that a stream shares with dated streams."""
        return (
            pair for pair in self._linked_readings[stream] if self._is_dated(pair.reference.section.stream)
        )

    def _is_dated(self, stream: TimestampStream) -> bool:
        return stream.lacks in ("", "zone") or (
            stream in self.time_bases and self.time_bases[stream].unknown != "date"
        )


def _to_utc(reading: ClockReading) -> float:
    """Return a reading in UTC, using the date and zone resolved so far."""
    return reading.seconds + reading.section.shift


def _swap(pairs: ReadingPairs) -> ReadingPairs:
    return [ReadingPair(pair.target, pair.reference) for pair in pairs]


def _find_repeated_hour(first: float, last: float, zone: ZoneOffsetFunction) -> float:
    """Return the local time at which the repeated hour between two others begins."""
    hours = range(int(first // HOUR_S), int(last // HOUR_S) + 1)
    return next((hour * HOUR_S for hour in hours if zone(hour * HOUR_S, True) < zone(first, False)), last)


def _find_resumption(section: TimestampSection, hour: float) -> float:
    """Return the timestamp after the longest pause that touches a repeated hour, or else the end of that hour."""
    pauses = [gap for gap in section.gaps if gap.after >= hour and gap.before < hour + HOUR_S]
    return max(pauses, key=lambda gap: gap.after - gap.before).after if pauses else hour + HOUR_S


def _make_fixed_zone(ahead_s: float) -> ZoneOffsetFunction:
    return lambda local, second: ahead_s
