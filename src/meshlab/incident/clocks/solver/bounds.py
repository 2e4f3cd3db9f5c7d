"""Solve difference constraints to bound each clock's offset."""

import math
from collections.abc import Hashable, Mapping
from typing import NamedTuple

from meshlab.incident.clocks.records import Interval

type Edges[Node: Hashable] = dict[tuple[Node, Node], float]
"""Maps (a, b) to an upper bound on offset(b) - offset(a)."""
EPSILON_S = 1e-6
MAX_CYCLES = 100


class WidenedCycle[Node: Hashable](NamedTuple):
    """A cycle of conflicting bounds and the amount added to each."""

    edges: tuple[tuple[Node, Node], ...]
    amount_s: float


def make_consistent[Node: Hashable](edges: Edges[Node]) -> tuple[Edges[Node], list[WidenedCycle[Node]]]:
    """Return satisfiable bounds and the negative cycles that had to be widened.

    Any bound in a cycle could be the wrong one, so each is widened by the whole deficit.
    """
    edges = dict(edges)
    widened_cycles = []
    while cycle := _find_negative_cycle(edges):
        deficit_s = -sum(edges[edge] for edge in cycle)
        widened_cycles.append(WidenedCycle(tuple(cycle), deficit_s))
        for edge in cycle if len(widened_cycles) < MAX_CYCLES else edges:
            edges[edge] += deficit_s + EPSILON_S
    return edges, widened_cycles


def is_consistent[Node: Hashable](edges: Edges[Node]) -> bool:
    """Return whether some offsets satisfy all bounds."""
    return not _find_negative_cycle(edges)


def solve_bounds[Node: Hashable](edges: Edges[Node], root: Node) -> dict[Node, Interval]:
    """Return each node's offset interval relative to `root`. The edges must be consistent.

    The tightest bounds are shortest paths (Bellman-Ford).

    Examples
    --------
    >>> solve_bounds({("observer", "m"): 5.5, ("m", "observer"): -5.0}, "observer")
    {'observer': Interval(low=0.0, high=0.0), 'm': Interval(low=5.0, high=5.5)}
    """
    start = {node: math.inf for edge in edges for node in edge} | {root: 0.0}
    upper, _, _ = _run_bellman_ford(edges, start)
    lower, _, _ = _run_bellman_ford(
        {(target, source): length for (source, target), length in edges.items()}, start
    )
    return {node: Interval(0.0 - lower[node], upper[node]) for node in start}


def _find_negative_cycle[Node: Hashable](edges: Edges[Node]) -> list[tuple[Node, Node]]:
    """Return the edges of a negative cycle, or an empty list."""
    _, predecessor, last_relaxed = _run_bellman_ford(edges, {node: 0.0 for edge in edges for node in edge})
    if last_relaxed is None:
        return []
    # The node may only be downstream of the cycle. Walking back once per node always ends inside it.
    for _ in predecessor:
        last_relaxed = predecessor[last_relaxed]
    cycle = [(predecessor[last_relaxed], last_relaxed)]
    node = predecessor[last_relaxed]
    while node != last_relaxed:
        cycle.append((predecessor[node], node))
        node = predecessor[node]
    return cycle


def _run_bellman_ford[Node: Hashable](
    edges: Mapping[tuple[Node, Node], float], start: Mapping[Node, float]
) -> tuple[dict[Node, float], dict[Node, Node], Node | None]:
    """Return the distances, the predecessors, and a node that a negative cycle keeps relaxing, if any."""
    distance = dict(start)
    predecessor = {}
    last_relaxed = None
    for _ in range(len(distance) + 1):
        last_relaxed = None
        for (source, target), length in edges.items():
            if distance[source] + length < distance[target] - EPSILON_S / 10:
                distance[target] = distance[source] + length
                predecessor[target] = source
                last_relaxed = target
        if last_relaxed is None:
            break
    return distance, predecessor, last_relaxed
