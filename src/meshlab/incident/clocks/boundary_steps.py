"""Detect clock steps (sudden adjustments) before the first or after the last event shared with other clocks.

Only the clock's own logs show these steps. If a log jumps by exactly the clock's known offset, the clock is
assumed to be correct on the other side of the jump. A cut is the time window that contains a step, and an era
is the period between two steps.
"""

from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.corrected_time import Interval
from meshlab.incident.clocks.readings import ClockHistory
from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.profiles import SYNCHRONIZED_PROFILE, OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import SKEW_THRESHOLD_S, ClockKey, Era
from meshlab.incident.clocks.solver.steps import Cuts, StepWindow, find_linked_eras
from meshlab.incident.clocks.streams import MAX_STEP_IDLE_S


def add_boundary_steps(
    key: ClockKey,
    clock_profile: OffsetProfile,
    readings: ClockHistory,
    constraints: Sequence[ClockAgreement],
    cuts: Cuts,
    era_offsets: Mapping[Era, Interval],
) -> OffsetProfile:
    """Add steps from and to the correct time to a profile, where no constraint contradicts them."""
    skewed_spans = [
        span for constraint in constraints for span in _find_skewed_spans(constraint, key, cuts, era_offsets)
    ]
    if not skewed_spans:
        return clock_profile
    skew_start = min(start for start, _ in skewed_spans)
    skew_end = max(end for _, end in skewed_spans)
    initial_offset = _compute_midpoint(clock_profile.intervals[0])
    final_offset = _compute_midpoint(clock_profile.intervals[-1])
    leading_steps = (
        [StepWindow(*jump) for jump in readings.find_matching_jumps(-initial_offset) if jump[1] <= skew_start]
        if abs(initial_offset) > SKEW_THRESHOLD_S
        else []
    )
    trailing_steps = (
        [StepWindow(*jump) for jump in readings.find_matching_jumps(final_offset) if jump[0] >= skew_end]
        if abs(final_offset) > SKEW_THRESHOLD_S
        else []
    )
    leading_steps = [
        cut for cut in leading_steps if not clock_profile.cuts or cut.after <= clock_profile.cuts[0].before
    ][-1:]
    trailing_steps = [
        cut for cut in trailing_steps if not clock_profile.cuts or cut.before >= clock_profile.cuts[-1].after
    ][:1]
    leading_offset = _estimate_offset_across(clock_profile.intervals[0], -initial_offset)
    trailing_offset = _estimate_offset_across(clock_profile.intervals[-1], final_offset)
    intervals = (
        (leading_offset,) * len(leading_steps)
        + clock_profile.intervals
        + (trailing_offset,) * len(trailing_steps)
    )
    return OffsetProfile(intervals, (*leading_steps, *clock_profile.cuts, *trailing_steps))


def _estimate_offset_across(offset: Interval, step: float) -> Interval:
    """Return the offset on the other side of a step. A short step forward may be just a pause in the log."""
    low, high = SYNCHRONIZED_PROFILE.intervals[0]
    return (min(low, offset[0]), max(high, offset[1])) if 0 < step <= MAX_STEP_IDLE_S else (low, high)


def _find_skewed_spans(
    constraint: ClockAgreement, key: ClockKey, cuts: Cuts, era_offsets: Mapping[Era, Interval]
) -> list[Interval]:
    """Return the constraint's span if a correct clock would violate it by more than an ordinary delay."""
    era, other_era = find_linked_eras(constraint, cuts)
    if (
        key == constraint.clock
        and constraint.compute_cost(_compute_midpoint(era_offsets.get(other_era, (0.0, 0.0)))) >= 1
    ):
        return [constraint.span]
    if (
        key == constraint.other
        and constraint.compute_cost(-_compute_midpoint(era_offsets.get(era, (0.0, 0.0)))) >= 1
    ):
        return [constraint.other_span]
    return []


def _compute_midpoint(interval: Interval) -> float:
    return (interval[0] + interval[1]) / 2
