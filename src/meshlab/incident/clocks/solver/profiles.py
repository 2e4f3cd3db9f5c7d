"""Share a clock's offset between all logs of its machine, allowing for different time zones."""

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
    """A clock's offset over time (true time = reading + offset): one interval per era, separated by cuts."""

    intervals: tuple[Interval, ...]
    cuts: tuple[Cut, ...] = ()

    def moved(self, by: float) -> Profile:
        """Return the profile for readings that are `shift_s` lower."""
        cuts = tuple(Cut(cut.before - by, cut.after - by) for cut in self.cuts)
        return Profile(tuple((low + by, high + by) for low, high in self.intervals), cuts)

    def widened(self, low: float, high: float) -> Profile:
        return Profile(tuple((a + low, b + high) for a, b in self.intervals), self.cuts)


RIGHT = Profile(((-RIGHT_S, RIGHT_S),))
"""The default for a clock without constraints."""
NEVER = Profile(((-math.inf, math.inf),))


def profile(dial: TimeBase, linked: Mapping[Key, Profile]) -> Profile:
    """Return a stream's offset profile from its own constraints and those of its machine's other logs."""
    stream_profile = linked.get((dial.clock, dial.apart))
    if dial.unknown == "date" and stream_profile is None:
        return NEVER
    clock = linked.get((dial.clock, 0)) or _clock(dial.clock, linked)
    if not dial.apart:
        return clock
    if stream_profile is None:
        return clock.widened(-EASTMOST_S, -WESTMOST_S) if dial.unknown else clock
    zones = _zones(stream_profile, clock)
    if len(zones) == 1:
        shifted = clock.moved(zones[0])
        return (
            _both(stream_profile, shifted)
            if len(stream_profile.intervals) == len(shifted.intervals)
            else stream_profile
        )
    return stream_profile


def _clock(name: str, linked: Mapping[Key, Profile]) -> Profile:
    """Infer a clock's profile from logs with assumed zones. An offset that matches no zone is clock skew."""
    for key, candidate in sorted(linked.items()):
        if key[0] == name:
            zones = _zones(candidate, RIGHT)
            if len(zones) == 1:
                corrected = candidate.moved(-zones[0])
                return _both(corrected, RIGHT) if len(candidate.intervals) == 1 else corrected
            if not zones:
                return candidate
    return RIGHT


def _zones(stamps: Profile, clock: Profile) -> list[float]:
    """Return the first few zone offsets that could explain the difference between a stream and its clock."""
    (low, high), (clock_low, clock_high) = stamps.intervals[-1], clock.intervals[-1]
    first = math.ceil((low - clock_high) / QUARTER_S) if low > -math.inf else -10_000
    last = math.floor((high - clock_low) / QUARTER_S) if high < math.inf else 10_000
    return [number * QUARTER_S for number in range(first, min(last, first + _MOST_ZONES) + 1)]


def _both(one: Profile, other: Profile) -> Profile:
    """Intersect two profiles era by era, keeping the first profile's interval where they are disjoint."""
    overlaps = [(max(a, c), min(b, d)) for (a, b), (c, d) in zip(one.intervals, other.intervals, strict=True)]
    return Profile(
        tuple(new if new[0] <= new[1] else old for new, old in zip(overlaps, one.intervals, strict=True)),
        one.cuts,
    )
