"""Store the observations that relate one clock to another, in bounded memory."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Any, Generic, NamedTuple, TypeVar

from meshlab.incident.clocks.streams import Stream, Stretch
from meshlab.incident.clocks.zones import QUARTER_S

UTC = "UTC"
"""The name of the reference clock, as served by NTP."""
MOST_THINGS = 40_000
"""Events retained for matching across sources. Above this, all sources keep the same subset."""
MOST_LINES = 5_000
MOST_LOOKED_AT = 10_000
BEGINNING = 48
"""Lines are matched by prefix because one copy may be truncated."""
SOON_S = 60.0
"""Two reports of an effect are not treated as simultaneous if it can be delayed by more than this."""
MOST_MEASURED = 4_000
MOST_BESIDE = 32
MOST_SOURCES = 16

Thing = tuple[Any, ...]
"""An event's description, followed by values that distinguish it from similar events."""
T = TypeVar("T")


class Moment(NamedTuple):
    """A timestamp as written, with its location. The clock read `seconds` to `seconds + resolution`."""

    stretch: Stretch
    seconds: float
    resolution: float = 0.0
    line: int = 0

    @property
    def place(self) -> str:
        """The source and line, or the clock's name if the reading has no line."""
        return (
            f"{self.stretch.stream.source}:{self.line}" if self.line else f"the clock of {self.stretch.name}"
        )


class Link(NamedTuple):
    """A constraint that `min_s` to `max_s` seconds passed between two readings.

    With `lag`, the link is a cause and its effect: `min_s` is a hard bound and `max_s` only the usual limit.
    Otherwise both bounds are equally strong. `weight` is 1 for a heuristic and 3 for causality or a
    measurement.
    """

    first: Moment
    then: Moment
    least: float
    most: float
    weight: int
    lag: bool
    why: str


class Difference(NamedTuple):
    """At reading `at`, `clock` was `min_s` to `max_s` ahead. With `lag`, `max_s` is only the usual limit."""

    at: Moment
    clock: Stretch
    least: float
    most: float
    lag: bool
    why: str


class Sampled(Generic[T]):
    """A list that halves its contents and sampling rate whenever it exceeds `capacity`."""

    def __init__(self, most: int) -> None:
        self.items: list[T] = []
        self._most = most
        self._every = 1
        self._count = 0

    def add(self, item: T) -> None:
        if self._count % self._every == 0:
            self.items.append(item)
            if len(self.items) > self._most:
                self.items = self.items[::2]
                self._every *= 2
        self._count += 1


class Sighting(NamedTuple):
    """One source's report of an event. `rank` is 0 for the cause and 1 for an effect."""

    at: Moment
    rank: int
    within: float
    again: bool = False


class Seen:
    """Sightings by event. Above `MAX_EVENTS`, events are sampled by a hash of their key."""

    def __init__(self) -> None:
        self._things: dict[Thing, list[Sighting]] = {}
        self._every = 1

    def add(self, thing: Thing, sighting: Sighting) -> None:
        existing = self._things.get(thing)
        if existing is None:
            if self._every > 1 and _number(thing) % self._every:
                return
            self._things[thing] = [sighting]
            if len(self._things) > MOST_THINGS:
                self._every *= 2
                self._things = {
                    key: sightings
                    for key, sightings in self._things.items()
                    if _number(key) % self._every == 0
                }
            return
        stream = sighting.at.stretch.stream
        for index, known in enumerate(existing):
            if known.at.stretch.stream is stream and known.rank == sighting.rank:
                if not known.again and abs(known.at.seconds - sighting.at.seconds) > sighting.within:
                    existing[index] = known._replace(again=True)
                return
        if len(existing) < MOST_SOURCES:
            existing.append(sighting)

    def shared(self) -> Iterator[tuple[Thing, list[Sighting]]]:
        """Yield the events with more than one sighting."""
        return ((event, sightings) for event, sightings in self._things.items() if len(sightings) > 1)


class Lines:
    """An index of line prefixes that finds the same line in two streams.

    When the index is full or logs are repetitive, only lines in the first `window` seconds of each quarter hour
    are kept. Zones differ by whole quarter hours, so both copies of a line fall in the window.
    """

    def __init__(self) -> None:
        self.window = QUARTER_S
        self._lines: dict[str, Moment | None] = {}
        self._looked_at = 0

    def other(self, text: str, at: Moment) -> Moment | None:
        """Index a line and return its reading in another stream, if any. Lines repeated in a stream never match."""
        self._looked_at += 1
        if self._looked_at > MOST_LOOKED_AT:
            self._narrow(8)  # repetitive lines must each be parsed again but rarely match
            self._looked_at = MOST_LOOKED_AT * 4 // 5  # narrow again sooner if that continues
        prefix = text[:BEGINNING]
        known = self._lines.get(prefix, at)
        if known is at:
            self._lines[prefix] = at
            if len(self._lines) > MOST_LINES:
                self._narrow(2)
            return None
        if known is not None and known.stretch.stream is at.stretch.stream:
            self._lines[prefix] = None
            return None
        return known

    def _narrow(self, times: int) -> None:
        self.window /= times
        self._looked_at = 0
        self._lines = {
            prefix: reading
            for prefix, reading in self._lines.items()
            if reading is not None and reading.seconds % QUARTER_S < self.window
        }


