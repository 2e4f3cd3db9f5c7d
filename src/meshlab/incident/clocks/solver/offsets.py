"""Compute absolute clock offsets from relative constraints and a choice of reference clocks.

An offset is true time minus a clock's reading. It is computed per era, the period between two sudden
adjustments of a clock. Eras are the nodes of a graph whose edges bound the difference between two offsets.
"""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.bounds import Edges, WidenedCycle, make_consistent, solve_bounds
from meshlab.incident.clocks.solver.reference_clocks import (
    DEFAULT_CLOCK_ERROR_S,
    SKEW_THRESHOLD_S,
    TRUE_TIME,
    Era,
    rank_reference_offsets,
)
from meshlab.incident.clocks.solver.steps import ClockPlacement, find_linked_eras

AGREEING_CLOCK_ERROR_S = 0.25
"""The assumed error of clocks that agree with each other."""
OPEN_INTERVAL_THRESHOLD_S = 600.0
"""An interval wider than this has only one real bound; the other is a placeholder such as "within a day"."""
Interval = tuple[float, float]


def solve_offsets(
    placement: ClockPlacement, constraints: Sequence[ClockAgreement]
) -> tuple[dict[Era, Interval], list[WidenedCycle[Era]]]:
    """Return each era's offset interval (true time = reading + offset) and the conflicts that were widened."""
    edges = _build_edges(placement, constraints)
    era_offsets: dict[Era, Interval] = {}
    widened_cycles: list[WidenedCycle[Era]] = []
    for group in placement.groups:
        group_edges, cycles = make_consistent(
            {pair: limit for pair, limit in edges.items() if pair[0] in group}
        )
        widened_cycles += cycles
        era_offsets |= solve_bounds(_anchor_to_true_time(group_edges, group), TRUE_TIME)
    return era_offsets, widened_cycles


def close_open_bound(offset: Interval) -> Interval:
    """Replace the open end of an offset that is only known to be at least some seconds.

    A follower that logs a new leader 6 s before its election is at least 6 s off, with no upper limit. Assume that it
    is off by at most twice that, so that the open end is not mistaken for the time of an event.

    Examples
    --------
    >>> close_open_bound((-86406.0, -6.0)), close_open_bound((5.0, 7.0))
    ((-12.0, -6.0), (5.0, 7.0))
    """
    low, high = offset
    nearest = min(max(0.0, low), high)
    if high - low <= OPEN_INTERVAL_THRESHOLD_S or abs(nearest) > OPEN_INTERVAL_THRESHOLD_S:
        return offset
    slack = max(SKEW_THRESHOLD_S, abs(nearest))
    return max(low, nearest - slack), min(high, nearest + slack)


def _anchor_to_true_time(edges: Edges[Era], group: Mapping[Era, float]) -> Edges[Era]:
    """Add the assumption that clocks which can be correct are correct.

    Two or more agreeing clocks are assumed accurate to a quarter of a second. Otherwise a wider limit is used.
    """
    _, reference = rank_reference_offsets(group)[0]
    ranked = sorted((abs(offset - reference), clock) for clock, offset in group.items() if clock != TRUE_TIME)
    candidates = [clock for distance, clock in ranked if distance <= SKEW_THRESHOLD_S] or [ranked[0][1]]
    for limit in (AGREEING_CLOCK_ERROR_S, DEFAULT_CLOCK_ERROR_S, SKEW_THRESHOLD_S):
        anchored_edges = _limit_offsets(edges, candidates, limit)
        trusted_clocks = candidates
        if make_consistent(anchored_edges)[1]:
            anchored_edges = edges
            trusted_clocks = []
            for clock in candidates:
                trial = _limit_offsets(anchored_edges, [clock], limit)
                if not make_consistent(trial)[1]:
                    anchored_edges = trial
                    trusted_clocks = [*trusted_clocks, clock]
        if (
            len({name for (name, _), _ in trusted_clocks}) > 1
            or TRUE_TIME in group
            or (trusted_clocks and limit > AGREEING_CLOCK_ERROR_S)
        ):
            return anchored_edges
    return edges


def _limit_offsets(edges: Edges[Era], clocks: Sequence[Era], limit: float) -> Edges[Era]:
    """Return the edges with `clocks` constrained to within `limit` seconds of true time."""
    pairs = [pair for clock in clocks for pair in ((TRUE_TIME, clock), (clock, TRUE_TIME))]
    return edges | {pair: min(limit, edges.get(pair, math.inf)) for pair in pairs}


def _build_edges(placement: ClockPlacement, constraints: Sequence[ClockAgreement]) -> Edges[Era]:
    """Bound each pair of eras using the constraints that the placement satisfies."""
    relative_offsets = {clock: offset for group in placement.groups for clock, offset in group.items()}
    pairs: dict[tuple[Era, Era], list[ClockAgreement]] = defaultdict(list)
    for constraint in constraints:
        era, other_era = find_linked_eras(constraint, placement.cuts)
        if (
            era != other_era
            and era in relative_offsets
            and other_era in relative_offsets
            and not constraint.compute_cost(relative_offsets[other_era] - relative_offsets[era])
        ):
            pairs[era, other_era].append(constraint)
    edges: Edges[Era] = {}
    for (era, other_era), satisfied in pairs.items():
        low, high = _estimate_difference(satisfied)
        edges[era, other_era] = high
        edges[other_era, era] = -low
    return edges


def _estimate_difference(constraints: Sequence[ClockAgreement]) -> Interval:
    """Combine the constraints on one pair of eras into an interval.

    Hard bounds limit one or both sides. Delays are modeled as exponential with `lag` as the 99th percentile, so
    the smallest of n delays has a 99th percentile of `lag / n`.
    """
    lows = sorted(constraint.low for constraint in constraints if constraint.low.occasions)
    highs = sorted(constraint.high for constraint in constraints if constraint.high.occasions)
    low = lows[-1].bound if lows else -math.inf
    high = highs[0].bound if highs else math.inf
    if low > high:
        return min(lows[0].bound, high), max(highs[-1].bound, low)
    likely_high = low + lows[-1].lag / sum(side.occasions for side in lows) if lows else math.inf
    likely_low = high - highs[0].lag / sum(side.occasions for side in highs) if highs else -math.inf
    return (max(low, likely_low), min(high, likely_high)) if likely_low <= likely_high else (low, high)
