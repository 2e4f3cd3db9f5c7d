"""Compile a fault tree to binary decision diagrams (BDDs), for repeated probability queries.

The input is a circuit: the tree as numbered events and gates, whose top event is the failure being analysed.
It must be monotone, so that a further failure never ends the outage. Each module (a subtree that shares no event
with the rest) gets a separate BDD. A budget is a limit on BDD nodes.
"""

import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import reduce

from meshlab.simulate.availability.diagrams.bdd import (
    FALSE_EDGE,
    TRUE_EDGE,
    BddManager,
    Diagram,
    SolverStopped,
    TooManyNodes,
)
from meshlab.simulate.availability.diagrams.modules import find_modules, group_private_arguments
from meshlab.simulate.availability.diagrams.ordering import order_depth_first, propose_orders
from meshlab.simulate.availability.trees.circuit import TRUE, Circuit, simplify_circuit

MAX_NODES = 40_000_000
_FIRST_BUDGET = 30_000
_BUDGET_GROWTH = 8
_SMALL_MODULE_EVENTS = 24
_GC_THRESHOLD_NODES = 1_500_000


@dataclass(frozen=True)
class CompiledModule:
    """The BDD of one module. Its variables are events (0 to n - 1) or earlier modules (n + module index).

    A module is complemented if necessary, so that it is false when nothing has failed. The circuit's cut sets
    then follow by substituting the cut sets of inner modules.
    """

    diagram: Diagram
    variables: tuple[int, ...]


@dataclass(frozen=True)
class CompiledCircuit:
    """A circuit's compiled modules, innermost first. The top event is the last one."""

    events: tuple[str, ...]
    modules: tuple[CompiledModule, ...]


@dataclass(frozen=True)
class SolverLimits:
    """The node limit per BDD manager, and a deadline on the `time.monotonic` clock."""

    max_nodes: int = MAX_NODES
    deadline: float = float("inf")

    def check(self) -> None:
        """Raise `SolverStopped` if the deadline has passed."""
        if time.monotonic() > self.deadline:
            raise SolverStopped("timed out solving the fault tree")


def compile_circuit(circuit: Circuit, limits: SolverLimits | None = None) -> CompiledCircuit:
    """Compile a circuit to BDDs.

    Raises
    ------
    SolverStopped
        The deadline passed.
    TooManyNodes
        No variable order fits the node limit.
    """
    limits = limits or SolverLimits()
    simplified = group_private_arguments(simplify_circuit(circuit))
    if abs(simplified.top) == TRUE:
        constant = BddManager(0).extract_diagram(TRUE_EDGE if simplified.top == TRUE else FALSE_EDGE)
        return CompiledCircuit(circuit.events, (CompiledModule(constant, ()),))
    roots = find_modules(simplified) | {abs(simplified.top)}
    all_up_values = _evaluate_all_up(simplified)
    # Node n of a circuit is its event n - 2. Each module becomes a further variable, after the events.
    variable_by_node = {i + 2: i for i in range(len(circuit.events))}
    modules: list[CompiledModule] = []
    for root in sorted(roots):
        module = _extract_module(simplified, root, roots, all_up_values)
        diagram, order = compile_module(module, limits)
        variables = tuple(variable_by_node[int(module.events[node - 2])] for node in order)
        variable_by_node[root] = len(circuit.events) + len(modules)
        modules.append(CompiledModule(diagram, variables))
    return CompiledCircuit(circuit.events, tuple(modules))


def compile_in_order(circuit: Circuit, order: Sequence[str], max_nodes: int) -> CompiledCircuit:
    """Compile a circuit to a single BDD with the given variable order.

    Raises
    ------
    TooManyNodes
        The diagram needs more than `max_nodes` nodes.
    """
    if abs(circuit.top) == TRUE:
        return compile_circuit(circuit)
    index = {name: i for i, name in enumerate(circuit.events)}
    variables = tuple(index[name] for name in order)
    # Event i is node i + 2 of the circuit.
    diagram = _build_diagram(circuit, tuple(i + 2 for i in variables), max_nodes, SolverLimits())
    return CompiledCircuit(circuit.events, (CompiledModule(diagram, variables),))


def _evaluate_all_up(circuit: Circuit) -> list[bool]:
    values = [False, True, *(False for _ in circuit.events)]
    for gate in circuit.gates:
        true_count = sum(values[arg] if arg > 0 else not values[-arg] for arg in gate.args)
        values.append(true_count >= gate.k)
    return values


