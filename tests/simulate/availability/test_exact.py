"""Compare exact service availability with closed forms and with the simulator's steady state."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations
from math import comb, exp

import numpy as np
import pytest

from meshlab.model import SERVICES, Distribution, Reliability, State, Topology, UnknownComponent
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, structure
from meshlab.simulate.availability.diagrams.compiler import compile_circuit
from meshlab.simulate.availability.exact.evaluate import (
    analyse_mission,
    evaluate_probabilities,
    outages_per_second,
)
from meshlab.simulate.availability.trees.formula import (
    Formula,
    Works,
    at_least,
    holds,
    list_events,
    to_failure_circuit,
)
from meshlab.simulate.availability.trees.rates import (
    ComponentRates,
    collect_rates,
    sample_unavailabilities,
    to_unavailabilities,
)
from meshlab.simulate.run.steady_state import compute_steady_state


def compute_unavailability(formula: Formula, down: dict[str, float]) -> float:
    diagrams = compile_circuit(to_failure_circuit(formula))
    return float(evaluate_probabilities(diagrams, np.array([[down[name]] for name in diagrams.events]))[0])


@pytest.mark.parametrize(("k", "n"), [(1, 1), (2, 3), (3, 5), (4, 7), (13, 25)])
def test_k_of_n_is_the_binomial_tail(k: int, n: int) -> None:
    """Availability is the sum over i >= k of C(n,i) a^i (1-a)^(n-i)."""
    u = 0.001
    formula = at_least(k, tuple(Works(str(i)) for i in range(n)))
    expected = sum(comb(n, i) * u**i * (1 - u) ** (n - i) for i in range(n - k + 1, n + 1))
    assert compute_unavailability(formula, {str(i): u for i in range(n)}) == pytest.approx(
        expected, rel=1e-12
    )


def test_two_of_three_voters_at_three_nines() -> None:
    formula = at_least(2, (Works("a"), Works("b"), Works("c")))
    assert 1 - compute_unavailability(formula, dict.fromkeys("abc", 0.001)) == pytest.approx(
        0.999997002, abs=1e-12
    )


def test_reference_results_lie_within_their_intervals() -> None:
    results = availability(reference())
    assert tuple(results) == SERVICES
    for result in results.values():
        low, high = result.interval
        assert 0 < low < result.unavailability < high < 1
        assert len(result.cut_sets) == min(10, result.cut_set_count)
        assert sum(measure.shapley for measure in result.importance) == pytest.approx(1.0)


def test_region_is_top_etcd_cut_set() -> None:
    result = availability(reference(), "etcd")["etcd"]
    assert result.cut_sets[0].events == ("us-east-1",)
    assert result.importance[0].component == "us-east-1"
    assert result.nines == pytest.approx(4.9, abs=0.01)


def test_removing_voter_reduces_etcd_availability() -> None:
    baseline = availability(reference(), "etcd")["etcd"].unavailability
    assert availability(reference().without("master-3"), "etcd")["etcd"].unavailability > 5 * baseline


def test_chain_node_does_not_need_control_plane() -> None:
    assert list_events(structure(reference())["solana"]) == (
        "worker-1",
        "dc-1",
        "agave fault (solana)",
        "us-east-1--dc-1",
        "bad change (solana)",
    )


def test_unknown_service_suggests_nearest_name() -> None:
    with pytest.raises(UnknownComponent, match="did you mean 'vault'"):
        availability(reference(), "valt")


def set_failure_rate(cluster: Topology, name: str, per_year: float = 1.0) -> Topology:
    rate = Reliability(per_year / 31_557_600, Distribution.constant(3600.0))
    return cluster.with_component(replace(cluster[name], reliability=rate))


@pytest.mark.parametrize(
    ("shared", "service"),
    [
        ("etcd", "etcd"),
        ("etcd", "kubernetes-api"),
        ("control-plane", "vault"),
        ("workers", "tron"),
        ("kubespan", "etcd"),
        ("kubernetes-api", "kubernetes-api"),
    ],
)
def test_common_cause_is_single_event_cut_set(shared: str, service: str) -> None:
    """Shared software, a machine group or the overlay becomes a failure cause once it has a rate."""
    before = availability(reference(), service)[service]
    after = availability(set_failure_rate(reference(), shared), service)[service]
    assert after.cut_set_count == before.cut_set_count + 1
    assert (shared,) in {cut.events for cut in after.cut_sets}


def test_formula_matches_steady_state_for_triple_failures() -> None:
    cluster = reference()
    for name in ("etcd", "control-plane", "kubernetes-api", "vault-server"):
        cluster = set_failure_rate(cluster, name)
    formulas = structure(cluster)
    parts = [*list_events(formulas["kubernetes-api"]), "vault-server", "dc-1", "worker-1"]
    for lost in combinations(dict.fromkeys(parts), 3):
        states = compute_steady_state(cluster, lost)
        for service in ("etcd", "vault", "kubernetes-api", "solana"):
            up = states[service] in (State.UP, State.DEGRADED)
            assert holds(formulas[service], dict.fromkeys(lost, False)) == up, (lost, service)


def test_interval_matches_single_uncertain_rate() -> None:
    """Management depends only on Omni, so its 5th and 95th percentiles follow from Omni's rate."""
    cluster = reference()
    result = availability(cluster, "management")["management"]
    r = cluster["omni"].reliability
    assert r is not None
    for bound, rate in zip(result.interval, (r.low, r.high), strict=True):
        load = rate * r.repair.mean
        assert bound == pytest.approx(load / (1 + load), rel=0.01)


