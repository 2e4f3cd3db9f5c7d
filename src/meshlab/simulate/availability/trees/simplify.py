"""Simplify a circuit (a compiled fault tree) by merging nested gates of the same type and removing unused gates.

A literal is a node number, negative if the node is negated.
"""

from collections import Counter
from collections.abc import Sequence

from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder, translate_literals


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
