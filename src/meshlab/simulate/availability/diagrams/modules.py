"""Find the modules of a fault tree: subtrees that share no event with the rest and can be solved independently."""

from meshlab.simulate.availability.trees.circuit import Circuit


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
