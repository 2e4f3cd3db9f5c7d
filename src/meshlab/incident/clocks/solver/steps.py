"""Find the relative clock offsets and the fewest clock steps that best satisfy the agreements.

A placement is a candidate solution: the windows of the steps, and a relative offset for each segment between them.
The search starts without steps, and adds the step that lowers the cost most until none does.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.observations import HEURISTIC
from meshlab.incident.clocks.records import ClockKey, ClockSegment, StepWindow
from meshlab.incident.clocks.solver.agreements import SLACK_S, ClockAgreement
from meshlab.incident.clocks.solver.reference_clocks import TRUE_TIME, rank_reference_offsets
from meshlab.incident.clocks.zones import round_to_quarter_hour

STEP_COST = 1.5
"""A step must explain more than one late line, or at least one violated hard bound."""
SKEW_COST = 0.3
"""The weight of the skew penalty, small enough to only break ties."""
COST_TOLERANCE = 0.6
"""Placements whose costs differ by less are equally plausible."""
MAX_CANDIDATE_OFFSETS = 16
MAX_STEPS = 8
"""The limit on inferred steps across all clocks."""


StepsByClock = Mapping[ClockKey, tuple[StepWindow, ...]]


@dataclass(frozen=True)
class ClockPlacement:
    """A candidate solution: steps, relative offsets in each connected group, violations and total cost."""

    steps: StepsByClock
    groups: tuple[dict[ClockSegment, float], ...]
    violations: tuple[tuple[ClockAgreement, float], ...]
    cost: float


class _Estimate(NamedTuple):
    """The offset of `other` minus that of `segment`."""

    segment: ClockSegment
    other: ClockSegment
    offset: float


class _Heuristic(NamedTuple):
    """An estimate that rests on a single heuristic observation."""

    max_delay_s: float
    estimate: _Estimate
    reason: str


def find_segment(key: ClockKey, position: float, steps: StepsByClock) -> ClockSegment:
    """Return the segment that contains a position."""
    return ClockSegment(key, bisect_right(steps.get(key, ()), position, key=lambda step: step.after))


def find_linked_segments(agreement: ClockAgreement, steps: StepsByClock) -> tuple[ClockSegment, ClockSegment]:
    """Return the two segments that an agreement relates."""
    segment = find_segment(agreement.clock, agreement.span.low, steps)
    return segment, find_segment(agreement.other, agreement.other_span.low, steps)


def place_clocks(agreements: Sequence[ClockAgreement], steps: StepsByClock) -> ClockPlacement:
    """Assign relative offsets for a fixed set of steps, joining the best-supported pairs first."""
    pairs: dict[tuple[ClockSegment, ClockSegment], list[ClockAgreement]] = defaultdict(list)
    for agreement in agreements:
        pairs[find_linked_segments(agreement, steps)].append(agreement)

    lowest_costs = {}
    ranked_estimates = []
    heuristics = []
    for (segment, other), shared in pairs.items():
        if segment == other:
            continue
        lowest_costs[segment, other], offset = _fit_offset(shared)
        estimate = _Estimate(segment, other, offset)
        weight = sum(agreement.weight for agreement in shared) - lowest_costs[segment, other]
        if weight > HEURISTIC or abs(offset) <= SLACK_S or _could_be_zone(estimate):
            is_unbounded = not any(agreement.is_bounded for agreement in shared)
            ranked_estimates.append((is_unbounded, -weight, estimate))
        elif weight == HEURISTIC:
            lag_s = min(shared[0].low.lag, shared[0].high.lag)
            heuristics.append(
                _Heuristic(lag_s if lag_s < math.inf else 0.0, estimate, shared[0].first_link.reason)
            )

    group_of: dict[ClockSegment, dict[ClockSegment, float]] = {}
    for _, _, estimate in sorted(ranked_estimates):
        _merge_groups(group_of, estimate)
    for estimate in list(_find_corroborated_offsets(group_of, heuristics)):
        _merge_groups(group_of, estimate)

    violations = []
    total_cost = sum(map(len, steps.values())) * STEP_COST
    for (segment, other), shared in pairs.items():
        group = group_of.get(segment, {segment: 0.0})
        if other not in group:
            total_cost += lowest_costs[segment, other]
            continue
        costs = [(agreement, agreement.compute_cost(group[other] - group[segment])) for agreement in shared]
        violations += [(agreement, cost) for agreement, cost in costs if cost]
        total_cost += sum(cost for _, cost in costs)
    groups = tuple({id(members): members for members in group_of.values()}.values())
    total_cost += SKEW_COST * sum(rank_reference_offsets(members)[0].penalty for members in groups)
    return ClockPlacement(steps, groups, tuple(violations), total_cost)


def _fit_offset(agreements: Sequence[ClockAgreement]) -> tuple[float, float]:
    """Return the lowest cost and its offset, trying the estimates of the agreements with the most occasions."""
    strongest = sorted(agreements, key=lambda one: (-one.low.occasions - one.high.occasions, one.span))
    guesses = {agreement.estimate for agreement in strongest[:MAX_CANDIDATE_OFFSETS]}
    cost, _, offset = min(
        (sum(one.compute_cost(guess) for one in agreements), abs(guess), guess) for guess in guesses
    )
    return cost, offset


def _merge_groups(group_of: dict[ClockSegment, dict[ClockSegment, float]], estimate: _Estimate) -> None:
    """Merge the groups of two segments so that their offsets differ as estimated."""
    segment, other, offset = estimate
    group = group_of.setdefault(segment, {segment: 0.0})
    other_group = group_of.setdefault(other, {other: 0.0})
    if group is not other_group:
        shift = group[segment] + offset - other_group[other]
        for member, member_offset in other_group.items():
            group[member] = member_offset + shift
            group_of[member] = group


def _find_corroborated_offsets(
    group_of: Mapping[ClockSegment, Mapping[ClockSegment, float]], heuristics: Iterable[_Heuristic]
) -> Iterator[_Estimate]:
    """Yield the tighter estimate of each two different heuristics that agree. One alone may be a coincidence."""
    seen: dict[tuple[ClockSegment, ClockSegment], list[tuple[float, _Heuristic]]] = defaultdict(list)
    for heuristic in sorted(heuristics):
        segment, other, offset = heuristic.estimate
        group = group_of.get(segment, {segment: 0.0})
        other_group = group_of.get(other, {other: 0.0})
        # To compare heuristics on different members, express each between the first members of the two groups.
        first, other_first = min(group), min(other_group)
        shift = offset + group[segment] - group[first] - other_group[other] + other_group[other_first]
        if first > other_first:
            first, other_first, shift = other_first, first, -shift
        for known_shift, known in seen[first, other_first]:
            if (
                abs(shift - known_shift) <= heuristic.max_delay_s + SLACK_S
                and known.reason != heuristic.reason
            ):
                yield known.estimate
        seen[first, other_first].append((shift, heuristic))


def _could_be_zone(estimate: _Estimate) -> bool:
    """Return whether a time zone could explain an offset. One heuristic suffices for a zone, but not for skew."""
    has_assumed_zone = bool(estimate.segment.clock.zone_group or estimate.other.clock.zone_group)
    return has_assumed_zone and abs(estimate.offset - round_to_quarter_hour(estimate.offset)) <= SLACK_S


def find_best_placement(agreements: Sequence[ClockAgreement]) -> ClockPlacement:
    """Greedily add clock steps while they reduce the total cost."""
    best = place_clocks(agreements, {})
    while best.violations and sum(map(len, best.steps.values())) < MAX_STEPS:
        candidates = [place_clocks(agreements, steps) for steps in _propose_steps(agreements, best)]
        better = min(candidates, key=lambda candidate: candidate.cost, default=None)
        if better is None or better.cost >= best.cost:
            break
        best = better
    return _widen_steps(agreements, best) if best.steps else best


def _propose_steps(agreements: Sequence[ClockAgreement], placement: ClockPlacement) -> Iterator[StepsByClock]:
    """Yield the current steps plus one step, on a clock with a violation or on one linked to it."""
    clocks = {key for agreement, _ in placement.violations for key in (agreement.clock, agreement.other)}
    neighbors = {
        key
        for agreement in agreements
        for key in (agreement.clock, agreement.other)
        if agreement.clock in clocks or agreement.other in clocks
    }
    for key in sorted(neighbors - {TRUE_TIME.clock}):
        for gap in _find_unconstrained_gaps(agreements, key):
            yield {**placement.steps, key: tuple(sorted({*placement.steps.get(key, ()), gap}))}


def _find_unconstrained_gaps(agreements: Sequence[ClockAgreement], key: ClockKey) -> list[StepWindow]:
    """Return the ranges of a clock's positions that lie between its agreements."""
    spans = [agreement.span for agreement in agreements if agreement.clock == key]
    spans += [agreement.other_span for agreement in agreements if agreement.other == key]
    gaps = []
    last = math.inf
    for start, end in sorted(spans):
        if start > last:
            gaps.append(StepWindow(last, start))
        last = end if last == math.inf else max(last, end)
    return gaps


def _widen_steps(agreements: Sequence[ClockAgreement], placement: ClockPlacement) -> ClockPlacement:
    """Extend the window of each step over neighboring gaps where the step fits about equally well."""
    for key, steps in placement.steps.items():
        gaps = _find_unconstrained_gaps(agreements, key)
        for number, step in enumerate(steps):
            for direction in (-1, 1):
                index = gaps.index(step) + direction if step in gaps else -1
                while 0 <= index < len(gaps):
                    trial_steps = {
                        **placement.steps,
                        key: (*steps[:number], gaps[index], *steps[number + 1 :]),
                    }
                    if place_clocks(agreements, trial_steps).cost > placement.cost + COST_TOLERANCE:
                        break
                    widened = list(placement.steps[key])
                    before, after = widened[number]
                    widened[number] = StepWindow(
                        min(before, gaps[index].before), max(after, gaps[index].after)
                    )
                    placement = replace(placement, steps={**placement.steps, key: tuple(widened)})
                    index += direction
    return placement
