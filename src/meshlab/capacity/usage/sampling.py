"""Turn a fitted trend into the level and daily growth that a forecast starts from."""

from __future__ import annotations

from datetime import UTC, date, datetime
from statistics import NormalDist
from typing import TYPE_CHECKING, Any

from meshlab.model.inputs import Measurement, Trend

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.input_samples import GrowthSampler

_Z_SCORE_95 = NormalDist().inv_cdf(0.95)


def get_last_sample_date(trend: Trend) -> date:
    """Return the date of the last sample."""
    return datetime.fromtimestamp(trend.end, UTC).date()


def quantile_to_score(quantile: float) -> float:
    """Return a quantile as a multiple of a trend's margins: -1 for 0.05 and 1 for 0.95."""
    return NormalDist().inv_cdf(quantile) / _Z_SCORE_95


def evaluate_trend(trend: Trend, day: date, scores: Any = 0.0) -> tuple[Any, Any]:
    """Return the level on `day` and the daily growth, for one or many scores (see `quantile_to_score`)."""
    daily_growth = trend.slope + scores * trend.slope_margin
    return trend.level + scores * trend.level_margin + daily_growth * (
        day - get_last_sample_date(trend)
    ).days, daily_growth


def sample_measurement(
    measurement: Measurement, sampler: GrowthSampler
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return Monte Carlo samples of a measurement's level and daily growth."""
    import numpy as np

    stream = f"{measurement.subject}/{measurement.resource}/{measurement.part}/{measurement.claim}".encode()
    scores = np.random.default_rng([sampler.seed, *stream]).standard_normal(sampler.count) / _Z_SCORE_95
    used, daily_growth = evaluate_trend(measurement.trend, sampler.day, scores)
    return used.clip(min=0.0), daily_growth
