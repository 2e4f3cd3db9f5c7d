"""Heuristics for the order in which a binary decision diagram (BDD) tests the events of a fault tree.

The order can change the size of the BDD by many orders of magnitude.
"""

from collections import Counter
from collections.abc import Callable
from itertools import zip_longest

import numpy as np

from meshlab.simulate.availability.trees.circuit import Circuit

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
    leaf_counts = _count_leaves(circuit)
    fanout = Counter(abs(arg) for gate in circuit.gates for arg in gate.args)
    sort_keys: list[Callable[[int], float | tuple[float, float]] | None] = [
        None,
        lambda node: leaf_counts[node],
        lambda node: -leaf_counts[node],
        lambda node: (-fanout[node], leaf_counts[node]),
        lambda node: (fanout[node], leaf_counts[node]),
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
    node_count = circuit.first_gate + len(circuit.gates)
    initial_position = [0.0] * node_count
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
    edge_members = np.array([member for edge in edges for member in edge])
    lengths = np.array([len(edge) for edge in edges])
    starts = np.cumsum(lengths) - lengths
    edge_by_member = np.repeat(np.arange(len(edges)), lengths)
    degree = np.bincount(edge_members, minlength=node_count)
    nodes = np.nonzero(degree)[0]
    best_order = np.array(start)
    shortest_span = np.inf
    member_positions = position[edge_members]
    node_degrees = degree[nodes]
    ranks = np.arange(len(nodes))
    previous_order = b""
    for _ in range(_MAX_FORCE_ROUNDS):
        centre = np.add.reduceat(member_positions, starts) / lengths
        target_position = (
            np.bincount(edge_members, weights=centre[edge_by_member], minlength=node_count)[nodes]
            / node_degrees
        )
        order = nodes[target_position.argsort(kind="stable")]
        current_order = order.tobytes()
        if previous_order == current_order:
            break
        previous_order = current_order
        position[order] = ranks
        member_positions = position[edge_members]
        span = float(
            (
                np.maximum.reduceat(member_positions, starts) - np.minimum.reduceat(member_positions, starts)
            ).sum()
        )
        if span < shortest_span:
            best_order = order
            shortest_span = span
    return tuple(node for node in best_order.tolist() if node < circuit.first_gate)


def _count_leaves(circuit: Circuit) -> list[float]:
    leaf_counts = [1.0] * circuit.first_gate
    for gate in circuit.gates:
        leaf_counts.append(sum(leaf_counts[abs(arg)] for arg in gate.args))
    return leaf_counts


def _sum_squared_cut_widths(circuit: Circuit, order: tuple[int, ...]) -> float:
    first_positions = [0] * circuit.first_gate
    for i, node in enumerate(order):
        first_positions[node] = i
    last_positions = list(first_positions)
    width_changes = [0] * (len(order) + 1)
    for gate in circuit.gates:
        first_positions.append(min([first_positions[abs(arg)] for arg in gate.args]))
        last_positions.append(max([last_positions[abs(arg)] for arg in gate.args]))
        width_changes[first_positions[-1]] += 1
        width_changes[last_positions[-1]] -= 1
    return float((np.cumsum(width_changes) ** 2).sum())
