"""Phase-type fits preserve the moments of the repair time distribution."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.availability.crews.phases import (
    MAX_STAGES,
    PhaseType,
    compute_normalized_moments,
    fit_phase_type,
)
from meshlab.model import Distribution


def compute_fit_moments(fit: PhaseType) -> tuple[float, float, float]:
    """Return the mean and the normalized second and third moments, from the generator (Neuts 1981, chapter 2)."""
    size = len(fit.rates)
    generator = -np.diag(fit.rates)
    for i, following in enumerate(fit.successors):
        for j, probability in following:
            generator[i, j] += fit.rates[i] * probability
    state_moments = np.ones(size)
    raw_moments = []
    for n in (1, 2, 3):
        state_moments = n * np.linalg.solve(-generator, state_moments)
        raw_moments.append(float(np.array(fit.start) @ state_moments))
    return raw_moments[0], raw_moments[1] / raw_moments[0] ** 2, raw_moments[2] / raw_moments[0] ** 3


@pytest.mark.parametrize(
    "repair",
    [
        Distribution.exponential(7.0),
        Distribution.lognormal(600.0, 0.8),
        Distribution.lognormal(600.0, 1.5),
        Distribution.gamma(3.0, 2.0),
        Distribution.gamma(3.0, 0.4),
    ],
    ids=lambda repair: f"{repair.kind} {repair.b:g}",
)
def test_fit_matches_three_moments(repair: Distribution) -> None:
    assert compute_fit_moments(fit_phase_type(repair)) == pytest.approx(
        (repair.mean, *compute_normalized_moments(repair))
    )


@pytest.mark.parametrize(
    "repair", [Distribution.uniform(5.0, 35.0), Distribution.triangular(0.0, 1.0, 9.0)], ids=lambda r: r.kind
)
def test_low_variance_fit_matches_two_moments(repair: Distribution) -> None:
    assert compute_fit_moments(fit_phase_type(repair))[:2] == pytest.approx(
        (repair.mean, compute_normalized_moments(repair)[0])
    )


@pytest.mark.parametrize(
    "repair",
    [
        Distribution.exponential(7.0),
        Distribution.lognormal(2.0, 0.4),
        Distribution.gamma(3.0, 2.0),
        Distribution.uniform(5.0, 35.0),
        Distribution.triangular(0.0, 1.0, 9.0),
    ],
    ids=lambda repair: repair.kind,
)
def test_moments_match_random_draws(repair: Distribution) -> None:
    draws = np.asarray(repair.sample(np.random.default_rng(1), 200_000)) / repair.mean
    assert ((draws**2).mean(), (draws**3).mean()) == pytest.approx(
        compute_normalized_moments(repair), rel=0.05
    )


def test_constant_time_uses_max_stages() -> None:
    fit = fit_phase_type(Distribution.constant(9.0))
    assert compute_fit_moments(fit)[:2] == pytest.approx((9.0, 1 + 1 / MAX_STAGES))
    assert fit.max_remaining_stages == tuple(range(MAX_STAGES, 0, -1))


def test_inspection_adds_one_stage() -> None:
    fit = fit_phase_type(Distribution.lognormal(10.0, 1.2))
    with_inspection = fit.prepend_stage(5.0)
    assert with_inspection.mean == pytest.approx(fit.mean + 5)
    assert len(with_inspection.rates) == len(fit.rates) + 1
