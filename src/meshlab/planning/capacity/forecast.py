"""Forecast when each limited resource runs out, as (limit - usage) / daily growth per Monte Carlo sample."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from datetime import date
from typing import TYPE_CHECKING, Any

from meshlab.model import Estimate, Topology
from meshlab.model.tables.loading import classify_sources, load_growth_table
from meshlab.model.units import humanize_size
from meshlab.planning.capacity.consumption import DAY_S, ResourceConsumption, sample_consumption
from meshlab.planning.capacity.fits import format_users_need
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT, GrowthSampler
from meshlab.planning.usage.sample import SAMPLE_USAGE_FILE

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.price_sampling import PriceSampler

REQUESTS = "requests"
"""The resource whose use is the peak rate of a chain's Service."""


@dataclass(frozen=True)
class Resource:
    """The forecast for one limited resource of a machine or group.

    ``used`` and ``limit`` are in `unit`; ``days_left`` is infinite without growth. ``within_horizon`` is the
    probability of running out within the horizon, and ``consequence`` the effect. ``source`` and
    ``growth_source`` cite usage and growth; ``rests_on`` rates the growth data
    (:func:`~meshlab.model.tables.loading.classify_sources`).
    """

    subject: str
    resource: str
    unit: str
    used: Estimate
    limit: float
    days_left: Estimate
    within_horizon: float
    consequence: str
    users: tuple[str, ...]
    source: str
    growth_source: str
    rests_on: str

    @property
    def noun(self) -> str:
        """What runs out, for a sentence."""
        return {REQUESTS: "request capacity", "cores": "CPU"}.get(self.resource, self.resource)

    @property
    def fits(self) -> bool:
        """Whether current usage, at the top of its 90 % interval, is within the limit."""
        return self.used.high <= self.limit

    @property
    def generic(self) -> bool:
        """Whether this is a database whose size is a bundled estimate (source tag [E]), not known for this cluster."""
        return self.resource in ("database quota", "volume") and "[E]" in self.source

    @property
    def reason(self) -> str:
        """The shortfall, with demand and capacity; empty if the resource fits."""
        if self.fits:
            return ""
        if self.resource == REQUESTS:
            peak = self.used.mid if self.used.mid > self.limit else self.used.high
            return (
                f"{self.subject} gets up to {peak:,.0f} requests per second, and can serve {self.limit:,.0f}"
            )

        def format_amount(value: float) -> str:
            if self.unit == "B":
                return humanize_size(value, self.limit)
            return f"{value / 1e6:.4g} Mbps" if self.unit == "bps" else f"{value:.4g}"

        preposition = "" if self.unit == self.resource else "of "

        low, used, high = (format_amount(value) for value in (self.used.low, self.used.mid, self.used.high))
        used += "" if low == high else f" ({low} to {high})"
        return (
            f"{format_users_need(self.users)} {used} {preposition}{self.resource}, "
            f"{self.subject} has {format_amount(self.limit)}"
        )

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data; infinite days become None."""
        days = {key: _infinity_to_none(value) for key, value in asdict(self.days_left).items()}
        return {
            **vars(self),
            "used": asdict(self.used),
            "users": list(self.users),
            "days_left": days,
            "fits": self.fits,
            "generic": self.generic,
            "reason": self.reason,
        }


@dataclass(frozen=True)
class SampledForecast:
    """Samples of the days until a resource runs out, which can be evaluated for any horizon."""

    consumption: ResourceConsumption
    days: NDArray[np.float64]
    used: Estimate
    days_left: Estimate

    def probability_within(self, days: float) -> float:
        """Return the probability that the resource runs out within `days`."""
        return int((self.days <= days).sum()) / len(self.days)

    def quantiles(self, *probabilities: float) -> tuple[float, ...]:
        """Return quantiles of the days left; infinity means never."""
        return pick_quantiles(self.days, probabilities)

    def project_use(self, days: float, probabilities: Iterable[float]) -> tuple[float, ...]:
        """Return quantiles of the amount in use after `days`."""
        used = self.consumption.used + days * self.consumption.daily
        return pick_quantiles(used.clip(min=0.0), probabilities)

    def summarise(self, horizon: float) -> Resource:
        """Return the forecast for a horizon in seconds."""
        consumption = self.consumption
        usage_basis = "synthetic" if SAMPLE_USAGE_FILE in consumption.source else "measured"
        return Resource(
            subject=consumption.subject,
            resource=consumption.resource,
            unit=consumption.unit,
            used=self.used,
            limit=consumption.limit,
            days_left=self.days_left,
            within_horizon=self.probability_within(horizon / DAY_S),
            consequence=consumption.consequence,
            users=consumption.users,
            source=consumption.source,
            growth_source="; ".join(consumption.growth_sources),
            rests_on=usage_basis if consumption.measured else classify_sources(consumption.growth_sources),
        )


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


def sample_forecasts(
    topology: Topology, *, samples: int = DEFAULT_SAMPLE_COUNT, seed: int = 0, day: date | None = None
) -> tuple[SampledForecast, ...]:
    """Return the samples for every limited resource, for callers that evaluate several horizons."""
    return tuple(iter_sampled_forecasts(topology, samples, seed, day))


def iter_sampled_forecasts(
    topology: Topology, samples: int, seed: int, day: date | None
) -> Iterator[SampledForecast]:
    """Yield the forecasts one at a time, so that their samples need not all be in memory."""
    from meshlab.planning.cost.price_sampling import PriceSampler

    for consumption in sample_consumption(
        topology, GrowthSampler(load_growth_table(topology), samples, seed, day), PriceSampler(samples, seed)
    ):
        yield _build_forecast(consumption, f"{samples} samples, seed {seed}")


def forecast_with_samplers(
    topology: Topology,
    sampler: GrowthSampler,
    traffic_sampler: PriceSampler,
    reusable: Iterable[SampledForecast] = (),
) -> tuple[SampledForecast, ...]:
    """Return the forecasts using existing samplers.

    Parameters
    ----------
    traffic_sampler
        Samples control-plane traffic, with the same sample count and seed as `sampler`.
    reusable
        Forecasts for another design from the same samplers. Those with identical consumption are reused.
    """
    method = f"{sampler.count} samples, seed {sampler.seed}"
    by_resource = {(cached.consumption.subject, cached.consumption.resource): cached for cached in reusable}
    forecasts = []
    for consumption in sample_consumption(topology, sampler, traffic_sampler):
        cached = by_resource.get((consumption.subject, consumption.resource))
        forecasts.append(
            cached
            if cached is not None and _is_same_consumption(cached.consumption, consumption)
            else _build_forecast(consumption, method)
        )
    return tuple(forecasts)


def _is_same_consumption(first: ResourceConsumption, second: ResourceConsumption) -> bool:
    import numpy as np

    scalar_fields = ("unit", "limit", "consequence", "users", "source", "growth_sources")
    return (
        all(getattr(first, name) == getattr(second, name) for name in scalar_fields)
        and np.array_equal(first.used, second.used)
        and np.array_equal(first.daily, second.daily)
    )


def find_first_exhausted(
    topology: Topology, sampler: GrowthSampler, traffic_sampler: PriceSampler
) -> tuple[NDArray[np.float64], str]:
    """Return the days until any resource runs out in each sample, and the resource that is most often first.

    A pod's limit does not count: raising it costs nothing until its machine is full.
    """
    import numpy as np

    first_days = np.full(sampler.count, np.inf)
    first_indices = np.zeros(sampler.count, np.intp)
    labels: list[str] = []
    chains = {workload.name for workload in topology.workloads if workload.is_blockchain}
    for consumption in sample_consumption(topology, sampler, traffic_sampler):
        if consumption.resource in ("cores", "memory") and consumption.subject in chains:
            continue
        days = compute_days_left(consumption)
        first_indices[days < first_days] = len(labels)
        np.minimum(first_days, days, out=first_days)
        labels.append(f"{consumption.subject}'s {consumption.resource}")
    most_often_first = labels[np.bincount(first_indices).argmax()] if labels else "nothing"
    return first_days, most_often_first


def compute_days_left(consumption: ResourceConsumption) -> NDArray[np.float64]:
    """Return the days until the limit is reached in each sample; infinity means never."""
    import numpy as np

    headroom = np.maximum(consumption.limit - consumption.used, 0.0)
    with np.errstate(divide="ignore", invalid="ignore"):
        return np.where(
            consumption.daily > 0, headroom / consumption.daily, np.where(headroom > 0, np.inf, 0.0)
        )


def _build_forecast(consumption: ResourceConsumption, method: str) -> SampledForecast:
    days = compute_days_left(consumption)
    low, mid, high = pick_quantiles(days, (0.05, 0.5, 0.95))
    used = _summarise_usage(consumption.used, method)
    return SampledForecast(consumption, days, used, Estimate(low, mid, high, 0.9, method))


def pick_quantiles(days: NDArray[np.float64], probabilities: Iterable[float]) -> tuple[float, ...]:
    """Return quantiles of samples that may be infinite."""
    import numpy as np

    sorted_days = np.sort(days)
    # Quantiles of a sample with infinities must not interpolate between a number and infinity.
    return tuple(float(sorted_days[int(p * (len(sorted_days) - 1))]) for p in probabilities)


def _summarise_usage(samples: NDArray[np.float64], method: str) -> Estimate:
    import numpy as np

    first_sample = float(samples[0])
    if float(samples.min()) == float(samples.max()):
        return Estimate(first_sample, first_sample, first_sample, 0.9, "from the spec")
    # Sorting is quicker than selecting three quantiles.
    positions = np.array([0.05, 0.5, 0.95]) * (len(samples) - 1)
    low, mid, high = np.interp(positions, np.arange(len(samples)), np.sort(samples)).tolist()
    return Estimate(low, mid, high, 0.9, method)


def _infinity_to_none(value: Any) -> Any:
    return None if value == float("inf") else value
