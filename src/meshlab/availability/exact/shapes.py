"""Formulas that differ only in the names of their events, so that one solution serves many workloads."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.availability.trees.formula import AtLeast, Formula, Works


class Shapes:
    """Numbers the events of formulas in order of appearance, except for the `shared` ones."""

    def __init__(self, shared: Iterable[str]) -> None:
        self._shared = frozenset(shared)
        self._unchanged: set[Formula] = set()

    def of(self, formula: Formula) -> tuple[Formula, dict[str, str]]:
        """Return the formula with numbered events, and the original name of each."""
        numbered: dict[str, Works] = {}
        gates: dict[Formula, Formula] = {}

        def renamed(node: Formula) -> Formula:
            if isinstance(node, Works):
                if node.name in self._shared:
                    return node
                if node.name not in numbered:
                    numbered[node.name] = Works(f"#{len(numbered)}")
                return numbered[node.name]
            if node in self._unchanged:
                return node
            if (gate := gates.get(node)) is None:
                parts = tuple(map(renamed, node.parts))
                if parts == node.parts:
                    self._unchanged.add(node)
                    return node
                gate = gates[node] = (
                    AtLeast(node.k, parts) if isinstance(node, AtLeast) else type(node)(parts)
                )
            return gate

        return renamed(formula), {number.name: name for name, number in numbered.items()}
