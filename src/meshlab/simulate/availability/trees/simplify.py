"""Simplify a circuit (a compiled fault tree) by merging nested gates of the same type and removing unused gates.

A literal is a node number, negative if the node is negated.
"""

from collections import Counter

from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder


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
    conjunctions = {node for node, gate in gates if gate.op == "and"}
    inlined_gates = {
        arg for node in conjunctions for arg in circuit.gate(node).args if fanout[arg] == 1
    } & conjunctions
    builder = CircuitBuilder(circuit.events)
    new_literals: dict[int, int] = {node: node for node in range(1, circuit.first_gate)}

    def map_literal(literal: int) -> int:
        return new_literals[literal] if literal > 0 else -new_literals[-literal]

    for node, gate in gates:
        if node in inlined_gates:
            continue
        match gate.op:
            case "and":
                flattened_args: list[int] = []
                stack = list(reversed(gate.args))
                while stack:
                    arg = stack.pop()
                    if arg in inlined_gates:
                        stack.extend(reversed(circuit.gate(arg).args))
                    else:
                        flattened_args.append(map_literal(arg))
                new_literals[node] = builder.all_of(flattened_args)
            case "atleast":
                new_literals[node] = builder.at_least(gate.k, map(map_literal, gate.args))
    new_circuit = builder.build(map_literal(circuit.top))
    return remove_unused_gates(new_circuit)


def remove_unused_gates(circuit: Circuit) -> Circuit:
    """Return the circuit without gates that are unreachable from the top. Event numbers do not change."""
    used_gates = [node for node in _list_reachable(circuit) if circuit.is_gate(node)]
    if len(used_gates) == len(circuit.gates):
        return circuit
    new_number = {node: node for node in range(1, circuit.first_gate)}
    new_number |= {node: circuit.first_gate + i for i, node in enumerate(used_gates)}

    def map_literal(literal: int) -> int:
        return new_number[literal] if literal > 0 else -new_number[-literal]

    gates = []
    for node in used_gates:
        gate = circuit.gate(node)
        gates.append(gate._replace(args=tuple(map(map_literal, gate.args))))
    return Circuit(circuit.events, tuple(gates), map_literal(circuit.top))


def _list_reachable(circuit: Circuit) -> list[int]:
    """Return the nodes reachable from the top, children before parents."""
    reachable = {abs(circuit.top)}
    for node in range(circuit.first_gate + len(circuit.gates) - 1, circuit.first_gate - 1, -1):
        if node in reachable:
            reachable.update(map(abs, circuit.gate(node).args))
    return sorted(reachable)
