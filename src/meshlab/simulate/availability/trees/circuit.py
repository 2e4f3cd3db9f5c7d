"""The circuit: a fault tree compiled to numbered nodes, which is the input of the availability solver.

Basic events are component failures, and gates combine them. The top event is the failure being analysed.
"""

from collections import Counter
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


def simplify_circuit(circuit: Circuit) -> Circuit:
    """Return an equivalent circuit without gate chains, unused gates or duplicate gates.

    An AND inside an AND (and so an OR inside an OR) is merged only if it has no other parent, which preserves
    sharing. Passes repeat until nothing changes.
    """
    while True:
        simplified = _simplify_once(circuit)
        if simplified.gates == circuit.gates and simplified.top == circuit.top:
            return simplified
        circuit = simplified


def _simplify_once(circuit: Circuit) -> Circuit:
    reachable = _list_reachable(circuit)
    fanout = Counter(
        abs(arg) for node in reachable if circuit.is_gate(node) for arg in set(circuit.gate(node).args)
    )
    fanout[abs(circuit.top)] += 1
    gates = [(node, circuit.gate(node)) for node in reachable if circuit.is_gate(node)]
    conjunctions = {node for node, gate in gates if gate.is_and}
    inlined_gates = {
        arg for node in conjunctions for arg in circuit.gate(node).args if fanout[arg] == 1
    } & conjunctions
    builder = CircuitBuilder(circuit.events)
    new_literals = {node: node for node in range(1, circuit.first_gate)}

    def flatten(args: Sequence[int]) -> list[int]:
        flattened = []
        stack = list(reversed(args))
        while stack:
            arg = stack.pop()
            if arg in inlined_gates:
                stack.extend(reversed(circuit.gate(arg).args))
            else:
                flattened.append(arg)
        return flattened

    for node, gate in gates:
        if node in inlined_gates:
            continue
        if gate.is_and:
            new_literals[node] = builder.all_of(translate_literals(flatten(gate.args), new_literals))
        else:
            new_literals[node] = builder.at_least(gate.k, translate_literals(gate.args, new_literals))
    return builder.build(*translate_literals([circuit.top], new_literals))


def _list_reachable(circuit: Circuit) -> list[int]:
    """Return the nodes reachable from the top, children before parents."""
    reachable = {abs(circuit.top)}
    for node in range(circuit.first_gate + len(circuit.gates) - 1, circuit.first_gate - 1, -1):
        if node in reachable:
            reachable.update(map(abs, circuit.gate(node).args))
    return sorted(reachable)
