"""Compare BDD probabilities, derivatives, cut sets, importance and bounds with brute-force enumeration."""

from __future__ import annotations

from itertools import combinations, pairwise
from math import factorial

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from small_circuits import by_listing, circuits, worlds

from meshlab.availability.diagrams import compiled as module
from meshlab.availability.diagrams.bdd import TRUE_EDGE, Diagram, Stopped, Store, TooManyNodes
from meshlab.availability.diagrams.compiled import Limits, assembled, compiled, is_coherent
from meshlab.availability.diagrams.factoring import factored
from meshlab.availability.diagrams.grouping import grouped
from meshlab.availability.diagrams.minimal import minimal_cut_sets
from meshlab.availability.diagrams.modules import modules
from meshlab.availability.diagrams.ordering import orders
from meshlab.availability.exact.bounds import _Modules
from meshlab.availability.exact.evaluate import gradient, probabilities
from meshlab.availability.exact.importance import importances, shapley
from meshlab.availability.trees.circuit import TRUE, Circuit, CircuitBuilder
from meshlab.availability.trees.simplify import simplified

SHARES = st.lists(st.floats(0.0, 1.0), min_size=5, max_size=5)
ANY = st.booleans().flatmap(lambda coherent: circuits(coherent))
FEW = settings(max_examples=60, deadline=None)


def shares(circuit: Circuit, values: list[float]) -> dict[str, float]:
    return dict(zip(circuit.events, values, strict=False))


def column(circuit: Circuit, down: dict[str, float]) -> np.ndarray:
    return np.array([[down[name]] for name in circuit.events])


@FEW
@given(ANY, SHARES)
def test_the_diagrams_give_what_listing_every_world_gives(circuit: Circuit, values: list[float]) -> None:
    down = shares(circuit, values)
    actual = probabilities(compiled(circuit), column(circuit, down))[0]
    assert actual == pytest.approx(by_listing(circuit, down), abs=1e-12)


@FEW
@given(ANY)
def test_simplifying_and_grouping_change_no_world(circuit: Circuit) -> None:
    reduced = grouped(simplified(circuit))
    assert all(reduced.holds(failed) == circuit.holds(failed) for failed in worlds(circuit))


def alternatives(terms: list[list[int]]) -> Circuit:
    """Return an OR of AND terms. Literals 1 to 3 are gates, 4 and 5 are events, and negative ones are negated."""
    builder = CircuitBuilder("abcde")
    a, b, c, d, e = map(builder.event, "abcde")
    parts = (0, builder.any_of([a, b]), builder.any_of([b, c]), builder.at_least(2, [a, c, d]), d, e)
    products = [builder.all_of(parts[n] if n > 0 else -parts[-n] for n in term) for term in terms]
    return builder.circuit(builder.any_of(products))


@settings(max_examples=200)
@given(st.lists(st.lists(st.sampled_from((1, 2, 3, 4, 5, -1, -2, -4)), min_size=1, max_size=4), max_size=6))
def test_factoring_changes_no_world(terms: list[list[int]]) -> None:
    circuit = alternatives(terms)
    other = factored(circuit)
    assert all(other.holds(failed) == circuit.holds(failed) for failed in worlds(circuit))


def test_a_gate_that_all_alternatives_have_is_used_once_after_factoring() -> None:
    def count_uses(circuit: Circuit) -> int:
        (node,) = (n for n, gate in enumerate(circuit.gates, circuit.first_gate) if gate.op == "atleast")
        return sum(node in gate.args for gate in circuit.gates)

    circuit = alternatives([[3, 1], [3, 2], [3, 5]])
    assert (count_uses(circuit), count_uses(factored(circuit))) == (3, 1)


def test_a_circuit_that_factoring_shows_to_be_constant_has_its_diagram() -> None:
    circuit = alternatives([[3, 4], [3, -4], [-3]])
    other = factored(circuit)
    assert other.top == TRUE
    assert module._built(other, orders(circuit)[0], 100, Limits()).root == TRUE_EDGE


@FEW
@given(ANY, SHARES)
def test_a_derivative_is_the_difference_between_always_and_never_down(
    circuit: Circuit, values: list[float]
) -> None:
    down = shares(circuit, values)
    _, slopes = gradient(compiled(circuit), column(circuit, down))
    for i, name in enumerate(circuit.events):
        difference = by_listing(circuit, {**down, name: 1.0}) - by_listing(circuit, {**down, name: 0.0})
        assert slopes[i, 0] == pytest.approx(difference, abs=1e-12)


