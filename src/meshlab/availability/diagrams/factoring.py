"""Fewer large diagrams on the way: what several alternatives of a gate have in common is taken out of them."""

from __future__ import annotations

from collections import Counter

from meshlab.availability.trees.circuit import TRUE, Circuit, CircuitBuilder
from meshlab.availability.trees.simplify import without_unused

Term = list[int]
"""Literals that all hold."""
_DEEPEST = 8


def factored(circuit: Circuit) -> Circuit:
    """Gives a circuit of the same function and events with (x and a) or (x and b) as x and (a or b).

    A diagram of "x and a" is as large as that of x, and each alternative would make one. Only gates are taken out,
    and only of alternatives that nothing else uses. With it das9701 is built of 9 million nodes, not of 19.
    """
    users = Counter(abs(arg) for gate in circuit.gates for arg in gate.args)
    builder = CircuitBuilder(circuit.events)
    now = {node: node for node in range(1, circuit.first_gate)}

    def of(literal: int) -> int:
        return now[literal] if literal > 0 else -now[-literal]

    def is_alternative(arg: int) -> bool:
        return arg < 0 and circuit.is_gate(-arg) and users[-arg] == 1 and circuit.gate(-arg).op == "and"

    for node, gate in enumerate(circuit.gates, circuit.first_gate):
        match gate.op:
            case "and":
                terms = [list(map(of, circuit.gate(-arg).args)) for arg in gate.args if is_alternative(arg)]
                others = [of(arg) for arg in gate.args if not is_alternative(arg)]
                now[node] = builder.all_of([*others, *(-one for one in _alternatives(terms, builder))])
            case "atleast":
                now[node] = builder.at_least(gate.k, map(of, gate.args))
            case "xor":
                now[node] = builder.xor(*map(of, gate.args))
    return without_unused(builder.circuit(of(circuit.top), circuit.name))


def _alternatives(terms: list[Term], builder: CircuitBuilder, depth: int = _DEEPEST) -> list[int]:
    """Gives literals of which one holds just when a term does; terms are grouped by their commonest gate."""
    first_gate = len(builder.events) + 2
    counts = Counter(literal for term in terms for literal in term if abs(literal) >= first_gate)
    groups: dict[int, list[Term]] = {}
    for term in terms:
        commonest = max(term, key=lambda literal: (counts[literal], abs(literal)), default=TRUE)
        groups.setdefault(commonest, []).append(term)
    found: list[int] = []
    for common, group in groups.items():
        if len(group) == 1 or not counts[common] or not depth:
            found += map(builder.all_of, group)
            continue
        shared = set(group[0]).intersection(*group)
        rests = [[literal for literal in term if literal not in shared] for term in group]
        found.append(
            builder.all_of([*sorted(shared), builder.any_of(_alternatives(rests, builder, depth - 1))])
        )
    return found
