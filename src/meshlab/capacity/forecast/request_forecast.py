"""Forecast when the requests to a chain fill its Service with nothing down. N+1 ends earlier: see `overloads`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import date

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.forecast.consumption import ResourceConsumption
from meshlab.capacity.forecast.forecast import (
    REQUESTS,
    SampledForecast,
    compute_days_left,
    iter_sampled_forecasts,
    summarise_samples,
)
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import load_growth_table
from meshlab.simulate.verdict.rates import find_request_limit

_QUANTILES = (0.001, 0.01, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 0.999)
_SAMPLES = 1001
_METHOD = "quantiles of the growth rate"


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
        ramps = [build_chain_load(topology, service.main, day, q, growth).rate for q in _QUANTILES]
        shares = np.linspace(0.0, 1.0, _SAMPLES)
        level = np.interp(shares, _QUANTILES, [ramp.level for ramp in ramps])
        daily = np.interp(shares, _QUANTILES, [max(ramp.daily_growth, 0.0) for ramp in ramps])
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
        days = _compute_days_left(consumption, load)
        used = summarise_samples(load.get_scale(0) * level, _METHOD)
        yield RequestForecast(consumption, days, used, summarise_samples(days, _METHOD), load)


def _list_growth_sources(topology: Topology, members: Iterable[Workload]) -> tuple[str, ...]:
    table = load_growth_table(topology)
    selectors = (RowSelector(member.name, member.role) for member in members)
    rows = (row for selector in selectors for _, row in selector.select_rows(table, "requests-growth"))
    return tuple(dict.fromkeys(row.source for row in rows))


def _compute_days_left(consumption: ResourceConsumption, load: ChainLoad) -> NDArray[np.float64]:
    """Return the days until the limit is reached in each sample.

    A demand step multiplies the rate from its day on. Demand never shrinks, so the earliest day of any step counts.
    """
    first_days = np.full(len(consumption.used), np.inf)
    for start in {load.start_day, *(max(day, load.start_day) for day, _ in load.steps)}:
        days = compute_days_left(replace(consumption, limit=consumption.limit / load.get_scale(start)))
        first_days = np.minimum(first_days, np.maximum(days, start))
    return first_days
