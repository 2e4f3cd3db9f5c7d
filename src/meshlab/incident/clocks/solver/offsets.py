"""By how much each clock is off: how clocks stand to each other, and which of them are taken to be right."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence

from meshlab.incident.clocks.solver.agreements import Agreement
from meshlab.incident.clocks.solver.bounds import Edges, Widened, bounds, consistent
from meshlab.incident.clocks.solver.reference_clocks import NEARLY_S, RIGHT_S, TRUE, Era, true_times
from meshlab.incident.clocks.solver.steps import Placed, ends

AGREED_S = 0.25
"""Clocks that agree with each other are taken to be right to this."""
OPEN_S = 600.0
"""An interval wider than this has only one real bound; the other is a placeholder such as "within a day"."""
Interval = tuple[float, float]


def offsets(placed: Placed, seen: Sequence[Agreement]) -> tuple[dict[Era, Interval], list[Widened[Era]]]:
    """Gives the interval in which each clock's offset lies (true time = reading + offset), era by era.

    Also gives the bounds that exclude each other, which were widened.
    """
    edges = _edges(placed, seen)
    found: dict[Era, Interval] = {}
    widened: list[Widened[Era]] = []
    for group in placed.groups:
        within, gave = consistent({pair: limit for pair, limit in edges.items() if pair[0] in group})
        widened += gave
        found |= bounds(_right(within, group), TRUE)
    return found, widened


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
    if high - low <= OPEN_S or abs(nearest) > OPEN_S:
        return offset
    slack = max(NEARLY_S, abs(nearest))
    return max(low, nearest - slack), min(high, nearest + slack)


def _right(edges: Edges[Era], group: Mapping[Era, float]) -> Edges[Era]:
    """Adds what is taken for granted: the clocks that can be right are right.

    Clocks that agree are right to a quarter of a second, if there are two; else each is right to a second.
    """
    _, moved = true_times(group)[0]
    ranked = sorted((abs(where - moved), clock) for clock, where in group.items() if clock != TRUE)
    near = [clock for apart, clock in ranked if apart <= NEARLY_S] or [ranked[0][1]]
    for limit in (AGREED_S, RIGHT_S, NEARLY_S):
        taken = _all_right(edges, near, limit)
        right = near
        if consistent(taken)[1]:
            taken = edges
            right = []
            for clock in near:
                more = _all_right(taken, [clock], limit)
                if not consistent(more)[1]:
                    taken = more
                    right = [*right, clock]
        if len({name for (name, _), _ in right}) > 1 or TRUE in group or (right and limit > AGREED_S):
            return taken
    return edges


def _all_right(edges: Edges[Era], clocks: Sequence[Era], limit: float) -> Edges[Era]:
    """Gives the bounds with some clocks being right to so many seconds."""
    pairs = [pair for clock in clocks for pair in ((TRUE, clock), (clock, TRUE))]
    return edges | {pair: min(limit, edges.get(pair, math.inf)) for pair in pairs}


def _edges(placed: Placed, seen: Sequence[Agreement]) -> Edges[Era]:
    """Gives how far each pair of clocks can be apart, by all that holds where they were placed."""
    where = {clock: place for group in placed.groups for clock, place in group.items()}
    pairs: dict[tuple[Era, Era], list[Agreement]] = defaultdict(list)
    for one in seen:
        first, other = ends(one, placed.cuts)
        if first != other and first in where and other in where and not one.cost(where[other] - where[first]):
            pairs[first, other].append(one)
    edges: Edges[Era] = {}
    for (first, other), found in pairs.items():
        low, high = _difference(found)
        edges[first, other] = high
        edges[other, first] = -low
    return edges


def _difference(found: Sequence[Agreement]) -> Interval:
    """Gives the interval of an offset by all that was seen of it.

    Laws bound it from one side or from both. A delay is taken for an exponential time that is above `lag` once in a
    hundred: the least of n delays is then above an n-th of `lag` as seldom.
    """
    lows = sorted(one.low for one in found if one.low.times)
    highs = sorted(one.high for one in found if one.high.times)
    low = lows[-1].bound if lows else -math.inf
    high = highs[0].bound if highs else math.inf
    if low > high:
        return min(lows[0].bound, high), max(highs[-1].bound, low)
    soon = low + lows[-1].lag / sum(side.times for side in lows) if lows else math.inf
    late = high - highs[0].lag / sum(side.times for side in highs) if highs else -math.inf
    return (max(low, late), min(high, soon)) if late <= soon else (low, high)
