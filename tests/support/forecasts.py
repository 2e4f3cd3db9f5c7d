"""Direct computations against which the cached and searched forecasts are compared."""

from __future__ import annotations

from datetime import date

from meshlab.capacity.forecast import Resource
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.consumption import DAY_S
from meshlab.capacity.forecast.demand import DemandSources, SizeProjection
from meshlab.capacity.forecast.forecast import iter_sampled_forecasts
from meshlab.capacity.forecast.headroom import Headroom
from meshlab.capacity.forecast.projection import find_headroom
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.capacity.progress import Progress
from meshlab.model import Topology
from meshlab.model.reference_date import today
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT


def forecast_with_growth(
    topology: Topology,
    *,
    horizon: float,
    growth: float = 1.0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> tuple[Resource, ...]:
    """Return the forecast for `horizon` seconds with all growth rates multiplied by `growth`."""
    forecasts = iter_sampled_forecasts(topology, samples, seed, None)
    return tuple(forecast.scale(growth).summarise(horizon) for forecast in forecasts)


def get_stated_sizes(topology: Topology) -> WorkloadSizes:
    """Return the sizes that the spec states."""
    return SizeProjection(topology, demands=()).get_sizes(days=0)


def project_topology(
    topology: Topology, on: date, *, day: date | None = None, quantile: float = 0.5, growth: float = 1.0
) -> Topology:
    """Return the topology with requests and replicas grown linearly from `day` (default: today) to `on`.

    Nothing shrinks. Every rate is taken at `quantile` of its distribution and multiplied by `growth`.
    """
    day = day or today()
    projection = SizeProjection(topology, DemandSources(topology, day).iter_requests(quantile))
    return projection.get_sizes(growth * (on - day).days).as_requests(topology).apply(topology)


def forecast(
    topology: Topology,
    *,
    horizon: float = 730 * DAY_S,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
    day: date | None = None,
) -> tuple[Resource, ...]:
    """Forecast when each limited resource runs out, from measurements, the user's rows and ``data/growth.csv``.

    Growth is linear in each sample: intervals reflect uncertainty in the rate, not daily noise.

    Parameters
    ----------
    horizon
        Planning period for ``within_horizon``, in seconds.
    samples, seed
        Monte Carlo sample count and seed. All resources share each sample's workload size, growth and wear.
    day
        Date to which data sizes are projected (default: today).
    """
    return tuple(
        sampled.summarise(horizon) for sampled in iter_sampled_forecasts(topology, samples, seed, day)
    )


def n_plus_one_date(
    topology: Topology,
    *,
    horizon: float,
    day: date | None = None,
    growth: float = 1.0,
    progress: Progress | None = None,
) -> Headroom:
    """Find the first day within `horizon` seconds on which a single loss leaves a pool without capacity."""
    return find_headroom(ClusterDemand(topology, day or today(), growth), horizon, progress)
