"""Tests of histogram fitting: recovery of known distributions and interval coverage."""

from __future__ import annotations

import math

import numpy as np
import pytest

from meshlab.model import Distribution
from meshlab.parameters.calibration.histogram import Histogram, TooLittle, fit_histogram

ETCD = tuple(0.001 * 2**k for k in range(14))
"""etcd's WAL fsync buckets: ExponentialBuckets(0.001, 2, 14)."""


def drawn(truth: Distribution, count: int, seed: int, upper: tuple[float, ...] = ETCD) -> Histogram:
    return Histogram.of(np.asarray(truth.sample(np.random.default_rng(seed), count)), upper)


@pytest.mark.parametrize(
    "truth",
    [
        Distribution.lognormal(0.003, 0.8),
        Distribution.gamma(0.004, 2.0),
        Distribution.lognormal(0.0007, 0.33),  # Mostly in the first bucket, so the fit needs the sum.
    ],
    ids=lambda d: f"{d.kind}-{d.a}",
)
def test_the_stated_interval_holds_the_true_median_as_often_as_it_says(truth: Distribution) -> None:
    """At 90 % coverage, 27 of 30 seeds are expected. The chance of 21 or fewer is 0.2 % per case."""
    covered = 0
    for seed in range(30):
        median = fit_histogram(drawn(truth, 2000, seed)).median
        assert median.confidence == 0.9
        covered += median.low <= truth.quantile(0.5) <= median.high
    assert covered > 21


@pytest.mark.parametrize("truth", [Distribution.lognormal(0.003, 0.8), Distribution.gamma(0.004, 2.0)])
def test_the_right_form_has_the_least_aic_and_its_numbers_come_back(truth: Distribution) -> None:
    fit = fit_histogram(drawn(truth, 20_000, 1))
    assert fit.value.kind == truth.kind
    assert fit.value.a == pytest.approx(truth.a, rel=0.05)  # 7 standard errors
    assert fit.value.b == pytest.approx(truth.b, rel=0.05)
    assert fit.goodness.distance < 0.02
    assert fit.goodness.p_value > 1e-4
    other = max(fit.goodness.aic, key=lambda family: fit.goodness.aic[family])
    assert other != truth.kind


def test_measurements_beyond_the_last_bucket_count_as_beyond_it() -> None:
    """A tenth of the values exceed the last bound. Truncating them would make the median a third too low."""
    truth = Distribution.lognormal(0.004, 1.0)
    upper = (0.001, 0.002, 0.004, 0.008, 0.0144)
    histogram = drawn(truth, 20_000, 3, upper)
    assert histogram.counts[-1] > 1500
    fitted = fit_histogram(Histogram(histogram.edges, histogram.counts))  # Omit the sum.
    assert fitted.value.kind == "lognormal"
    assert fitted.value.a == pytest.approx(0.004, rel=0.05)
    assert fitted.value.b == pytest.approx(1.0, rel=0.05)


def test_a_shape_that_is_neither_form_is_said_to_be_off() -> None:
    rng = np.random.default_rng(0)
    values = np.where(rng.random(5000) < 0.5, 0.0005, 0.05) * np.exp(0.1 * rng.standard_normal(5000))
    assert fit_histogram(Histogram.of(values, ETCD)).goodness.distance > 0.1


def test_too_few_measurements_are_refused_with_their_number() -> None:
    with pytest.raises(TooLittle, match=r"49 measurements, at least 50"):
        fit_histogram(drawn(Distribution.lognormal(0.003, 0.8), 49, 0))


def test_measurements_all_in_one_bucket_do_not_tell_how_they_vary() -> None:
    values = np.full(1000, 0.0004)
    with pytest.raises(TooLittle, match=r"in 1 bucket \(between 0 and 0.001 s, with a mean of 0.0004 s\)"):
        fit_histogram(Histogram.of(values, ETCD))


def test_two_buckets_need_the_sum() -> None:
    histogram = drawn(Distribution.lognormal(0.0009, 0.2), 5000, 0)
    assert sum(1 for count in histogram.counts if count) == 2
    fit_histogram(histogram)
    with pytest.raises(TooLittle, match="2 buckets"):
        fit_histogram(Histogram(histogram.edges, histogram.counts, math.nan))


def test_a_histogram_that_is_none_is_refused() -> None:
    with pytest.raises(ValueError, match="increasing bucket boundaries"):
        Histogram((0.0, 2.0, 1.0), (1, 2))
    with pytest.raises(ValueError, match="negative"):
        Histogram((0.0, 1.0, 2.0), (1, -2))