@FEW
@given(ANY, SHARES)
def test_the_cut_sets_are_the_smallest_failures_that_bring_the_top(
    circuit: Circuit, values: list[float]
) -> None:
    down = shares(circuit, values)
    all_cuts = [failed for failed in worlds(circuit) if circuit.holds(failed)]
    minimal_cuts = {failed for failed in all_cuts if not any(other < failed for other in all_cuts)}
    actual = minimal_cut_sets(compiled(circuit))
    listed = list(actual.most_probable_first(down))
    assert actual.count() == len(listed) == len(minimal_cuts)
    assert {frozenset(cut.events) for cut in listed} == minimal_cuts
    assert all(a.probability >= b.probability - 1e-15 for a, b in pairwise(listed))
    assert actual.rare_event_sum(down) == pytest.approx(sum(cut.probability for cut in listed), abs=1e-12)


@settings(max_examples=30, deadline=None)
@given(circuits(), SHARES)
def test_shapley_is_the_mean_over_all_orders_of_coming_in(circuit: Circuit, values: list[float]) -> None:
    """Compare the integral with the sum over subsets S, weighted by |S|! (n - |S| - 1)! / n!."""
    down = shares(circuit, values)
    n = len(circuit.events)

    def compute_payoff(group: tuple[str, ...]) -> float:
        return by_listing(circuit, {name: down[name] if name in group else 0.0 for name in circuit.events})

    actual = shapley(compiled(circuit), column(circuit, down)[:, 0])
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


@FEW
@given(circuits(), SHARES)
def test_every_measure_is_what_its_definition_says(circuit: Circuit, values: list[float]) -> None:
    down = {name: 0.05 + 0.9 * value for name, value in shares(circuit, values).items()}
    total = by_listing(circuit, down)
    actual, measures = importances(compiled(circuit), down)
    assert actual == pytest.approx(total, abs=1e-12)
    for measure in measures:
        u0 = by_listing(circuit, {**down, measure.component: 0.0})
        u1 = by_listing(circuit, {**down, measure.component: 1.0})
        assert measure.birnbaum == pytest.approx(u1 - u0, abs=1e-12)
        if total > 0:
            assert measure.criticality == pytest.approx(down[measure.component] * (u1 - u0) / total, abs=1e-9)
            assert measure.fussell_vesely == pytest.approx((total - u0) / total, abs=1e-9)
            assert measure.raw == pytest.approx(u1 / total, abs=1e-9)
            assert measure.rrw == (pytest.approx(total / u0, rel=1e-6) if u0 > 0 else float("inf"))
    if total > 0:
        assert sum(measure.shapley for measure in measures) == pytest.approx(1.0)


@FEW
@given(ANY, SHARES, st.integers(1, 4))
def test_the_bounds_hold_however_much_is_rounded(circuit: Circuit, values: list[float], size: int) -> None:
    down = shares(circuit, values)
    lower, upper = assembled(circuit, Limits(), _Modules(column(circuit, down)[:, 0], Limits(), size).pair)
    inner_approximated = any(
        a.diagram is not b.diagram for a, b in zip(lower.parts[:-1], upper.parts[:-1], strict=True)
    )
    if inner_approximated and not lower.coherent:
        return
    low, high = sorted(float(probabilities(bound, column(circuit, down))[0]) for bound in (lower, upper))
    assert low - 1e-12 <= by_listing(circuit, down) <= high + 1e-12


def test_rounding_to_one_node_leaves_a_gap_that_the_bounds_show() -> None:
    builder = CircuitBuilder([f"e{i}" for i in range(8)])
    pairs = [builder.all_of([i + 2, (i + 1) % 8 + 2]) for i in range(8)]
    circuit = builder.circuit(builder.any_of(pairs))
    q = np.full((8, 1), 0.1)
    lower, upper = assembled(circuit, Limits(), _Modules(q[:, 0], Limits(), 3).pair)
    low, high = (float(probabilities(bound, q)[0]) for bound in (lower, upper))
    assert low < float(probabilities(compiled(circuit), q)[0]) < high


def test_a_part_that_shares_nothing_is_a_module_and_one_that_shares_is_not() -> None:
    builder = CircuitBuilder("abcd")
    a, b, c, d = map(builder.event, "abcd")
    alone = builder.any_of([a, b])
    shared = builder.any_of([c, d])
    circuit = builder.circuit(builder.all_of([alone, builder.any_of([shared, c])]))
    actual = modules(circuit)
    assert abs(alone) in actual
    assert abs(shared) not in actual


@FEW
@given(ANY)
def test_every_order_names_every_event_once(circuit: Circuit) -> None:
    reduced = simplified(circuit)
    for order in orders(reduced) if reduced.gates else ():
        assert sorted(order) == sorted(2 + reduced.events.index(name) for name in reduced.used_events())


