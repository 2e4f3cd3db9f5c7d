"""Compute top-event probabilities with CUDD, through the dd package. It runs in the solvers' Python, without meshlab.

The JSON file named by the argument has these keys. Nodes are numbered as in meshlab's `Circuit`.

    events   the names of the basic events
    order    the events that the tree uses, in their initial variable order
    gates    the operator, arguments and k of each gate
    top      the node of the top event
    cases    a list of the events' probabilities by name

It prints one line of JSON with a probability for each case, and the CPU seconds without start-up and imports.
"""

import json
import sys
import time
from pathlib import Path
from typing import Any

from dd.cudd import BDD, Function

MEMORY_BYTES = 4 * 2**30


def build_gate(manager: BDD, operator: str, args: list[Function], k: int) -> Function:
    if operator == "xor":
        return manager.apply("xor", *args)
    if operator == "and":
        output = manager.true
        for arg in args:
            output &= arg
        return output
    at_least = [manager.true] + [manager.false] * k
    for arg in args:
        for count in range(k, 0, -1):
            at_least[count] |= arg & at_least[count - 1]
    return at_least[k]


def build_top_event(manager: BDD, tree: dict[str, Any]) -> Function:
    manager.declare(*tree["order"])
    nodes = [manager.false, manager.true]
    for event in tree["events"]:
        nodes.append(manager.var(event) if event in manager.vars else manager.false)

    def get_literal(node: int) -> Function:
        return nodes[node] if node > 0 else ~nodes[-node]

    for operator, args, k in tree["gates"]:
        nodes.append(build_gate(manager, operator, [get_literal(arg) for arg in args], k))
    return get_literal(tree["top"])


def compute_probability(manager: BDD, top: Function, p_down: dict[str, float]) -> float:
    # Each node has both probabilities, because 1 - p would lose the digits of a rare event.
    cache = {int(manager.true): (1.0, 0.0)}

    def visit(edge: Function) -> tuple[float, float]:
        node = ~edge if edge.negated else edge
        if int(node) not in cache:
            p = p_down[node.var]
            low_true, low_false = visit(node.low)
            high_true, high_false = visit(node.high)
            cache[int(node)] = ((1 - p) * low_true + p * high_true, (1 - p) * low_false + p * high_false)
        p_true, p_false = cache[int(node)]
        return (p_false, p_true) if edge.negated else (p_true, p_false)

    return visit(top)[0]


def main() -> None:
    start = time.process_time()
    sys.setrecursionlimit(10_000)
    tree = json.loads(Path(sys.argv[1]).read_text())
    manager = BDD(memory_estimate=MEMORY_BYTES)
    manager.configure(reordering=True, max_memory=MEMORY_BYTES)
    top = build_top_event(manager, tree)
    probabilities = [compute_probability(manager, top, p_down) for p_down in tree["cases"]]
    print(json.dumps({"probabilities": probabilities, "cpu_s": time.process_time() - start}))


if __name__ == "__main__":
    main()
