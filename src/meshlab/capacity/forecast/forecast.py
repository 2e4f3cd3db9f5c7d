"""Forecast when each limited resource runs out, as (limit - usage) / daily growth per Monte Carlo sample.

A chain's requests run out when they fill its Service with nothing down. N+1 ends earlier: see `overloads`.
"""

from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, replace
from datetime import date
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_size
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.forecast.consumption import DAY_S, ResourceConsumption, sample_consumption
from meshlab.capacity.forecast.fits import Fit, format_users_need
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE
from meshlab.model import Estimate, Topology, Workload
from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import classify_sources, load_growth_table
from meshlab.simulate.input_samples import GrowthSampler
from meshlab.simulate.paths.hops import replace_infinities
from meshlab.simulate.verdict.rates import find_request_limit

REQUESTS = "requests"
"""The resource whose use is the peak rate of a chain's Service."""
_RATE_QUANTILES = (0.001, 0.01, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 0.999)
_RATE_SAMPLES = 1001
_RATE_METHOD = "quantiles of the growth rate"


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
        return {
            **vars(self),
            "used": asdict(self.used),
            "users": list(self.users),
            "days_left": replace_infinities(asdict(self.days_left)),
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

    def scale(self, growth: float) -> SampledForecast:
        """Return the forecast with the growth rate multiplied by `growth`."""
        if growth == 1:
            return self
        consumption = replace(self.consumption, daily=growth * self.consumption.daily)
        return _build_forecast(consumption, self.days_left.method)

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
            within_horizon=float(np.mean(self.days <= horizon / DAY_S)),
            consequence=consumption.consequence,
            users=consumption.users,
            source=consumption.source,
            growth_source="; ".join(consumption.growth_sources),
            rests_on=usage_basis if consumption.measured else classify_sources(consumption.growth_sources),
        )


def iter_sampled_forecasts(
    topology: Topology, samples: int, seed: int, day: date | None
) -> Iterator[SampledForecast]:
    """Yield the forecasts one at a time, so that their samples need not all be in memory."""
    for consumption in sample_consumption(
        topology, GrowthSampler(load_growth_table(topology), samples, seed, day), PriceSampler(samples, seed)
    ):
        yield _build_forecast(consumption, f"{samples} samples, seed {seed}")


def find_first_exhausted(
    topology: Topology, sampler: GrowthSampler, traffic_sampler: PriceSampler
) -> tuple[NDArray[np.float64], str]:
    """Return the days until any resource runs out in each sample, and the resource that is most often first.

    A pod's limit does not count: raising it costs nothing until its machine is full.
    """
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
    headroom = np.maximum(consumption.limit - consumption.used, 0.0)
    with np.errstate(divide="ignore", invalid="ignore"):
        return np.where(
            consumption.daily > 0, headroom / consumption.daily, np.where(headroom > 0, np.inf, 0.0)
        )


def _build_forecast(consumption: ResourceConsumption, method: str) -> SampledForecast:
    days = compute_days_left(consumption)
    used = _summarise_usage(consumption.used, method)
    return SampledForecast(consumption, days, used, summarise_samples(days, method))


def summarise_samples(samples: NDArray[np.float64], method: str) -> Estimate:
    """Return the median and the 90 % interval of samples that may be infinite."""
    low, mid, high = pick_quantiles(samples, (0.05, 0.5, 0.95))
    return Estimate(low, mid, high, 0.9, method)


def pick_quantiles(days: NDArray[np.float64], probabilities: Iterable[float]) -> tuple[float, ...]:
    """Return quantiles of samples that may be infinite."""
    sorted_days = np.sort(days)
    # Quantiles of a sample with infinities must not interpolate between a number and infinity.
    return tuple(float(sorted_days[int(p * (len(sorted_days) - 1))]) for p in probabilities)


def _summarise_usage(samples: NDArray[np.float64], method: str) -> Estimate:
    first_sample = float(samples[0])
    if float(samples.min()) == float(samples.max()):
        return Estimate(first_sample, first_sample, first_sample, 0.9, "from the spec")
    # Sorting is quicker than selecting three quantiles.
    positions = np.array([0.05, 0.5, 0.95]) * (len(samples) - 1)
    low, mid, high = np.interp(positions, np.arange(len(samples)), np.sort(samples)).tolist()
    return Estimate(low, mid, high, 0.9, method)


@dataclass(frozen=True)
class CapacitySummary:
    """The result of the capacity checks, as sentences for the user.

    ``shortages`` describes resources that are insufficient. ``unknown`` describes missing inputs. ``scarce``
    describes resources that are below the recommended amount, and cores that are below a workload's minimum.
    """

    shortages: tuple[str, ...]
    unknown: tuple[str, ...]
    scarce: tuple[str, ...]

    @property
    def verdict(self) -> str:
        """The overall result. It is "everything fits" only if no input is unknown."""
        if self.shortages:
            return f"does not fit: {'; '.join(self.shortages)}"
        return "no shortfall found, but some sizing inputs are unknown" if self.unknown else "everything fits"


