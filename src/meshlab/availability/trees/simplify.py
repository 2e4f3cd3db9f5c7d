"""Simplify a circuit by merging nested gates of the same type and removing unused gates."""

from __future__ import annotations

from collections import Counter

from meshlab.availability.trees.circuit import Circuit, CircuitBuilder


def simplify_circuit(circuit: Circuit) -> Circuit:
    """Return an equivalent circuit without gate chains, unused gates or duplicate gates.

    An AND inside an AND (and so an OR inside an OR) is merged only if it has no other parent, which preserves
    sharing. Passes repeat until nothing changes.
    """
    while True:
        smaller = _simplify_once(circuit)
        if smaller.gates == circuit.gates and smaller.top == circuit.top:
            return smaller
        circuit = smaller


def _simplify_once(circuit: Circuit) -> Circuit:
    reachable = _list_reachable(circuit)
    fanout = Counter(
        abs(arg) for node in reachable if circuit.is_gate(node) for arg in set(circuit.gate(node).args)
    )
    fanout[abs(circuit.top)] += 1
    gates = [(node, circuit.gate(node)) for node in reachable if circuit.is_gate(node)]
    conjunctions = {node for node, gate in gates if gate.op == "and"}
    merged = {
        arg for node in conjunctions for arg in circuit.gate(node).args if fanout[arg] == 1
    } & conjunctions
    builder = CircuitBuilder(circuit.events)
    new_literals: dict[int, int] = {node: node for node in range(1, circuit.first_gate)}

    def map_literal(literal: int) -> int:
        return new_literals[literal] if literal > 0 else -new_literals[-literal]

    for node, gate in gates:
        if node in merged:
            continue
        match gate.op:
            case "and":
                flat: list[int] = []
                stack = list(reversed(gate.args))
                while stack:
                    arg = stack.pop()
                    if arg in merged:
                        stack.extend(reversed(circuit.gate(arg).args))
                    else:
                        flat.append(map_literal(arg))
                new_literals[node] = builder.all_of(flat)
            case "atleast":
                new_literals[node] = builder.at_least(gate.k, map(map_literal, gate.args))
            case "xor":
                new_literals[node] = builder.xor(*map(map_literal, gate.args))
    built = builder.build(map_literal(circuit.top), circuit.name)
    return remove_unused_gates(built)


def remove_unused_gates(circuit: Circuit) -> Circuit:
    """Return the circuit without gates that are unreachable from the top. Event numbers do not change."""
    needed = [node for node in _list_reachable(circuit) if circuit.is_gate(node)]
    if len(needed) == len(circuit.gates):
        return circuit
    number = {node: node for node in range(1, circuit.first_gate)}
    number |= {node: circuit.first_gate + i for i, node in enumerate(needed)}

    def map_literal(literal: int) -> int:
        return number[literal] if literal > 0 else -number[-literal]

    gates = []
    for node in needed:
        gate = circuit.gate(node)
        gates.append(gate._replace(args=tuple(map(map_literal, gate.args))))
    return Circuit(circuit.events, tuple(gates), map_literal(circuit.top), circuit.name)


def _list_reachable(circuit: Circuit) -> list[int]:
    """Return the nodes reachable from the top, children before parents."""
    reachable = {abs(circuit.top)}
    for node in range(circuit.first_gate + len(circuit.gates) - 1, circuit.first_gate - 1, -1):
        if node in reachable:
            reachable.update(map(abs, circuit.gate(node).args))
    return sorted(reachable)
