"""The circuit: a fault tree compiled to numbered nodes, which is the input of every availability solver.

Basic events are component failures, and gates combine them. The top event is the failure being analysed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NamedTuple

TRUE = 1
FALSE = -1

Op = Literal["and", "atleast", "xor"]


class Gate(NamedTuple):
    """A gate that applies `op` to `args`, which are node numbers, negative if negated.

    `k` is the threshold of "atleast", and 0 for other gates.
    """

    op: Op
    k: int
    args: tuple[int, ...]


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
    name: str = "top"

    @cached_property
    def first_gate(self) -> int:
        return len(self.events) + 2

    def gate(self, node: int) -> Gate:
        return self.gates[node - self.first_gate]

    def is_gate(self, node: int) -> bool:
        return node >= self.first_gate

    def used_events(self) -> tuple[str, ...]:
        """Return the events that a gate or `top` refers to, in the order of `events`."""
        seen = {abs(arg) for gate in self.gates for arg in gate.args} | {abs(self.top)}
        return tuple(name for i, name in enumerate(self.events) if i + 2 in seen)

    def evaluate(self, failed: Iterable[str]) -> bool:
        """Return whether the top event occurs when exactly these events do. This is the reference for the solvers."""
        failed_names = set(failed)
        values = [False, True, *(name in failed_names for name in self.events)]

        def evaluate_literal(literal: int) -> bool:
            return values[literal] if literal > 0 else not values[-literal]

        for gate in self.gates:
            true_count = sum(map(evaluate_literal, gate.args))
            match gate.op:
                case "and":
                    values.append(true_count == len(gate.args))
                case "atleast":
                    values.append(true_count >= gate.k)
                case "xor":
                    values.append(true_count % 2 == 1)
        return evaluate_literal(self.top)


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
        return next(iter(args)) if len(args) == 1 else self._find_or_add_gate("and", 0, args)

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
        return self.all_of(args) if k == len(args) else self._find_or_add_gate("atleast", k, args)

    def xor(self, a: int, b: int) -> int:
        sign = 1 if (a > 0) == (b > 0) else -1
        low, high = sorted((abs(a), abs(b)))
        if low == high:
            return FALSE * sign
        if low == TRUE:
            return -high * sign
        return self._find_or_add_gate("xor", 0, [low, high]) * sign

    def _find_or_add_gate(self, op: Op, k: int, args: Iterable[int]) -> int:
        gate = Gate(op, k, tuple(args))
        canonical = gate._replace(args=tuple(sorted(gate.args)))
        if canonical not in self._node_by_gate:
            self._gates.append(gate)
            self._node_by_gate[canonical] = len(self.events) + 1 + len(self._gates)
        return self._node_by_gate[canonical]

    def build(self, top: int, name: str = "top") -> Circuit:
        return Circuit(self.events, tuple(self._gates), top, name)
