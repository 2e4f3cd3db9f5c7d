"""Reproduce the published results for the workstation cluster of the Quantitative Verification Benchmark Set.

Source: ahartmanns/qcomp, benchmarks/ctmc/cluster, property "premium_steady". The values for N = 2 and 4 were
computed by Storm in exact arithmetic.
"""

from __future__ import annotations

import importlib
from pathlib import Path
from types import ModuleType

import pytest

from meshlab.availability.crews import solve_crew_chain
from meshlab.availability.sampling import sample_mission

BENCHMARKS = Path(__file__).parents[3] / "benchmarks"


@pytest.fixture
def crews(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The benchmark module that defines the model."""
    monkeypatch.syspath_prepend(BENCHMARKS)
    return importlib.import_module("crews")


@pytest.mark.parametrize(
    ("n", "premium"),
    [(2, 0.9999615335623628), (4, 0.9999212408513793), (16, 0.9996450888603)],
    ids=["2, exact arithmetic", "4, exact arithmetic", "16, by three ways"],
)
def test_premium_availability_matches_published_values(n: int, premium: float, crews: ModuleType) -> None:
    down = solve_crew_chain(*crews.build_model(n)).unavailability
    assert 1 - down.value == pytest.approx(premium, abs=1e-12)
    assert down.low - 1e-13 <= 1 - premium <= down.high + 1e-13
    assert down.high - down.low < 1e-12


def test_interval_coverage_with_few_outages(crews: ModuleType) -> None:
    """Each seed sees about five outages, for which normal intervals cover the true value only 243 times out of 300.

    With 95 % coverage, a count below 270 has probability 1e-4.
    """
    circuit, parts, crew = crews.build_model(2)
    exact = solve_crew_chain(circuit, parts, crew).unavailability.value
    intervals = [
        sample_mission(circuit, parts, begin=200, end=1200, crews=crew, samples=512, seed=seed).interval
        for seed in range(300)
    ]
    assert sum(low <= exact <= high for low, high in intervals) >= 270


def test_upper_bound_is_positive_without_outages(crews: ModuleType) -> None:
    circuit, parts, crew = crews.build_model(2)
    result = sample_mission(circuit, parts, end=0.1, crews=crew, samples=256)
    assert result.unavailability == 0
    assert result.interval[1] > 0
