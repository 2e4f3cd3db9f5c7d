"""Rigorous probability bounds for trees too large to solve exactly, from under- and over-approximating BDDs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.diagrams.bdd import Diagram, Stopped, Store, TooManyNodes
from meshlab.availability.diagrams.compiled import Limits, assembled, gate_edge, is_coherent, watched
from meshlab.availability.diagrams.ordering import depth_first, orders
from meshlab.availability.exact.evaluate import probabilities, probability
from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

_FIRST_SIZE = 60
_STEP = 2
_ORDERS = 6
_ROOM = 8_000
"""An order that needs more working nodes than this is abandoned, because trying the next is much faster."""
_CLOSE = 1e-9


@dataclass(frozen=True)
class Bounds:
    """Bounds that are rigorous up to floating-point rounding. `size` is the number of nodes retained per gate."""

    low: float
    high: float
    size: int


def bounds(circuit: Circuit, down: Mapping[str, float], limits: Limits) -> Bounds:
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
    best = Bounds(0.0, 1.0, 0)
    q = np.array([[down.get(name, 0.0)] for name in circuit.events])
    bounder = _Modules(q[:, 0], limits)
    for size, order_index in _tries(limits.most_nodes):
        if order_index >= bounder.ways:
            continue
        bounder.size = size
        bounder.turn = order_index
        try:
            lower, upper = assembled(circuit, limits, bounder.pair)
        except Stopped:
            break
        except TooManyNodes:
            continue
        inner_approximated = any(
            a.diagram is not b.diagram for a, b in zip(lower.parts[:-1], upper.parts[:-1], strict=True)
        )
        if inner_approximated and not lower.coherent:
            continue
        low, high = sorted(float(probabilities(approximation, q)[0]) for approximation in (lower, upper))
        if low > best.low or high < best.high:
            best = Bounds(max(best.low, low), min(best.high, high), size)
        if best.high - best.low <= _CLOSE * best.high:
            break
    return best


def _tries(most_nodes: int) -> Iterator[tuple[int, int]]:
    for k in count():
        size = _FIRST_SIZE * _STEP**k
        if 20 * size >= most_nodes:
            return
        for order_index in range(_ORDERS):
            yield size, order_index


@dataclass
class _Modules:
    """Bounds modules from the inside out. Each module's estimated probability guides the pruning of its parent."""

    down: NDArray[np.float64]
    limits: Limits
    size: int = _FIRST_SIZE
    turn: int = 0
    _likely: dict[int, float] = field(default_factory=dict)
    _orders: dict[int, list[tuple[int, ...]]] = field(default_factory=dict)

    @property
    def ways(self) -> int:
        """The number of variable orders to try, or 1 before any module has been visited."""
        return max(map(len, self._orders.values()), default=1)

    def pair(self, root: int, core: Circuit) -> tuple[tuple[Diagram, ...], tuple[int, ...]]:
        """Return the module's lower and upper BDD (the same object if they are equal) and the variable order."""
        self.limits.check()
        if root not in self._orders:
            self._orders[root] = orders(core) if len(core.gates) > 1 else [depth_first(core)]
        order = self._orders[root][self.turn % len(self._orders[root])]
        leaves = (int(core.events[node - 2]) for node in order)
        q = np.array([[self._likely[n] if n in self._likely else self.down[n - 2]] for n in leaves])
        diagrams = _pair(core, order, q, self.size, self.limits)
        self._likely[root] = sum(probability(diagram, q) for diagram in diagrams) / len(diagrams)
        return diagrams, order


def _pair(
    core: Circuit, order: tuple[int, ...], q: NDArray[np.float64], size: int, limits: Limits
) -> tuple[Diagram, Diagram]:
    manager = Store(len(order), min(limits.most_nodes, _ROOM * size))
    level = {node: i for i, node in enumerate(order)}
    lower_edges = {node: manager.variable(i) for node, i in level.items()}
    upper_edges = dict(lower_edges)
    monotone = is_coherent(core)
    uses = Counter(abs(arg) for gate in core.gates for arg in gate.args)
    uses[abs(core.top)] += 1
    collect_at = 40 * size

    def get_edge(literal: int, side: dict[int, int], other: dict[int, int]) -> int:
        return side[literal] if literal > 0 else other[-literal] ^ 1

    with watched(manager, limits):
        for i, gate in enumerate(core.gates):
            node = core.first_gate + i
            args = sorted(gate.args, key=lambda arg: -level[abs(arg)])
            level[node] = level[abs(args[-1])]
            low = gate_edge(
                manager, gate.op, gate.k, [get_edge(arg, lower_edges, upper_edges) for arg in args]
            )
            high = gate_edge(
                manager, gate.op, gate.k, [get_edge(arg, upper_edges, lower_edges) for arg in args]
            )
            if gate.op == "xor" and low != high:
                low, high = _xor_ends(
                    manager,
                    [
                        (get_edge(a, lower_edges, upper_edges), get_edge(a, upper_edges, lower_edges))
                        for a in args
                    ],
                )
            lower_edges[node] = manager.rounded(low, size, False, monotone, q)
            upper_edges[node] = manager.rounded(high, size, True, monotone, q)
            for arg in gate.args:
                uses[abs(arg)] -= 1
                if not uses[abs(arg)] and core.is_gate(abs(arg)):
                    lower_edges.pop(abs(arg), None)
                    upper_edges.pop(abs(arg), None)
            if manager.nodes > collect_at:
                new_edges = manager.collect([*lower_edges.values(), *upper_edges.values()])
                lower_edges = dict(zip(lower_edges, new_edges[: len(lower_edges)], strict=True))
                upper_edges = dict(zip(upper_edges, new_edges[len(lower_edges) :], strict=True))
                collect_at = max(40 * size, 2 * manager.nodes)
        roots = (get_edge(core.top, lower_edges, upper_edges), get_edge(core.top, upper_edges, lower_edges))
        lower = manager.diagram(roots[0])
        return lower, lower if roots[0] == roots[1] else manager.diagram(roots[1])


def _xor_ends(store: Store, args: list[tuple[int, int]]) -> tuple[int, int]:
    """Return the lower and upper edge of an XOR gate, given those of its two arguments."""
    (a, a_up), (b, b_up) = args
    low = store.either(store.both(a, b_up ^ 1), store.both(b, a_up ^ 1))
    high = store.either(store.both(a_up, b ^ 1), store.both(b_up, a ^ 1))
    return low, high
