"""Share a clock's offset between all logs of its machine, allowing for different time zones."""

import math
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.incident.clocks.corrected_time import UNBOUNDED
from meshlab.incident.clocks.dates import TimeBase
from meshlab.incident.clocks.records import ClockKey, Interval, StepWindow
from meshlab.incident.clocks.solver.reference_clocks import DEFAULT_CLOCK_ERROR_S
from meshlab.incident.clocks.zones import MAX_UTC_OFFSET_S, MIN_UTC_OFFSET_S, QUARTER_HOUR_S

_MAX_ZONE_CANDIDATES = 4


@dataclass(frozen=True)
class OffsetProfile:
    """A clock's offset over time (true time = reading + offset).

    `steps` are the windows in which the clock was stepped. `intervals` bounds the offset in each segment between them.
    """

    intervals: tuple[Interval, ...]
    steps: tuple[StepWindow, ...] = ()

    def shift(self, shift_s: float) -> OffsetProfile:
        """Return the profile for readings that are `shift_s` lower."""
        steps = tuple(StepWindow(step.before - shift_s, step.after - shift_s) for step in self.steps)
        return OffsetProfile(tuple(offset.shift(shift_s) for offset in self.intervals), steps)

    def widen(self, low: float, high: float) -> OffsetProfile:
        return OffsetProfile(tuple(Interval(a + low, b + high) for a, b in self.intervals), self.steps)

    def prepend(self, offset: Interval, step: StepWindow) -> OffsetProfile:
        """Return the profile with an earlier segment, which has this offset until `step`."""
        return OffsetProfile((offset, *self.intervals), (step, *self.steps))

    def append(self, step: StepWindow, offset: Interval) -> OffsetProfile:
        """Return the profile with a later segment, which has this offset from `step` on."""
        return OffsetProfile((*self.intervals, offset), (*self.steps, step))


SYNCHRONIZED = Interval(-DEFAULT_CLOCK_ERROR_S, DEFAULT_CLOCK_ERROR_S)
SYNCHRONIZED_PROFILE = OffsetProfile((SYNCHRONIZED,))
"""The default for a clock without constraints."""


def resolve_profile(time_base: TimeBase, profiles: Mapping[ClockKey, OffsetProfile]) -> OffsetProfile:
    """Return a stream's offset profile from its own constraints and those of its machine's other logs."""
    stream_profile = profiles.get(time_base.key)
    if time_base.unknown == "date" and stream_profile is None:
        return OffsetProfile((UNBOUNDED,))
    clock = profiles.get(ClockKey(time_base.clock)) or _infer_clock_profile(time_base.clock, profiles)
    if not time_base.zone_group:
        return clock
    if stream_profile is None:
        return clock.widen(-MAX_UTC_OFFSET_S, -MIN_UTC_OFFSET_S) if time_base.unknown else clock
    zones = _find_candidate_zones(stream_profile, clock)
    if len(zones) == 1 and len(stream_profile.intervals) == len(clock.intervals):
        return _intersect_profiles(stream_profile, clock.shift(zones[0]))
    return stream_profile


def _infer_clock_profile(name: str, profiles: Mapping[ClockKey, OffsetProfile]) -> OffsetProfile:
    """Infer a clock's profile from logs with assumed zones. An offset that matches no zone is clock skew."""
    for key, candidate in sorted(profiles.items()):
        if key.name == name:
            zones = _find_candidate_zones(candidate, SYNCHRONIZED_PROFILE)
            if len(zones) == 1:
                corrected = candidate.shift(-zones[0])
                return corrected if corrected.steps else _intersect_profiles(corrected, SYNCHRONIZED_PROFILE)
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
    """Intersect two profiles segment by segment, keeping the first profile's interval where they are disjoint."""
    intervals = []
    for offset, other_offset in zip(first.intervals, other.intervals, strict=True):
        overlap = Interval(max(offset.low, other_offset.low), min(offset.high, other_offset.high))
        intervals.append(overlap if overlap.low <= overlap.high else offset)
    return OffsetProfile(tuple(intervals), first.steps)
