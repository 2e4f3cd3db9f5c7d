"""Widen clock offsets to cover steps that no other clock could confirm or rule out.

A step is considered possible in three cases:

- The log jumps backward.
- The log pauses and resumes only after the others end. Logs saved together should end together.
- The offset is so small that a step from or to the correct time would leave no trace.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.readings import FAR, NEAR_S, Readings
from meshlab.incident.clocks.solver.agreements import CLOSE_SLACK_S, Agreement
from meshlab.incident.clocks.solver.profiles import Profile
from meshlab.incident.clocks.solver.reference_clocks import RIGHT_S, Key
from meshlab.incident.clocks.solver.steps import Cut
from meshlab.incident.clocks.streams import LEAP_S, SILENCE_S

PARTNERS = 2
"""How many other logs must end during a gap. A single log may simply be truncated."""
_JUST_S = 1e-3


def with_its_doubts(
    key: Key, profiles: Mapping[Key, Profile], readings: Mapping[str, Readings], seen: Sequence[Agreement]
) -> tuple[Profile, str]:
    """Return a profile that allows for unconfirmed steps, and a warning if the log suggests one."""
    clock_profile = profiles[key]
    shared = [
        constraint
        for constraint in seen
        if constraint.sure
        and constraint.one != constraint.other
        and key in (constraint.one, constraint.other)
    ]
    if not shared:
        return clock_profile, ""
    spans = [constraint.span if constraint.one == key else constraint.other_span for constraint in shared]
    positions = [position for span in (*spans, *clock_profile.cuts) for position in span]
    first = min(positions)
    last = max(positions)
    clock_profile = _with_what_was_left_out(key, clock_profile, profiles, shared)
    if (
        not clock_profile.cuts
        and readings[key[0]].ran_back
        and (either := _or_right(clock_profile.intervals[0]))
    ):
        clock_profile = Profile((either,))
    if head := _or_right(clock_profile.intervals[0]):
        clock_profile = Profile(
            (head, *clock_profile.intervals), (Cut(first - _JUST_S, first), *clock_profile.cuts)
        )
    if tail := _or_right(clock_profile.intervals[-1]):
        clock_profile = Profile(
            (*clock_profile.intervals, tail), (*clock_profile.cuts, Cut(last, last + _JUST_S))
        )
    others = (other for other in profiles if other[0] != key[0] and not other[1])
    ends = [readings[other[0]].end % FAR + profiles[other].intervals[-1][1] for other in others]
    low, high = clock_profile.intervals[-1]
    for before, after in readings[key[0]].turns_after(last):
        paused_at = before % FAR + low
        resumed_at = after % FAR + low
        if resumed_at < paused_at:
            widened = (low, high + paused_at - resumed_at + SILENCE_S)
            reason = f"jumps back by {paused_at - resumed_at:.0f} s"
        elif len(ends) >= PARTNERS and all(paused_at - NEAR_S <= end < resumed_at for end in ends):
            widened = (low + paused_at - resumed_at, high)
            reason = f"resumes {resumed_at - max(ends):.0f} s after the other logs end"
        else:
            continue
        warning = (
            f"the log of {key[0]} {reason}: its clock may have been stepped, so later times are less certain"
        )
        return Profile(
            (*clock_profile.intervals, widened),
            (*clock_profile.cuts, Cut(max(before, last + _JUST_S), after)),
        ), warning
    return clock_profile, ""


def _with_what_was_left_out(
    key: Key, own: Profile, profiles: Mapping[Key, Profile], shared: Sequence[Agreement]
) -> Profile:
    """Widen a profile without steps to cover a small step that too few Raft votes support.

    A late vote counts as a delay unless the clock is already skewed. A vote before its request always implies skew.
    """
    if own.cuts:
        return own
    low, high = own.intervals[0]
    middle = sum(own.intervals[0]) / 2
    for constraint in shared:
        other = profiles.get(constraint.other if constraint.one == key else constraint.one)
        if other is None or other.cuts or constraint.slack > CLOSE_SLACK_S:
            continue
        sign = 1 if constraint.other == key else -1
        difference_s = sign * (middle - sum(other.intervals[0]) / 2)
        step_s = sign * (constraint.guess - difference_s)
        early = (
            not constraint.low.bound - constraint.slack
            <= difference_s
            <= constraint.high.bound + constraint.slack
        )
        if (
            constraint.cost(difference_s)
            and abs(step_s) <= LEAP_S + constraint.slack
            and (early or _or_right(own.intervals[0]))
        ):
            low = min(low, own.intervals[0][0] + step_s)
            high = max(high, own.intervals[0][1] + step_s)
    return Profile(((low, high),))


def _or_right(offset: Interval) -> Interval | None:
    """Extend an offset to include zero if a step of that size would be invisible. Otherwise return None."""
    low, high = offset
    if RIGHT_S < min(abs(low), abs(high)) <= LEAP_S and low * high > 0:
        return min(low, -RIGHT_S), max(high, RIGHT_S)
    return None
