"""Compare sampled failure and repair histories with closed forms.

Statistical checks allow five standard errors, so each fails by chance with probability 6e-7.
"""

from __future__ import annotations

from math import exp

import numpy as np
import pytest

from meshlab.availability.diagrams.compiler import compile_circuit
from meshlab.availability.exact.evaluate import evaluate_probabilities
from meshlab.availability.exact.mission import analyse_mission
from meshlab.availability.sampling import Crews, HalfWidth, RepairOrder, sample_mission
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, to_failure_circuit
from meshlab.availability.trees.rates import ComponentRates
from meshlab.model import Distribution, InputError, Reliability

NAMES = [f"x{i}" for i in range(6)]
FAILURE_RATE = 0.05
REPAIR_RATE = 1.0
PARTS = {name: Reliability(FAILURE_RATE, Distribution.exponential(1 / REPAIR_RATE)) for name in NAMES}


def make_k_down_circuit(k: int) -> Circuit:
    """At least k of the six are down."""
    return to_failure_circuit(at_least(len(NAMES) - k + 1, map(Works, NAMES)))


def solve_repairman_model(crews: int) -> np.ndarray:
    """Return the M/M/c//N distribution of the number of failed machines, from the birth-death balance equations."""
    weights = [1.0]
    for n in range(len(NAMES)):
        weights.append(weights[-1] * (len(NAMES) - n) * FAILURE_RATE / (min(n + 1, crews) * REPAIR_RATE))
    return np.array(weights) / sum(weights)


@pytest.mark.parametrize("crews", [1, 2, 6])
@pytest.mark.parametrize("k", [1, 2, 3])
def test_limited_crews_match_machine_repairman_model(crews: int, k: int) -> None:
    """Sample the steady state after a warm-up of 200 repair times.

    Takacs, Introduction to the theory of queues, 1962, chapter 5.
    """
    result = sample_mission(
        make_k_down_circuit(k),
        PARTS,
        begin=200,
        end=1200,
        crews=Crews(crews),
        samples=4096,
        seed=3,
        workers=2,
    )
    half_width = (result.interval[1] - result.interval[0]) / 2
    assert abs(result.unavailability - solve_repairman_model(crews)[k:].sum()) < 5 / 1.96 * half_width
    assert half_width < 0.05 * result.unavailability


@pytest.mark.parametrize(
    "repair",
    [
        Distribution.constant(20.0),
        Distribution.uniform(5.0, 35.0),
        Distribution.lognormal(20.0 * exp(-0.32), 0.8),
        Distribution.exponential(20.0),
    ],
    ids=lambda repair: repair.kind,
)
def test_unlimited_crews_match_exact_steady_state(
    repair: Distribution,
) -> None:
    """The steady state of an alternating renewal process depends on the repair time only through its mean."""
    circuit = to_failure_circuit(any_of([all_of([Works("a"), Works("b")]), all_of([Works("c"), Works("d")])]))
    parts = {
        name: Reliability(rate, repair) for name, rate in zip("abcd", (1e-3, 2e-3, 3e-3, 5e-4), strict=True)
    }
    diagrams = compile_circuit(circuit)
    q = np.array([[parts[name].unavailability] for name in diagrams.events])
    expected = float(evaluate_probabilities(diagrams, q)[0])
    result = sample_mission(circuit, parts, begin=5_000, end=105_000, samples=2048, seed=5, workers=2)
    half_width = (result.interval[1] - result.interval[0]) / 2
    assert abs(result.unavailability - expected) < 5 / 1.96 * half_width
    assert half_width < 0.03 * expected


def test_time_to_first_outage_is_exponential() -> None:
    parts = {"a": Reliability(1e-3, Distribution.exponential(50.0))}
    result = sample_mission(to_failure_circuit(Works("a")), parts, end=500, samples=1 << 14)
    p = 1 - exp(-0.5)
    assert abs(result.unreliability - p) < 5 * (p * (1 - p) / result.samples) ** 0.5


def test_sampled_mission_is_within_exact_bounds() -> None:
    names = "abc"
    circuit = to_failure_circuit(at_least(2, map(Works, names)))
    parts = {name: Reliability(1e-3, Distribution.exponential(20.0)) for name in names}
    bounds = analyse_mission(
        compile_circuit(circuit), dict.fromkeys(names, ComponentRates(1e-3, 1 / 20)), 1000.0
    )
    result = sample_mission(circuit, parts, end=1000.0, samples=1 << 15, seed=2)
    # The outage count is approximately Poisson.
    assert (
        abs(result.outages - bounds.expected_outages) < 5 * (bounds.expected_outages / result.samples) ** 0.5
    )
    low, high = bounds.unreliability
    assert low < result.unreliability < high


def test_a_component_without_a_rate_never_fails() -> None:
    result = sample_mission(
        to_failure_circuit(any_of([Works("a"), Works("b")])), {"a": PARTS["x0"]}, end=100, samples=256
    )
    assert result.unavailability == result.unreliability == result.outages == 0


def test_mission_is_independent_of_worker_count() -> None:
    results = [
        sample_mission(
            make_k_down_circuit(2),
            PARTS,
            end=50,
            crews=Crews(1),
            half_width=HalfWidth(0.05, True),
            workers=workers,
        )
        for workers in (1, 3)
    ]
    assert results[0] == results[1]
    assert results[0].samples >= 512


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"end": 0.0, "samples": 1}, "time range"),
        ({"end": 5.0, "begin": 9.0, "samples": 1}, "time range"),
        ({"end": 5.0}, "stop rule"),
    ],
)
def test_invalid_mission_is_rejected(options: dict[str, float], message: str) -> None:
    with pytest.raises(InputError, match=message):
        sample_mission(make_k_down_circuit(2), PARTS, **options)  # type: ignore[arg-type]


def test_invalid_crews_are_rejected() -> None:
    with pytest.raises(InputError, match="negative"):
        Crews(-1)
    with pytest.raises(InputError, match="'search' needs"):
        Crews(1, RepairOrder.SEARCH)


def test_unsupported_repair_distribution_is_rejected() -> None:
    parts = {"x0": Reliability(0.1, Distribution.gamma(1.0, 2.0))}
    with pytest.raises(InputError, match="cannot sample a gamma"):
        sample_mission(make_k_down_circuit(1), parts, end=1.0, samples=1)
