"""Factor common gates out of the OR gates of a fault tree, to avoid large intermediate binary decision diagrams
(BDDs).

The tree is given as a circuit of numbered nodes. A literal is a node number, negative if the node is negated.
"""

from collections import Counter

from meshlab.simulate.availability.trees.circuit import TRUE, Circuit, CircuitBuilder
from meshlab.simulate.availability.trees.simplify import remove_unused_gates

Term = list[int]
"""A conjunction of literals."""
_MAX_DEPTH = 8


def factor_circuit(circuit: Circuit) -> Circuit:
    """Return an equivalent circuit with "(x and a) or (x and b)" rewritten as "x and (a or b)".

    Each term would otherwise need a BDD as large as that of x. Only gates are factored out, and only from terms
    that have no other parent.
    """
    fanout = Counter(abs(arg) for gate in circuit.gates for arg in gate.args)
    builder = CircuitBuilder(circuit.events)
    new_literals = {node: node for node in range(1, circuit.first_gate)}

    def map_literal(literal: int) -> int:
        return new_literals[literal] if literal > 0 else -new_literals[-literal]

    def is_unshared_term(arg: int) -> bool:
        return arg < 0 and circuit.is_gate(-arg) and fanout[-arg] == 1 and circuit.gate(-arg).op == "and"

    for node, gate in enumerate(circuit.gates, circuit.first_gate):
        match gate.op:
            case "and":
                terms = [
                    list(map(map_literal, circuit.gate(-arg).args))
                    for arg in gate.args
                    if is_unshared_term(arg)
                ]
                others = [map_literal(arg) for arg in gate.args if not is_unshared_term(arg)]
                new_literals[node] = builder.all_of(
                    [*others, *(-literal for literal in _factor_terms(terms, builder))]
                )
            case "atleast":
                new_literals[node] = builder.at_least(gate.k, map(map_literal, gate.args))
    return remove_unused_gates(builder.build(map_literal(circuit.top)))


def _factor_terms(terms: list[Term], builder: CircuitBuilder, depth: int = _MAX_DEPTH) -> list[int]:
    """Return literals whose disjunction equals that of `terms`, grouping terms by their most common gate."""
    # Node 1 is the constant true, and events start at node 2.
    first_gate = len(builder.events) + 2
    counts = Counter(literal for term in terms for literal in term if abs(literal) >= first_gate)
    groups: dict[int, list[Term]] = {}
    for term in terms:
        most_common_literal = max(term, key=lambda literal: (counts[literal], abs(literal)), default=TRUE)
        groups.setdefault(most_common_literal, []).append(term)
    disjuncts: list[int] = []
    for common_literal, group in groups.items():
        if len(group) == 1 or not counts[common_literal] or not depth:
            disjuncts += map(builder.all_of, group)
            continue
        shared_literals = set(group[0]).intersection(*group)
        remainders = [[literal for literal in term if literal not in shared_literals] for term in group]
        disjuncts.append(
            builder.all_of(
                [*sorted(shared_literals), builder.any_of(_factor_terms(remainders, builder, depth - 1))]
            )
        )
    return disjuncts