def _number(thing: Thing) -> int:
    return zlib.crc32(repr(thing).encode("utf-8", "replace"))


class Ledger:
    """The output of the constraint extractors. Its size is bounded regardless of log length."""

    def __init__(self) -> None:
        self.members: dict[str, Stream] = {}
        """The stream written by each Raft member, by member ID."""
        self.steps: list[tuple[Moment, float]] = []
        """Logged clock steps and their sizes in seconds."""
        self.beside: dict[tuple[Stream, Stream], Sampled[tuple[Moment, Moment]]] = {}
        """Pairs of readings that one clock wrote for the same instant in two streams."""
        self.clocks: dict[tuple[str, str], Stretch] = {}
        """Clocks mentioned in log messages, by machine and source."""
        self.differences: Sampled[Difference] = Sampled(MOST_MEASURED)
        self._begun = Seen()
        self._happened = Seen()
        self.of_note = Lines()
        self.others = Lines()

    def clock(self, machine: str, source: str = "") -> Stretch:
        """Return the stretch for a machine's times quoted in a source. Without a machine, use the source's clock."""
        stretch = self.clocks.get((machine, source))
        if stretch is None:
            stream = Stream(source, machine, set())
            stretch = self.clocks[machine, source] = Stretch(stream, machine or source)
            stream.stretches.append(stretch)
        return stretch

    def own(self, at: Moment) -> Stretch:
        """Return the stretch for times that a line quotes from its writer's own clock."""
        return self.clock(at.stretch.stream.machine, at.stretch.stream.source)

    def showed(self, clock: Stretch, seconds: float, line: int = 0) -> Moment:
        """Record a Unix time that a line quotes from a clock, and return it as a reading."""
        clock.low, clock.high = min(clock.low, seconds), max(clock.high, seconds)
        return Moment(clock, seconds, 0.0, line)

    def same(self, first: Moment, then: Moment) -> None:
        """Record two readings of one clock at the same instant."""
        streams = first.stretch.stream, then.stretch.stream
        pairs = self.beside.get(streams)
        if pairs is None:
            pairs = self.beside[streams] = Sampled(MOST_BESIDE)
        pairs.add((first, then))

    def begun(self, thing: Thing, rank: int, at: Moment, late: float = 0.0) -> None:
        """Record the cause (`rank` 0) or an effect (1) of an event. Only a stream's first report counts.

        An effect never precedes its cause and rarely follows it by more than `max_delay_s`.
        """
        self._begun.add(thing, Sighting(at, rank, late))

    def happened(self, thing: Thing, at: Moment, within: float) -> None:
        """Record an event that all sources log within `within_s`. Sources that repeat it are ignored."""
        self._happened.add(thing, Sighting(at, 0, within))

    def stands(self, text: str, at: Moment, lines: Lines) -> None:
        """Index a line. If another stream has it too, record both readings as simultaneous."""
        if at.seconds % QUARTER_S < lines.window and (other := lines.other(text, at)) is not None:
            self.same(other, at)

    def differs(
        self, at: Moment, clock: Stretch, least: float, most: float, why: str, *, lag: bool = False
    ) -> None:
        """Record that `clock` was `min_s` to `max_s` ahead of a reading."""
        self.differences.add(Difference(at, clock, least, most, lag, why))

    def stepped(self, at: Moment, by: float) -> None:
        """Record a clock step near a reading."""
        if len(self.steps) < MOST_MEASURED:
            self.steps.append((at, by))

    def links(self) -> Iterator[Link]:
        """Yield links between sightings of the same event."""
        for event, sightings in self._begun.shared():
            causes = [sighting for sighting in sightings if not sighting.rank]
            if causes:
                for sighting in sightings:
                    if sighting.rank:
                        yield Link(causes[0].at, sighting.at, 0.0, sighting.within, 3, True, str(event[0]))
            else:
                yield from _together(
                    str(event[0]), [sighting for sighting in sightings if sighting.within <= SOON_S]
                )
        for event, sightings in self._happened.shared():
            yield from _together(str(event[0]), [sighting for sighting in sightings if not sighting.again])


def _together(what: str, found: list[Sighting]) -> Iterator[Link]:
    for sighting in found[1:]:
        yield Link(found[0].at, sighting.at, -sighting.within, sighting.within, 1, False, what)