def find_shortfalls(fits: Iterable[Fit], resources: Iterable[Resource]) -> tuple[Fit | Resource, ...]:
    """Return the checks and forecasts that do not fit, omitting forecasts that repeat a check."""
    shortfalls: dict[tuple[str, str], Fit | Resource] = {
        (fit.machine, fit.resource): fit for fit in fits if not fit.fits
    }
    for forecast in resources:
        if not forecast.fits:
            shortfalls.setdefault(
                (forecast.subject, forecast.resource.replace("disk space", "storage")), forecast
            )
    return tuple(shortfalls.values())


def summarise_capacity(fits: Iterable[Fit], resources: Iterable[Resource]) -> CapacitySummary:
    """Combine fit checks and forecasts into a summary without duplicates."""
    checks = tuple(fits)
    reasons = [shortfall.reason for shortfall in find_shortfalls(checks, resources)]
    return CapacitySummary(
        tuple(dict.fromkeys(reasons)),
        _group_by_message((fit.unknown, fit.machine) for fit in checks),
        _group_by_message((fit.advice, fit.machine) for fit in checks),
    )


def _group_by_message(messages: Iterable[tuple[str, str]]) -> tuple[str, ...]:
    """Return each distinct message, prefixed with the machines it applies to."""
    machines: dict[str, list[str]] = {}
    for text, machine in messages:
        if text:
            machines.setdefault(text, []).append(machine)
    return tuple(f"{join_truncated(names, 5)}: {text}" for text, names in machines.items())


@dataclass(frozen=True)
class RequestForecast(SampledForecast):
    """The forecast of a Service's peak, with the demand steps of `load`. Any growth factor is already applied."""

    load: ChainLoad

    def project_use(self, days: float, probabilities: Iterable[float]) -> tuple[float, ...]:
        return tuple(self.load.get_scale(days) * rate for rate in super().project_use(days, probabilities))


def iter_all_forecasts(
    topology: Topology, growth: float, samples: int, seed: int, day: date | None
) -> Iterator[SampledForecast]:
    """Yield the forecast of each resource, and then of each chain's requests. `growth` moves no demand step."""
    for forecast in iter_sampled_forecasts(topology, samples, seed, day):
        yield forecast.scale(growth)
    yield from _iter_request_forecasts(topology, day, growth)


def _iter_request_forecasts(topology: Topology, day: date | None, growth: float) -> Iterator[RequestForecast]:
    """Yield the forecast of each chain whose rate and limit are known, with growth multiplied by `growth`."""
    for service in topology.platform.chain_services:
        load = build_chain_load(topology, service.main, day, growth=growth)
        limit = find_request_limit(resolve(topology, day), service.main.name) if load.rate.level else None
        if limit is None:
            continue
        ramps = [build_chain_load(topology, service.main, day, q, growth).rate for q in _RATE_QUANTILES]
        shares = np.linspace(0.0, 1.0, _RATE_SAMPLES)
        level = np.interp(shares, _RATE_QUANTILES, [ramp.level for ramp in ramps])
        daily = np.interp(shares, _RATE_QUANTILES, [max(ramp.daily_growth, 0.0) for ramp in ramps])
        measured = [
            item
            for item in topology.inputs.rates
            if item.resource == REQUESTS and item.subject in service.workload_names
        ]
        consumption = ResourceConsumption(
            subject=service.main.name,
            resource=REQUESTS,
            unit="requests/s",
            used=level,
            daily=daily,
            limit=limit,
            consequence="requests wait and fail, even with every replica up",
            users=(service.main.name,),
            source=measured[0].source if measured else "the spec [T]",
            growth_sources=_list_growth_sources(topology, service.workloads),
            measured=any(item.trend.fitted for item in measured),
        )
        days = _compute_days_left_with_steps(consumption, load)
        used = summarise_samples(load.get_scale(0) * level, _RATE_METHOD)
        yield RequestForecast(consumption, days, used, summarise_samples(days, _RATE_METHOD), load)


def _list_growth_sources(topology: Topology, members: Iterable[Workload]) -> tuple[str, ...]:
    table = load_growth_table(topology)
    selectors = (RowSelector(member.name, member.role) for member in members)
    rows = (row for selector in selectors for _, row in selector.select_rows(table, "requests-growth"))
    return tuple(dict.fromkeys(row.source for row in rows))


def _compute_days_left_with_steps(consumption: ResourceConsumption, load: ChainLoad) -> NDArray[np.float64]:
    """Return the days until the limit is reached in each sample.

    A demand step multiplies the rate from its day on. Demand never shrinks, so the earliest day of any step counts.
    """
    first_days = np.full(len(consumption.used), np.inf)
    for start in {load.start_day, *(max(day, load.start_day) for day, _ in load.steps)}:
        days = compute_days_left(replace(consumption, limit=consumption.limit / load.get_scale(start)))
        first_days = np.minimum(first_days, np.maximum(days, start))
    return first_days
