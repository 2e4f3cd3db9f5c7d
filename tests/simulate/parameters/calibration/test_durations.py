"""Tests of the duration and rate posteriors, for small and large samples."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.durations import DurationPrior, MeasuredDuration, fit_durations
from meshlab.simulate.parameters.calibration.rates import RatePrior

PRIOR = DurationPrior(90.0, 0.5, 0.35)
YEAR = 31_557_600.0


def test_duration_interval_has_nominal_coverage() -> None:
    """Mixes exact, interval-censored and right-censored measurements.

    At 90 % coverage, 54 of 60 seeds are expected. The chance of 45 or fewer is 0.07 %.
    """
    covered = 0
    for seed in range(60):
        rng = np.random.default_rng(seed)
        mu = math.log(PRIOR.median) + PRIOR.log_median_std * rng.standard_normal()
        sigma = PRIOR.sigma * math.exp(0.5 * rng.standard_normal())
        a, b, c, d = np.exp(mu + sigma * rng.standard_normal(4))
        grid = 20.0 * math.floor(b / 20.0)  # Polled every 20 s.
        measured = [
            MeasuredDuration.exactly(a),
            MeasuredDuration(grid, grid + 20.0),
            MeasuredDuration.exactly(c)
            if c < 80
            else MeasuredDuration(80.0, math.inf),  # Observation ends after 80 s.
            MeasuredDuration.exactly(d),
        ]
        median = fit_durations(measured, PRIOR).median
        covered += median.low <= math.exp(mu) <= median.high
    assert covered > 45


def test_no_measurements_return_the_prior() -> None:
    posterior = fit_durations([], PRIOR)
    assert posterior.value.a == pytest.approx(90.0, rel=1e-3) and posterior.value.b == pytest.approx(
        0.35, rel=1e-3
    )
    assert posterior.median.low == pytest.approx(90 * math.exp(-1.645 * 0.5), rel=0.01)


def test_many_measurements_outweigh_a_wrong_prior() -> None:
    rng = np.random.default_rng(0)
    posterior = fit_durations(
        [MeasuredDuration.exactly(x) for x in 7.0 * np.exp(0.2 * rng.standard_normal(400))], PRIOR
    )
    assert posterior.value.a == pytest.approx(7.0, rel=0.04)  # 4 standard errors
    assert posterior.value.b == pytest.approx(0.2, rel=0.15)
    assert posterior.median.high / posterior.median.low < 1.05


def test_posterior_matches_conjugate_normal() -> None:
    """Many exact measurements pin sigma, so the posterior precision is 1/0.25 + n/0.35^2."""
    rng = np.random.default_rng(5)
    logs = math.log(60.0) + 0.35 * rng.standard_normal(300)
    posterior = fit_durations([MeasuredDuration.exactly(math.exp(x)) for x in logs], PRIOR)
    sigma = logs.std(ddof=0)
    precision = 1 / PRIOR.log_median_std**2 + len(logs) / sigma**2
    mean = (math.log(PRIOR.median) / PRIOR.log_median_std**2 + logs.sum() / sigma**2) / precision
    assert math.log(posterior.median.mid) == pytest.approx(mean, abs=0.002)
    width = math.log(posterior.median.high / posterior.median.low)
    assert width == pytest.approx(2 * 1.645 / math.sqrt(precision), rel=0.03)


def test_censored_duration_raises_the_median() -> None:
    censored_median = fit_durations(
        [MeasuredDuration.exactly(80.0), MeasuredDuration(300.0, math.inf)], PRIOR
    ).median.mid
    assert censored_median > fit_durations([MeasuredDuration.exactly(80.0)], PRIOR).median.mid


@pytest.mark.parametrize(
    "bad", [MeasuredDuration(-1.0, 2.0), MeasuredDuration(3.0, 2.0), MeasuredDuration(0.0, 0.0)]
)
def test_invalid_duration_is_rejected(bad: MeasuredDuration) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        fit_durations([bad], PRIOR)


def test_prior_from_parameter_bounds() -> None:
    row = Parameters.defaults()["vault.unseal-by-people"]  # lognormal 1800 0.8, 300 to 14400
    prior = DurationPrior.from_parameter(row)
    assert prior.median == 1800.0 and prior.sigma == pytest.approx(0.8)
    assert prior.log_median_std == pytest.approx(math.log(14400 / 300) / 3.29, rel=0.01)


def test_rate_prior_matches_mean_and_bounds() -> None:
    from scipy.special import gammaincinv

    prior = RatePrior.from_bounds(0.5 / YEAR, 0.1 / YEAR, 1.5 / YEAR)
    shape = prior.failures
    assert shape / prior.exposure * YEAR == pytest.approx(0.5)
    assert gammaincinv(shape, 0.95) / gammaincinv(shape, 0.05) == pytest.approx(15.0, rel=1e-6)
    posterior = prior.estimate_posterior(3, 2 * YEAR)
    exposure = prior.exposure + 2 * YEAR
    expected = [float(gammaincinv(shape + 3, q)) / exposure for q in (0.05, 0.95)]
    assert (posterior.low, posterior.mid, posterior.high) == pytest.approx(
        (expected[0], (shape + 3) / exposure, expected[1])
    )


def test_rate_interval_has_nominal_coverage() -> None:
    """At 90 % coverage, 360 of 400 seeds are expected. The chance of 339 or fewer is 0.06 %."""
    prior = RatePrior(2.0, 4 * YEAR)
    covered = 0
    for seed in range(400):
        rng = np.random.default_rng(seed)
        rate = rng.gamma(prior.failures, 1 / prior.exposure)
        posterior = prior.estimate_posterior(int(rng.poisson(rate * 3 * YEAR)), 3 * YEAR)
        covered += posterior.low <= rate <= posterior.high
    assert covered > 339


def test_short_exposure_is_not_informative() -> None:
    prior = RatePrior.from_bounds(0.5 / YEAR)
    assert not prior.is_informative(90.0)
    assert prior.is_informative(0.2 * YEAR)
    with pytest.raises(ValueError, match="positive"):
        RatePrior.from_bounds(0.0)
    with pytest.raises(ValueError, match="non-negative"):
        prior.estimate_posterior(-1, 5.0)
