"""Count the minimal cut sets of a fault tree without enumerating them, or list them by probability.

A minimal cut set is a set of component failures that causes the top event (the outage) and has no redundant
member. The argument `down` maps each component to its probability of being down.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from heapq import heappop, heappush

import numpy as np
from numpy.typing import NDArray

from meshlab.simulate.availability.diagrams.bdd import BddManager, Diagram
from meshlab.simulate.availability.diagrams.bdd_kernels import STATUS
from meshlab.simulate.availability.diagrams.compiler import MAX_NODES, CompiledCircuit
from meshlab.simulate.availability.diagrams.zdd_kernels import build_minimal_solutions, sweep_max_product

type _PartialCutSet = tuple[float, tuple[int, ...], tuple[tuple[int, int], ...]]
"""The probability so far, the chosen events, and the pending (module, node) pairs."""


@dataclass(frozen=True)
class SetFamily:
    """A family of sets as a zero-suppressed decision diagram (ZDD).

    Node 0 is the empty family, and node 1 contains only the empty set. A node's low branch holds the sets
    without its variable, and its high branch those with it.
    """

    levels: NDArray[np.int32]
    lows: NDArray[np.int32]
    highs: NDArray[np.int32]
    root: int


@dataclass(frozen=True, order=True)
class RankedCutSet:
    """A minimal cut set and the probability that all its independent components are down at once."""

    probability: float
    events: tuple[str, ...]


@dataclass(frozen=True)
class CutSets:
    """All minimal cut sets of a compiled circuit, as one ZDD per module. See `minimal_cut_sets`."""

    compiled: CompiledCircuit
    families: tuple[SetFamily, ...]

    def count(self) -> int:
        """Return the exact number of cut sets without enumerating them."""
        counts: list[int] = [1] * len(self.compiled.events)
        for module, family in zip(self.compiled.modules, self.families, strict=True):
            counts.append(_count_sets(family, [counts[v] for v in module.variables]))
        return counts[-1]

    def most_probable_first(self, down: Mapping[str, float]) -> Iterator[RankedCutSet]:
        """Yield cut sets lazily in order of decreasing probability.

        This is a best-first search. One sweep finds the exact best completion of every partial set, so only
        sets that are yielded get expanded. Sets with a component that never fails come last.
        """
        events = self.compiled.events
        probabilities = [down.get(name, 0.0) for name in events]
        best_products: list[NDArray[np.float64]] = []
        for module, family in zip(self.compiled.modules, self.families, strict=True):
            products = np.empty(max(family.levels.size, 2))
            weights = np.array([max(probabilities[v], 0.0) for v in module.variables])
            sweep_max_product(family.levels, family.lows, family.highs, weights, products)
            best_products.append(products)
            probabilities.append(float(products[family.root]))
        # A negative product marks the empty family: there are no cut sets.
        if probabilities[-1] < 0:
            return
        top_index = len(self.families) - 1
        tie_breaker = 0
        # Entries: (-best completion, tie-breaker, partial cut set).
        heap: list[tuple[float, int, _PartialCutSet]] = [
            (-probabilities[-1], 0, (1.0, (), ((top_index, self.families[top_index].root),)))
        ]
        while heap:
            _, _, (probability, chosen_events, pending) = heappop(heap)
            while pending:
                (module_index, node), pending = pending[-1], pending[:-1]
                if node == 1:
                    continue
                family = self.families[module_index]
                low = int(family.lows[node])
                variable = self.compiled.modules[module_index].variables[family.levels[node]]
                best_with = probabilities[variable] * best_products[module_index][family.highs[node]]
                other_factors = probability
                for pending_module, pending_node in pending:
                    other_factors *= best_products[pending_module][pending_node]
                best_without = float(best_products[module_index][low])
                pending_with = (*pending, (module_index, int(family.highs[node])))
                included: _PartialCutSet
                if variable < len(events):
                    included = (
                        probability * probabilities[variable],
                        (*chosen_events, variable),
                        pending_with,
                    )
                else:
                    inner_index = variable - len(events)
                    included = (
                        probability,
                        chosen_events,
                        (*pending_with, (inner_index, self.families[inner_index].root)),
                    )
                if low == 0:
                    probability, chosen_events, pending = included
                    continue
                excluded: _PartialCutSet = (probability, chosen_events, (*pending, (module_index, low)))
                (probability, chosen_events, pending), deferred = (
                    (included, excluded) if best_with >= best_without else (excluded, included)
                )
                tie_breaker += 1
                heappush(heap, (-other_factors * min(best_with, best_without), tie_breaker, deferred))
            yield RankedCutSet(probability, tuple(sorted(events[v] for v in chosen_events)))


def minimal_cut_sets(compiled: CompiledCircuit) -> CutSets:
    """Compute all minimal cut sets of a compiled circuit as ZDDs.

    Notes
    -----
    Applies Rauzy's minimal-solutions algorithm to each module.

    References
    ----------
    Rauzy, New algorithms for fault trees analysis, Reliability Engineering and System Safety 40, 1993.

    Raises
    ------
    TooManyNodes
        A module's cut sets exceed the node limit.
    """
    return CutSets(compiled, tuple(_build_cut_set_family(module.diagram) for module in compiled.modules))


def _build_cut_set_family(diagram: Diagram) -> SetFamily:
    # Edges 0 and 1 are the constants false and true. Any edge is 2 * node + complement bit.
    if diagram.root < 2:
        empty = np.zeros(2, np.int32)
        return SetFamily(empty, empty, empty, diagram.root)
    manager = BddManager(diagram.variables, MAX_NODES)
    # Start the node count at 2, because a ZDD has two terminal nodes.
    manager.control[0] = 2
    sets = np.zeros(diagram.nodes, np.int32)
    node = 1
    while node < diagram.nodes:
        node = int(
            build_minimal_solutions(node, *diagram.arrays, sets, *manager.nodes_arrays, *manager.work_arrays)
        )
        if node < diagram.nodes:
            manager.handle_status(int(manager.control[STATUS]), first=2)
    levels, lows, highs = (a[: manager.nodes].copy() for a in manager.nodes_arrays)
    return SetFamily(levels, lows, highs, int(sets[diagram.root >> 1]))


def _count_sets(family: SetFamily, weights: list[int]) -> int:
    """Return the number of sets, if each variable stands for `weights` alternatives. It can exceed 64 bits."""
    counts = [0, 1]
    for level, low, high in zip(
        family.levels[2:].tolist(), family.lows[2:].tolist(), family.highs[2:].tolist(), strict=True
    ):
        counts.append(counts[low] + weights[level] * counts[high])
    return counts[family.root]
