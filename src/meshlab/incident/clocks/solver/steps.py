"""Find the relative clock offsets and the fewest clock steps that best satisfy the constraints.

A step is a sudden adjustment of a clock, a cut is the window that contains it, and an era is the period between
two steps. A placement is a candidate solution: a set of cuts and a relative offset for each era.
"""

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from meshlab.incident.clocks.solver.agreements import SLACK_S, ClockAgreement
from meshlab.incident.clocks.solver.reference_clocks import TRUE_TIME, ClockKey, Era, rank_reference_offsets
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


class StepWindow(NamedTuple):
    """A cut: the two positions between which a clock was stepped."""

    before: float
    after: float


Cuts = Mapping[ClockKey, tuple[StepWindow, ...]]


@dataclass(frozen=True)
class ClockPlacement:
    """A candidate solution: steps, relative offsets in each connected group, violations and total cost."""

    cuts: Cuts
    groups: tuple[dict[Era, float], ...]
    violations: tuple[tuple[ClockAgreement, float], ...]
    cost: float


def find_era(key: ClockKey, position: float, cuts: Cuts) -> Era:
    """Return the era that contains a position."""
    return key, bisect_right(cuts.get(key, ()), position, key=lambda cut: cut.after)


def find_linked_eras(constraint: ClockAgreement, cuts: Cuts) -> tuple[Era, Era]:
    """Return the two eras that a constraint relates."""
    return find_era(constraint.clock, constraint.span[0], cuts), find_era(
        constraint.other, constraint.other_span[0], cuts
    )


def place_clocks(constraints: Sequence[ClockAgreement], cuts: Cuts) -> ClockPlacement:
    """Assign relative offsets for a fixed set of steps, joining the best-supported pairs first."""
    pairs: dict[tuple[Era, Era], list[ClockAgreement]] = defaultdict(list)
    for constraint in constraints:
        pairs[find_linked_eras(constraint, cuts)].append(constraint)
    best_fit_by_pair = {
        pair: min(
            (sum(constraint.compute_cost(guess) for constraint in pair_constraints), abs(guess), guess)
            for guess in _list_candidate_offsets(pair_constraints)
        )
        for pair, pair_constraints in pairs.items()
        if pair[0] != pair[1]
    }
    ranked_pairs = []
    heuristics = []
    for (era, other_era), (cost, _, offset) in best_fit_by_pair.items():
        pair_constraints = pairs[era, other_era]
        weight = (
            sum(
                max(side.weight * side.occasions for side in (constraint.low, constraint.high))
                for constraint in pair_constraints
            )
            - cost
        )
        if weight > 1 or abs(offset) <= SLACK_S or _could_be_zone(era, other_era, offset):
            ranked_pairs.append(
                (
                    not any(constraint.is_bounded for constraint in pair_constraints),
                    -weight,
                    era,
                    other_era,
                    offset,
                )
            )
        elif weight == 1:
            max_delay_s = min(pair_constraints[0].low.lag, pair_constraints[0].high.lag)
            heuristics.append(
                (
                    max_delay_s if max_delay_s < math.inf else 0.0,
                    era,
                    other_era,
                    offset,
                    pair_constraints[0].first_link.reason,
                )
            )
    group_by_era: dict[Era, dict[Era, float]] = {}
    for _, _, era, other_era, offset in sorted(ranked_pairs):
        _merge_groups(group_by_era, era, other_era, offset)
    for era, other_era, offset in list(_find_corroborated_offsets(group_by_era, heuristics)):
        _merge_groups(group_by_era, era, other_era, offset)
    violations = []
    total_cost = sum(map(len, cuts.values())) * STEP_COST
    for (era, other_era), pair_constraints in pairs.items():
        if era != other_era and (
            era not in group_by_era or group_by_era[era] is not group_by_era.get(other_era)
        ):
            total_cost += best_fit_by_pair[era, other_era][0]
            continue
        offset = group_by_era[other_era][other_era] - group_by_era[era][era] if era != other_era else 0.0
        costs = [(constraint, constraint.compute_cost(offset)) for constraint in pair_constraints]
        violations += [pair for pair in costs if pair[1]]
        total_cost += sum(cost for _, cost in costs)
    groups = tuple({id(members): members for members in group_by_era.values()}.values())
    total_cost += SKEW_COST * sum(rank_reference_offsets(members)[0][0] for members in groups)
    return ClockPlacement(cuts, groups, tuple(violations), total_cost)


def _list_candidate_offsets(constraints: Sequence[ClockAgreement]) -> set[float]:
    """Return the estimates of the constraints with the most occasions."""
    strongest = sorted(
        constraints,
        key=lambda constraint: (-constraint.low.occasions - constraint.high.occasions, constraint.span),
    )[:MAX_CANDIDATE_OFFSETS]
    return {constraint.estimate for constraint in strongest}


