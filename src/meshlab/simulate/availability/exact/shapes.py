"""Let many workloads share one availability solution.

The shape of a Boolean availability formula is that formula with its component names replaced by numbers.
Formulas with the same shape need only one binary decision diagram (BDD).
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from meshlab.simulate.availability.diagrams.bdd import FALSE_EDGE, TRUE_EDGE, BddManager
from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit, CompiledModule, apply_gate
from meshlab.simulate.availability.trees.formula import AtLeast, Formula, Works, get_threshold, list_events

_MAX_REUSED_NODES = 20_000
"""Extracting a diagram copies all of the BDD manager's nodes, so a larger manager is replaced."""
_MAX_NODES = 400_000


class ShapeCompiler:
    """Numbers the components in formulas in order of appearance, and compiles the result.

    The components in `leading_names` and `trailing_names` are common to all formulas. They keep their names,
    and come before and after the numbered ones in the diagrams. An event named ``COMPONENT SUFFIX`` stays next
    to its component.
    """

    def __init__(
        self,
        leading_names: Sequence[str],
        trailing_names: Sequence[str],
        max_numbered: int,
        suffixes: Sequence[str],
    ) -> None:
        self._shared = frozenset((*leading_names, *trailing_names))
        self._unchanged: set[Formula] = set()
        """Subformulas that contain only common components, and so need no numbering."""
        self._rank = {
            name: i
            for i, name in enumerate(
                (*leading_names, *(f"#{n}" for n in range(max_numbered)), *trailing_names)
            )
        }
        self._suffixes = ["", *suffixes]
        self._manager: BddManager | None = None
        self._edges: dict[Formula, int] = {}

    def canonicalize(self, formula: Formula) -> tuple[Formula, dict[str, str]]:
        """Return the formula with numbered events, and the original name of each."""
        numbers: dict[str, int] = {}
        numbered_events: dict[str, Works] = {}
        gates: dict[Formula, Formula] = {}

        def rename_events(node: Formula) -> Formula:
            if isinstance(node, Works):
                if node.name not in numbered_events:
                    component, space, suffix = node.name.partition(" ")
                    if component in self._shared:
                        return node
                    index = numbers.setdefault(component, len(numbers))
                    numbered_events[node.name] = Works(f"#{index}{space}{suffix}")
                return numbered_events[node.name]
            if node in self._unchanged:
                return node
            if (gate := gates.get(node)) is None:
                operands = tuple(map(rename_events, node.parts))
                if operands == node.parts:
                    self._unchanged.add(node)
                    return node
                gate = gates[node] = (
                    AtLeast(node.k, operands) if isinstance(node, AtLeast) else type(node)(operands)
                )
            return gate

        return rename_events(formula), {number.name: name for name, number in numbered_events.items()}

    def compile(self, shape: Formula) -> CompiledCircuit:
        """Return the diagram of "the shape is false", reusing the gates of earlier shapes.

        Raises
        ------
        TooManyNodes
            The order of appearance does not suit this shape.
        """
        if self._manager is None or self._manager.nodes > _MAX_REUSED_NODES:
            self._manager = BddManager(len(self._rank) * len(self._suffixes), _MAX_NODES)
            self._edges = {}
        # An edge is an integer that refers to a BDD. `edge ^ 1` negates it.
        diagram = self._manager.extract_diagram(self._build_edge(self._manager, shape) ^ 1)
        names = tuple(sorted(list_events(shape), key=self._get_level))
        levels = np.searchsorted([*map(self._get_level, names)], diagram.levels).astype(np.int32)
        module = CompiledModule(
            replace(diagram, levels=levels, variables=len(names)), tuple(range(len(names)))
        )
        return CompiledCircuit(names, (module,))

    def _get_level(self, event: str) -> int:
        component, _, suffix = event.partition(" ")
        return self._rank[component] * len(self._suffixes) + self._suffixes.index(suffix)

    def _build_edge(self, manager: BddManager, node: Formula) -> int:
        if (edge := self._edges.get(node)) is None:
            if isinstance(node, Works):
                edge = manager.variable(self._get_level(node.name)) ^ 1
            else:
                threshold = get_threshold(node)
                operands = [self._build_edge(manager, operand) for operand in reversed(node.parts)]
                if not operands:
                    edge = FALSE_EDGE if threshold else TRUE_EDGE
                elif threshold == 1:
                    edge = apply_gate(manager, len(operands), [operand ^ 1 for operand in operands]) ^ 1
                else:
                    edge = apply_gate(manager, threshold, operands)
            self._edges[node] = edge
        return edge