def test_rate_draws_are_shared_and_reproducible() -> None:
    first = sample_unavailabilities(reference(), 200)
    again = sample_unavailabilities(reference(), 200)
    assert np.array_equal(first["us-east-1a"], first["us-east-1b"])
    assert not np.array_equal(first["us-east-1a"], first["dc-1"])
    assert all(np.array_equal(first[name], again[name]) for name in first)
    assert not np.array_equal(first["omni"], sample_unavailabilities(reference(), 200, seed=1)["omni"])


def test_single_component_mission_matches_markov_chain() -> None:
    rate = ComponentRates(failure_rate=1e-4, repair_rate=1e-2)
    diagrams = compile_circuit(to_failure_circuit(Works("a")))
    result = analyse_mission(diagrams, {"a": rate}, 500.0)
    assert result.unavailability == pytest.approx(rate.failure_rate / 0.0101 * (1 - exp(-0.0101 * 500)))
    low, high = result.unreliability
    assert low < 1 - exp(-1e-4 * 500) < high
    assert high == pytest.approx(0.05, rel=0.01)


def test_long_mission_reaches_steady_state() -> None:
    result = availability(reference(), "etcd", mission_seconds=3e8)["etcd"]
    assert result.mission is not None
    assert result.mission.unavailability == pytest.approx(result.unavailability, rel=1e-9)


def test_two_of_three_failure_frequency() -> None:
    """Each of the three components has Birnbaum importance 2 q (1-q) and failure frequency rate x (1-q)."""
    rate = ComponentRates(failure_rate=1e-5, repair_rate=1e-3)
    q = rate.unavailability
    formula = at_least(2, tuple(map(Works, "abc")))
    result = outages_per_second(compile_circuit(to_failure_circuit(formula)), dict.fromkeys("abc", rate))
    assert result == pytest.approx(3 * 2 * q * (1 - q) * rate.failure_rate * (1 - q), rel=1e-12)


def test_equal_mttf_and_mttr_give_half_unavailability() -> None:
    cluster = set_failure_rate(reference(), "etcd", per_year=8766)
    assert to_unavailabilities(collect_rates(cluster))["etcd"] == pytest.approx(0.5)