def _merge_groups(group_by_era: dict[Era, dict[Era, float]], era: Era, other_era: Era, offset: float) -> None:
    """Merge the groups of two eras so that their offsets differ by `offset`."""
    era_group = group_by_era.setdefault(era, {era: 0.0})
    other_group = group_by_era.setdefault(other_era, {other_era: 0.0})
    if era_group is not other_group:
        shift = era_group[era] + offset - other_group[other_era]
        for member, member_offset in other_group.items():
            era_group[member] = member_offset + shift
            group_by_era[member] = era_group


def _find_corroborated_offsets(
    group_by_era: Mapping[Era, Mapping[Era, float]], heuristics: Iterable[tuple[float, Era, Era, float, str]]
) -> Iterator[tuple[Era, Era, float]]:
    """Yield the offsets that two different heuristics agree on. One alone may be a coincidence.

    Parameters
    ----------
    heuristics
        Tuples of maximum delay, first era, second era, second offset minus first, and reason.
    """
    estimates: dict[tuple[Era, Era], list[tuple[float, str, tuple[Era, Era, float]]]] = defaultdict(list)
    for max_delay_s, era, other_era, offset, new_reason in sorted(heuristics):
        era_group = group_by_era.get(era, {era: 0.0})
        other_group = group_by_era.get(other_era, {other_era: 0.0})
        pair = min(era_group), min(other_group)
        shift = offset + era_group[era] - era_group[pair[0]] - other_group[other_era] + other_group[pair[1]]
        if pair[0] > pair[1]:
            pair = (pair[1], pair[0])
            shift = -shift
        for known_shift, reason, tighter_estimate in estimates[pair]:
            if abs(shift - known_shift) <= max_delay_s + SLACK_S and new_reason != reason:
                yield tighter_estimate
        estimates[pair].append((shift, new_reason, (era, other_era, offset)))


def _could_be_zone(era: Era, other_era: Era, offset: float) -> bool:
    """Return whether a time zone could explain an offset. One heuristic suffices for a zone, but not for skew."""
    # `era[0][1]` is the zone group, which is nonzero if the time zone was only assumed.
    return bool(era[0][1] or other_era[0][1]) and abs(offset - round_to_quarter_hour(offset)) <= SLACK_S


def find_best_placement(constraints: Sequence[ClockAgreement]) -> ClockPlacement:
    """Greedily add clock steps while they reduce the total cost."""
    best = place_clocks(constraints, {})
    while best.violations and sum(map(len, best.cuts.values())) < MAX_STEPS:
        candidates = [place_clocks(constraints, cuts) for cuts in _propose_cuts(constraints, best)]
        better = min(candidates, key=lambda candidate: candidate.cost, default=None)
        if better is None or better.cost >= best.cost:
            break
        best = better
    return _widen_cuts(constraints, best) if best.cuts else best


def _propose_cuts(constraints: Sequence[ClockAgreement], placement: ClockPlacement) -> Iterator[Cuts]:
    """Yield the current cuts plus one step, on a clock with a violation or on one linked to it."""
    clocks = {key for constraint, _ in placement.violations for key in (constraint.clock, constraint.other)}
    neighbors = {
        key
        for constraint in constraints
        for key in (constraint.clock, constraint.other)
        if constraint.clock in clocks or constraint.other in clocks
    }
    for key in sorted(neighbors - {TRUE_TIME[0]}):
        for gap in _find_unconstrained_gaps(constraints, key):
            yield {**placement.cuts, key: tuple(sorted({*placement.cuts.get(key, ()), gap}))}


def _find_unconstrained_gaps(constraints: Sequence[ClockAgreement], key: ClockKey) -> list[StepWindow]:
    """Return the ranges of a clock's positions that lie between its constraints."""
    spans = [constraint.span for constraint in constraints if constraint.clock == key]
    spans += [constraint.other_span for constraint in constraints if constraint.other == key]
    gaps = []
    last = math.inf
    for start, end in sorted(spans):
        if start > last:
            gaps.append(StepWindow(last, start))
        last = end if last == math.inf else max(last, end)
    return gaps


def _widen_cuts(constraints: Sequence[ClockAgreement], placement: ClockPlacement) -> ClockPlacement:
    """Extend each cut over neighboring gaps where the step fits about equally well."""
    for key, cuts in placement.cuts.items():
        gaps = _find_unconstrained_gaps(constraints, key)
        for number, cut in enumerate(cuts):
            for direction in (-1, 1):
                index = gaps.index(cut) + direction if cut in gaps else -1
                while 0 <= index < len(gaps):
                    trial_cuts = {**placement.cuts, key: (*cuts[:number], gaps[index], *cuts[number + 1 :])}
                    if place_clocks(constraints, trial_cuts).cost > placement.cost + COST_TOLERANCE:
                        break
                    current = placement.cuts[key][number]
                    wider_cut = StepWindow(
                        min(current.before, gaps[index].before), max(current.after, gaps[index].after)
                    )
                    clock_cuts = (
                        *placement.cuts[key][:number],
                        wider_cut,
                        *placement.cuts[key][number + 1 :],
                    )
                    placement = replace(placement, cuts={**placement.cuts, key: clock_cuts})
                    index += direction
    return placement
