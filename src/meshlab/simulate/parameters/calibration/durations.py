"""Bayesian fit of a lognormal duration, with the current parameter value as the prior.

A measurement may be exact, interval-censored (by polling), or right-censored (by the end of the observation).
The posterior of the log median and log sigma is integrated on a grid, so the credible interval is valid for any
sample size.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.base.distribution import Distribution, Estimate

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.parameters.parameter import Parameter

CONFIDENCE = 0.9
"""The probability of every fitted interval."""
Z90 = 1.6448536269514722
"""The half-width of the standard normal distribution's central 90 % interval."""
LOG_SIGMA_PRIOR_STD = 0.5
"""Puts sigma within a factor of 2.3 of its prior value with 90 % probability."""
SIGNIFICANT_DIGITS = 6
"""Precision of fitted values. More digits are noise, and fewer would lose accuracy in a spec's units."""


@dataclass(frozen=True)
class MeasuredDuration:
    """Bounds on a duration, in seconds. They are equal if it is exact; `high` is infinite if it is right-censored."""

    low: float
    high: float

    @classmethod
    def exactly(cls, seconds: float) -> MeasuredDuration:
        return cls(seconds, seconds)


@dataclass(frozen=True)
class DurationPrior:
    """A prior for the median and sigma of a lognormal duration."""

    median: float
    log_median_std: float
    sigma: float

    @classmethod
    def from_parameter(cls, row: Parameter) -> DurationPrior:
        """Derive a prior from a parameter's distribution.

        The parameter's bounds are taken as a 90 % interval of the median. A constant has no spread, so sigma
        defaults to 0.5.
        """
        value = row.value
        low = value.quantile(0.05)
        high = value.quantile(0.95)
        median = max(value.quantile(0.5), 1e-9)
        if low == high:
            sigma = 0.5
        elif low > 0:
            sigma = math.log(high / low) / (2 * Z90)
        else:
            sigma = 0.8
        sigma = max(sigma, 0.05)
        has_bounds = 0 < row.low < row.high < math.inf
        log_median_std = math.log(row.high / row.low) / (2 * Z90) if has_bounds else sigma
        return cls(median, max(log_median_std, 0.05), sigma)

    @classmethod
    def vague(cls, median: float) -> DurationPrior:
        """Return a weakly informative prior: the median within a factor of 27, and sigma near 0.5."""
        return cls(median, 2.0, 0.5)


@dataclass(frozen=True)
class DurationPosterior:
    """A fitted lognormal with credible intervals for its median and sigma."""

    value: Distribution
    median: Estimate
    sigma: Estimate


def fit_durations(measurements: Sequence[MeasuredDuration], prior: DurationPrior) -> DurationPosterior:
    """Return the posterior of a lognormal duration.

    Notes
    -----
    log duration ~ Normal(mu, sigma); mu ~ Normal(log prior median, log_median_std);
    log sigma ~ Normal(log prior sigma, 0.5). The fitted value is the lognormal at the posterior means of mu and
    log sigma. `CONFIDENCE` is the posterior probability of each interval. It is also the interval's coverage when
    the true values are drawn from the prior.

    Raises
    ------
    ValueError
        A measurement is negative, has an upper bound of zero, or has reversed bounds.
    """
    import numpy as np

    for measurement in measurements:
        if not (0 <= measurement.low <= measurement.high and measurement.high > 0):
            raise ValueError(
                f"a measurement has invalid duration bounds: {measurement.low:g} to {measurement.high:g} s"
            )
    log_bounds = [
        math.log(max(x, 1e-9))
        for measurement in measurements
        for x in (measurement.low, measurement.high)
        if 0 < x < math.inf
    ]
    centre = math.log(prior.median)
    lows = [centre - 5 * prior.log_median_std, *log_bounds]
    highs = [centre + 5 * prior.log_median_std, *log_bounds]
    mu = np.linspace(min(lows), max(highs), 101)
    log_sigma = np.linspace(
        math.log(prior.sigma) - 4 * LOG_SIGMA_PRIOR_STD, math.log(prior.sigma) + 4 * LOG_SIGMA_PRIOR_STD, 41
    )
    weight = _compute_posterior(measurements, prior, mu, log_sigma)
    for _ in range(3):  # Zoom in on the region that holds the probability mass.
        mu = _refine_grid(mu, weight.sum(axis=1))
        log_sigma = _refine_grid(log_sigma, weight.sum(axis=0))
        weight = _compute_posterior(measurements, prior, mu, log_sigma)
    median = _summarize_marginal(mu, weight.sum(axis=1))
    sigma = _summarize_marginal(log_sigma, weight.sum(axis=0))
    return DurationPosterior(Distribution.lognormal(median.mid, sigma.mid), median, sigma)


