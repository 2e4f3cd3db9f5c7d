"""Statistics for comparing two samples: bootstrap quantiles, Kolmogorov-Smirnov tests and proportions."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence

    import numpy as np
    from numpy.typing import NDArray

QUANTILES = (0.5, 0.9, 0.99)
RESAMPLES = 1000
_RESAMPLE_BATCH_SIZE = 100


@dataclass(frozen=True)
class Quantile:
    """The quantile at probability `p`, with its 95 % percentile-bootstrap interval, in the unit of the sample."""

    p: float
    value: float
    low: float
    high: float


@dataclass(frozen=True)
class Proportion:
    """`count` successes in `of` trials, with an exact (Clopper-Pearson) 95 % confidence interval."""

    count: int
    of: int
    share: float
    low: float
    high: float

    def contains(self, probability: float) -> bool:
        """Whether a probability lies inside the interval."""
        return self.low <= probability <= self.high


@dataclass(frozen=True)
class SampleComparison:
    """A comparison of a real and a simulated sample.

    `real_n` and `simulated_n` are the sample sizes. `ks` is the Kolmogorov-Smirnov distance, and `p_value` is
    from the same test. `error_percent` holds (simulated - real) / real for each quantile.
    """

    real_n: int
    simulated_n: int
    real: tuple[Quantile, ...]
    simulated: tuple[Quantile, ...]
    ks: float
    p_value: float
    error_percent: dict[str, float]

    def as_json(self) -> dict[str, Any]:
        return asdict(self)


def estimate_quantiles(sample: Sequence[float], *, seed: int = 0) -> tuple[Quantile, ...]:
    """Return p50, p90 and p99 with their confidence intervals.

    Raises
    ------
    ValueError
        The sample is empty.
    """
    import numpy as np

    values = np.asarray(sample, dtype=float)
    if not values.size:
        raise ValueError("cannot compute percentiles of an empty sample")
    rng = np.random.default_rng(seed)
    estimates = np.quantile(values, QUANTILES)
    low, high = np.quantile(_bootstrap_quantiles(values, rng), (0.025, 0.975), axis=0)
    return tuple(
        Quantile(probability, float(value), float(lower), float(upper))
        for probability, value, lower, upper in zip(QUANTILES, estimates, low, high, strict=True)
    )


def _bootstrap_quantiles(values: NDArray[np.float64], rng: np.random.Generator) -> NDArray[np.float64]:
    import numpy as np

    estimates = np.empty((RESAMPLES, len(QUANTILES)))
    for start in range(0, RESAMPLES, _RESAMPLE_BATCH_SIZE):
        indices = rng.integers(values.size, size=(min(_RESAMPLE_BATCH_SIZE, RESAMPLES - start), values.size))
        estimates[start : start + len(indices)] = np.quantile(values[indices], QUANTILES, axis=1).T
    return estimates


def estimate_proportion(count: int, total: int) -> Proportion:
    from scipy.stats import binomtest

    interval = binomtest(count, total).proportion_ci(confidence_level=0.95, method="exact")
    return Proportion(count, total, count / total, float(interval.low), float(interval.high))


def compare(real: Sequence[float], simulated: Sequence[float], *, seed: int = 0) -> SampleComparison:
    """Compare a real and a simulated sample of one quantity."""
    from scipy.stats import ks_2samp

    simulated_quantiles = estimate_quantiles(simulated, seed=seed)
    real_quantiles = estimate_quantiles(real, seed=seed)
    test = ks_2samp(real, simulated, method="auto")
    errors = {
        format_percentile(measured.p): round(100.0 * (predicted.value - measured.value) / measured.value, 2)
        if measured.value
        else float("nan")
        for measured, predicted in zip(real_quantiles, simulated_quantiles, strict=True)
    }
    return SampleComparison(
        len(real),
        len(simulated),
        real_quantiles,
        simulated_quantiles,
        float(test.statistic),
        float(test.pvalue),
        errors,
    )


def format_percentile(p: float) -> str:
    """Return a label such as ``p50`` or ``p99``."""
    return f"p{100 * p:g}"
