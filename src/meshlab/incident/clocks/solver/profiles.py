"""One machine, one clock: what is known of a clock by one log holds for its others, but for their zones."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.solver.reference_clocks import RIGHT_S, Key
from meshlab.incident.clocks.solver.steps import Cut
from meshlab.incident.clocks.zones import EASTMOST_S, QUARTER_S, WESTMOST_S

_MOST_ZONES = 4


@dataclass(frozen=True)
class Profile:
    """By how much a clock is off (true time = reading + offset): one interval more than it was set times."""

    intervals: tuple[Interval, ...]
    cuts: tuple[Cut, ...] = ()

    def moved(self, by: float) -> Profile:
        """Gives the profile of readings that are `by` less than these."""
        cuts = tuple(Cut(cut.before - by, cut.after - by) for cut in self.cuts)
        return Profile(tuple((low + by, high + by) for low, high in self.intervals), cuts)

    def widened(self, low: float, high: float) -> Profile:
        return Profile(tuple((a + low, b + high) for a, b in self.intervals), self.cuts)


RIGHT = Profile(((-RIGHT_S, RIGHT_S),))
"""A clock of which nothing is known."""
NEVER = Profile(((-math.inf, math.inf),))


def profile(dial: TimeBase, linked: Mapping[Key, Profile]) -> Profile:
    """Gives how far off the stamps of a stream are, by its own links and by those of its machine's other logs."""
    own = linked.get((dial.clock, dial.apart))
    if dial.unknown == "date" and own is None:
        return NEVER
    clock = linked.get((dial.clock, 0)) or _clock(dial.clock, linked)
    if not dial.apart:
        return clock
    if own is None:
        return clock.widened(-EASTMOST_S, -WESTMOST_S) if dial.unknown else clock
    zones = _zones(own, clock)
    if len(zones) == 1:
        same = clock.moved(zones[0])
        return _both(own, same) if len(own.intervals) == len(same.intervals) else own
    return own


def _clock(name: str, linked: Mapping[Key, Profile]) -> Profile:
    """Gives how far off a clock is by logs whose zone is not sure: it is right but for a zone, or it is off."""
    for key, found in sorted(linked.items()):
        if key[0] == name:
            zones = _zones(found, RIGHT)
            if len(zones) == 1:
                return (
                    _both(found.moved(-zones[0]), RIGHT)
                    if len(found.intervals) == 1
                    else found.moved(-zones[0])
                )
            if not zones:
                return found
    return RIGHT


def _zones(stamps: Profile, clock: Profile) -> list[float]:
    """Gives the zones by which stamps may be off more than their clock; more than a few tell nothing."""
    (low, high), (clock_low, clock_high) = stamps.intervals[-1], clock.intervals[-1]
    first = math.ceil((low - clock_high) / QUARTER_S) if low > -math.inf else -10_000
    last = math.floor((high - clock_low) / QUARTER_S) if high < math.inf else 10_000
    return [number * QUARTER_S for number in range(first, min(last, first + _MOST_ZONES) + 1)]


def _both(one: Profile, other: Profile) -> Profile:
    """Gives what two profiles say together, where they do not exclude each other."""
    both = [(max(a, c), min(b, d)) for (a, b), (c, d) in zip(one.intervals, other.intervals, strict=True)]
    return Profile(
        tuple(new if new[0] <= new[1] else old for new, old in zip(both, one.intervals, strict=True)),
        one.cuts,
    )
