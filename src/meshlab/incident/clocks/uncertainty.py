"""Widen clock offsets to cover steps that no other clock could confirm or rule out.

A step is considered possible in three cases:

- The log jumps backward.
- The log pauses and resumes only after the others end. Logs saved together should end together.
- The offset is so small that a step from or to the correct time would leave no trace.
"""

from collections.abc import Mapping, Sequence

from meshlab.base.units import humanize_duration
from meshlab.incident.clocks.readings import JUMP_TOLERANCE_S, ClockHistory, to_reading
from meshlab.incident.clocks.records import ClockKey, Interval, StepWindow
from meshlab.incident.clocks.solver.agreements import TIGHT_SLACK_S, ClockAgreement
from meshlab.incident.clocks.solver.profiles import SYNCHRONIZED, OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import DEFAULT_CLOCK_ERROR_S
from meshlab.incident.clocks.streams import MAX_STEP_IDLE_S, MIN_GAP_S

MIN_OTHER_LOGS = 2
"""How many other logs must end during a gap. A single log may simply be truncated."""
_EPSILON_S = 1e-3


def add_possible_steps(
    key: ClockKey,
    profiles: Mapping[ClockKey, OffsetProfile],
    histories: Mapping[str, ClockHistory],
    agreements: Sequence[ClockAgreement],
) -> tuple[OffsetProfile, str]:
    """Return a profile that allows for unconfirmed steps, and a warning if the log suggests one."""
    profile = profiles[key]
    shared_agreements = [
        one for one in agreements if one.involves(key) and one.is_bounded and one.clock != one.other
    ]
    if not shared_agreements:
        return profile, ""
    history = histories[key.name]
    spans = [agreement.get_span(key) for agreement in shared_agreements]
    positions = [position for span in (*spans, *profile.steps) for position in span]
    first_position = min(positions)
    last_position = max(positions)
    profile = _widen_for_small_steps(key, profile, profiles, shared_agreements)
    if not profile.steps and history.has_backward_jump and (offset := _widen_to_zero(profile.intervals[0])):
        profile = OffsetProfile((offset,))
    if offset := _widen_to_zero(profile.intervals[0]):
        profile = profile.prepend(offset, StepWindow(first_position - _EPSILON_S, first_position))
    if offset := _widen_to_zero(profile.intervals[-1]):
        profile = profile.append(StepWindow(last_position, last_position + _EPSILON_S), offset)

    other_log_ends = [
        to_reading(histories[other.name].end) + profiles[other].intervals[-1].high
        for other in profiles
        if other.name != key.name and not other.zone_group
    ]
    low, high = profile.intervals[-1]
    for before, after in history.find_jumps_after(last_position):
        paused_at = to_reading(before) + low
        resumed_at = to_reading(after) + low
        if resumed_at < paused_at:
            widened_offset = Interval(low, high + paused_at - resumed_at + MAX_STEP_IDLE_S)
            reason = f"jumps back by {humanize_duration(round(paused_at - resumed_at))}"
        elif len(other_log_ends) >= MIN_OTHER_LOGS and all(
            paused_at - JUMP_TOLERANCE_S <= end < resumed_at for end in other_log_ends
        ):
            widened_offset = Interval(low + paused_at - resumed_at, high)
            reason = f"resumes {humanize_duration(round(resumed_at - max(other_log_ends)))} after the other logs end"
        else:
            continue
        warning = f"the log of {key.name} {reason}: its clock may have been stepped, so later times are less certain"
        step = StepWindow(max(before, last_position + _EPSILON_S), after)
        return profile.append(step, widened_offset), warning
    return profile, ""


def _widen_for_small_steps(
    key: ClockKey,
    profile: OffsetProfile,
    profiles: Mapping[ClockKey, OffsetProfile],
    shared_agreements: Sequence[ClockAgreement],
) -> OffsetProfile:
    """Widen a profile without steps to cover a small step that too few Raft votes support.

    A late vote counts as a delay unless the clock is already skewed. A vote before its request always implies skew.
    """
    if profile.steps:
        return profile
    offset = widened = profile.intervals[0]
    for agreement in shared_agreements:
        other_profile = profiles.get(agreement.other if agreement.clock == key else agreement.clock)
        if other_profile is None or other_profile.steps or agreement.slack > TIGHT_SLACK_S:
            continue
        sign = 1 if agreement.other == key else -1
        difference_s = sign * (offset.midpoint - other_profile.intervals[0].midpoint)
        step_s = sign * (agreement.estimate - difference_s)
        low, high = agreement.low.bound - agreement.slack, agreement.high.bound + agreement.slack
        violates_causality = not low <= difference_s <= high
        is_small = abs(step_s) <= MIN_GAP_S + agreement.slack
        if (
            agreement.compute_cost(difference_s)
            and is_small
            and (violates_causality or _widen_to_zero(offset))
        ):
            widened = widened.cover(offset.shift(step_s))
    return OffsetProfile((widened,))


def _widen_to_zero(offset: Interval) -> Interval | None:
    """Extend an offset to include zero if a step of that size would be invisible. Otherwise return None."""
    low, high = offset
    if DEFAULT_CLOCK_ERROR_S < min(abs(low), abs(high)) <= MIN_GAP_S and low * high > 0:
        return offset.cover(SYNCHRONIZED)
    return None
