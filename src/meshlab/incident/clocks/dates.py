"""Infer the missing year, date or time zone of timestamps from related ones, with fallback assumptions.

Talos supports only UTC (siderolabs/talos#7734), and containers default to it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from meshlab.incident.clocks.days import Dated, first_year, last_year
from meshlab.incident.clocks.observations import Ledger, Link, Moment
from meshlab.incident.clocks.streams import ASIDE_S, Stream, Stretch
from meshlab.incident.clocks.zones import Zone, quarter
from meshlab.incident.parse.timestamps import DAY_S

Pairs = Sequence[tuple[Moment, Moment]]


class Given(NamedTuple):
    """External hints: the user's zone and year, the current time, and file headers.

    `headers` maps a source to the UTC offset that its header line declares, in seconds.
    """

    zone: Zone | None
    year: int | None
    now: float
    headers: Mapping[str, float] = {}


class TimeBase(NamedTuple):
    """The clock that a stream follows once its year, date and zone are resolved.

    A nonzero `zone_group` means the zone was assumed. Streams in one group share the same error. `unknown`
    names what could not be inferred: ``zone`` or ``date``. `method` and `reason` appear in reports.
    """

    clock: str
    apart: int
    how: str
    why: str
    unknown: str = ""

    @property
    def key(self) -> tuple[str, int]:
        """The identity shared by streams with the same offset."""
        return self.clock, self.apart


class Dates:
    """Resolve each stream's year, date and zone, which determine the shifts of its stretches.

    Parameters
    ----------
    clock
        Returns the name of the clock that wrote a stream's timestamps.
    """

    def __init__(
        self, streams: Sequence[Stream], ledger: Ledger, links: Sequence[Link], clock: Callable[[Stream], str]
    ) -> None:
        self.dials: dict[Stream, TimeBase] = {}
        self._streams = streams
        self._clock = clock
        self._beside: dict[Stream, list[tuple[Stream, Pairs]]] = defaultdict(list)
        for (stream, other), sampled in ledger.beside.items():
            if clock(stream) == clock(other) or not (stream.machine and other.machine):
                self._beside[stream].append((other, sampled.items))
                self._beside[other].append((stream, [(b, a) for a, b in sampled.items]))
        self._linked: dict[Stream, list[tuple[Moment, Moment]]] = defaultdict(list)
        for link in links:
            self._linked[link.then.stretch.stream].append((link.first, link.then))
            self._linked[link.first.stretch.stream].append((link.then, link.first))
        self._like: dict[object, Stream] = {}
        self._dated: Dated

    def find(self, given: Given) -> dict[Stream, TimeBase]:
        """Return the time base of each stream.

        In order of precedence, use the timestamp itself, other timestamps of the same line, the user's hints,
        and the assumption that programs write UTC. The user's zone applies to timestamps added by a host or log
        viewer. It applies to programs' own timestamps only if no such streams remain.
        """
        for stream in sorted(self._streams, key=lambda stream: not stream.printed):
            if not stream.lacks and not self._astray(stream):
                self._set(
                    stream,
                    0.0,
                    TimeBase(self._clock(stream), 0, "stated", "its timestamps include a time zone"),
                )
        self._spread([stream for stream in self._streams if stream in self.dials])
        self._dated = Dated(filter(self._is_dated, self._streams), self._clock)
        guessed = [
            stream for stream in self._open() if stream.lacks == "year" and not self._year(stream, given)
        ]
        for stream in self._open():
            if stream.printed and stream.source in given.headers:
                self._given(stream, _fixed(given.headers[stream.source]), "its header gives the time zone")
        host_streams = [stream for stream in self._open() if stream.printed]
        if given.zone is not None:
            for stream in host_streams or list(self._open()):
                self._given(stream, given.zone)
        for stream in self._open():
            if not stream.printed:
                self._assume(stream, "assumed to be UTC")
        for stream in self._open():
            self._assume(stream, "unknown time zone: set it with --zone", "zone")
        for stream in guessed:
            reason = f"unknown year: set it with --year; {self.dials[stream].why}"
            self.dials[stream] = self.dials[stream]._replace(how="assumed", why=reason)
        return self.dials

    def _astray(self, stream: Stream) -> bool:
        """Correct a program that labels local time as UTC, using the host's timestamps. Return whether it did."""
        pairs = [
            (host, program_reading)
            for other, shared in self._beside[stream]
            if other.printed
            for program_reading, host in shared
        ]
        pair = None if stream.printed else self._learn(stream, pairs)
        if pair is None or not stream.stretches[0].zone_s:
            return False
        reason = f"{pair[0].place} has two timestamps that differ by a time zone offset"
        self._know(stream, TimeBase(self._clock(stream), 0, "found", reason))
        return True

    def _open(self) -> Iterator[Stream]:
        """Yield unresolved streams lazily, skipping those resolved during iteration."""
        return (stream for stream in self._streams if stream not in self.dials)

    def _set(self, stream: Stream, zone_s: float, dial: TimeBase) -> None:
        for stretch in stream.stretches:
            stretch.zone_s = zone_s
        self._know(stream, dial)

    def _know(self, stream: Stream, dial: TimeBase) -> None:
        self.dials[stream] = dial
        if stream.lacks != "date":
            shape = self._clock(stream), stream.lacks, stream.resolution, stream.printed
            self._like.setdefault(shape, stream)

    def _assume(self, stream: Stream, why: str, unknown: str = "") -> None:
        """Assume the zone of a similar stream, or UTC in a new zone group, and propagate it."""
        day = self._day(stream)
        if day is None:
            day = 0.0
            why = "unknown date"
            unknown = "date"
        shape = self._clock(stream), stream.lacks, stream.resolution, stream.printed
        similar = self._like.get(shape)
        if unknown == "zone" and similar is not None:
            time_base = self.dials[similar]._replace(why=f"assumed to have the time zone of {similar.source}")
            self._set(stream, similar.stretches[-1].zone_s or 0.0, time_base)
        else:
            time_base = TimeBase(self._clock(stream), len(self.dials) + 1, "assumed", why, unknown)
            self._set(stream, -day, time_base)
        self._spread([stream])

    def _given(self, stream: Stream, zone: Zone, why: str = "time zone set with --zone") -> None:
        """Apply a zone from the user or a file header."""
        if stream in self.dials or (day := self._day(stream)) is None:
            return
        self._set(stream, -day, TimeBase(self._clock(stream), 0, "given", why))
        backward_jumps = 0
        for stretch in stream.stretches:
            local = stretch.low + stretch.shift
            stretch.zone_s = zone(local, stretch.back > backward_jumps) - day
            backward_jumps = stretch.back
        self._spread([stream])

    def _spread(self, known: list[Stream]) -> None:
        """Extend resolved zones, breadth first, to streams that timestamp the same lines."""
        while known:
            stream = known.pop(0)
            time_base = self.dials[stream]
            for other, pairs in self._beside[stream]:
                if other not in self.dials and (pair := self._learn(other, pairs)):
                    method = time_base.how if time_base.apart else "found"
                    reference = pair[0].place
                    target = pair[1].place
                    reason = (
                        f"{target} is the same line as {reference}"
                        if reference != target
                        else f"{reference} has two timestamps"
                    )
                    self._know(other, time_base._replace(how=method, why=reason))
                    known.append(other)

    def _learn(self, stream: Stream, pairs: Pairs) -> tuple[Moment, Moment] | None:
        """Infer a stream's year and zone from simultaneous readings. Return a supporting pair, or None."""
        pairs = [(known, unresolved) for known, unresolved in pairs if known.stretch.zone_s is not None]
        if stream.lacks == "year" and stream.year is None:
            years = Counter(first_year(target, _read(reference)) for reference, target in pairs)
            if years:
                stream.year = years.most_common(1)[0][0]
        votes: dict[Stretch, Counter[float]] = defaultdict(Counter)
        evidence = None
        for reference, target in pairs:
            difference_s = _read(target) - _read(reference)
            if abs(difference_s - quarter(difference_s)) <= ASIDE_S:
                votes[target.stretch][quarter(difference_s)] += 1
                evidence = evidence or (reference, target)
        if sum(map(Counter.total, votes.values())) * 3 < len(pairs) or evidence is None:
            return None
        zone_s = votes[min(votes, key=lambda stretch: stretch.line)].most_common(1)[0][0]
        for stretch in stream.stretches:
            if stretch in votes:
                zone_s = votes[stretch].most_common(1)[0][0]
            stretch.zone_s = zone_s
        return evidence

    def _year(self, stream: Stream, given: Given) -> bool:
        """Set the year in which a stream starts, and return False if it is only a guess.

        Prefer events shared with dated streams, then the user's year, then nearby dated logs. Fall back to the
        latest possible year.
        """
        votes = Counter(
            first_year(target, _read(reference)) for reference, target in self._told_by_others(stream)
        )
        year = votes.most_common(1)[0][0] if votes else given.year or self._dated.year(stream)
        stream.year = last_year(stream, given.now) if year is None else year
        return year is not None

    def _day(self, stream: Stream) -> float | None:
        """Return the whole days to add to a stream's timestamps, in seconds, or None if unknown."""
        if stream.lacks != "date":
            return 0.0
        votes = Counter(
            round((_read(reference) - _read(target)) / DAY_S) * DAY_S
            for reference, target in self._told_by_others(stream)
        )
        return votes.most_common(1)[0][0] if votes else self._dated.day(stream)

    def _told_by_others(self, stream: Stream) -> Iterator[tuple[Moment, Moment]]:
        """Yield (dated reading, this stream's reading) pairs for events shared with dated streams."""
        return (pair for pair in self._linked[stream] if self._is_dated(pair[0].stretch.stream))

    def _is_dated(self, stream: Stream) -> bool:
        return stream.lacks in ("", "zone") or (stream in self.dials and self.dials[stream].unknown != "date")


def _read(moment: Moment) -> float:
    """Return a reading in UTC, using the date and zone resolved so far."""
    return moment.seconds + moment.stretch.shift


def _fixed(ahead_s: float) -> Zone:
    return lambda local, second: ahead_s
