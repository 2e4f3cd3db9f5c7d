"""What stamps leave out - the year, the day, the zone - found from the stamps beside them, else taken for granted.

Talos knows no zone but UTC (siderolabs/talos#7734), nor do containers that are given none.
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
    """What is given from outside: the user's zone and year, when the evidence is read, and what headers say.

    `headers` is by how much the stamps of a file are ahead of UTC, where a line without a time says it.
    """

    zone: Zone | None
    year: int | None
    now: float
    headers: Mapping[str, float] = {}


class TimeBase(NamedTuple):
    """What the stamps of a stream show when year, day and zone are in place: the UTC of a clock.

    Where `apart` is not 0 they may be off by their zone; streams with the same number are off by the same. `unknown`
    is what nothing tells: ``zone`` or ``date``. `how` and `why` are for people.
    """

    clock: str
    apart: int
    how: str
    why: str
    unknown: str = ""

    @property
    def key(self) -> tuple[str, int]:
        """What streams that show the same have in common."""
        return self.clock, self.apart


class Dates:
    """Puts year, day and zone in place; then the stretches of the streams have their shift.

    Parameters
    ----------
    clock
        Gives the clock that made a stream's stamps.
    """

    def __init__(
        self, streams: Sequence[Stream], ledger: Ledger, links: Sequence[Link], clock: Callable[[Stream], str]
    ) -> None:
        self.dials: dict[Stream, TimeBase] = {}
        self._streams = streams
        self._clock = clock
        self._beside: dict[Stream, list[tuple[Stream, Pairs]]] = defaultdict(list)
        for (one, other), sampled in ledger.beside.items():
            if clock(one) == clock(other) or not (one.machine and other.machine):
                self._beside[one].append((other, sampled.items))
                self._beside[other].append((one, [(b, a) for a, b in sampled.items]))
        self._linked: dict[Stream, list[tuple[Moment, Moment]]] = defaultdict(list)
        for link in links:
            self._linked[link.then.stretch.stream].append((link.first, link.then))
            self._linked[link.first.stretch.stream].append((link.then, link.first))
        self._like: dict[object, Stream] = {}
        self._dated: Dated

    def find(self, given: Given) -> dict[Stream, TimeBase]:
        """Gives what each stream shows.

        What stamps say themselves comes first, then what stands beside them, then what the user says, then what is
        taken for granted: programs write UTC. The user's zone is that of stamps which a host or a viewer made; only
        where there are none, that of programs.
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
        printed = [stream for stream in self._open() if stream.printed]
        if given.zone is not None:
            for stream in printed or list(self._open()):
                self._given(stream, given.zone)
        for stream in self._open():
            if not stream.printed:
                self._assume(stream, "assumed to be UTC")
        for stream in self._open():
            self._assume(stream, "unknown time zone: set it with --zone", "zone")
        for stream in guessed:
            why = f"unknown year: set it with --year; {self.dials[stream].why}"
            self.dials[stream] = self.dials[stream]._replace(how="assumed", why=why)
        return self.dials

    def _astray(self, stream: Stream) -> bool:
        """Tells whether a program takes local time for UTC: the host's stamps beside its own are off by a zone."""
        pairs = [(host, own) for other, some in self._beside[stream] if other.printed for own, host in some]
        pair = None if stream.printed else self._learn(stream, pairs)
        if pair is None or not stream.stretches[0].zone_s:
            return False
        why = f"{pair[0].place} has two timestamps that differ by a time zone offset"
        self._know(stream, TimeBase(self._clock(stream), 0, "found", why))
        return True

    def _open(self) -> Iterator[Stream]:
        """Gives the streams that are not known yet, as they are when each one's turn comes."""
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
        """Reads a stream as if it were UTC, apart from what is known; then all that stands beside it."""
        day = self._day(stream)
        if day is None:
            day = 0.0
            why = "unknown date"
            unknown = "date"
        shape = self._clock(stream), stream.lacks, stream.resolution, stream.printed
        like = self._like.get(shape)
        if unknown == "zone" and like is not None:
            dial = self.dials[like]._replace(why=f"assumed to have the time zone of {like.source}")
            self._set(stream, like.stretches[-1].zone_s or 0.0, dial)
        else:
            dial = TimeBase(self._clock(stream), len(self.dials) + 1, "assumed", why, unknown)
            self._set(stream, -day, dial)
        self._spread([stream])

    def _given(self, stream: Stream, zone: Zone, why: str = "time zone set with --zone") -> None:
        """Puts a zone in place that the user says, or the header of the file."""
        if stream in self.dials or (day := self._day(stream)) is None:
            return
        self._set(stream, -day, TimeBase(self._clock(stream), 0, "given", why))
        back = 0
        for stretch in stream.stretches:
            local = stretch.low + stretch.shift
            stretch.zone_s = zone(local, stretch.back > back) - day
            back = stretch.back
        self._spread([stream])

    def _spread(self, known: list[Stream]) -> None:
        """Carries what is known to the streams whose stamps stand beside known ones, and on from these."""
        while known:
            stream = known.pop(0)
            dial = self.dials[stream]
            for other, pairs in self._beside[stream]:
                if other not in self.dials and (pair := self._learn(other, pairs)):
                    how = dial.how if dial.apart else "found"
                    here = pair[0].place
                    there = pair[1].place
                    why = (
                        f"{there} is the same line as {here}"
                        if here != there
                        else f"{here} has two timestamps"
                    )
                    self._know(other, dial._replace(how=how, why=why))
                    known.append(other)

    def _learn(self, stream: Stream, pairs: Pairs) -> tuple[Moment, Moment] | None:
        """Finds year and zone of a stream by stamps of the same moments; gives a pair that tells, or None."""
        pairs = [(known, open_) for known, open_ in pairs if known.stretch.zone_s is not None]
        if stream.lacks == "year" and stream.year is None:
            years = Counter(first_year(there, _read(here)) for here, there in pairs)
            if years:
                stream.year = years.most_common(1)[0][0]
        votes: dict[Stretch, Counter[float]] = defaultdict(Counter)
        proof = None
        for here, there in pairs:
            ahead = _read(there) - _read(here)
            if abs(ahead - quarter(ahead)) <= ASIDE_S:
                votes[there.stretch][quarter(ahead)] += 1
                proof = proof or (here, there)
        if sum(map(Counter.total, votes.values())) * 3 < len(pairs) or proof is None:
            return None
        zone_s = votes[min(votes, key=lambda stretch: stretch.line)].most_common(1)[0][0]
        for stretch in stream.stretches:
            if stretch in votes:
                zone_s = votes[stretch].most_common(1)[0][0]
            stretch.zone_s = zone_s
        return proof

    def _year(self, stream: Stream, given: Given) -> bool:
        """Finds the year in which a stream begins; tells whether anything says it, be it only what is near.

        What others tell of too comes first, then the user; if nothing has a date, it is the last year that can be.
        """
        votes = Counter(first_year(there, _read(here)) for here, there in self._told_by_others(stream))
        known = votes.most_common(1)[0][0] if votes else given.year or self._dated.year(stream)
        stream.year = last_year(stream, given.now) if known is None else known
        return known is not None

    def _day(self, stream: Stream) -> float | None:
        """Gives what is added to the stamps of a stream, in whole days; None where nothing tells."""
        if stream.lacks != "date":
            return 0.0
        votes = Counter(
            round((_read(here) - _read(there)) / DAY_S) * DAY_S
            for here, there in self._told_by_others(stream)
        )
        return votes.most_common(1)[0][0] if votes else self._dated.day(stream)

    def _told_by_others(self, stream: Stream) -> Iterator[tuple[Moment, Moment]]:
        """Gives the moments of a stream that others tell of too, each behind that of one with a date."""
        return (pair for pair in self._linked[stream] if self._is_dated(pair[0].stretch.stream))

    def _is_dated(self, stream: Stream) -> bool:
        return stream.lacks in ("", "zone") or (stream in self.dials and self.dials[stream].unknown != "date")


def _read(moment: Moment) -> float:
    """Gives what the clock showed, in UTC, as far as is known."""
    return moment.seconds + moment.stretch.shift


def _fixed(ahead_s: float) -> Zone:
    return lambda local, second: ahead_s
