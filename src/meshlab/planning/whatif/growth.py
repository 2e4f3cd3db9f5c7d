"""Capacity forecasts with all growth rates multiplied by a factor."""

from __future__ import annotations

import math
from dataclasses import replace

from meshlab.model import Topology
from meshlab.planning.capacity import Resource
from meshlab.planning.capacity.forecast import SampledForecast, sample_forecasts
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT


def forecast_with_growth(
    topology: Topology,
    *,
    horizon: float,
    growth: float = 1.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> tuple[Resource, ...]:
    """Return the forecast for `horizon` seconds with all growth rates multiplied by `growth`.

    Notes
    -----
    Growth is linear in each sample, so a factor g is equivalent to a longer horizon H: (limit - used) / (g x
    rate) <= H exactly when (limit - used) / rate <= g x H. Disk wear counts as growth.
    """
    forecasts = sample_forecasts(topology, samples=samples, seed=seed)
    return tuple(scale_forecast(forecast, horizon=horizon, growth=growth) for forecast in forecasts)


def scale_forecast(forecast: SampledForecast, *, horizon: float, growth: float) -> Resource:
    """Return one resource's forecast with its growth rate multiplied by `growth`."""
    resource = forecast.summarise(growth * horizon)
    if growth == 1:
        return resource
    days = resource.days_left
    low, mid, high = (scale_days_left(value, growth) for value in (days.low, days.mid, days.high))
    return replace(resource, days_left=replace(days, low=low, mid=mid, high=high))


def scale_days_left(days: float, growth: float) -> float:
    """Return the days until a resource runs out if its growth rate is multiplied by `growth`."""
    if growth == 1:
        return days
    if growth:
        return days / growth
    return math.inf if days else 0.0
