"""Difference constraints, solved: how far clocks can be apart when each pair's difference is bounded."""

from __future__ import annotations

import math
from collections.abc import Hashable, Mapping
from typing import Generic, NamedTuple, TypeVar

Node = TypeVar("Node", bound=Hashable)
Edges = dict[tuple[Node, Node], float]
"""For (a, b): the offset of b is above that of a by this much at most."""
TINY_S = 1e-6
MOST_CIRCLES = 100


class Widened(NamedTuple, Generic[Node]):
    """Bounds that exclude each other, and by how much: each of them was widened by it."""

    around: tuple[tuple[Node, Node], ...]
    by: float


def consistent(edges: Edges[Node]) -> tuple[Edges[Node], list[Widened[Node]]]:
    """Gives bounds that leave room for all, and which of them had to be widened for it.

    Where a circle of bounds leaves no room, any of them may be the wrong one: each is widened by all that is missing.
    """
    edges = dict(edges)
    widened = []
    while circle := _circle(edges):
        missing = -sum(edges[edge] for edge in circle)
        widened.append(Widened(tuple(circle), missing))
        for edge in circle if len(widened) < MOST_CIRCLES else edges:
            edges[edge] += missing + TINY_S
    return edges, widened


def bounds(edges: Edges[Node], root: Node) -> dict[Node, tuple[float, float]]:
    """Gives the interval in which each offset lies, relative to the root's. The bounds must leave room for all.

    The tightest bounds are shortest paths (Bellman-Ford).

    Examples
    --------
    >>> bounds({("observer", "m"): 5.5, ("m", "observer"): -5.0}, "observer")
    {'observer': (0.0, 0.0), 'm': (5.0, 5.5)}
    """
    start = {node: math.inf for edge in edges for node in edge} | {root: 0.0}
    upper, _, _ = _shortest(edges, start)
    lower, _, _ = _shortest({(b, a): length for (a, b), length in edges.items()}, start)
    return {node: (0.0 - lower[node], upper[node]) for node in start}


def _circle(edges: Edges[Node]) -> list[tuple[Node, Node]]:
    """Gives the bounds of a circle that is shorter than nothing; none where there is no such circle."""
    _, before, last = _shortest(edges, {node: 0.0 for edge in edges for node in edge})
    if last is None:
        return []
    for _ in before:
        last = before[last]
    circle = [(before[last], last)]
    node = before[last]
    while node != last:
        circle.append((before[node], node))
        node = before[node]
    return circle


def _shortest(
    edges: Mapping[tuple[Node, Node], float], start: Mapping[Node, float]
) -> tuple[dict[Node, float], dict[Node, Node], Node | None]:
    """Gives the shortest way to each node and the node before it; and one that goes on getting nearer, if any."""
    distance = dict(start)
    before = {}
    last = None
    for _ in range(len(distance) + 1):
        last = None
        for (a, b), length in edges.items():
            if distance[a] + length < distance[b] - TINY_S / 10:
                distance[b] = distance[a] + length
                before[b] = a
                last = b
        if last is None:
            break
    return distance, before, last
