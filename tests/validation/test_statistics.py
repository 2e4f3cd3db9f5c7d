"""Compare the validation statistics with SciPy and closed forms."""

from __future__ import annotations

import numpy as np
import pytest
from scipy import stats

from meshlab.validation.statistics import compare, estimate_proportion, estimate_quantiles


def test_quantiles_match_numpy_and_scipy_bootstrap() -> None:
    sample = np.random.default_rng(1).gamma(3.0, 100.0, 300)
    result = estimate_quantiles(list(sample))
    assert [q.value for q in result] == pytest.approx(np.quantile(sample, (0.5, 0.9, 0.99)))
    oracle = stats.bootstrap(
        (sample,), np.median, n_resamples=4000, method="percentile", random_state=np.random.default_rng(2)
    ).confidence_interval
    median = result[0]
    width = oracle.high - oracle.low
    assert median.low == pytest.approx(oracle.low, abs=0.25 * width)
    assert median.high == pytest.approx(oracle.high, abs=0.25 * width)


def test_proportion_has_clopper_pearson_interval() -> None:
    result = estimate_proportion(3, 210)
    assert result.share == pytest.approx(3 / 210)
    assert result.low == pytest.approx(stats.beta.ppf(0.025, 3, 208))
    assert result.high == pytest.approx(stats.beta.ppf(0.975, 4, 207))
    assert result.contains(0.01) and not result.contains(0.001)


def test_zero_count_has_an_upper_bound() -> None:
    assert estimate_proportion(0, 60).low == 0.0
    assert estimate_proportion(0, 60).high == pytest.approx(1 - 0.025 ** (1 / 60))


def test_comparison_reports_ks_and_percent_errors() -> None:
    rng = np.random.default_rng(3)
    real = list(rng.normal(1000, 100, 200))
    simulated = list(rng.normal(1100, 100, 4000))
    result = compare(real, simulated)
    oracle = stats.ks_2samp(real, simulated)
    assert (result.ks, result.p_value) == pytest.approx((oracle.statistic, oracle.pvalue))
    assert result.ks > 0.3 and result.p_value < 1e-9
    assert result.error_percent["p50"] == pytest.approx(
        100 * (np.median(simulated) / np.median(real) - 1), abs=0.01
    )


def test_same_distribution_has_small_ks_distance() -> None:
    rng = np.random.default_rng(4)
    assert compare(list(rng.random(200)), list(rng.random(4000))).ks < 0.12


def test_empty_sample_is_rejected() -> None:
    with pytest.raises(ValueError, match="empty sample"):
        estimate_quantiles([])
