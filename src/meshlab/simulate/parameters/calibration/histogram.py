"""Fit a distribution to a Prometheus histogram by interval-censored maximum likelihood.

A histogram records bucket counts and the exact sum. The fit combines the likelihood of the counts with that of
the sum given the counts, which is taken as normal with the distribution's moments within each bucket. The sum
makes it possible to estimate a median inside the first bucket.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.base.distribution import Distribution, Estimate
from meshlab.simulate.parameters.calibration.durations import CONFIDENCE, Z90, round_significant
from meshlab.simulate.parameters.calibration_file import GoodnessOfFit

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MIN_MEASUREMENTS = 50
"""With fewer measurements, the confidence interval would be wider than that of the bundled default."""
AIC_TIE_THRESHOLD = 6.0
"""Within this AIC difference the worse family has a weight of 5 % or more, and intervals cover both."""
DISTRIBUTION_FAMILIES = ("lognormal", "gamma")


class SparseHistogramError(ValueError):
    """A histogram has too few measurements or non-empty buckets to fit a distribution."""


@dataclass(frozen=True)
class Histogram:
    """Non-cumulative bucket counts: ``counts[i]`` covers (edges[i], edges[i+1]], and the last edge is infinite.

    ``total`` is the sum of all measurements, or NaN if it is unknown.
    """

    edges: tuple[float, ...]
    counts: tuple[int, ...]
    total: float = math.nan

    def __post_init__(self) -> None:
        is_increasing = all(a < b for a, b in zip(self.edges, self.edges[1:], strict=False))
        if len(self.edges) != len(self.counts) + 1 or not is_increasing or min(self.counts, default=0) < 0:
            raise ValueError(
                "a histogram needs increasing bucket boundaries and one non-negative count per bucket"
            )

    @property
    def count(self) -> int:
        return sum(self.counts)


@dataclass(frozen=True)
class HistogramFit:
    """The best-fitting distribution, with confidence intervals for its median and 99th percentile."""

    value: Distribution
    median: Estimate
    p99: Estimate
    goodness: GoodnessOfFit


def fit_histogram(histogram: Histogram) -> HistogramFit:
    """Return the lognormal or gamma distribution with the lowest AIC.

    Notes
    -----
    The intervals are Wald intervals on the log scale. They assume independent measurements from the chosen family,
    so with a large sample they are narrow even if the family is wrong. `goodness.distance` measures that error.

    Raises
    ------
    SparseHistogramError
        There are fewer than 50 measurements, or they fill too few buckets to show their spread.
    """
    non_empty_count = sum(1 for count in histogram.counts if count)
    if histogram.count < MIN_MEASUREMENTS:
        raise SparseHistogramError(
            f"only {histogram.count} measurements, at least {MIN_MEASUREMENTS} are needed; measure for longer"
        )
    if non_empty_count < (2 if math.isfinite(histogram.total) else 3):
        first_bucket = next(i for i, count in enumerate(histogram.counts) if count)
        range_text = (
            f"{histogram.edges[first_bucket]:g} and {histogram.edges[first_bucket + non_empty_count]:g} s"
        )
        mean = f", with a mean of {histogram.total / histogram.count:.4g} s" if histogram.total else ""
        raise SparseHistogramError(
            f"all {histogram.count} measurements fall in {non_empty_count} "
            f"bucket{'s' if non_empty_count > 1 else ''} (between "
            f"{range_text}{mean}), too few to fit a distribution; measure the durations directly"
        )
    optima = {family: _maximise_likelihood(family, histogram) for family in DISTRIBUTION_FAMILIES}
    # Akaike information criterion (AIC): 2 x parameter count - 2 x log-likelihood. Lower is better.
    aic = {family: 2 * 2 - 2 * log_likelihood for family, (_, log_likelihood, _) in optima.items()}
    family = min(DISTRIBUTION_FAMILIES, key=lambda name: aic[name])
    log_params = optima[family][0]
    distance, p_value = _compute_goodness_of_fit(family, log_params, histogram)
    plausible_families = sorted(
        (name for name in DISTRIBUTION_FAMILIES if aic[name] - aic[family] < AIC_TIE_THRESHOLD),
        key=lambda name: aic[name],
    )

    def estimate_interval(p: float) -> Estimate:
        estimates = [
            _estimate_quantile(name, optima[name][0], optima[name][2], p) for name in plausible_families
        ]
        method = "interval-censored maximum likelihood" + (
            f"; the interval covers {' and '.join(plausible_families)}, which fit about equally well"
            if len(plausible_families) > 1
            else ""
        )
        low = min(e.low for e in estimates)
        high = max(e.high for e in estimates)
        return Estimate(low, estimates[0].mid, high, CONFIDENCE, method)

    fitted = _build_distribution(family, log_params)
    return HistogramFit(
        Distribution(fitted.kind, round_significant(fitted.a), round_significant(fitted.b)),
        estimate_interval(0.5),
        estimate_interval(0.99),
        GoodnessOfFit(distance, p_value, aic),
    )


LogParameters = tuple[float, float]
"""The logarithms of a lognormal's median and sigma, or of a gamma's mean and shape."""


def _compute_bucket_moments(
    family: str, log_params: LogParameters, edges: NDArray[np.float64]
) -> tuple[NDArray[np.float64], ...]:
    """Integrate 1, x and x^2 times the density over each bucket."""
    import numpy as np
    from scipy.special import gammainc, gammaincc, ndtr

    a, b = (math.exp(x) for x in log_params)
    moments = []
    if family == "lognormal":
        with np.errstate(divide="ignore"):
            z = (np.log(edges) - math.log(a)) / b
        for k in (0, 1, 2):
            shifted = z - k * b
            low = shifted[:-1]
            high = shifted[1:]
            mass = np.where(low > 0, ndtr(-low) - ndtr(-high), ndtr(high) - ndtr(low))
            moments.append(mass * math.exp(min(k * math.log(a) + k * k * b * b / 2, 600)))
    else:
        scale = a / b
        for k, factor in ((0, 1.0), (1, a), (2, a * a * (1 + 1 / b))):
            x = edges / scale
            cdf = gammainc(b + k, x)
            tail = gammaincc(b + k, x)
            mass = np.where(cdf[:-1] > 0.5, tail[:-1] - tail[1:], cdf[1:] - cdf[:-1])
            moments.append(mass * factor)
    return tuple(moments)


def _compute_log_likelihood(
    family: str, log_params: LogParameters, histogram: Histogram, edges: NDArray[np.float64]
) -> float:
    import numpy as np

    counts = np.array(histogram.counts, dtype=float)
    mass, first_moment, second_moment = _compute_bucket_moments(family, log_params, edges)
    is_non_empty = counts > 0
    if (mass[is_non_empty] <= 0).any():
        return -1e300
    log_likelihood = float(counts[is_non_empty] @ np.log(mass[is_non_empty]))
    if math.isfinite(histogram.total):
        mean = first_moment[is_non_empty] / mass[is_non_empty]
        bucket_variance = np.maximum(
            second_moment[is_non_empty] / mass[is_non_empty] - mean**2, 1e-18 * mean**2
        )
        expected = float(counts[is_non_empty] @ mean)
        variance = float(counts[is_non_empty] @ bucket_variance)
        log_likelihood -= 0.5 * math.log(variance) + 0.5 * (histogram.total - expected) ** 2 / variance
    return log_likelihood if math.isfinite(log_likelihood) else -1e300


def _maximise_likelihood(
    family: str, histogram: Histogram
) -> tuple[LogParameters, float, NDArray[np.float64]]:
    """Return the best log parameters, their log-likelihood and their covariance."""
    import numpy as np
    from scipy.optimize import minimize

    edges = np.array(histogram.edges)
    finite_edges = np.minimum(np.maximum(edges, edges[1] / 4), edges[-2] * 2)
    midpoints = np.sqrt(finite_edges[:-1] * finite_edges[1:])
    counts = np.array(histogram.counts, dtype=float)
    mean_log = float(counts @ np.log(midpoints) / counts.sum())
    sd_log = math.sqrt(max(float(counts @ (np.log(midpoints) - mean_log) ** 2 / counts.sum()), 0.01))
    mean = histogram.total / histogram.count if math.isfinite(histogram.total) else math.exp(mean_log)

    def loss(log_params: NDArray[np.float64]) -> float:
        return -_compute_log_likelihood(
            family, (float(log_params[0]), float(log_params[1])), histogram, edges
        )

    starts = (
        [(mean_log, math.log(sd_log)), (math.log(mean), math.log(0.5))]
        if family == "lognormal"
        else [(math.log(mean), math.log(1 / sd_log**2)), (math.log(mean), 0.7)]
    )
    start = min(starts, key=lambda point: loss(np.array(point)))
    options = {"xatol": 1e-5, "fatol": 1e-6, "maxiter": 4000}
    optimum = minimize(loss, start, method="Nelder-Mead", options=options)
    log_params = (float(optimum.x[0]), float(optimum.x[1]))
    return log_params, -float(optimum.fun), _estimate_covariance(loss, optimum.x)


def _estimate_covariance(
    loss: Callable[[NDArray[np.float64]], float], log_params: NDArray[np.float64]
) -> NDArray[np.float64]:
    """Return the inverse of the Hessian, computed by central differences."""
    import numpy as np

    step = 1e-4
    hessian = np.zeros((2, 2))
    for i in range(2):
        for j in range(2):
            step_i = np.eye(2)[i] * step
            step_j = np.eye(2)[j] * step
            corners = (
                loss(log_params + step_i + step_j)
                - loss(log_params + step_i - step_j)
                - loss(log_params - step_i + step_j)
                + loss(log_params - step_i - step_j)
            )
            hessian[i, j] = corners / (4 * step * step)
    covariance = np.linalg.pinv(hessian)
    return np.asarray(covariance, dtype=float)


def _estimate_quantile(
    family: str, log_params: LogParameters, covariance: NDArray[np.float64], p: float
) -> Estimate:
    import numpy as np

    def log_quantile(point: LogParameters) -> float:
        return math.log(_build_distribution(family, point).quantile(p))

    step = 1e-5
    shifts = np.eye(2) * step
    rises = [
        log_quantile(tuple(log_params + shift)) - log_quantile(tuple(log_params - shift)) for shift in shifts
    ]
    slope = np.array(rises) / (2 * step)
    error = math.sqrt(max(float(slope @ covariance @ slope), 0.0))
    middle = log_quantile(log_params)
    low, mid, high = (math.exp(middle + k * Z90 * error) for k in (-1, 0, 1))
    return Estimate(low, mid, high, CONFIDENCE)


def _build_distribution(family: str, log_params: LogParameters) -> Distribution:
    a = math.exp(log_params[0])
    b = math.exp(log_params[1])
    return Distribution.lognormal(a, b) if family == "lognormal" else Distribution.gamma(a, b)


def _compute_goodness_of_fit(
    family: str, log_params: LogParameters, histogram: Histogram
) -> tuple[float, float]:
    """Return the largest CDF difference at the bucket edges, and the chi-square p-value."""
    import numpy as np
    from scipy.special import gammaincc

    mass = _compute_bucket_moments(family, log_params, np.array(histogram.edges))[0]
    counts = np.array(histogram.counts, dtype=float)
    n = counts.sum()
    distance = float(np.abs(np.cumsum(mass) - np.cumsum(counts) / n).max())
    pooled_buckets: list[tuple[float, float]] = []
    observed_sum = 0.0
    expected_sum = 0.0
    for count, expected in zip(counts, mass * n, strict=True):
        observed_sum = observed_sum + count
        expected_sum = expected_sum + expected
        # Pool buckets until each expects five measurements, as the chi-square approximation requires.
        if expected_sum >= 5:
            pooled_buckets.append((observed_sum, expected_sum))
            observed_sum = 0.0
            expected_sum = 0.0
    if pooled_buckets:
        pooled_buckets[-1] = (pooled_buckets[-1][0] + observed_sum, pooled_buckets[-1][1] + expected_sum)
    # One degree is lost to the fixed total, and two to the fitted parameters.
    degrees_of_freedom = len(pooled_buckets) - 1 - 2
    if degrees_of_freedom < 1:
        return distance, math.nan
    chi_square = sum((o - e) ** 2 / e for o, e in pooled_buckets)
    return distance, float(gammaincc(degrees_of_freedom / 2, chi_square / 2))
