"""Stamps in the order in which they were written: where a day, a year or a clock turns, whatever day or year it is."""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.incident.parse.timestamps import DAY_S, LEAP_YEAR, in_year

if TYPE_CHECKING:
    import numpy as np

OUT_OF_ORDER_S = 5.0
"""Lines of several writers stand that much out of order in one file."""
ONE_WRITER = {"etcd": 1.0}
"""The same for programs that stamp a line as they write it."""
ASIDE_S = 5.0
"""The largest difference between two timestamps of one line, apart from the time zone."""
SILENCE_S = 60.0
"""How long a log may have said nothing around a step of its clock."""
LEAP_S = 5.0
"""A silence that a step may hide in."""
HOUR_S = 3600.0
"""Summer time begins with an hour that is in no log."""
MOST_BACKS = 8
"""A file in which time runs back more often is no log in the order of time."""
MOST_SILENCES = 8
MOST_STRETCHES = 2_000
_MARCH = in_year(60 * DAY_S, LEAP_YEAR)
"""From here on a date of `LEAP_YEAR` is one day further on in other years."""


def dated(seconds: float, year: int) -> float:
    """Gives the instant of a stamp without a year, in that year or the nearest that calendars have."""
    return in_year(seconds, min(max(year, 1), 9999))


class Silence(NamedTuple):
    """Two stamps that follow on each other, far apart."""

    before: float
    after: float


@dataclass(eq=False, slots=True)
class Stretch:
    """Stamps of a stream that one and the same shift turns into what the clock read, in UTC.

    `back` counts how often time had run back before it, `turn` the midnights or New Years. `low` and `high` are the
    earliest and the latest stamp. `zone_s` is by how much its stamps are ahead of the clock's UTC: None until it is
    known; for stamps without a date the days are in it too.
    """

    stream: Stream = field(repr=False)
    name: str
    line: int = 0
    low: float = math.inf
    high: float = -math.inf
    back: int = 0
    turn: int = 0
    silences: list[Silence] = field(default_factory=list)
    shortest: float = -math.inf
    zone_s: float | None = None

    @property
    def shift(self) -> float:
        """What is added to a stamp for what its clock read, in UTC (as far as the zone is known)."""
        lacks = self.stream.lacks
        zone = self.zone_s or 0.0
        if lacks == "year":
            return dated(self.low, (self.stream.year or LEAP_YEAR) + self.turn) - self.low - zone
        return self.turn * DAY_S - zone if lacks == "date" else -zone

    def silent(self, before: float, after: float) -> None:
        """Keeps a silence, if it is among the longest."""
        if after - before < self.shortest:
            return
        self.silences.append(Silence(before, after))
        if len(self.silences) > MOST_SILENCES:
            self.silences.remove(min(self.silences, key=lambda one: one.after - one.before))
            self.shortest = min(one.after - one.before for one in self.silences)


@dataclass(eq=False, slots=True)
class Stream:
    """The stamps of one shape in one source, made by one machine's clock.

    `printed` tells that a host, a collector or a viewer put them before the lines of others: in its own zone, which
    may be any. `year` is the year of the first stretch, where the stamps have none. `aside` is how far apart the last
    stamps of a line were, its own and the one around it, and `asides` counts them.
    """

    source: str
    machine: str
    names: set[str]
    lacks: str = ""
    resolution: float = 0.0
    program: str = ""
    printed: bool = False
    year: int | None = None
    unordered: bool = False
    stretches: list[Stretch] = field(default_factory=list)
    now: Stretch = field(init=False, repr=False)
    last: float = math.inf
    end: float = -math.inf
    aside: float = 0.0
    asides: int = 0
    _before: Stretch | None = None

    def samples(self, apart: float) -> bool:
        """Count a line with two timestamps. Return True at powers of two, and when their difference changes."""
        self.asides += 1
        if self.asides & (self.asides - 1) and abs(apart - self.aside) <= ASIDE_S:
            return False
        self.aside = apart
        return True

    def read(self, seconds: float, line: int, lines: int = 1) -> Stretch:
        """Gives the stretch that a stamp is of. Stamps must come in the order of their lines.

        `line` and `lines` are the place of the record that has the stamp: documents need not be in the order of time.
        """
        if not self.stretches:
            return self._begin(seconds, line, 0, 0)
        now = self.now
        ahead = seconds - self.last
        if 0 <= ahead < LEAP_S and seconds < self.end:
            self.last = seconds
            return now
        slack = OUT_OF_ORDER_S if self.printed else ONE_WRITER.get(self.program, OUT_OF_ORDER_S)
        if -slack <= ahead < 0:
            return self._stray(seconds)
        before = self._before
        if before is not None and abs(seconds - before.high) <= slack:
            return before
        turned = self._turned(ahead)
        if turned:
            return self._begin(seconds, line, now.back, now.turn + turned)
        if ahead < 0:
            if lines > 1 or line <= now.line or now.back >= MOST_BACKS:
                self.unordered = True
                return self._stray(seconds)
            return self._begin(seconds, line, now.back + 1, now.turn)
        now.silent(self.last, seconds)
        if seconds >= self.end or (self.lacks and ahead >= HOUR_S):
            return self._begin(seconds, line, now.back, now.turn)
        self.last = seconds
        return now

    def read_many(self, seconds: np.ndarray, lines: np.ndarray) -> tuple[list[Stretch], list[int]]:
        """Gives what `read` does for each of many stamps, as stretches and how many in a row are of each."""
        ahead = seconds[1:] - seconds[:-1]
        odd = [*(((ahead < 0) | (ahead >= LEAP_S)).nonzero()[0] + 1).tolist(), len(seconds)]
        found = []
        counts = []
        place = 0
        while place < len(seconds):
            stretch = self.read(seconds.item(place), lines.item(place))
            end = place + 1
            usual = odd[bisect_right(odd, place)]
            if usual > end and stretch is self.now and self.last == seconds[place]:
                end += int(seconds[end:usual].searchsorted(self.end))
                self.last = seconds.item(end - 1)
            found.append(stretch)
            counts.append(end - place)
            place = end
        return found, counts

    def afresh(self) -> None:
        """Forgets the year and the zones that were found, so that they can be found again."""
        self.year = None
        for stretch in self.stretches:
            stretch.zone_s = None

    def close(self) -> None:
        """Says that nothing more will come for now: the stretch that is open has its last stamp."""
        if self.stretches:
            self.now.high = max(self.now.high, self.last)

    def _stray(self, seconds: float) -> Stretch:
        now = self.now
        if self.unordered:
            now.high = max(now.high, self.last)
            self.last = seconds
        now.low = min(now.low, seconds)
        return now

    def _turned(self, ahead: float) -> int:
        """Tells by how many days or years a stamp is further on than it looks."""
        if self.lacks == "year":
            return -1 if ahead > 183 * DAY_S else 1 if ahead < -183 * DAY_S else 0
        if self.lacks == "date":
            return -1 if ahead > DAY_S - HOUR_S else 1 if ahead < -HOUR_S else 0
        return 0

    def _begin(self, seconds: float, line: int, back: int, turn: int) -> Stretch:
        self.close()
        if len(self.stretches) >= MOST_STRETCHES:
            self.last = seconds
            return self.now
        name = f"{self.source}:{line}" if self.source in self.names else self.source
        while name in self.names:
            name += "'"
        self.names.add(name)
        self._before = self.stretches[-1] if self.stretches else None
        self.now = Stretch(self, name, line, seconds, seconds, back, turn)
        self.stretches.append(self.now)
        self.end = _MARCH if self.lacks == "year" and seconds < _MARCH else math.inf
        self.last = seconds
        return self.now
