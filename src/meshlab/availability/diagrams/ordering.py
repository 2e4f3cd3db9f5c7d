"""Variable-ordering heuristics. The order can change the size of a BDD by many orders of magnitude."""

from __future__ import annotations

from collections import Counter
from itertools import zip_longest
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from collections.abc import Callable

_MAX_FORCE_ROUNDS = 60
_ORDERS_PER_HEURISTIC = 3


def propose_orders(circuit: Circuit) -> list[tuple[int, ...]]:
    """Return candidate orders of the circuit's events (node numbers), most promising first.

    Notes
    -----
    Candidates come from depth-first searches with different argument orders, each also refined by FORCE. FORCE
    repeatedly moves the arguments of every gate towards their common centre. Both sets are ranked by the sum,
    over all cuts of the order, of the squared number of gates that span the cut. The ranking is only a
    heuristic, so the compiler tries the candidates under growing budgets.

    References
    ----------
    Aloul, Markov and Sakallah, FORCE: a fast and easy-to-implement variable-ordering heuristic, GLSVLSI 2003.
    """
    size = _count_leaves(circuit)
    fanout = Counter(abs(arg) for gate in circuit.gates for arg in gate.args)
    sort_keys: list[Callable[[int], float | tuple[float, float]] | None] = [
        None,
        lambda node: size[node],
        lambda node: -size[node],
        lambda node: (-fanout[node], size[node]),
        lambda node: (fanout[node], size[node]),
    ]
    dfs_orders = [order_depth_first(circuit, key) for key in sort_keys]
    dfs_orders.insert(1, order_depth_first(circuit, None, backwards=True))
    force_orders = [refine_with_force(circuit, dfs_order) for dfs_order in dfs_orders]
    ranked = [
        sorted(dict.fromkeys(candidates), key=lambda order: _sum_squared_cut_widths(circuit, order))[
            :_ORDERS_PER_HEURISTIC
        ]
        for candidates in (force_orders, dfs_orders)
    ]
    return list(dict.fromkeys(order for pair in zip_longest(*ranked) for order in pair if order))


def order_depth_first(
    circuit: Circuit,
    key: Callable[[int], float | tuple[float, float]] | None = None,
    backwards: bool = False,
) -> tuple[int, ...]:
    """Return the events in depth-first order from the top gate."""
    seen: dict[int, None] = {}
    stack = [abs(circuit.top)]
    while stack:
        node = stack.pop()
        if node in seen:
            continue
        seen[node] = None
        if circuit.is_gate(node):
            children = [abs(arg) for arg in circuit.gate(node).args]
            if key:
                children.sort(key=key)
            stack.extend(children if backwards else reversed(children))
    return tuple(node for node in seen if not circuit.is_gate(node))


def refine_with_force(circuit: Circuit, start: tuple[int, ...]) -> tuple[int, ...]:
    """Run FORCE from `start` and return the order with the smallest total span."""
    count = circuit.first_gate + len(circuit.gates)
    initial_position = [0.0] * count
    for i, node in enumerate(start):
        initial_position[node] = i
    edges = []
    for i, gate in enumerate(circuit.gates):
        node = circuit.first_gate + i
        children = [abs(arg) for arg in gate.args]
        initial_position[node] = sum([initial_position[arg] for arg in children]) / len(children)
        edges.append([node, *children])
    if not edges:
        return start
    position = np.array(initial_position, float)
    pins = np.array([pin for edge in edges for pin in edge])
    lengths = np.array([len(edge) for edge in edges])
    starts = np.cumsum(lengths) - lengths
    edge_of = np.repeat(np.arange(len(edges)), lengths)
    degree = np.bincount(pins, minlength=count)
    nodes = np.nonzero(degree)[0]
    best = np.array(start)
    shortest = np.inf
    pin_positions = position[pins]
    node_degrees = degree[nodes]
    ranks = np.arange(len(nodes))
    previous_order = b""
    for _ in range(_MAX_FORCE_ROUNDS):
        centre = np.add.reduceat(pin_positions, starts) / lengths
        target_position = np.bincount(pins, weights=centre[edge_of], minlength=count)[nodes] / node_degrees
        order = nodes[target_position.argsort(kind="stable")]
        current_order = order.tobytes()
        if previous_order == current_order:
            break
        previous_order = current_order
        position[order] = ranks
        pin_positions = position[pins]
        span = float(
            (np.maximum.reduceat(pin_positions, starts) - np.minimum.reduceat(pin_positions, starts)).sum()
        )
        if span < shortest:
            best = order
            shortest = span
    return tuple(node for node in best.tolist() if node < circuit.first_gate)


def _count_leaves(circuit: Circuit) -> list[float]:
    size = [1.0] * circuit.first_gate
    for gate in circuit.gates:
        size.append(sum(size[abs(arg)] for arg in gate.args))
    return size


def _sum_squared_cut_widths(circuit: Circuit, order: tuple[int, ...]) -> float:
    lows = [0] * circuit.first_gate
    for i, node in enumerate(order):
        lows[node] = i
    highs = list(lows)
    change = [0] * (len(order) + 1)
    for gate in circuit.gates:
        lows.append(min([lows[abs(arg)] for arg in gate.args]))
        highs.append(max([highs[abs(arg)] for arg in gate.args]))
        change[lows[-1]] += 1
        change[highs[-1]] -= 1
    return float((np.cumsum(change) ** 2).sum())
