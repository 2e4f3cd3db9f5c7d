"""Tests of histogram fitting: recovery of known distributions and interval coverage."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.model import Distribution
from meshlab.simulate.parameters.calibration.histogram import Histogram, SparseHistogramError, fit_histogram
from support.histograms import count_into_buckets

ETCD_BUCKETS = tuple(0.001 * 2**k for k in range(14))
"""etcd's WAL fsync buckets: ExponentialBuckets(0.001, 2, 14)."""


def sample_histogram(
    truth: Distribution, count: int, seed: int, upper: tuple[float, ...] = ETCD_BUCKETS
) -> Histogram:
    return count_into_buckets(np.asarray(truth.sample(np.random.default_rng(seed), count)), upper)


@pytest.mark.parametrize(
    "truth",
    [
        Distribution.lognormal(0.003, 0.8),
        Distribution.gamma(0.004, 2.0),
        Distribution.lognormal(0.0007, 0.33),  # Mostly in the first bucket, so the fit needs the sum.
    ],
    ids=lambda d: f"{d.kind}-{d.a}",
)
def test_median_interval_has_nominal_coverage(truth: Distribution) -> None:
    """At 90 % coverage, 27 of 30 seeds are expected. The chance of 21 or fewer is 0.2 % per case."""
    covered = 0
    for seed in range(30):
        median = fit_histogram(sample_histogram(truth, 2000, seed)).median
        assert median.confidence == 0.9
        covered += median.low <= truth.quantile(0.5) <= median.high
    assert covered > 21


@pytest.mark.parametrize("truth", [Distribution.lognormal(0.003, 0.8), Distribution.gamma(0.004, 2.0)])
def test_fit_recovers_family_and_parameters(truth: Distribution) -> None:
    fit = fit_histogram(sample_histogram(truth, 20_000, 1))
    assert fit.value.kind == truth.kind
    assert fit.value.a == pytest.approx(truth.a, rel=0.05)  # 7 standard errors
    assert fit.value.b == pytest.approx(truth.b, rel=0.05)
    assert fit.goodness.distance < 0.02
    assert fit.goodness.p_value > 1e-4
    other = max(fit.goodness.aic, key=lambda family: fit.goodness.aic[family])
    assert other != truth.kind


def test_overflow_bucket_is_right_censored() -> None:
    """A tenth of the values exceed the last bound. Truncating them would make the median a third too low."""
    truth = Distribution.lognormal(0.004, 1.0)
    upper = (0.001, 0.002, 0.004, 0.008, 0.0144)
    histogram = sample_histogram(truth, 20_000, 3, upper)
    assert histogram.counts[-1] > 1500
    fitted = fit_histogram(Histogram(histogram.edges, histogram.counts))  # Omit the sum.
    assert fitted.value.kind == "lognormal"
    assert fitted.value.a == pytest.approx(0.004, rel=0.05)
    assert fitted.value.b == pytest.approx(1.0, rel=0.05)


def test_bimodal_data_reports_a_poor_fit() -> None:
    rng = np.random.default_rng(0)
    values = np.where(rng.random(5000) < 0.5, 0.0005, 0.05) * np.exp(0.1 * rng.standard_normal(5000))
    assert fit_histogram(count_into_buckets(values, ETCD_BUCKETS)).goodness.distance > 0.1


def test_too_few_measurements_are_rejected() -> None:
    with pytest.raises(SparseHistogramError, match=r"49 measurements, at least 50"):
        fit_histogram(sample_histogram(Distribution.lognormal(0.003, 0.8), 49, 0))


def test_single_bucket_is_rejected() -> None:
    values = np.full(1000, 0.0004)
    with pytest.raises(
        SparseHistogramError, match=r"in 1 bucket \(between 0 and 0.001 s, with a mean of 0.0004 s\)"
    ):
        fit_histogram(count_into_buckets(values, ETCD_BUCKETS))


def test_two_buckets_need_the_sum() -> None:
    histogram = sample_histogram(Distribution.lognormal(0.0009, 0.2), 5000, 0)
    assert sum(1 for count in histogram.counts if count) == 2
    fit_histogram(histogram)
    with pytest.raises(SparseHistogramError, match="2 buckets"):
        fit_histogram(Histogram(histogram.edges, histogram.counts, math.nan))


def test_invalid_histogram_is_rejected() -> None:
    with pytest.raises(ValueError, match="increasing bucket boundaries"):
        Histogram((0.0, 2.0, 1.0), (1, 2))
    with pytest.raises(ValueError, match="negative"):
        Histogram((0.0, 1.0, 2.0), (1, -2))
