"""Divide a workload's measured use into the size and the number of its pods."""

import math
from datetime import date
from typing import NamedTuple

from meshlab.capacity.usage.sampling import evaluate_trend
from meshlab.model import Workload
from meshlab.model.inputs import Measurement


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