def _extract_module(
    circuit: Circuit, root: int, module_roots: frozenset[int], all_up_values: list[bool]
) -> Circuit:
    """Return a module as a standalone circuit. Its events, which include inner modules, are named by node number.

    Each module is complemented if necessary, so that it is false when nothing has failed.
    """
    inner_gates: set[int] = set()
    leaves: dict[int, None] = {}
    stack = [root]
    while stack:
        node = stack.pop()
        if node in inner_gates or node in leaves:
            continue
        if circuit.is_gate(node) and (node == root or node not in module_roots):
            inner_gates.add(node)
            stack.extend(abs(arg) for arg in reversed(circuit.gate(node).args))
        else:
            leaves[node] = None
    new_number = {node: i + 2 for i, node in enumerate(leaves)}
    new_number |= {node: len(leaves) + 2 + i for i, node in enumerate(sorted(inner_gates))}

    def map_literal(literal: int) -> int:
        node = abs(literal)
        positive = (literal > 0) != (node in leaves and circuit.is_gate(node) and all_up_values[node])
        return new_number[node] if positive else -new_number[node]

    gates = tuple(
        circuit.gate(node)._replace(args=tuple(map(map_literal, circuit.gate(node).args)))
        for node in sorted(inner_gates)
    )
    top = -new_number[root] if all_up_values[root] else new_number[root]
    return Circuit(tuple(str(node) for node in leaves), gates, top)


def compile_module(module: Circuit, limits: SolverLimits) -> tuple[Diagram, tuple[int, ...]]:
    """Return a module's BDD and its variable order. Raises the same errors as `compile_circuit`.

    Candidate orders compete by successive halving: all get a small node budget, the better half a larger one,
    and so on. They are ranked by the gates built within the budget. Ties go to the later candidate, which did
    as well despite a worse heuristic rank.
    """
    if len(module.events) <= _SMALL_MODULE_EVENTS or len(module.gates) == 1:  # any order will do
        dfs_order = order_depth_first(module)
        try:
            return _build_diagram(module, dfs_order, _FIRST_BUDGET, limits), dfs_order
        except TooManyNodes:
            pass
    candidates = propose_orders(module)
    for i, budget in enumerate(_iter_budgets(limits.max_nodes)):
        attempts = []
        for order in candidates:
            try:
                return _build_diagram(module, order, budget, limits), order
            except TooManyNodes as error:
                attempts.append((error.gates, order))
        attempts.reverse()
        attempts.sort(key=lambda attempt: -attempt[0])
        survivor_count = len(attempts) if i == 0 else (len(attempts) + 1) // 2
        candidates = [order for _, order in attempts[:survivor_count]]
    raise TooManyNodes(
        f"the fault tree is too large to solve exactly: {len(module.events)} failure events "
        f"need more than {limits.max_nodes:,} solver table entries"
    )


def _iter_budgets(max_nodes: int) -> Iterator[int]:
    budget = _FIRST_BUDGET
    while budget < max_nodes:
        yield budget
        budget *= _BUDGET_GROWTH
    yield max_nodes


def _build_diagram(module: Circuit, order: tuple[int, ...], budget: int, limits: SolverLimits) -> Diagram:
    """Build a BDD gate by gate. On reaching the budget, collect garbage and retry the gate once."""
    manager = BddManager(len(order), budget)
    level = {node: i for i, node in enumerate(order)}
    edges = {TRUE: TRUE_EDGE} | {node: manager.variable(i) for node, i in level.items()}
    remaining_uses = Counter(abs(arg) for gate in module.gates for arg in gate.args)
    remaining_uses[abs(module.top)] += 1
    gc_threshold = _GC_THRESHOLD_NODES

    def get_edge(literal: int) -> int:
        return edges[literal] if literal > 0 else edges[-literal] ^ 1

    def collect_garbage() -> None:
        edges.update(zip(list(edges), manager.collect_garbage(edges.values()), strict=True))

    def build_gate(k: int, args: Sequence[int]) -> int:
        try:
            return apply_gate(manager, k, list(map(get_edge, args)))
        except TooManyNodes:
            collect_garbage()
            if 2 * manager.nodes > budget:
                raise
            return apply_gate(manager, k, list(map(get_edge, args)))

    for node, gate in enumerate(module.gates, module.first_gate):
        limits.check()
        args = sorted(gate.args, key=lambda arg: -level[abs(arg)])
        level[node] = level[abs(args[-1])]
        try:
            edges[node] = build_gate(gate.k, args)
        except TooManyNodes as error:
            error.gates = node - module.first_gate
            raise
        for arg in gate.args:
            remaining_uses[abs(arg)] -= 1
            if not remaining_uses[abs(arg)] and module.is_gate(abs(arg)):
                edges.pop(abs(arg), None)
        if manager.nodes > gc_threshold:
            collect_garbage()
            gc_threshold = max(_GC_THRESHOLD_NODES, 2 * manager.nodes)
    return manager.extract_diagram(get_edge(module.top))


def apply_gate(manager: BddManager, k: int, args: list[int]) -> int:
    """Return the edge of "at least `k` of `args`"."""
    if k == len(args):
        return reduce(manager.apply_and, args)
    if k > 2 * (len(args) - k + 1):
        # The work grows with the threshold. "Nearly all are true" is "not even a few are false".
        return apply_gate(manager, len(args) - k + 1, [arg ^ 1 for arg in args]) ^ 1
    at_least_edges = [TRUE_EDGE] + [FALSE_EDGE] * k
    for arg in args:
        for j in range(k, 0, -1):
            at_least_edges[j] = manager.apply_or(
                at_least_edges[j], manager.apply_and(arg, at_least_edges[j - 1])
            )
    return at_least_edges[k]