def _summarize_marginal(log_grid: NDArray[np.float64], weight: NDArray[np.float64]) -> Estimate:
    """Return the value at the posterior mean of its logarithm, and its credible interval."""
    import numpy as np

    tail = (1 - CONFIDENCE) / 2
    log_low, log_high = np.interp([tail, 1 - tail], np.cumsum(weight) - weight / 2, log_grid)
    low, mid, high = (round_significant(math.exp(value)) for value in (log_low, weight @ log_grid, log_high))
    return Estimate(low, mid, high, CONFIDENCE, "posterior by grid integration")


def _compute_posterior(
    measurements: Sequence[MeasuredDuration],
    prior: DurationPrior,
    mu: NDArray[np.float64],
    log_sigma: NDArray[np.float64],
) -> NDArray[np.float64]:
    """Return the normalised posterior on the grid. Rows are mu, and columns are log sigma."""
    import numpy as np
    from scipy.special import log_ndtr

    mu_column = mu[:, None]
    sigma = np.exp(log_sigma)[None, :]
    log_posterior = -0.5 * ((mu_column - math.log(prior.median)) / prior.log_median_std) ** 2
    log_posterior = (
        log_posterior - 0.5 * ((log_sigma[None, :] - math.log(prior.sigma)) / LOG_SIGMA_PRIOR_STD) ** 2
    )
    exact_logs = np.array(
        [math.log(measurement.low) for measurement in measurements if measurement.low == measurement.high > 0]
    )
    if len(exact_logs):
        n = len(exact_logs)
        mean = float(exact_logs.mean())
        sum_of_squares = float(((exact_logs - mean) ** 2).sum())
        log_posterior = (
            log_posterior
            - n * np.log(sigma)
            - 0.5 * (sum_of_squares + n * (mu_column - mean) ** 2) / sigma**2
        )
    for low, high in (
        (measurement.low, measurement.high)
        for measurement in measurements
        if measurement.low != measurement.high
    ):
        log_likelihood = (
            log_ndtr(-((math.log(low) - mu_column) / sigma))
            if low > 0
            else np.zeros(np.broadcast(mu_column, sigma).shape)
        )
        if high < math.inf:
            log_survival_high = log_ndtr(-((math.log(high) - mu_column) / sigma))
            log_cdf_low = (
                log_ndtr((math.log(low) - mu_column) / sigma)
                if low > 0
                else np.full(log_survival_high.shape, -np.inf)
            )
            log_cdf_high = log_ndtr((math.log(high) - mu_column) / sigma)
            # Subtract the two CDFs in whichever tail avoids numerical cancellation.
            from_right_tail = log_likelihood + np.log(
                -np.expm1(np.minimum(log_survival_high - log_likelihood, -1e-300))
            )
            from_left_tail = log_cdf_high + np.log(-np.expm1(np.minimum(log_cdf_low - log_cdf_high, -1e-300)))
            log_likelihood = np.where(log_likelihood < log_cdf_high, from_right_tail, from_left_tail)
        log_posterior = log_posterior + log_likelihood
    weight = np.exp(log_posterior - log_posterior.max())
    return np.asarray(weight / weight.sum(), dtype=float)


def _refine_grid(grid: NDArray[np.float64], weight: NDArray[np.float64]) -> NDArray[np.float64]:
    import numpy as np

    significant = np.flatnonzero(weight > weight.max() * 1e-7)
    low = max(significant[0] - 1, 0)
    high = min(significant[-1] + 1, len(grid) - 1)
    return np.linspace(grid[low], grid[high], len(grid))


def round_significant(value: float) -> float:
    """Round a fitted value to `SIGNIFICANT_DIGITS`."""
    return float(f"{value:.{SIGNIFICANT_DIGITS}g}")
