"""Compare BDD probabilities, derivatives, cut sets and importance with brute-force enumeration."""

from __future__ import annotations

from itertools import combinations, pairwise
from math import factorial

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from small_circuits import brute_force_probability, circuits, evaluate, iter_failure_sets

from meshlab.simulate.availability.diagrams import bdd
from meshlab.simulate.availability.diagrams.bdd import (
    BddManager,
    SolverStopped,
    TooManyNodes,
)
from meshlab.simulate.availability.diagrams.compiler import SolverLimits, compile_circuit
from meshlab.simulate.availability.diagrams.cut_sets import minimal_cut_sets
from meshlab.simulate.availability.diagrams.modules import find_modules, group_private_arguments
from meshlab.simulate.availability.diagrams.ordering import propose_orders
from meshlab.simulate.availability.exact.evaluate import evaluate_gradient, evaluate_probabilities
from meshlab.simulate.availability.exact.importance import compute_importance, compute_shapley_values
from meshlab.simulate.availability.trees.circuit import Circuit, CircuitBuilder, simplify_circuit

PROBABILITIES = st.lists(st.floats(0.0, 1.0), min_size=5, max_size=5)
FEW_EXAMPLES = settings(max_examples=60, deadline=None)


def assign_probabilities(circuit: Circuit, values: list[float]) -> dict[str, float]:
    return dict(zip(circuit.events, values, strict=False))


def to_column(circuit: Circuit, down: dict[str, float]) -> np.ndarray:
    return np.array([[down[name]] for name in circuit.events])


@FEW_EXAMPLES
@given(circuits(), PROBABILITIES)
def test_probability_matches_enumeration(circuit: Circuit, values: list[float]) -> None:
    down = assign_probabilities(circuit, values)
    actual = evaluate_probabilities(compile_circuit(circuit), to_column(circuit, down))[0]
    assert actual == pytest.approx(brute_force_probability(circuit, down), abs=1e-12)


@FEW_EXAMPLES
@given(circuits())
def test_simplifying_and_grouping_preserve_function(circuit: Circuit) -> None:
    reduced = group_private_arguments(simplify_circuit(circuit))
    assert all(
        evaluate(reduced, failed) == evaluate(circuit, failed) for failed in iter_failure_sets(circuit)
    )


@FEW_EXAMPLES
@given(circuits(), PROBABILITIES)
def test_gradient_matches_finite_difference(circuit: Circuit, values: list[float]) -> None:
    down = assign_probabilities(circuit, values)
    _, slopes = evaluate_gradient(compile_circuit(circuit), to_column(circuit, down))
    for i, name in enumerate(circuit.events):
        difference = brute_force_probability(circuit, {**down, name: 1.0}) - brute_force_probability(
            circuit, {**down, name: 0.0}
        )
        assert slopes[i, 0] == pytest.approx(difference, abs=1e-12)


@FEW_EXAMPLES
@given(circuits(), PROBABILITIES)
def test_cut_sets_match_enumeration(circuit: Circuit, values: list[float]) -> None:
    down = assign_probabilities(circuit, values)
    all_cuts = [failed for failed in iter_failure_sets(circuit) if evaluate(circuit, failed)]
    minimal_cuts = {failed for failed in all_cuts if not any(other < failed for other in all_cuts)}
    actual = minimal_cut_sets(compile_circuit(circuit))
    listed = list(actual.most_probable_first(down))
    assert actual.count() == len(listed) == len(minimal_cuts)
    assert {frozenset(cut.events) for cut in listed} == minimal_cuts
    assert all(a.probability >= b.probability - 1e-15 for a, b in pairwise(listed))


@settings(max_examples=30, deadline=None)
@given(circuits(), PROBABILITIES)
def test_shapley_matches_subset_definition(circuit: Circuit, values: list[float]) -> None:
    """Compare the integral with the sum over subsets S, weighted by |S|! (n - |S| - 1)! / n!."""
    down = assign_probabilities(circuit, values)
    n = len(circuit.events)

    def compute_payoff(group: tuple[str, ...]) -> float:
        return brute_force_probability(
            circuit, {name: down[name] if name in group else 0.0 for name in circuit.events}
        )

    actual = compute_shapley_values(compile_circuit(circuit), to_column(circuit, down)[:, 0])
    for i, name in enumerate(circuit.events):
        others = [other for other in circuit.events if other != name]
        expected = sum(
            factorial(k)
            * factorial(n - k - 1)
            / factorial(n)
            * (compute_payoff((*group, name)) - compute_payoff(group))
            for k in range(n)
            for group in combinations(others, k)
        )
        assert actual[i] == pytest.approx(expected, abs=1e-10)


