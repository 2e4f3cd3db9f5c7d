"""The date at which a resource is used up, as a distribution, the soonest first."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date

from meshlab.model import Topology
from meshlab.planning.capacity import Resource
from meshlab.planning.capacity.forecast import sample_forecasts
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT
from meshlab.planning.whatif.growth import scale_days_left, scale_forecast


@dataclass(frozen=True)
class Runout:
    """A resource, and when it is used up: days at 10, 50 and 90 %; infinite for never."""

    resource: Resource
    p10: float
    p50: float
    p90: float


def runouts(
    topology: Topology,
    *,
    horizon: float,
    growth: float = 1.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
) -> tuple[Runout, ...]:
    """Gives every limited resource with the distribution of its date, the soonest first."""
    found = [
        Runout(
            scale_forecast(one, horizon=horizon, growth=growth),
            *(scale_days_left(days, growth) for days in one.quantiles(0.1, 0.5, 0.9)),
        )
        for one in sample_forecasts(topology, samples=samples, seed=seed, day=day)
    ]
    return tuple(
        sorted(found, key=lambda r: (r.resource.days_left.mid, r.resource.subject, r.resource.resource))
    )
