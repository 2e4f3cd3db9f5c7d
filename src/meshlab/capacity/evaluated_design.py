"""The figures of one design that `check`, `compare` and the what-if panel read.

A figure is computed when it is first read. The slow ones are cached by the inputs that they depend on, so a design is
evaluated once, however many changes are compared with it.
"""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from statistics import fmean

from meshlab.capacity.chains import ChainSummary, summarize_chains
from meshlab.capacity.cost import CostItem, compute_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.measures import (
    COMPARED_REQUEST_TYPES,
    find_worst_service,
    list_distinct_services,
)
from meshlab.capacity.forecast import Fit, Resource, fits
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.exhaustion import find_first_limit, list_exhaustions
from meshlab.capacity.forecast.forecast import SampledForecast, iter_sampled_forecasts
from meshlab.capacity.forecast.headroom import Exhaustion, Headroom
from meshlab.capacity.forecast.projection import count_horizon_days, find_headroom
from meshlab.model import Topology
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.model.states import State
from meshlab.review import Finding, review
from meshlab.simulate.availability import ServiceAvailability, availability, tolerance
from meshlab.simulate.availability.long_run import YearlyRequests, estimate_yearly_requests
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.latency import Latency, NoSuchRequest, latency
from meshlab.simulate.verdict.finding import Finding as ChainFinding
from meshlab.simulate.verdict.row import LossRow, Status
from meshlab.simulate.verdict.table import LossTable, get_loss_table

_RECENT_RESULTS = 32


@dataclass(frozen=True)
class Conditions:
    """The options of `meshlab.compare`, which apply to every compared design."""

    horizon_s: float
    growth: float = 1.0
    load: float = 0.0
    objective: float | None = None
    samples: int = DEFAULT_SAMPLE_COUNT
    seed: int = 0


@dataclass(frozen=True)
class EvaluatedDesign:
    """A design with its figures. A figure that the inputs do not determine is NaN or None."""

    resolved: ResolvedDesign
    conditions: Conditions
    label: str = ""

    @property
    def topology(self) -> Topology:
        return self.resolved.topology

    @cached_property
    def upgraded(self) -> EvaluatedDesign:
        """The design once every client has every past fork."""
        return replace(self, resolved=self.resolved.upgraded) if self.resolved.missed_forks else self

    @property
    def _as_specified(self) -> ResolvedDesign:
        """The design without upgrades. Its results have those of the upgraded design too."""
        return resolve(self.resolved.spec, self.resolved.day)

    @property
    def table(self) -> LossTable:
        return get_loss_table(self.resolved)

    @property
    def failing_findings(self) -> list[ChainFinding]:
        """The findings of the chains that lack N+1, apart from a missed fork."""
        return [finding for finding in self.upgraded.table.evaluate_all() if finding.status is Status.FAILS]

    @cached_property
    def usual_failures(self) -> list[LossRow]:
        """The rows of the chains that fail requests with nothing down, apart from a missed fork; worst first."""
        rows = self.upgraded.table.settle().values()
        failing = (row for row in rows if row.status is Status.FAILS and row.state is not State.UP)
        return sorted(failing, key=lambda row: -row.failed_fraction)

    @cached_property
    def services(self) -> Mapping[str, ServiceAvailability]:
        results = _solve_availability(self._as_specified, self.conditions.seed, self.conditions.objective)
        if self.resolved.is_upgraded:
            return {name: service.upgraded or service for name, service in results.items()}
        return results

    @property
    def distinct_services(self) -> list[str]:
        """The `services`, with one name for the workloads that provide one together."""
        return [name for name in list_distinct_services(self.topology) if name in self.services]

    @property
    def worst_service(self) -> ServiceAvailability | None:
        """The least available chain, or else application, or else service."""
        downtimes = {name: self.services[name].unavailability for name in self.distinct_services}
        worst = self.services.get(find_worst_service(self.topology, downtimes))
        return None if worst is None or worst.unknown else worst

    @cached_property
    def requests(self) -> Mapping[str, YearlyRequests]:
        """The requests to each chain's Service over a year, by the name of its main workload."""
        if self.resolved.is_upgraded:
            years = replace(self, resolved=self._as_specified).requests
            return {name: year.upgraded or year for name, year in years.items()}
        return _estimate_requests(
            self.resolved, self.conditions.seed, self.conditions.objective, self.conditions.load
        )

    @property
    def failed_request_fraction(self) -> float:
        """The share of all chains' requests that fails. Unless each has a rate, they count equally."""
        if not self.requests:
            return math.nan
        shares = [year.failed_fraction for year in self.requests.values()]
        rates = [year.rate for year in self.requests.values()]
        return fmean(shares, weights=rates if all(rates) else None)

    @property
    def chain_p99_ms(self) -> float:
        """The p99 latency of the slowest chain and group of users."""
        return max((1000 * year.p99_s for year in self.requests.values()), default=math.nan)

    def measure_latencies(self, kinds: Iterable[str]) -> list[Latency]:
        """Return the latency of each kind of request that the design has."""
        load, samples, seed = self.conditions.load, self.conditions.samples, self.conditions.seed
        latencies = (_measure_latency(self.resolved, kind, load, samples, seed) for kind in kinds)
        return list(filter(None, latencies))

    @cached_property
    def control_plane_p99_ms(self) -> dict[str, float]:
        """The p99 latency of each compared request that the design has. It is infinite if too many fail."""
        return {
            item.request: 1000 * item.p99.value for item in self.measure_latencies(COMPARED_REQUEST_TYPES)
        }

    @cached_property
    def chains(self) -> tuple[ChainSummary, ...]:
        return summarize_chains(self.resolved.spec, self.resolved.day, self.conditions.growth, self.services)

    @cached_property
    def review_findings(self) -> list[Finding]:
        return list(review(self.resolved.spec))

    @cached_property
    def tolerated_failures(self) -> dict[str, int]:
        """How many node failures each Raft group survives."""
        counts = tolerance(self.topology)
        return {group.name: counts[group.name] or 0 for group in self.topology.raft_groups}

    @cached_property
    def demand(self) -> ClusterDemand:
        return ClusterDemand(self.resolved.spec, self.resolved.day, self.conditions.growth)

    @property
    def horizon_days(self) -> int:
        return count_horizon_days(self.conditions.horizon_s, self.resolved.day)

    @cached_property
    def n_plus_one(self) -> Headroom:
        """When N+1 capacity ends."""
        return find_headroom(self.demand, self.conditions.horizon_s)

    @cached_property
    def exhaustions(self) -> tuple[Exhaustion, ...]:
        """The disks, volumes, links and quotas that may run out."""
        return list_exhaustions(
            self.resolved.spec, self.resolved.day, self.horizon_days, self.conditions.growth
        )

    @property
    def headroom(self) -> Headroom:
        """`n_plus_one` and `exhaustions` in one result, whose `first_limit` is whatever ends first."""
        return _find_first_limit(self._as_specified, self.conditions.growth, self.conditions.horizon_s)

    @cached_property
    def resources(self) -> list[Resource]:
        """The forecast of each limited resource, starting with the one that runs out first."""
        horizon_s, growth = self.conditions.horizon_s, self.conditions.growth
        forecasts = _sample_forecasts(self._as_specified, self.conditions.samples, self.conditions.seed)
        resources = (forecast.scale(growth).summarise(horizon_s) for forecast in forecasts)
        return sorted(resources, key=lambda item: (item.days_left.mid, item.subject, item.resource))

    @property
    def fits(self) -> tuple[Fit, ...]:
        return _check_fits(self._as_specified)

    @property
    def cost(self) -> CostItem:
        """The monthly bill, which lacks the items that it lists as `missing`."""
        return _compute_cost(self._as_specified, self.conditions.samples, self.conditions.seed)

    @property
    def usd_per_month(self) -> float | None:
        """The median cost of the items that have a price; None if none has."""
        return None if self.cost.missing and not self.cost.monthly.high else self.cost.monthly.mid

    def compute_extra_cost(self, other: EvaluatedDesign) -> float | None:
        """Return how many USD per month it costs more than `other`; None if either has no price."""
        if self.usd_per_month is None or other.usd_per_month is None:
            return None
        return self.usd_per_month - other.usd_per_month


