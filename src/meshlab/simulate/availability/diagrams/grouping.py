"""Create additional modules in a fault tree by grouping the unshared arguments of a gate under a new gate.

A module is a subtree that shares no event with the rest, so it can be solved separately.
"""

from collections import Counter

from meshlab.simulate.availability.diagrams.modules import find_modules
from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder, translate_literals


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

    for node, gate in enumerate(circuit.gates, circuit.first_gate):
        private = {
            arg
            for arg in gate.args
            if fanout[abs(arg)] == 1 and (not circuit.is_gate(abs(arg)) or abs(arg) in module_roots)
        }
        if gate.is_and and 1 < len(private) < len(gate.args):
            group = builder.all_of(
                translate_literals((arg for arg in gate.args if arg in private), new_literals)
            )
            shared = (arg for arg in gate.args if arg not in private)
            new_literals[node] = builder.all_of([group, *translate_literals(shared, new_literals)])
        else:
            new_literals[node] = builder.at_least(gate.k, translate_literals(gate.args, new_literals))
    return builder.build(*translate_literals([circuit.top], new_literals))
