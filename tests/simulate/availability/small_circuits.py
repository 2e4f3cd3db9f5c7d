"""Random small circuits, and brute-force enumeration as a test oracle."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from math import prod

from hypothesis import strategies as st

from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder


@st.composite
def circuits(draw: st.DrawFn) -> Circuit:
    """Monotone circuits of at most five events and six gates; events and gates are shared freely."""
    names = [f"e{i}" for i in range(draw(st.integers(1, 5)))]
    builder = CircuitBuilder(names)
    pool = [builder.event(name) for name in names]
    for _ in range(draw(st.integers(1, 6))):
        args = [draw(st.sampled_from(pool)) for _ in range(draw(st.integers(1, 4)))]
        kind = draw(st.sampled_from(("and", "or", "atleast")))
        if kind == "and":
            pool.append(builder.all_of(args))
        elif kind == "or":
            pool.append(builder.any_of(args))
        else:
            pool.append(builder.at_least(draw(st.integers(1, len(args))), args))
    return builder.build(pool[-1])


def evaluate(circuit: Circuit, failed: frozenset[str]) -> bool:
    """Return whether the top event occurs when exactly these events do."""
    values = [False, True, *(name in failed for name in circuit.events)]

    def evaluate_literal(literal: int) -> bool:
        return values[literal] if literal > 0 else not values[-literal]

    for gate in circuit.gates:
        arguments = list(map(evaluate_literal, gate.args))
        values.append(sum(arguments) >= gate.k)
    return evaluate_literal(circuit.top)


def iter_failure_sets(circuit: Circuit) -> Iterator[frozenset[str]]:
    for states in product((False, True), repeat=len(circuit.events)):
        yield frozenset(name for name, is_down in zip(circuit.events, states, strict=True) if is_down)


def brute_force_probability(circuit: Circuit, down: dict[str, float]) -> float:
    """Return the top-event probability, summed over all component states."""
    return sum(
        prod(down[name] if name in failed else 1 - down[name] for name in circuit.events)
        for failed in iter_failure_sets(circuit)
        if evaluate(circuit, failed)
    )