@lru_cache(maxsize=_RECENT_RESULTS)
def _solve_availability(
    design: ResolvedDesign, seed: int, objective: float | None
) -> Mapping[str, ServiceAvailability]:
    return availability(design.topology, top=1, seed=seed, objective=objective)


@lru_cache(maxsize=_RECENT_RESULTS)
def _estimate_requests(
    design: ResolvedDesign, seed: int, objective: float | None, load: float
) -> Mapping[str, YearlyRequests]:
    years = estimate_yearly_requests(
        design.topology, _solve_availability(design, seed, objective), load or None
    )
    return {name: years[name] for name in get_loss_table(design).services if name in years}


@lru_cache(maxsize=_RECENT_RESULTS)
def _measure_latency(
    design: ResolvedDesign, kind: str, load: float, samples: int, seed: int
) -> Latency | None:
    try:
        return latency(design.topology, kind, load=load, samples=samples, seed=seed)
    except NoSuchRequest:
        return None


@lru_cache(maxsize=4)  # Each entry holds all of its samples.
def _sample_forecasts(design: ResolvedDesign, samples: int, seed: int) -> tuple[SampledForecast, ...]:
    return tuple(iter_sampled_forecasts(design.spec, samples, seed, design.day))


@lru_cache(maxsize=_RECENT_RESULTS)
def _find_first_limit(design: ResolvedDesign, growth: float, horizon_s: float) -> Headroom:
    return find_first_limit(ClusterDemand(design.spec, design.day, growth), horizon_s)


@lru_cache(maxsize=_RECENT_RESULTS)
def _check_fits(design: ResolvedDesign) -> tuple[Fit, ...]:
    return fits(design.topology, design.day)


@lru_cache(maxsize=_RECENT_RESULTS)
def _compute_cost(design: ResolvedDesign, samples: int, seed: int) -> CostItem:
    return compute_monthly_total(design.topology, PriceSampler(samples, seed, topology=design.topology))
