"""A fault tree in the terms of Open-PSA, the XML exchange format for probabilistic safety assessment.

Gates combine basic events (failures with a probability) and house events (switches fixed to true or false). The
top gate is the failure being analysed.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from meshlab.availability.trees.circuit import FALSE, TRUE, Circuit, CircuitBuilder
from meshlab.availability.trees.toposort import sort_topologically

Connective = Literal[
    "and", "or", "not", "atleast", "cardinality", "xor", "nand", "nor", "iff", "imply", "constant", "pass"
]


@dataclass(frozen=True)
class GateFormula:
    """A connective over named gates, basic events and house events.

    `minimum` and `maximum` are the bounds of "atleast" and "cardinality". For "constant", `minimum` is the value.
    """

    connective: Connective
    """The logical operator. "pass" forwards its only argument unchanged."""
    parts: tuple[str, ...]
    minimum: int = 0
    maximum: int = 0


@dataclass(frozen=True)
class FaultTree:
    """Named gates, basic event probabilities and house event states.

    A nested formula becomes a gate whose name contains a space, which the format forbids in names. `file` is
    the file that defines the top gate. `mission_hours` is the value used for ``system-mission-time``, or None
    if the model does not refer to it.
    """

    top: str
    gates: dict[str, GateFormula]
    events: dict[str, float]
    houses: dict[str, bool] = field(default_factory=dict)
    file: str = ""
    mission_hours: float | None = None

    def circuit(self) -> Circuit:
        """Convert to a circuit over the basic events reachable from the top gate, in file order.

        House events are folded in.
        """
        sorted_names = sort_topologically(
            [self.top], lambda name: self.gates[name].parts if name in self.gates else ()
        )
        reachable = set(sorted_names)
        builder = CircuitBuilder([name for name in self.events if name in reachable])
        literals: dict[str, int] = {name: builder.event(name) for name in builder.events}
        literals |= {name: TRUE if is_true else FALSE for name, is_true in self.houses.items()}
        for name in sorted_names:
            if name not in literals:
                literals[name] = _build_literal(self.gates[name], builder, literals)
        return builder.build(literals[self.top], self.top)


def _build_literal(formula: GateFormula, builder: CircuitBuilder, literals: dict[str, int]) -> int:
    """Add a gate to the circuit and return its literal: a node number, negative if negated."""
    args = [literals[part] for part in formula.parts]
    match formula.connective:
        case "and":
            return builder.all_of(args)
        case "or":
            return builder.any_of(args)
        case "not":
            return -args[0]
        case "nand":
            return -builder.all_of(args)
        case "nor":
            return -builder.any_of(args)
        case "xor":
            return builder.xor(args[0], args[1])
        case "iff":
            return -builder.xor(args[0], args[1])
        case "imply":
            return builder.any_of([-args[0], args[1]])
        case "atleast":
            return builder.at_least(formula.minimum, args)
        case "cardinality":
            meets_minimum = builder.at_least(formula.minimum, args)
            return builder.all_of([meets_minimum, -builder.at_least(formula.maximum + 1, args)])
        case "constant":
            return TRUE if formula.minimum else FALSE
        case "pass":
            return args[0]
