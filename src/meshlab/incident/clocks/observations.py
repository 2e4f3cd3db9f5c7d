"""Store the observations that relate one machine's clock to another's, in bounded memory.

A reading is one timestamp in a log, and a sighting is one log's report of an event. Sightings of the same event
in two logs become a link, which limits how far apart the two clocks can be.
"""

import zlib
from collections.abc import Iterator
from typing import Any, NamedTuple

from meshlab.incident.clocks.records import Interval
from meshlab.incident.clocks.streams import TimestampSection, TimestampStream
from meshlab.incident.clocks.zones import QUARTER_HOUR_S

UTC = "UTC"
"""The name of the reference clock, as served by NTP."""
MAX_EVENTS = 40_000
"""Events retained for matching across sources. Above this, all sources keep the same subset."""
MAX_INDEXED_LINES = 5_000
MAX_LOOKUPS = 10_000
PREFIX_LENGTH = 48
"""Lines are matched by prefix because one copy may be truncated."""
MAX_SIMULTANEOUS_DELAY_S = 60.0
"""Two reports of an effect are not treated as simultaneous if it can be delayed by more than this."""
MAX_MEASUREMENTS = 4_000
MAX_SIMULTANEOUS_PAIRS = 32
MAX_SIGHTINGS = 16
HEURISTIC = 1
PROOF = 3
"""The weights of observations. Causality and measurements are proofs."""

SharedEventKey = tuple[Any, ...]
"""An event's description, followed by values that distinguish it from similar events."""


class ClockReading(NamedTuple):
    """A timestamp as written, with its location. The clock read `seconds` to `seconds + resolution`."""

    section: TimestampSection
    seconds: float
    resolution: float = 0.0
    line: int = 0

    @property
    def location(self) -> str:
        """The source and line, or the clock's name if the reading has no line."""
        return (
            f"{self.section.stream.source}:{self.line}" if self.line else f"the clock of {self.section.name}"
        )


class ReadingLink(NamedTuple):
    """A constraint that `min_s` to `max_s` seconds passed between two readings.

    With `lag`, the link is a cause and its effect: `min_s` is a hard bound and `max_s` only the usual limit.
    Otherwise both bounds are equally strong. `weight` is `HEURISTIC` or `PROOF`.
    """

    first: ClockReading
    second: ClockReading
    min_s: float
    max_s: float
    weight: int
    lag: bool
    reason: str


class ClockDifference(NamedTuple):
    """At reading `at`, `clock` was `min_s` to `max_s` ahead. With `lag`, `max_s` is only the usual limit."""

    at: ClockReading
    clock: TimestampSection
    min_s: float
    max_s: float
    lag: bool
    reason: str


class DownsampledList[T]:
    """A list that halves its contents and sampling rate whenever it exceeds `capacity`."""

    def __init__(self, capacity: int) -> None:
        self.items: list[T] = []
        self._capacity = capacity
        self._stride = 1
        self._count = 0

    def add(self, item: T) -> None:
        if self._count % self._stride == 0:
            self.items.append(item)
            if len(self.items) > self._capacity:
                self.items = self.items[::2]
                self._stride *= 2
        self._count += 1


class EventSighting(NamedTuple):
    """One source's report of an event, or of an effect of it.

    `within_s` is the usual maximum delay between reports. `repeated` means that the same stream reported the
    event again, more than `within_s` apart.
    """

    at: ClockReading
    is_effect: bool
    within_s: float
    repeated: bool = False


