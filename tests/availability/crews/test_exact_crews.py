"""Compare the lumped repair-crew chain with a brute-force chain, closed forms and sampled histories."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from reference_crew_chain import solve_reference_chain
from small_circuits import circuits

from meshlab.availability.crews import Crews, RepairOrder, availability_with_crews, solve_crew_chain
from meshlab.availability.crews.kernels.sweeps import sweep
from meshlab.availability.crews.states import TooManyStates
from meshlab.availability.sampling import sample_mission
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, to_failure_circuit
from meshlab.availability.trees.simplify import remove_unused_gates
from meshlab.model import Distribution, Reliability

EXPONENTIAL = Reliability(0.05, Distribution.exponential(1.0))
HIGH_VARIANCE = Reliability(0.1, Distribution.lognormal(0.5, 1.2))
POLICIES = [
    Crews(1),
    Crews(2, inspection=0.2),
    Crews(1, RepairOrder.RANDOM, inspection=0.3),
    Crews(1, RepairOrder.PRIORITY, ranks={"e1": 0, "e3": 1}),
    Crews(2, RepairOrder.SEARCH, 0.1, places={"e0": "left", "e1": "left", "e2": "left"}),
]
NAMES = [f"e{i}" for i in range(6)]


def make_k_down_circuit(k: int) -> Circuit:
    """At least k of the six are down."""
    return to_failure_circuit(at_least(len(NAMES) - k + 1, map(Works, NAMES)))


@given(
    circuits(),
    st.sampled_from(POLICIES),
    st.lists(st.sampled_from([EXPONENTIAL, EXPONENTIAL, HIGH_VARIANCE]), min_size=4, max_size=4),
)
@settings(max_examples=15, deadline=None)
def test_lumped_chain_matches_brute_force(
    circuit: Circuit, crews: Crews, reliabilities: list[Reliability]
) -> None:
    parts = {f"e{i}": reliability for i, reliability in enumerate(reliabilities)}
    used = {name: parts[name] for name in remove_unused_gates(circuit).used_events() if name in parts}
    steady, down_fraction, outages, unreliability = solve_reference_chain(circuit, used, crews, end=3.0)
    result = solve_crew_chain(circuit, parts, crews, end=3.0)
    assert result.mission is not None
    assert result.unavailability.value == pytest.approx(steady, rel=1e-7, abs=1e-13)
    assert [bounded.value for bounded in result.mission] == pytest.approx(
        [down_fraction, outages, unreliability], rel=1e-7, abs=1e-13
    )


@pytest.mark.parametrize("crews", [1, 2, 6])
@pytest.mark.parametrize("fails", [0.05, 5.0])
def test_identical_components_match_repairman_model(crews: int, fails: float) -> None:
    """Takacs, Introduction to the theory of queues, 1962, chapter 5."""
    weights = [1.0]
    for n in range(len(NAMES)):
        weights.append(weights[-1] * (len(NAMES) - n) * fails / min(n + 1, crews))
    expected = sum(weights[2:]) / sum(weights)
    parts = dict.fromkeys(NAMES, Reliability(fails, Distribution.exponential(1.0)))
    result = solve_crew_chain(make_k_down_circuit(2), parts, Crews(crews))
    assert result.states <= 7
    assert result.unavailability.value == pytest.approx(expected, rel=1e-9)
    assert result.unavailability.low <= expected * (1 + 1e-12)
    assert expected <= result.unavailability.high * (1 + 1e-12)


def test_truncated_chain_bounds_contain_true_value() -> None:
    """The machine repairman model gives the untruncated result for 3 failures out of 12."""
    names = [f"e{i}" for i in range(12)]
    weights = [1.0]
    for n in range(12):
        weights.append(weights[-1] * (12 - n) * 0.01)
    circuit = to_failure_circuit(at_least(10, map(Works, names)))
    result = solve_crew_chain(
        circuit, dict.fromkeys(names, Reliability(0.01, Distribution.exponential(1.0))), Crews(1)
    )
    assert not result.is_complete
    assert result.unavailability.low <= sum(weights[3:]) / sum(weights) <= result.unavailability.high
    assert result.unavailability.high < (1 + 1e-8) * result.unavailability.low


@pytest.mark.parametrize("crews", POLICIES, ids=lambda crews: crews.order.value)
def test_sampling_matches_exact_for_every_policy(crews: Crews) -> None:
    """Five standard errors: a false alarm has probability 6e-7 for each."""
    circuit = to_failure_circuit(
        any_of([all_of([Works("e0"), Works("e1")]), all_of([Works("e2"), Works("e3")])])
    )
    parts = dict.fromkeys(NAMES, EXPONENTIAL) | {"e3": Reliability(0.1, Distribution.exponential(3.0))}
    exact = solve_crew_chain(circuit, parts, crews, end=40.0)
    result = sample_mission(circuit, parts, end=40.0, crews=crews, samples=1 << 14, seed=4)
    assert exact.mission is not None
    down_fraction, outages, unreliability = (bounded.value for bounded in exact.mission)
    half_width = (result.interval[1] - result.interval[0]) / 2
    assert abs(result.unavailability - down_fraction) < 5 / 1.96 * half_width
    assert (
        abs(result.unreliability - unreliability)
        < 5 * (unreliability * (1 - unreliability) / result.samples) ** 0.5
    )
    assert result.outages == pytest.approx(outages, rel=0.1)


def test_prioritising_critical_component_reduces_downtime() -> None:
    unreliable = Reliability(0.3, Distribution.exponential(2.0))
    parts = {"e0": EXPONENTIAL, "e1": unreliable, "e2": unreliable}
    circuit = to_failure_circuit(all_of([Works("e0"), any_of([Works("e1"), Works("e2")])]))
    down = {
        rank: solve_crew_chain(
            circuit, parts, Crews(1, RepairOrder.PRIORITY, ranks={"e0": rank, "e1": 1, "e2": 1})
        ).unavailability
        for rank in (0, 2)
    }
    assert down[0].high < down[2].low


def test_large_chain_falls_back_to_sampling() -> None:
    parts = {name: Reliability(0.3 + i / 100, Distribution.exponential(1.0)) for i, name in enumerate(NAMES)}
    result = availability_with_crews(
        make_k_down_circuit(3), parts, Crews(1), end=20.0, max_states=100, samples=256
    )
    assert result.method == "sampled" and "more than 100 states" in result.method_reason
    assert result.mission is not None and result.mission.unavailability.confidence == 0.95
    steady = availability_with_crews(
        make_k_down_circuit(3), parts, Crews(1), max_states=100, samples=256
    ).unavailability
    assert steady is not None
    exact = solve_crew_chain(make_k_down_circuit(3), parts, Crews(1)).unavailability.value
    # Five standard errors: fails by chance with probability 6e-7.
    assert abs(steady.mid - exact) < 5 / 1.96 * (steady.high - steady.low) / 2
    with pytest.raises(TooManyStates):
        solve_crew_chain(make_k_down_circuit(3), parts, Crews(1), max_states=100)


def test_service_without_failure_rates_is_never_down() -> None:
    result = solve_crew_chain(make_k_down_circuit(1), {}, Crews(1), end=5.0)
    assert (result.states, result.unavailability.value, result.unavailability.high) == (1, 0, 0)


def test_sweep_matches_dense_gauss_seidel() -> None:
    rates = np.array([[0, 2, 0, 0], [3, 0, 1, 0], [0, 3, 0, 1], [1, 0, 2, 0]], float)
    exits = rates.sum(axis=1)
    rewards = np.array([[1, 0], [1, 2], [1, 0], [1, 5]], float)
    expected = np.ones((4, 2))
    expected[0] = 0
    result = expected.copy()
    for s in (1, 2, 3):
        expected[s] = (rewards[s] + rates[s] @ expected) / exits[s]
    starts = np.array([0, 1, 3, 5, 7], np.int32)
    targets = np.nonzero(rates)[1].astype(np.int32)
    change = sweep(starts, targets, rates[rates > 0], exits, rewards, result)
    assert result == pytest.approx(expected)
    assert change == pytest.approx(np.abs(1 / expected[1:] - 1).max())