def test_a_negation_makes_a_circuit_incoherent_and_a_dual_gate_does_not() -> None:
    builder = CircuitBuilder("ab")
    a = builder.event("a")
    b = builder.event("b")
    assert is_coherent(builder.circuit(builder.any_of([a, b])))
    assert not is_coherent(builder.circuit(builder.all_of([a, -b])))


def test_a_store_that_may_not_grow_says_so_and_stays_whole() -> None:
    manager = Store(40, most_nodes=100)
    edges = [manager.variable(i) for i in range(40)]
    with pytest.raises(TooManyNodes, match="more than 100 table entries"):
        for i in range(20):
            edges[i + 1] = manager.either(manager.both(edges[i], edges[39 - i]), edges[i + 1])
    assert manager.both(edges[0], edges[0]) == edges[0]


def test_a_deadline_that_has_passed_stops_the_work() -> None:
    builder = CircuitBuilder("abc")
    a, b, c = map(builder.event, "abc")
    circuit = builder.circuit(builder.at_least(2, [a, b, builder.all_of([c, a])]))
    with pytest.raises(Stopped):
        compiled(circuit, Limits(deadline=0.0))


def test_forgetting_what_is_not_needed_keeps_the_rest() -> None:
    manager = Store(6)
    edges = [manager.variable(i) for i in range(6)]
    root = manager.either(manager.both(edges[0], edges[1]), edges[5])
    manager.both(manager.both(edges[2], edges[3]), edges[4])
    before = manager.diagram(root)
    (after,) = manager.collect([root])
    assert manager.nodes == before.nodes
    assert np.array_equal(manager.diagram(after).highs, before.highs)


def test_a_falling_function_without_a_negated_edge_is_not_taken_for_a_rising_one() -> None:
    """The BDD of (not a, not b, c) has edges like a monotone one, but pruning it to a branch gives wrong bounds."""
    builder = CircuitBuilder("abc")
    a, b, c = map(builder.event, "abc")
    circuit = builder.circuit(builder.all_of([-a, -b, c]))
    q = np.array([[0.0], [0.0], [1.0]])
    lower, upper = assembled(circuit, Limits(), _Modules(q[:, 0], Limits(), 1).pair)
    low, high = sorted(float(probabilities(bound, q)[0]) for bound in (lower, upper))
    assert low <= 1.0 <= high


@pytest.mark.parametrize("entries", [1 / 64, 1 / 4, 2.0])
def test_a_cache_of_any_size_gives_the_same_diagram(entries: float) -> None:
    """Pairs that are far apart in the order create thousands of nodes, which overflow a small cache."""
    rng = np.random.default_rng(1)
    pairs = rng.permutation(26).reshape(13, 2)

    def build(store: Store) -> int:
        edge = 0
        for a, b in pairs:
            edge = store.either(edge, store.both(store.variable(int(a)), store.variable(int(b))))
        return edge

    manager = Store(26, entries=entries)
    default_manager = Store(26)
    actual = manager.diagram(build(manager))
    expected = default_manager.diagram(build(default_manager))
    assert actual.nodes > 500 and actual.root == expected.root
    for actual_array, expected_array in zip(
        (actual.levels, actual.lows, actual.highs),
        (expected.levels, expected.lows, expected.highs),
        strict=True,
    ):
        assert np.array_equal(actual_array, expected_array)


def test_an_order_far_ahead_of_the_others_has_a_large_budget_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a fake builder, one order gets 50 % further than the others and fits only the large budget."""
    builder = CircuitBuilder([f"e{i}" for i in range(30)])
    events = [builder.event(f"e{i}") for i in range(30)]
    circuit = builder.circuit(builder.at_least(2, [*events[:20], builder.all_of(events[15:])]))
    tried: list[tuple[int, int]] = []

    def fake_build(core: Circuit, order: tuple[int, ...], budget: int, limits: Limits) -> Diagram:
        is_leader = order == candidates[-1]
        tried.append((candidates.index(order), budget))
        if not is_leader or budget < 10_000_000:
            raise TooManyNodes("as if", 150 if is_leader else 100)
        return Store(len(order)).diagram(0)

    candidates = orders(circuit)
    assert len(candidates) > 1
    monkeypatch.setattr(module, "_built", fake_build)
    monkeypatch.setattr(module, "orders", lambda core: candidates)
    _, order = module.module_diagram(circuit, Limits())
    assert order == candidates[-1]
    assert tried == [*((i, 30_000) for i in range(len(candidates))), (len(candidates) - 1, 15_360_000)]