@FEW_EXAMPLES
@given(circuits(), PROBABILITIES)
def test_importance_measures_match_definitions(circuit: Circuit, values: list[float]) -> None:
    down = {name: 0.05 + 0.9 * value for name, value in assign_probabilities(circuit, values).items()}
    total = brute_force_probability(circuit, down)
    actual, measures = compute_importance(compile_circuit(circuit), down)
    assert actual == pytest.approx(total, abs=1e-12)
    for measure in measures:
        u0 = brute_force_probability(circuit, {**down, measure.component: 0.0})
        u1 = brute_force_probability(circuit, {**down, measure.component: 1.0})
        assert measure.birnbaum == pytest.approx(u1 - u0, abs=1e-12)
        if total > 0:
            assert measure.criticality == pytest.approx(down[measure.component] * (u1 - u0) / total, abs=1e-9)
            assert measure.fussell_vesely == pytest.approx((total - u0) / total, abs=1e-9)
            assert measure.raw == pytest.approx(u1 / total, abs=1e-9)
            assert measure.rrw == (pytest.approx(total / u0, rel=1e-6) if u0 > 0 else float("inf"))
    if total > 0:
        assert sum(measure.shapley for measure in measures) == pytest.approx(1.0)


def test_only_independent_gates_are_modules() -> None:
    builder = CircuitBuilder("abcd")
    a, b, c, d = map(builder.event, "abcd")
    alone = builder.any_of([a, b])
    shared = builder.any_of([c, d])
    circuit = builder.build(builder.all_of([alone, builder.any_of([shared, c])]))
    actual = find_modules(circuit)
    assert abs(alone) in actual
    assert abs(shared) not in actual


@FEW_EXAMPLES
@given(circuits())
def test_orders_list_each_event_once(circuit: Circuit) -> None:
    reduced = simplify_circuit(circuit)
    used = {abs(arg) for gate in reduced.gates for arg in gate.args if not reduced.is_gate(abs(arg))}
    for order in propose_orders(reduced) if reduced.gates else ():
        assert sorted(order) == sorted(used)


def test_manager_stays_usable_after_node_limit() -> None:
    manager = BddManager(40, max_nodes=100)
    edges = [manager.variable(i) for i in range(40)]
    with pytest.raises(TooManyNodes, match="more than 100 table entries"):
        for i in range(20):
            edges[i + 1] = manager.apply_or(manager.apply_and(edges[i], edges[39 - i]), edges[i + 1])
    assert manager.apply_and(edges[0], edges[0]) == edges[0]


def test_expired_deadline_stops_compilation() -> None:
    builder = CircuitBuilder("abc")
    a, b, c = map(builder.event, "abc")
    circuit = builder.build(builder.at_least(2, [a, b, builder.all_of([c, a])]))
    with pytest.raises(SolverStopped):
        compile_circuit(circuit, SolverLimits(deadline=0.0))


def test_garbage_collection_preserves_roots() -> None:
    manager = BddManager(6)
    edges = [manager.variable(i) for i in range(6)]
    root = manager.apply_or(manager.apply_and(edges[0], edges[1]), edges[5])
    manager.apply_and(manager.apply_and(edges[2], edges[3]), edges[4])
    before = manager.extract_diagram(root)
    (after,) = manager.collect_garbage([root])
    assert manager.nodes == before.nodes
    assert np.array_equal(manager.extract_diagram(after).highs, before.highs)


@pytest.mark.parametrize("nodes_per_entry", [1, 64])
def test_cache_size_does_not_change_diagram(nodes_per_entry: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pairs that are far apart in the order create thousands of nodes, which overflow a small cache."""
    rng = np.random.default_rng(1)
    pairs = rng.permutation(26).reshape(13, 2)

    def build(manager: BddManager) -> int:
        edge = 0
        for a, b in pairs:
            edge = manager.apply_or(
                edge, manager.apply_and(manager.variable(int(a)), manager.variable(int(b)))
            )
        return edge

    default_manager = BddManager(26)
    expected = default_manager.extract_diagram(build(default_manager))
    monkeypatch.setattr(bdd, "_NODES_PER_CACHE_ENTRY", nodes_per_entry)
    manager = BddManager(26)
    actual = manager.extract_diagram(build(manager))
    assert actual.nodes > 500 and actual.root == expected.root
    for actual_array, expected_array in zip(
        (actual.levels, actual.lows, actual.highs),
        (expected.levels, expected.lows, expected.highs),
        strict=True,
    ):
        assert np.array_equal(actual_array, expected_array)
