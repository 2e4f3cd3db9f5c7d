"""Compare the exact engine with Monte Carlo estimates.

Statistical checks allow five standard errors, so each fails by chance with probability 6e-7.
"""

from __future__ import annotations

from math import exp, sqrt

import numpy as np
import pytest
from monte_carlo import count_failed_samples, sample_histories

from meshlab.model import Distribution, Reliability
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, structure
from meshlab.simulate.availability.diagrams.compiler import compile_circuit
from meshlab.simulate.availability.exact.evaluate import analyse_mission, evaluate_probabilities
from meshlab.simulate.availability.trees.formula import Works, all_of, any_of, at_least, to_failure_circuit
from meshlab.simulate.availability.trees.rates import ComponentRates, collect_rates, to_unavailabilities


@pytest.mark.parametrize("service", ["etcd", "vault", "kubernetes-api", "solana", "management"])
def test_unavailability_matches_sampled_states(service: str) -> None:
    cluster = reference()
    samples = 2**32
    down = to_unavailabilities(collect_rates(cluster, service))
    failed = count_failed_samples(structure(cluster)[service], down, samples, seed=5)
    expected = availability(cluster, service)[service].unavailability * samples
    assert abs(failed - expected) < 5 * sqrt(expected)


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
def test_steady_state_matches_sampled_histories(repair: Distribution) -> None:
    """The steady state of an alternating renewal process depends on the repair time only through its mean."""
    formula = any_of([all_of([Works("a"), Works("b")]), all_of([Works("c"), Works("d")])])
    parts = {
        name: Reliability(rate, repair) for name, rate in zip("abcd", (1e-3, 2e-3, 3e-3, 5e-4), strict=True)
    }
    diagrams = compile_circuit(to_failure_circuit(formula))
    down = np.array([[parts[name].unavailability] for name in diagrams.events])
    [expected] = evaluate_probabilities(diagrams, down)
    shares = sample_histories(formula, parts, 100_000.0, count=1024, seed=5).unavailability
    standard_error = shares.std() / sqrt(len(shares))
    assert abs(shares.mean() - expected) < 5 * standard_error
    assert standard_error < 0.015 * expected


def test_mission_matches_sampled_histories() -> None:
    formula = at_least(2, map(Works, "abc"))
    rates = dict.fromkeys("abc", ComponentRates(1e-3, 1 / 20))
    mission = analyse_mission(compile_circuit(to_failure_circuit(formula)), rates, 1000.0)
    parts = dict.fromkeys("abc", Reliability(1e-3, Distribution.exponential(20.0)))
    outages = sample_histories(formula, parts, 1000.0, count=2**15, seed=2).outages
    # The outage count is approximately Poisson.
    assert abs(outages.mean() - mission.expected_outages) < 5 * sqrt(mission.expected_outages / len(outages))
    low, high = mission.unreliability
    assert low < (outages > 0).mean() < high
