"""Find the steps with which a clock became wrong, or was corrected, when no other log was watching.

The solver sees a step only between two events that the clock shares with others. Suppose that elections from 10:00 to
10:20 show a node to be 5 minutes behind. The solver then applies that offset to the node's whole log. But if the log
jumps back by 5 minutes at 09:40, the clock was probably correct until then. If it jumps forward by 5 minutes at 10:30,
NTP probably corrected it. Each such jump becomes a step, with a synchronized clock on its far side.
"""

from collections.abc import Mapping, Sequence
from functools import reduce

from meshlab.incident.clocks.observations import HEURISTIC
from meshlab.incident.clocks.readings import ClockHistory
from meshlab.incident.clocks.records import ClockKey, ClockSegment, Interval, StepWindow
from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.profiles import SYNCHRONIZED, OffsetProfile
from meshlab.incident.clocks.solver.reference_clocks import SKEW_THRESHOLD_S
from meshlab.incident.clocks.solver.steps import StepsByClock, find_linked_segments
from meshlab.incident.clocks.streams import MAX_STEP_IDLE_S


def add_boundary_steps(profile: OffsetProfile, history: ClockHistory, skewed: Interval) -> OffsetProfile:
    """Return a profile with the step from the correct time and the step back to it, if the clock's logs show them.

    `skewed` is the period in which other clocks prove that this one was wrong; see `find_skewed_period`.
    """
    first_offset, last_offset = profile.intervals[0], profile.intervals[-1]
    # A new step must lie outside that period, and outside the steps that the solver found.
    start = min(skewed.low, profile.steps[0].before) if profile.steps else skewed.low
    end = max(skewed.high, profile.steps[-1].after) if profile.steps else skewed.high

    step_s = -first_offset.midpoint
    if jumps := [jump for jump in _find_jumps(history, step_s) if jump.after <= start]:
        profile = profile.prepend(_estimate_offset_across(first_offset, step_s), jumps[-1])

    step_s = last_offset.midpoint
    if jumps := [jump for jump in _find_jumps(history, step_s) if jump.before >= end]:
        profile = profile.append(jumps[0], _estimate_offset_across(last_offset, step_s))
    return profile


def _find_jumps(history: ClockHistory, step_s: float) -> list[StepWindow]:
    return history.find_matching_jumps(step_s) if abs(step_s) > SKEW_THRESHOLD_S else []


def _estimate_offset_across(offset: Interval, step_s: float) -> Interval:
    """Return the offset on the other side of a step. A short step forward may be just a pause in the log."""
    return SYNCHRONIZED.cover(offset) if 0 < step_s <= MAX_STEP_IDLE_S else SYNCHRONIZED


def find_skewed_period(
    key: ClockKey,
    agreements: Sequence[ClockAgreement],
    steps: StepsByClock,
    offsets: Mapping[ClockSegment, Interval],
) -> Interval | None:
    """Return the first and last position at which a correct clock would contradict the others, or None."""

    def get_offset(segment: ClockSegment) -> float:
        return offsets[segment].midpoint if segment in offsets else 0.0

    spans = []
    for agreement in agreements:
        segment, other_segment = find_linked_segments(agreement, steps)
        # The argument is the difference between the two offsets, with 0 in place of this clock's.
        if key == agreement.clock and agreement.compute_cost(get_offset(other_segment)) >= HEURISTIC:
            spans.append(agreement.span)
        elif key == agreement.other and agreement.compute_cost(-get_offset(segment)) >= HEURISTIC:
            spans.append(agreement.other_span)
    return reduce(Interval.cover, spans) if spans else None
