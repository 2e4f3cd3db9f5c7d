"""Create additional modules in a fault tree by grouping the unshared arguments of a gate under a new gate.

A module is a subtree that shares no event with the rest, so it can be solved separately.
"""

from collections import Counter

from meshlab.simulate.availability.diagrams.modules import find_modules
from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder


def group_private_arguments(circuit: Circuit) -> Circuit:
    """Return an equivalent circuit in which the private arguments of each AND gate form a module.

    An argument is private if it is an event or module with a single parent. Twenty private events take twenty
    BDD levels, but only one as a module.
    """
    module_roots = find_modules(circuit)
    fanout = Counter(abs(arg) for gate in circuit.gates for arg in gate.args)
    fanout[abs(circuit.top)] += 1
    builder = CircuitBuilder(circuit.events)
    new_literals = {node: node for node in range(1, circuit.first_gate)}

    # A literal is a node number, negative if the node is negated.
    def map_literal(literal: int) -> int:
        return new_literals[literal] if literal > 0 else -new_literals[-literal]

    for i, gate in enumerate(circuit.gates):
        node = circuit.first_gate + i
        match gate.op:
            case "and":
                private_args = {
                    arg
                    for arg in gate.args
                    if fanout[abs(arg)] == 1 and (not circuit.is_gate(abs(arg)) or abs(arg) in module_roots)
                }
                if 1 < len(private_args) < len(gate.args):
                    group = builder.all_of(map_literal(arg) for arg in gate.args if arg in private_args)
                    new_literals[node] = builder.all_of(
                        [group, *(map_literal(arg) for arg in gate.args if arg not in private_args)]
                    )
                else:
                    new_literals[node] = builder.all_of(map(map_literal, gate.args))
            case "atleast":
                new_literals[node] = builder.at_least(gate.k, map(map_literal, gate.args))
    return builder.build(map_literal(circuit.top))
