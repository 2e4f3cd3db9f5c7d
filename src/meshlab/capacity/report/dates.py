"""The distribution of the date on which each resource runs out."""

from dataclasses import dataclass
from datetime import date

from meshlab.capacity.forecast import Resource
from meshlab.capacity.forecast.forecast import SampledForecast
from meshlab.capacity.forecast.request_forecast import iter_all_forecasts
from meshlab.model import Topology
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT

NOTABLE_RISK = 0.05
"""A resource is at risk if it runs out within the horizon with a higher probability than this."""


@dataclass(frozen=True)
class Runout:
    """A resource, and the 10th, 50th and 90th percentile of the days until it runs out. Infinity means never."""

    resource: Resource
    p10: float
    p50: float
    p90: float

    @classmethod
    def from_forecast(cls, forecast: SampledForecast, horizon: float) -> Runout:
        return cls(forecast.summarise(horizon), *forecast.quantiles(0.1, 0.5, 0.9))


def runouts(
    topology: Topology,
    *,
    horizon: float,
    growth: float = 1.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
) -> tuple[Runout, ...]:
    """Return when each limited resource runs out, soonest first."""
    forecasts = iter_all_forecasts(topology, growth, samples, seed, day)
    results = (Runout.from_forecast(forecast, horizon) for forecast in forecasts)
    return tuple(sorted(results, key=lambda item: (item.p50, item.resource.subject, item.resource.resource)))
