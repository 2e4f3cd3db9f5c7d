"""Rigorous bounds on the failure probability of a fault tree that is too large to solve exactly.

The bounds come from two binary decision diagrams (BDDs) of limited size, which under- and over-approximate the
tree. A module is a subtree that shares no event with the rest.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.diagrams.bdd import BddManager, Diagram, SolverStopped, TooManyNodes
from meshlab.availability.diagrams.compiler import (
    DeadlineWatchdog,
    SolverLimits,
    apply_gate,
    compile_modules,
    is_coherent,
)
from meshlab.availability.diagrams.ordering import order_depth_first, propose_orders
from meshlab.availability.exact.evaluate import evaluate_diagram, evaluate_probabilities
from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

_FIRST_SIZE = 60
_SIZE_GROWTH = 2
_MAX_ORDERS = 6
_BUDGET_PER_RETAINED_NODE = 8_000
"""Working nodes allowed per retained node. A variable order that needs more is abandoned, because trying the
next is much faster.
"""
_TARGET_WIDTH = 1e-9


@dataclass(frozen=True)
class ProbabilityBounds:
    """Bounds that are rigorous up to floating-point rounding. `size` is the number of nodes retained per gate."""

    low: float
    high: float
    size: int


def compute_bounds(circuit: Circuit, p_down: Mapping[str, float], limits: SolverLimits) -> ProbabilityBounds:
    """Return the tightest bounds found before the deadline, at worst 0 and 1.

    Notes
    -----
    Each gate gets a lower and an upper BDD, built from those of its arguments. A BDD that exceeds the size
    limit is pruned in the safe direction by `BddManager.approximate`. AND, OR, at-least and negation all
    preserve bounds, so the BDDs of the top gate bound the top event.

    The size limit grows until the deadline. Each size is tried with several variable orders, because the best
    is not known in advance. Bounds on an inner module carry over only in a coherent tree. In other trees only
    the top module may be approximated.
    """
    best = ProbabilityBounds(0.0, 1.0, 0)
    probabilities = np.array([[p_down.get(name, 0.0)] for name in circuit.events])
    bounder = _ModuleBounder(probabilities[:, 0], limits)
    for size, order_index in _iter_attempts(limits.max_nodes):
        if order_index >= bounder.order_count:
            continue
        bounder.size = size
        bounder.order_index = order_index
        try:
            lower, upper = compile_modules(circuit, limits, bounder.bound_module)
        except SolverStopped:
            break
        except TooManyNodes:
            continue
        inner_approximated = any(
            a.diagram is not b.diagram for a, b in zip(lower.modules[:-1], upper.modules[:-1], strict=True)
        )
        if inner_approximated and not lower.coherent:
            continue
        low, high = sorted(
            float(evaluate_probabilities(approximation, probabilities)[0]) for approximation in (lower, upper)
        )
        if low > best.low or high < best.high:
            best = ProbabilityBounds(max(best.low, low), min(best.high, high), size)
        if best.high - best.low <= _TARGET_WIDTH * best.high:
            break
    return best


def _iter_attempts(max_nodes: int) -> Iterator[tuple[int, int]]:
    for k in count():
        size = _FIRST_SIZE * _SIZE_GROWTH**k
        if 20 * size >= max_nodes:
            return
        for order_index in range(_MAX_ORDERS):
            yield size, order_index


@dataclass
class _ModuleBounder:
    """Bounds modules from the inside out. Each module's estimated probability guides the pruning of its parent."""

    p_down: NDArray[np.float64]
    limits: SolverLimits
    size: int = _FIRST_SIZE
    """The number of BDD nodes retained per gate."""
    order_index: int = 0
    _probabilities: dict[int, float] = field(default_factory=dict)
    """The estimated probability of each module, by root node."""
    _orders: dict[int, list[tuple[int, ...]]] = field(default_factory=dict)
    """The candidate variable orders of each module, by root node."""

    @property
    def order_count(self) -> int:
        """The number of variable orders to try, or 1 before any module has been visited."""
        return max(map(len, self._orders.values()), default=1)

    def bound_module(self, root: int, module: Circuit) -> tuple[tuple[Diagram, ...], tuple[int, ...]]:
        """Return the module's lower and upper BDD (the same object if they are equal) and the variable order."""
        self.limits.check()
        if root not in self._orders:
            self._orders[root] = (
                propose_orders(module) if len(module.gates) > 1 else [order_depth_first(module)]
            )
        order = self._orders[root][self.order_index % len(self._orders[root])]
        # Node n of a circuit is its event n - 2. A module's events are named by node number in the full
        # circuit.
        leaves = (int(module.events[node - 2]) for node in order)
        probabilities = np.array(
            [[self._probabilities[n] if n in self._probabilities else self.p_down[n - 2]] for n in leaves]
        )
        diagrams = _build_bounding_diagrams(module, order, probabilities, self.size, self.limits)
        self._probabilities[root] = sum(
            evaluate_diagram(diagram, probabilities) for diagram in diagrams
        ) / len(diagrams)
        return diagrams, order