class SightingIndex:
    """Sightings by event. Above `MAX_EVENTS`, events are sampled by a hash of their key."""

    def __init__(self) -> None:
        self._sightings: dict[SharedEventKey, list[EventSighting]] = {}
        self._stride = 1

    def add(self, event: SharedEventKey, sighting: EventSighting) -> None:
        existing = self._sightings.get(event)
        if existing is None:
            if self._stride > 1 and _hash_event(event) % self._stride:
                return
            self._sightings[event] = [sighting]
            if len(self._sightings) > MAX_EVENTS:
                self._stride *= 2
                self._sightings = {
                    key: sightings
                    for key, sightings in self._sightings.items()
                    if _hash_event(key) % self._stride == 0
                }
            return
        stream = sighting.at.section.stream
        for index, known in enumerate(existing):
            if known.at.section.stream is stream and known.is_effect == sighting.is_effect:
                if not known.repeated and abs(known.at.seconds - sighting.at.seconds) > sighting.within_s:
                    existing[index] = known._replace(repeated=True)
                return
        if len(existing) < MAX_SIGHTINGS:
            existing.append(sighting)

    def iter_shared(self) -> Iterator[tuple[SharedEventKey, list[EventSighting]]]:
        """Yield the events with more than one sighting."""
        return ((event, sightings) for event, sightings in self._sightings.items() if len(sightings) > 1)


class DuplicateLineIndex:
    """An index of line prefixes that finds the same line in two streams.

    When the index is full or logs are repetitive, only lines in the first `window` seconds of each quarter hour
    are kept. Zones differ by whole quarter hours, so both copies of a line fall in the window.
    """

    def __init__(self) -> None:
        self.window = QUARTER_HOUR_S
        # The reading of each line prefix, or None if one stream repeats the line.
        self._lines: dict[str, ClockReading | None] = {}
        self._lookups = 0

    def add_and_match(self, text: str, reading: ClockReading) -> ClockReading | None:
        """Index a line and return its reading in another stream, if any. Lines repeated in a stream never match."""
        self._lookups += 1
        if self._lookups > MAX_LOOKUPS:
            self._narrow(8)  # repetitive lines must each be parsed again but rarely match
            self._lookups = MAX_LOOKUPS * 4 // 5  # narrow again sooner if that continues
        prefix = text[:PREFIX_LENGTH]
        known = self._lines.get(prefix, reading)
        if known is reading:
            self._lines[prefix] = reading
            if len(self._lines) > MAX_INDEXED_LINES:
                self._narrow(2)
            return None
        if known is not None and known.section.stream is reading.section.stream:
            self._lines[prefix] = None
            return None
        return known

    def _narrow(self, factor: int) -> None:
        self.window /= factor
        self._lookups = 0
        self._lines = {
            prefix: reading
            for prefix, reading in self._lines.items()
            if reading is not None and reading.seconds % QUARTER_HOUR_S < self.window
        }


def _hash_event(event: SharedEventKey) -> int:
    return zlib.crc32(repr(event).encode("utf-8", "replace"))


