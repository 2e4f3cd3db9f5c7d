"""What was seen where: the book in which witnesses note by what two clocks can be held against each other."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Any, Generic, NamedTuple, TypeVar

from meshlab.incident.clocks.streams import Stream, Stretch
from meshlab.incident.clocks.zones import QUARTER_S

UTC = "UTC"
"""The clock that is right by definition: NTP servers show it."""
MOST_THINGS = 40_000
"""Things that are kept until another source tells of them; of more, a part is kept: the same in all sources."""
MOST_LINES = 5_000
MOST_LOOKED_AT = 10_000
BEGINNING = 48
"""Characters by which a line is known again: its end may be cut."""
SOON_S = 60.0
"""Of what may come later than this, two sources that tell of it need not do so at about the same time."""
MOST_MEASURED = 4_000
MOST_BESIDE = 32
MOST_SOURCES = 16

Thing = tuple[Any, ...]
"""What was seen: first in words, then whatever tells it from others of the same name."""
T = TypeVar("T")


class Moment(NamedTuple):
    """A stamp as it was written, and where: its clock then showed from `seconds` to `seconds + resolution`."""

    stretch: Stretch
    seconds: float
    resolution: float = 0.0
    line: int = 0

    @property
    def place(self) -> str:
        """Where it can be read: source and line; for what a clock was said to show, whose clock."""
        return (
            f"{self.stretch.stream.source}:{self.line}" if self.line else f"the clock of {self.stretch.name}"
        )


class Link(NamedTuple):
    """What is known of the time from one moment to another: `least` to `most` seconds.

    In an order (`lag`) the lower end is a law, and the upper one a habit: what follows, as a rule follows soon.
    Else both ends count alike. A `weight` of 1 is a habit, 3 a law or a measurement.
    """

    first: Moment
    then: Moment
    least: float
    most: float
    weight: int
    lag: bool
    why: str


class Difference(NamedTuple):
    """At a moment, another clock showed `least` to `most` seconds more; where `lag`, most is a habit and no bound."""

    at: Moment
    clock: Stretch
    least: float
    most: float
    lag: bool
    why: str


class Sampled(Generic[T]):
    """A list that never grows beyond `most`: then it keeps every second of what comes, every fourth, and so on."""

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
    """A source tells of a thing, `rank` 0 for its cause and 1 for what comes of it; `again`: more than once."""

    at: Moment
    rank: int
    within: float
    again: bool = False


class Seen:
    """Who tells of what. Beyond `MOST_THINGS`, which of them are kept hangs on the thing alone."""

    def __init__(self) -> None:
        self._things: dict[Thing, list[Sighting]] = {}
        self._every = 1

    def add(self, thing: Thing, sighting: Sighting) -> None:
        found = self._things.get(thing)
        if found is None:
            if self._every > 1 and _number(thing) % self._every:
                return
            self._things[thing] = [sighting]
            if len(self._things) > MOST_THINGS:
                self._every *= 2
                self._things = {
                    one: sightings
                    for one, sightings in self._things.items()
                    if _number(one) % self._every == 0
                }
            return
        stream = sighting.at.stretch.stream
        for place, known in enumerate(found):
            if known.at.stretch.stream is stream and known.rank == sighting.rank:
                if not known.again and abs(known.at.seconds - sighting.at.seconds) > sighting.within:
                    found[place] = known._replace(again=True)
                return
        if len(found) < MOST_SOURCES:
            found.append(sighting)

    def shared(self) -> Iterator[tuple[Thing, list[Sighting]]]:
        """Gives what several sources tell of."""
        return ((thing, found) for thing, found in self._things.items() if len(found) > 1)


class Lines:
    """Where lines stand, by their beginnings: a line may stand in another file of the machine too.

    Beyond `MOST_LINES`, or where logs repeat themselves, only those of the first `window` seconds of each quarter of an
    hour are kept: whatever zone two stamps of a line are in, both are in the window.
    """

    def __init__(self) -> None:
        self.window = QUARTER_S
        self._lines: dict[str, Moment | None] = {}
        self._looked_at = 0

    def other(self, text: str, at: Moment) -> Moment | None:
        """Keeps a line; gives where another source has it. A line that a source has twice is of no use."""
        self._looked_at += 1
        if self._looked_at > MOST_LOOKED_AT:
            self._narrow(8)  # they repeat themselves: each is read again for this, and hardly one is of use
            self._looked_at = MOST_LOOKED_AT * 4 // 5  # and will hardly be in the next window
        begin = text[:BEGINNING]
        known = self._lines.get(begin, at)
        if known is at:
            self._lines[begin] = at
            if len(self._lines) > MOST_LINES:
                self._narrow(2)
            return None
        if known is not None and known.stretch.stream is at.stretch.stream:
            self._lines[begin] = None
            return None
        return known

    def _narrow(self, times: int) -> None:
        self.window /= times
        self._looked_at = 0
        self._lines = {
            one: where
            for one, where in self._lines.items()
            if where is not None and where.seconds % QUARTER_S < self.window
        }


def _number(thing: Thing) -> int:
    return zlib.crc32(repr(thing).encode("utf-8", "replace"))


class Ledger:
    """Notes of witnesses, in a bounded space however long the logs are."""

    def __init__(self) -> None:
        self.members: dict[str, Stream] = {}
        """What each raft member writes itself."""
        self.steps: list[tuple[Moment, float]] = []
        """When a clock was set, and by how many seconds."""
        self.beside: dict[tuple[Stream, Stream], Sampled[tuple[Moment, Moment]]] = {}
        """Stamps of one moment by one clock, in two streams."""
        self.clocks: dict[tuple[str, str], Stretch] = {}
        """The clocks that somebody says something of: whose, and in which source."""
        self.differences: Sampled[Difference] = Sampled(MOST_MEASURED)
        self._begun = Seen()
        self._happened = Seen()
        self.of_note = Lines()
        self.others = Lines()

    def clock(self, machine: str, source: str = "") -> Stretch:
        """Gives the clock of a machine, for what a source says that it showed; what is of no machine has its own."""
        stretch = self.clocks.get((machine, source))
        if stretch is None:
            stream = Stream(source, machine, set())
            stretch = self.clocks[machine, source] = Stretch(stream, machine or source)
            stream.stretches.append(stretch)
        return stretch

    def own(self, at: Moment) -> Stretch:
        """Gives the clock by which a line was stamped, for what the line itself says that it showed."""
        return self.clock(at.stretch.stream.machine, at.stretch.stream.source)

    def showed(self, clock: Stretch, seconds: float, line: int = 0) -> Moment:
        """Gives the moment at which a clock showed a Unix time, as a line says."""
        clock.low, clock.high = min(clock.low, seconds), max(clock.high, seconds)
        return Moment(clock, seconds, 0.0, line)

    def same(self, first: Moment, then: Moment) -> None:
        """Notes two stamps that one clock made of one moment."""
        streams = first.stretch.stream, then.stretch.stream
        found = self.beside.get(streams)
        if found is None:
            found = self.beside[streams] = Sampled(MOST_BESIDE)
        found.add((first, then))

    def begun(self, thing: Thing, rank: int, at: Moment, late: float = 0.0) -> None:
        """Notes what begins once and then goes on: of a source, the first line that tells of it counts.

        What came of it (`rank` 1) is not before its cause (0), and seldom more than `late` seconds after.
        """
        self._begun.add(thing, Sighting(at, rank, late))

    def happened(self, thing: Thing, at: Moment, within: float) -> None:
        """Notes what all tell of within so many seconds. A source that tells of it twice is of no use for it."""
        self._happened.add(thing, Sighting(at, 0, within))

    def stands(self, text: str, at: Moment, lines: Lines) -> None:
        """Notes where a line stands; if another source has it too, both stamps are of one moment."""
        if at.seconds % QUARTER_S < lines.window and (other := lines.other(text, at)) is not None:
            self.same(other, at)

    def differs(
        self, at: Moment, clock: Stretch, least: float, most: float, why: str, *, lag: bool = False
    ) -> None:
        """Notes that another clock showed `least` to `most` seconds more than the one of a moment did."""
        self.differences.add(Difference(at, clock, least, most, lag, why))

    def stepped(self, at: Moment, by: float) -> None:
        """Notes that a clock was set by so many seconds, about when it showed `at`."""
        if len(self.steps) < MOST_MEASURED:
            self.steps.append((at, by))

    def links(self) -> Iterator[Link]:
        """Gives all that two sources tell of alike."""
        for thing, found in self._begun.shared():
            causes = [one for one in found if not one.rank]
            if causes:
                for one in found:
                    if one.rank:
                        yield Link(causes[0].at, one.at, 0.0, one.within, 3, True, str(thing[0]))
            else:
                yield from _together(str(thing[0]), [one for one in found if one.within <= SOON_S])
        for thing, found in self._happened.shared():
            yield from _together(str(thing[0]), [one for one in found if not one.again])


def _together(what: str, found: list[Sighting]) -> Iterator[Link]:
    for one in found[1:]:
        yield Link(found[0].at, one.at, -one.within, one.within, 1, False, what)