def _build_bounding_diagrams(
    module: Circuit,
    order: tuple[int, ...],
    probabilities: NDArray[np.float64],
    size: int,
    limits: SolverLimits,
) -> tuple[Diagram, Diagram]:
    manager = BddManager(len(order), min(limits.max_nodes, _BUDGET_PER_RETAINED_NODE * size))
    level = {node: i for i, node in enumerate(order)}
    lower_edges = {node: manager.variable(i) for node, i in level.items()}
    upper_edges = dict(lower_edges)
    monotone = is_coherent(module)
    remaining_uses = Counter(abs(arg) for gate in module.gates for arg in gate.args)
    remaining_uses[abs(module.top)] += 1
    gc_threshold = 40 * size

    def get_edge(literal: int, bound_edges: dict[int, int], opposite_edges: dict[int, int]) -> int:
        return bound_edges[literal] if literal > 0 else opposite_edges[-literal] ^ 1

    with DeadlineWatchdog(manager, limits):
        for i, gate in enumerate(module.gates):
            node = module.first_gate + i
            args = sorted(gate.args, key=lambda arg: -level[abs(arg)])
            level[node] = level[abs(args[-1])]
            low = apply_gate(
                manager, gate.op, gate.k, [get_edge(arg, lower_edges, upper_edges) for arg in args]
            )
            high = apply_gate(
                manager, gate.op, gate.k, [get_edge(arg, upper_edges, lower_edges) for arg in args]
            )
            if gate.op == "xor" and low != high:
                low, high = _bound_xor(
                    manager,
                    [
                        (get_edge(a, lower_edges, upper_edges), get_edge(a, upper_edges, lower_edges))
                        for a in args
                    ],
                )
            lower_edges[node] = manager.approximate(low, size, False, monotone, probabilities)
            upper_edges[node] = manager.approximate(high, size, True, monotone, probabilities)
            for arg in gate.args:
                remaining_uses[abs(arg)] -= 1
                if not remaining_uses[abs(arg)] and module.is_gate(abs(arg)):
                    lower_edges.pop(abs(arg), None)
                    upper_edges.pop(abs(arg), None)
            if manager.nodes > gc_threshold:
                new_edges = manager.collect_garbage([*lower_edges.values(), *upper_edges.values()])
                lower_edges = dict(zip(lower_edges, new_edges[: len(lower_edges)], strict=True))
                upper_edges = dict(zip(upper_edges, new_edges[len(lower_edges) :], strict=True))
                gc_threshold = max(40 * size, 2 * manager.nodes)
        roots = (
            get_edge(module.top, lower_edges, upper_edges),
            get_edge(module.top, upper_edges, lower_edges),
        )
        lower = manager.extract_diagram(roots[0])
        return lower, lower if roots[0] == roots[1] else manager.extract_diagram(roots[1])


def _bound_xor(manager: BddManager, args: list[tuple[int, int]]) -> tuple[int, int]:
    """Return the lower and upper edge of an XOR gate, given those of its two arguments."""
    (left_lower, left_upper), (right_lower, right_upper) = args
    low = manager.apply_or(
        manager.apply_and(left_lower, right_upper ^ 1), manager.apply_and(right_lower, left_upper ^ 1)
    )
    high = manager.apply_or(
        manager.apply_and(left_upper, right_lower ^ 1), manager.apply_and(right_upper, left_lower ^ 1)
    )
    return low, high