class ClockObservations:
    """The output of the constraint extractors. Its size is bounded regardless of log length."""

    def __init__(self) -> None:
        self.members: dict[str, TimestampStream] = {}
        """The stream written by each Raft member, by member ID."""
        self.steps: list[tuple[ClockReading, float]] = []
        """Logged clock steps and their sizes in seconds."""
        self.simultaneous: dict[
            tuple[TimestampStream, TimestampStream], DownsampledList[tuple[ClockReading, ClockReading]]
        ] = {}
        """Pairs of readings that one clock wrote for the same instant in two streams."""
        self.clocks: dict[tuple[str, str], TimestampSection] = {}
        """Clocks mentioned in log messages, by machine and source."""
        self.differences: DownsampledList[ClockDifference] = DownsampledList(MAX_MEASUREMENTS)
        self._causal_events = SightingIndex()
        self._concurrent_events = SightingIndex()
        self.classified_lines = DuplicateLineIndex()
        self.unclassified_lines = DuplicateLineIndex()

    def get_clock(self, machine: str, source: str = "") -> TimestampSection:
        """Return the section for a machine's times quoted in a source. Without a machine, use the source's clock."""
        section = self.clocks.get((machine, source))
        if section is None:
            stream = TimestampStream(source, machine, set())
            section = self.clocks[machine, source] = TimestampSection(stream, machine or source)
            stream.sections.append(section)
        return section

    def get_writer_clock(self, reading: ClockReading) -> TimestampSection:
        """Return the section for times that a line quotes from its writer's own clock."""
        return self.get_clock(reading.section.stream.machine, reading.section.stream.source)

    def add_quoted_time(self, clock: TimestampSection, seconds: float, line: int = 0) -> ClockReading:
        """Record a Unix time that a line quotes from a clock, and return it as a reading."""
        clock.low, clock.high = min(clock.low, seconds), max(clock.high, seconds)
        return ClockReading(clock, seconds, 0.0, line)

    def add_simultaneous(self, first: ClockReading, second: ClockReading) -> None:
        """Record two readings of one clock at the same instant."""
        streams = first.section.stream, second.section.stream
        pairs = self.simultaneous.get(streams)
        if pairs is None:
            pairs = self.simultaneous[streams] = DownsampledList(MAX_SIMULTANEOUS_PAIRS)
        pairs.add((first, second))

    def add_cause(self, event: SharedEventKey, reading: ClockReading) -> None:
        """Record an event that other machines react to. Only a stream's first report counts."""
        self._causal_events.add(event, EventSighting(reading, is_effect=False, within_s=0.0))

    def add_effect(self, event: SharedEventKey, reading: ClockReading, max_delay_s: float) -> None:
        """Record a reaction, which never precedes its cause and rarely follows it by more than `max_delay_s`."""
        self._causal_events.add(event, EventSighting(reading, is_effect=True, within_s=max_delay_s))

    def add_concurrent_event(self, description: str, reading: ClockReading, within_s: float) -> None:
        """Record an event that all sources log within `within_s`. Sources that repeat it are ignored."""
        self._concurrent_events.add(
            (description,), EventSighting(reading, is_effect=False, within_s=within_s)
        )

    def add_line(self, text: str, reading: ClockReading, lines: DuplicateLineIndex) -> None:
        """Index a line. If another stream has it too, record both readings as simultaneous."""
        if (
            reading.seconds % QUARTER_HOUR_S < lines.window
            and (other := lines.add_and_match(text, reading)) is not None
        ):
            self.add_simultaneous(other, reading)

    def add_difference(
        self, reading: ClockReading, machine: str, ahead: Interval, reason: str, *, lag: bool = False
    ) -> None:
        """Record by how many seconds a machine's clock was ahead of a reading."""
        self.differences.add(ClockDifference(reading, self.get_clock(machine), *ahead, lag, reason))

    def add_step(self, reading: ClockReading, step_s: float) -> None:
        """Record a clock step near a reading."""
        if len(self.steps) < MAX_MEASUREMENTS:
            self.steps.append((reading, step_s))

    def build_links(self) -> Iterator[ReadingLink]:
        """Yield links between sightings of the same event."""
        for (description, *_), sightings in self._causal_events.iter_shared():
            cause = next((sighting for sighting in sightings if not sighting.is_effect), None)
            if cause is None:  # Its prompt effects still happened at about the same time.
                prompt = [effect for effect in sightings if effect.within_s <= MAX_SIMULTANEOUS_DELAY_S]
                yield from _link_concurrent(description, prompt)
                continue
            for effect in (sighting for sighting in sightings if sighting.is_effect):
                yield ReadingLink(
                    cause.at, effect.at, 0.0, effect.within_s, PROOF, lag=True, reason=description
                )
        for (description, *_), sightings in self._concurrent_events.iter_shared():
            yield from _link_concurrent(description, [one for one in sightings if not one.repeated])


def _link_concurrent(description: str, sightings: list[EventSighting]) -> Iterator[ReadingLink]:
    for sighting in sightings[1:]:
        yield ReadingLink(
            sightings[0].at, sighting.at, -sighting.within_s, sighting.within_s, HEURISTIC, False, description
        )
