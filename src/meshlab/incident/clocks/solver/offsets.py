"""Compute absolute clock offsets from relative agreements and a choice of reference clocks.

The segments of the clocks are the nodes of a graph whose edges bound the difference between two offsets.
"""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.records import ClockSegment, Interval
from meshlab.incident.clocks.solver.agreements import ClockAgreement
from meshlab.incident.clocks.solver.bounds import (
    Edges,
    WidenedCycle,
    is_consistent,
    make_consistent,
    solve_bounds,
)
from meshlab.incident.clocks.solver.reference_clocks import (
    DEFAULT_CLOCK_ERROR_S,
    SKEW_THRESHOLD_S,
    TRUE_TIME,
    rank_reference_offsets,
)
from meshlab.incident.clocks.solver.steps import ClockPlacement, find_linked_segments

AGREEING_CLOCK_ERROR_S = 0.25
"""The assumed error of clocks that agree with each other."""
OPEN_INTERVAL_THRESHOLD_S = 600.0
"""An interval wider than this has only one real bound; the other is a placeholder such as "within a day"."""


def solve_offsets(
    placement: ClockPlacement, agreements: Sequence[ClockAgreement]
) -> tuple[dict[ClockSegment, Interval], list[WidenedCycle[ClockSegment]]]:
    """Return each segment's offset interval (true time = reading + offset) and the conflicts that were widened."""
    edges = _build_edges(placement, agreements)
    segment_offsets: dict[ClockSegment, Interval] = {}
    widened_cycles: list[WidenedCycle[ClockSegment]] = []
    for group in placement.groups:
        group_edges, cycles = make_consistent(
            {pair: limit for pair, limit in edges.items() if pair[0] in group}
        )
        widened_cycles += cycles
        segment_offsets |= solve_bounds(_anchor_to_true_time(group_edges, group), TRUE_TIME)
    return segment_offsets, widened_cycles


def close_open_bound(offset: Interval) -> Interval:
    """Replace the open end of an offset that is only known to be at least some seconds.

    A follower that logs a new leader 6 s before its election is at least 6 s off, with no upper limit. Assume that it
    is off by at most twice that, so that the open end is not mistaken for the time of an event.

    Examples
    --------
    >>> close_open_bound(Interval(-86406.0, -6.0)), close_open_bound(Interval(5.0, 7.0))
    (Interval(low=-12.0, high=-6.0), Interval(low=5.0, high=7.0))
    """
    low, high = offset
    nearest = min(max(0.0, low), high)
    if high - low <= OPEN_INTERVAL_THRESHOLD_S or abs(nearest) > OPEN_INTERVAL_THRESHOLD_S:
        return offset
    slack = max(SKEW_THRESHOLD_S, abs(nearest))
    return Interval(max(low, nearest - slack), min(high, nearest + slack))


def _anchor_to_true_time(
    edges: Edges[ClockSegment], group: Mapping[ClockSegment, float]
) -> Edges[ClockSegment]:
    """Add the assumption that clocks which can be correct are correct.

    Two or more agreeing clocks are assumed accurate to a quarter of a second. Otherwise a wider limit is used.
    """
    reference = rank_reference_offsets(group)[0].offset
    distances = {
        segment: abs(offset - reference) for segment, offset in group.items() if segment != TRUE_TIME
    }
    ranked = sorted(distances, key=lambda segment: (distances[segment], segment))
    candidates = [segment for segment in ranked if distances[segment] <= SKEW_THRESHOLD_S] or ranked[:1]
    for limit in (AGREEING_CLOCK_ERROR_S, DEFAULT_CLOCK_ERROR_S, SKEW_THRESHOLD_S):
        trusted = candidates
        if not is_consistent(_limit_offsets(edges, candidates, limit)):
            trusted = []
            for segment in candidates:
                if is_consistent(_limit_offsets(edges, [*trusted, segment], limit)):
                    trusted.append(segment)
        clock_names = {segment.clock.name for segment in trusted}
        if len(clock_names) > 1 or TRUE_TIME in group or (trusted and limit > AGREEING_CLOCK_ERROR_S):
            return _limit_offsets(edges, trusted, limit)
    return edges


def _limit_offsets(
    edges: Edges[ClockSegment], clocks: Sequence[ClockSegment], limit: float
) -> Edges[ClockSegment]:
    """Return the edges with `clocks` constrained to within `limit` seconds of true time."""
    pairs = [pair for clock in clocks for pair in ((TRUE_TIME, clock), (clock, TRUE_TIME))]
    return edges | {pair: min(limit, edges.get(pair, math.inf)) for pair in pairs}


def _build_edges(placement: ClockPlacement, agreements: Sequence[ClockAgreement]) -> Edges[ClockSegment]:
    """Bound each pair of segments using the agreements that the placement satisfies."""
    relative_offsets = {clock: offset for group in placement.groups for clock, offset in group.items()}
    pairs: dict[tuple[ClockSegment, ClockSegment], list[ClockAgreement]] = defaultdict(list)
    for agreement in agreements:
        segment, other_segment = find_linked_segments(agreement, placement.steps)
        if (
            segment != other_segment
            and segment in relative_offsets
            and other_segment in relative_offsets
            and not agreement.compute_cost(relative_offsets[other_segment] - relative_offsets[segment])
        ):
            pairs[segment, other_segment].append(agreement)
    edges: Edges[ClockSegment] = {}
    for (segment, other_segment), satisfied in pairs.items():
        low, high = _estimate_difference(satisfied)
        edges[segment, other_segment] = high
        edges[other_segment, segment] = -low
    return edges


def _estimate_difference(agreements: Sequence[ClockAgreement]) -> tuple[float, float]:
    """Combine the agreements on one pair of segments into an interval.

    Hard bounds limit one or both sides. Delays are modeled as exponential with `lag` as the 99th percentile, so
    the smallest of n delays has a 99th percentile of `lag / n`.
    """
    lows = sorted(agreement.low for agreement in agreements if agreement.low.occasions)
    highs = sorted(agreement.high for agreement in agreements if agreement.high.occasions)
    low = lows[-1].bound if lows else -math.inf
    high = highs[0].bound if highs else math.inf
    if low > high:
        return min(lows[0].bound, high), max(highs[-1].bound, low)
    likely_high = low + lows[-1].lag / sum(side.occasions for side in lows) if lows else math.inf
    likely_low = high - highs[0].lag / sum(side.occasions for side in highs) if highs else -math.inf
    return (max(low, likely_low), min(high, likely_high)) if likely_low <= likely_high else (low, high)
