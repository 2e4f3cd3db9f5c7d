"""Share a clock's offset between all logs of its machine, allowing for different time zones."""

import math
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.solver.reference_clocks import DEFAULT_CLOCK_ERROR_S, ClockKey
from meshlab.incident.clocks.solver.steps import StepWindow
from meshlab.incident.clocks.zones import MAX_UTC_OFFSET_S, MIN_UTC_OFFSET_S, QUARTER_HOUR_S

_MAX_ZONE_CANDIDATES = 4


@dataclass(frozen=True)
class OffsetProfile:
    """A clock's offset over time (true time = reading + offset).

    `cuts` are the windows in which the clock was stepped. `intervals` bounds the offset in each era between them.
    """

    intervals: tuple[Interval, ...]
    cuts: tuple[StepWindow, ...] = ()

    def shift(self, shift_s: float) -> OffsetProfile:
        """Return the profile for readings that are `shift_s` lower."""
        cuts = tuple(StepWindow(cut.before - shift_s, cut.after - shift_s) for cut in self.cuts)
        return OffsetProfile(tuple((low + shift_s, high + shift_s) for low, high in self.intervals), cuts)

    def widen(self, low: float, high: float) -> OffsetProfile:
        return OffsetProfile(tuple((a + low, b + high) for a, b in self.intervals), self.cuts)


SYNCHRONIZED_PROFILE = OffsetProfile(((-DEFAULT_CLOCK_ERROR_S, DEFAULT_CLOCK_ERROR_S),))
"""The default for a clock without constraints."""
UNBOUNDED_PROFILE = OffsetProfile(((-math.inf, math.inf),))


def resolve_profile(
    time_base: TimeBase, profiles_by_clock: Mapping[ClockKey, OffsetProfile]
) -> OffsetProfile:
    """Return a stream's offset profile from its own constraints and those of its machine's other logs."""
    stream_profile = profiles_by_clock.get((time_base.clock, time_base.zone_group))
    if time_base.unknown == "date" and stream_profile is None:
        return UNBOUNDED_PROFILE
    clock = profiles_by_clock.get((time_base.clock, 0)) or _infer_clock_profile(
        time_base.clock, profiles_by_clock
    )
    if not time_base.zone_group:
        return clock
    if stream_profile is None:
        return clock.widen(-MAX_UTC_OFFSET_S, -MIN_UTC_OFFSET_S) if time_base.unknown else clock
    zones = _find_candidate_zones(stream_profile, clock)
    if len(zones) == 1:
        shifted = clock.shift(zones[0])
        return (
            _intersect_profiles(stream_profile, shifted)
            if len(stream_profile.intervals) == len(shifted.intervals)
            else stream_profile
        )
    return stream_profile


def _infer_clock_profile(name: str, profiles_by_clock: Mapping[ClockKey, OffsetProfile]) -> OffsetProfile:
    """Infer a clock's profile from logs with assumed zones. An offset that matches no zone is clock skew."""
    for key, candidate in sorted(profiles_by_clock.items()):
        if key[0] == name:
            zones = _find_candidate_zones(candidate, SYNCHRONIZED_PROFILE)
            if len(zones) == 1:
                corrected = candidate.shift(-zones[0])
                return (
                    _intersect_profiles(corrected, SYNCHRONIZED_PROFILE)
                    if len(candidate.intervals) == 1
                    else corrected
                )
            if not zones:
                return candidate
    return SYNCHRONIZED_PROFILE


def _find_candidate_zones(stream_profile: OffsetProfile, clock: OffsetProfile) -> list[float]:
    """Return the first few zone offsets that could explain the difference between a stream and its clock."""
    (low, high), (clock_low, clock_high) = stream_profile.intervals[-1], clock.intervals[-1]
    # An infinite bound is replaced by 10,000 quarter hours.
    first = math.ceil((low - clock_high) / QUARTER_HOUR_S) if low > -math.inf else -10_000
    last = math.floor((high - clock_low) / QUARTER_HOUR_S) if high < math.inf else 10_000
    return [number * QUARTER_HOUR_S for number in range(first, min(last, first + _MAX_ZONE_CANDIDATES) + 1)]


def _intersect_profiles(first: OffsetProfile, other: OffsetProfile) -> OffsetProfile:
    """Intersect two profiles era by era, keeping the first profile's interval where they are disjoint."""
    overlaps = [
        (max(low, other_low), min(high, other_high))
        for (low, high), (other_low, other_high) in zip(first.intervals, other.intervals, strict=True)
    ]
    return OffsetProfile(
        tuple(new if new[0] <= new[1] else old for new, old in zip(overlaps, first.intervals, strict=True)),
        first.cuts,
    )
