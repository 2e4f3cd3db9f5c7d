"""The circuit: a fault tree compiled to numbered nodes, which is the input of the availability solver.

Basic events are component failures, and gates combine them. The top event is the failure being analysed.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

TRUE = 1
FALSE = -1


class Gate(NamedTuple):
    """A gate that is true if at least `k` of `args` are. Those are node numbers, negative if negated."""

    k: int
    args: tuple[int, ...]

    @property
    def is_and(self) -> bool:
        return self.k == len(self.args)


@dataclass(frozen=True)
class Circuit:
    """A Boolean function of basic events. `top` is the literal of the undesired (top) event.

    A literal is a node number, negative if negated. Node 1 is the constant true. Events are numbered from 2,
    followed by the gates. A gate refers only to lower numbers. OR is stored as a negated AND of negations, so a
    gate and its dual share one node.
    """

    events: tuple[str, ...]
    gates: tuple[Gate, ...]
    top: int

    @cached_property
    def first_gate(self) -> int:
        return len(self.events) + 2

    def gate(self, node: int) -> Gate:
        return self.gates[node - self.first_gate]

    def is_gate(self, node: int) -> bool:
        return node >= self.first_gate


def translate_literals(literals: Iterable[int], new_literals: Mapping[int, int]) -> tuple[int, ...]:
    """Return what some literals are in another circuit, given the literal that each node has there."""
    return tuple(new_literals[literal] if literal > 0 else -new_literals[-literal] for literal in literals)


class CircuitBuilder:
    """Builds a circuit bottom-up, sharing identical gates and folding constants and repeated arguments."""

    def __init__(self, events: Sequence[str]) -> None:
        self.events = tuple(events)
        self._literal_by_event = {name: i + 2 for i, name in enumerate(self.events)}
        self._gates: list[Gate] = []
        self._node_by_gate: dict[Gate, int] = {}

    def event(self, name: str) -> int:
        return self._literal_by_event[name]

    def all_of(self, literals: Iterable[int]) -> int:
        args = dict.fromkeys(literal for literal in literals if literal != TRUE)
        if FALSE in args or any(-literal in args for literal in args):
            return FALSE
        if not args:
            return TRUE
        return next(iter(args)) if len(args) == 1 else self._find_or_add_gate(len(args), args)

    def any_of(self, literals: Iterable[int]) -> int:
        return -self.all_of(-literal for literal in literals)

    def at_least(self, k: int, literals: Iterable[int]) -> int:
        """Return the literal of a k-out-of-n gate. A repeated literal counts each time."""
        args = list(literals)
        k -= args.count(TRUE)
        args = [literal for literal in args if literal not in (TRUE, FALSE)]
        if k <= 0:
            return TRUE
        if k > len(args):
            return FALSE
        if k == 1:
            return self.any_of(args)
        return self.all_of(args) if k == len(args) else self._find_or_add_gate(k, args)

    def _find_or_add_gate(self, k: int, args: Iterable[int]) -> int:
        gate = Gate(k, tuple(args))
        canonical = gate._replace(args=tuple(sorted(gate.args)))
        if canonical not in self._node_by_gate:
            self._gates.append(gate)
            self._node_by_gate[canonical] = len(self.events) + 1 + len(self._gates)
        return self._node_by_gate[canonical]

    def build(self, top: int) -> Circuit:
        return Circuit(self.events, tuple(self._gates), top)
