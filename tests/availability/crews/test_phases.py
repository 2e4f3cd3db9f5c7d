"""Phase-type fits preserve the moments of the repair time distribution."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.availability.crews.phases import MOST_STAGES, Phases, moments, phases
from meshlab.model import Distribution


def moments_of(law: Phases) -> tuple[float, float, float]:
    """Return the mean and the normalized second and third moments, from the generator (Neuts 1981, chapter 2)."""
    size = len(law.rates)
    generator = -np.diag(law.rates)
    for i, following in enumerate(law.onward):
        for j, probability in following:
            generator[i, j] += law.rates[i] * probability
    state_moments = np.ones(size)
    raw_moments = []
    for n in (1, 2, 3):
        state_moments = n * np.linalg.solve(-generator, state_moments)
        raw_moments.append(float(np.array(law.start) @ state_moments))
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
def test_three_moments_are_kept(repair: Distribution) -> None:
    assert moments_of(phases(repair)) == pytest.approx((repair.mean, *moments(repair)))


@pytest.mark.parametrize(
    "repair", [Distribution.uniform(5.0, 35.0), Distribution.triangular(0.0, 1.0, 9.0)], ids=lambda r: r.kind
)
def test_what_varies_less_keeps_two(repair: Distribution) -> None:
    assert moments_of(phases(repair))[:2] == pytest.approx((repair.mean, moments(repair)[0]))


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
def test_moments_are_those_of_draws(repair: Distribution) -> None:
    draws = np.asarray(repair.sample(np.random.default_rng(1), 200_000)) / repair.mean
    assert ((draws**2).mean(), (draws**3).mean()) == pytest.approx(moments(repair), rel=0.05)


def test_a_constant_time_has_as_many_stages_as_there_may_be() -> None:
    fit = phases(Distribution.constant(9.0))
    assert moments_of(fit)[:2] == pytest.approx((9.0, 1 + 1 / MOST_STAGES))
    assert fit.steps == tuple(range(MOST_STAGES, 0, -1))


def test_an_inspection_is_one_more_stage() -> None:
    fit = phases(Distribution.lognormal(10.0, 1.2))
    with_inspection = fit.after(5.0)
    assert with_inspection.mean == pytest.approx(fit.mean + 5)
    assert len(with_inspection.rates) == len(fit.rates) + 1
