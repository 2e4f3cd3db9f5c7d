"""Compare the lumped repair-crew chain with a brute-force chain, closed forms and sampled histories."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from listed_chain import answers
from small_circuits import circuits

from meshlab.availability.crews import Crews, Order, repaired, solved
from meshlab.availability.crews.kernels.sweeps import sweep
from meshlab.availability.crews.states import TooManyStates
from meshlab.availability.sampling import sample_mission
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, failure
from meshlab.availability.trees.simplify import without_unused
from meshlab.model import Distribution, Reliability

EXPONENTIAL = Reliability(0.05, Distribution.exponential(1.0))
VARIES_MORE = Reliability(0.1, Distribution.lognormal(0.5, 1.2))
ORDERS = [
    Crews(1),
    Crews(2, inspection=0.2),
    Crews(1, Order.RANDOM, inspection=0.3),
    Crews(1, Order.PRIORITY, ranks={"e1": 0, "e3": 1}),
    Crews(2, Order.SEARCH, 0.1, places={"e0": "left", "e1": "left", "e2": "left"}),
]
SIX = [f"e{i}" for i in range(6)]


def lost(k: int) -> Circuit:
    """At least k of the six are down."""
    return failure(at_least(len(SIX) - k + 1, map(Works, SIX)))


@given(
    circuits(),
    st.sampled_from(ORDERS),
    st.lists(st.sampled_from([EXPONENTIAL, EXPONENTIAL, VARIES_MORE]), min_size=4, max_size=4),
)
@settings(max_examples=15, deadline=None)
def test_the_lumped_chain_says_what_every_state_listed_says(
    circuit: Circuit, crews: Crews, reliabilities: list[Reliability]
) -> None:
    parts = {f"e{i}": reliability for i, reliability in enumerate(reliabilities)}
    used = {name: parts[name] for name in without_unused(circuit).used_events() if name in parts}
    steady, down_fraction, outages, unreliability = answers(circuit, used, crews, end=3.0)
    result = solved(circuit, parts, crews, end=3.0)
    assert result.mission is not None
    assert result.unavailability.value == pytest.approx(steady, rel=1e-7, abs=1e-13)
    assert [bounded.value for bounded in result.mission] == pytest.approx(
        [down_fraction, outages, unreliability], rel=1e-7, abs=1e-13
    )


@pytest.mark.parametrize("crews", [1, 2, 6])
@pytest.mark.parametrize("fails", [0.05, 5.0])
def test_alike_parts_are_the_machine_repairman_also_overloaded(crews: int, fails: float) -> None:
    """Takacs, Introduction to the theory of queues, 1962, chapter 5."""
    weights = [1.0]
    for n in range(len(SIX)):
        weights.append(weights[-1] * (len(SIX) - n) * fails / min(n + 1, crews))
    expected = sum(weights[2:]) / sum(weights)
    parts = dict.fromkeys(SIX, Reliability(fails, Distribution.exponential(1.0)))
    result = solved(lost(2), parts, Crews(crews))
    assert result.states <= 7
    assert result.unavailability.value == pytest.approx(expected, rel=1e-9)
    assert result.unavailability.low <= expected * (1 + 1e-12)
    assert expected <= result.unavailability.high * (1 + 1e-12)


def test_the_interval_holds_what_is_true_although_states_are_left_out() -> None:
    """The machine repairman model gives the untruncated result for 3 failures out of 12."""
    names = [f"e{i}" for i in range(12)]
    weights = [1.0]
    for n in range(12):
        weights.append(weights[-1] * (12 - n) * 0.01)
    circuit = failure(at_least(10, map(Works, names)))
    result = solved(circuit, dict.fromkeys(names, Reliability(0.01, Distribution.exponential(1.0))), Crews(1))
    assert not result.whole
    assert result.unavailability.low <= sum(weights[3:]) / sum(weights) <= result.unavailability.high
    assert result.unavailability.high < (1 + 1e-8) * result.unavailability.low


@pytest.mark.parametrize("crews", ORDERS, ids=lambda crews: crews.order.value)
def test_sampled_histories_agree_in_every_order(crews: Crews) -> None:
    """Five standard errors: a false alarm has probability 6e-7 for each."""
    circuit = failure(any_of([all_of([Works("e0"), Works("e1")]), all_of([Works("e2"), Works("e3")])]))
    parts = dict.fromkeys(SIX, EXPONENTIAL) | {"e3": Reliability(0.1, Distribution.exponential(3.0))}
    exact = solved(circuit, parts, crews, end=40.0)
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


def test_what_is_urgent_is_mended_first() -> None:
    unreliable = Reliability(0.3, Distribution.exponential(2.0))
    parts = {"e0": EXPONENTIAL, "e1": unreliable, "e2": unreliable}
    circuit = failure(all_of([Works("e0"), any_of([Works("e1"), Works("e2")])]))
    down = {
        rank: solved(
            circuit, parts, Crews(1, Order.PRIORITY, ranks={"e0": rank, "e1": 1, "e2": 1})
        ).unavailability
        for rank in (0, 2)
    }
    assert down[0].high < down[2].low


def test_a_chain_that_is_too_large_is_sampled_and_the_answer_says_so() -> None:
    parts = {name: Reliability(0.3 + i / 100, Distribution.exponential(1.0)) for i, name in enumerate(SIX)}
    result = repaired(lost(3), parts, Crews(1), end=20.0, most_states=100, samples=256)
    assert result.method == "sampled" and "more than 100 states" in result.why
    assert result.mission is not None and result.mission.unavailability.confidence == 0.95
    steady = repaired(lost(3), parts, Crews(1), most_states=100, samples=256).unavailability
    assert steady is not None
    exact = solved(lost(3), parts, Crews(1)).unavailability.value
    # Five standard errors: fails by chance with probability 6e-7.
    assert abs(steady.mid - exact) < 5 / 1.96 * (steady.high - steady.low) / 2
    with pytest.raises(TooManyStates):
        solved(lost(3), parts, Crews(1), most_states=100)


def test_nothing_that_can_fail_is_never_down() -> None:
    result = solved(lost(1), {}, Crews(1), end=5.0)
    assert (result.states, result.unavailability.value, result.unavailability.high) == (1, 0, 0)


def test_a_sweep_solves_each_equation_for_itself() -> None:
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
