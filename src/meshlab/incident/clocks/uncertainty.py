"""Widen clock offsets to cover steps that no other clock could confirm or rule out.

A step is considered possible in three cases:

- The log jumps backward.
- The log pauses and resumes only after the others end. Logs saved together should end together.
- The offset is so small that a step from or to the correct time would leave no trace.
"""

from collections.abc import Mapping, Sequence

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.readings import BACKWARD_STEP_SPACING, JUMP_TOLERANCE_S, ClockHistory
from meshlab.incident.clocks.solver.agreements import TIGHT_SLACK_S, ClockAgreement
from meshlab.incident.clocks.solver.profiles import OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import DEFAULT_CLOCK_ERROR_S, ClockKey
from meshlab.incident.clocks.solver.steps import StepWindow
from meshlab.incident.clocks.streams import MAX_STEP_IDLE_S, MIN_GAP_S

MIN_OTHER_LOGS = 2
"""How many other logs must end during a gap. A single log may simply be truncated."""
_EPSILON_S = 1e-3


def add_possible_steps(
    key: ClockKey,
    profiles: Mapping[ClockKey, OffsetProfile],
    histories: Mapping[str, ClockHistory],
    constraints: Sequence[ClockAgreement],
) -> tuple[OffsetProfile, str]:
    """Return a profile that allows for unconfirmed steps, and a warning if the log suggests one."""
    clock_profile = profiles[key]
    shared_constraints = [
        constraint
        for constraint in constraints
        if constraint.is_bounded
        and constraint.clock != constraint.other
        and key in (constraint.clock, constraint.other)
    ]
    if not shared_constraints:
        return clock_profile, ""
    spans = [
        constraint.span if constraint.clock == key else constraint.other_span
        for constraint in shared_constraints
    ]
    positions = [position for span in (*spans, *clock_profile.cuts) for position in span]
    first_position = min(positions)
    last_position = max(positions)
    clock_profile = _widen_for_small_steps(key, clock_profile, profiles, shared_constraints)
    if (
        not clock_profile.cuts
        and histories[key[0]].has_backward_jump
        and (offset_with_zero := _widen_to_zero(clock_profile.intervals[0]))
    ):
        clock_profile = OffsetProfile((offset_with_zero,))
    if leading_offset := _widen_to_zero(clock_profile.intervals[0]):
        clock_profile = OffsetProfile(
            (leading_offset, *clock_profile.intervals),
            (StepWindow(first_position - _EPSILON_S, first_position), *clock_profile.cuts),
        )
    if trailing_offset := _widen_to_zero(clock_profile.intervals[-1]):
        clock_profile = OffsetProfile(
            (*clock_profile.intervals, trailing_offset),
            (*clock_profile.cuts, StepWindow(last_position, last_position + _EPSILON_S)),
        )
    # A key is (clock name, zone group). Skip this clock and those whose time zone was only assumed.
    other_clocks = (other for other in profiles if other[0] != key[0] and not other[1])
    other_log_ends = [
        histories[other[0]].end % BACKWARD_STEP_SPACING + profiles[other].intervals[-1][1]
        for other in other_clocks
    ]
    low, high = clock_profile.intervals[-1]
    for before, after in histories[key[0]].find_jumps_after(last_position):
        paused_at = before % BACKWARD_STEP_SPACING + low
        resumed_at = after % BACKWARD_STEP_SPACING + low
        if resumed_at < paused_at:
            widened_offset = (low, high + paused_at - resumed_at + MAX_STEP_IDLE_S)
            reason = f"jumps back by {humanize_duration(round(paused_at - resumed_at))}"
        elif len(other_log_ends) >= MIN_OTHER_LOGS and all(
            paused_at - JUMP_TOLERANCE_S <= end < resumed_at for end in other_log_ends
        ):
            widened_offset = (low + paused_at - resumed_at, high)
            reason = f"resumes {humanize_duration(round(resumed_at - max(other_log_ends)))} after the other logs end"
        else:
            continue
        warning = (
            f"the log of {key[0]} {reason}: its clock may have been stepped, so later times are less certain"
        )
        return OffsetProfile(
            (*clock_profile.intervals, widened_offset),
            (*clock_profile.cuts, StepWindow(max(before, last_position + _EPSILON_S), after)),
        ), warning
    return clock_profile, ""


def _widen_for_small_steps(
    key: ClockKey,
    clock_profile: OffsetProfile,
    profiles: Mapping[ClockKey, OffsetProfile],
    shared_constraints: Sequence[ClockAgreement],
) -> OffsetProfile:
    """Widen a profile without steps to cover a small step that too few Raft votes support.

    A late vote counts as a delay unless the clock is already skewed. A vote before its request always implies skew.
    """
    if clock_profile.cuts:
        return clock_profile
    low, high = clock_profile.intervals[0]
    middle = sum(clock_profile.intervals[0]) / 2
    for constraint in shared_constraints:
        other_profile = profiles.get(constraint.other if constraint.clock == key else constraint.clock)
        if other_profile is None or other_profile.cuts or constraint.slack > TIGHT_SLACK_S:
            continue
        sign = 1 if constraint.other == key else -1
        difference_s = sign * (middle - sum(other_profile.intervals[0]) / 2)
        step_s = sign * (constraint.estimate - difference_s)
        violates_causality = (
            not constraint.low.bound - constraint.slack
            <= difference_s
            <= constraint.high.bound + constraint.slack
        )
        if (
            constraint.compute_cost(difference_s)
            and abs(step_s) <= MIN_GAP_S + constraint.slack
            and (violates_causality or _widen_to_zero(clock_profile.intervals[0]))
        ):
            low = min(low, clock_profile.intervals[0][0] + step_s)
            high = max(high, clock_profile.intervals[0][1] + step_s)
    return OffsetProfile(((low, high),))


def _widen_to_zero(offset: Interval) -> Interval | None:
    """Extend an offset to include zero if a step of that size would be invisible. Otherwise return None."""
    low, high = offset
    if DEFAULT_CLOCK_ERROR_S < min(abs(low), abs(high)) <= MIN_GAP_S and low * high > 0:
        return min(low, -DEFAULT_CLOCK_ERROR_S), max(high, DEFAULT_CLOCK_ERROR_S)
    return None
