"""Turn a fitted trend into the level and daily growth that a forecast starts from, in total and for each pod."""

from __future__ import annotations

import math
from datetime import UTC, date, datetime
from statistics import NormalDist
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Workload
from meshlab.model.inputs import Measurement, Trend

if TYPE_CHECKING:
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
    days = (day - get_last_sample_date(trend)).days
    return trend.level + scores * trend.level_margin + daily_growth * days, daily_growth


def sample_measurement(
    measurement: Measurement, sampler: GrowthSampler
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return Monte Carlo samples of a measurement's level and daily growth."""
    stream = f"{measurement.subject}/{measurement.resource}/{measurement.part}/{measurement.claim}".encode()
    scores = np.random.default_rng([sampler.seed, *stream]).standard_normal(sampler.count) / _Z_SCORE_95
    used, daily_growth = evaluate_trend(measurement.trend, sampler.day, scores)
    return used.clip(min=0.0), daily_growth


class PodUse(NamedTuple):
    """The use of one pod, and the number of pods at the workload's peak. Each has its growth per day."""

    level: float
    daily_growth: float
    replicas: float
    daily_replicas: float = 0.0


def estimate_pod_use(
    workload: Workload, measurement: Measurement, running: int, day: date, score: float = 0.0
) -> PodUse:
    """Return the use on `day`. The number of `running` pods counts only if the series do not name their pods."""
    total, total_growth = evaluate_trend(measurement.trend, day, score)
    total = max(total, 0.0)
    if measurement.pod_trend and measurement.pod_trend.level:
        level, growth = evaluate_trend(measurement.pod_trend, day, score)
        replicas = min(round(measurement.trend.level / measurement.pod_trend.level), measurement.pod_count)
        other_growth = max(total_growth - replicas * max(growth, 0.0), 0.0)
        return PodUse(max(level, 0.0), growth, replicas, other_growth / measurement.pod_trend.level)
    count = measurement.pod_count or max(running, 1)
    if not measurement.pod_count and (request := getattr(workload, measurement.resource)):
        # An autoscaler is assumed to have added pods before they outgrew their request.
        count = max(count, min(math.ceil(measurement.trend.level / request), workload.max_replicas))
    return PodUse(total / count, total_growth / count, count)
