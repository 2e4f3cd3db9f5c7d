"""Find and create the modules of a fault tree: subtrees that share no event with the rest, and are solved apart."""

from collections import Counter

from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder, translate_literals


def find_modules(circuit: Circuit) -> frozenset[int]:
    """Return the gates whose events appear nowhere else, including the top gate.

    Notes
    -----
    Takes two linear passes. A depth-first search records the first and last visit to each node. A gate is a
    module if all visits to its descendants fall between entering and leaving the gate.

    References
    ----------
    Dutuit and Rauzy, A linear-time algorithm to find modules of fault trees, IEEE Transactions on Reliability
    45(3), 1996.
    """
    first_visit: dict[int, int] = {}
    exit_time: dict[int, int] = {}
    last_visit: dict[int, int] = {}
    time = 0
    stack: list[tuple[int, bool]] = [(abs(circuit.top), False)]
    while stack:
        node, is_exit = stack.pop()
        time += 1
        last_visit[node] = time
        if is_exit:
            exit_time[node] = time
            continue
        if node in first_visit:
            continue
        first_visit[node] = time
        if circuit.is_gate(node):
            stack.append((node, True))
            stack.extend((abs(arg), False) for arg in reversed(circuit.gate(node).args))
    subtree_first_visit: dict[int, int] = {}
    subtree_last_visit: dict[int, int] = {}
    roots: set[int] = set()
    for node in sorted(first_visit):
        if not circuit.is_gate(node):
            subtree_first_visit[node], subtree_last_visit[node] = first_visit[node], last_visit[node]
            continue
        children = [abs(arg) for arg in circuit.gate(node).args]
        earliest_visit = min(subtree_first_visit[child] for child in children)
        latest_visit = max(subtree_last_visit[child] for child in children)
        if earliest_visit > first_visit[node] and latest_visit < exit_time[node]:
            roots.add(node)
        subtree_first_visit[node], subtree_last_visit[node] = (
            min(earliest_visit, first_visit[node]),
            max(latest_visit, last_visit[node]),
        )
    return frozenset(roots)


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
