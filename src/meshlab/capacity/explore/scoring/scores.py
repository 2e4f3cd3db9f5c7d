"""Score a design in its owner's terms: failed requests, each user group's p99, and the bill.

A service that is not a chain, such as the Kubernetes API, is evaluated by its downtime and the p99 of its requests.

The promise is what the user requires: a share of requests that succeed, and a highest p99.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date
from enum import IntEnum
from functools import cached_property

from meshlab.base.units import humanize_duration
from meshlab.capacity.cost.bill import compute_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.limits import ConstraintViolation, Limits
from meshlab.capacity.explore.measures import (
    DesignMeasurer,
    find_worst_service,
    is_worse,
    list_distinct_services,
)
from meshlab.model import Topology
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR, DowntimeSolver
from meshlab.simulate.availability.long_run import YearlyRequests, estimate_chain_year
from meshlab.simulate.latency import Latency
from meshlab.simulate.verdict.finding import Finding, combine_statuses
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import Problem, Status
from meshlab.simulate.verdict.table import get_loss_table

NO_WORSE = 1.02
"""A design that fails up to this multiple of another's requests is no worse."""
_SAME_P99 = 1.1
_SAME_FAILING = 0.01
"""A smaller rise in the share of a request type that fails could be sampling noise."""
_BUDGET = "budget"
_GROUP_P99_EXPONENT = 0.1
"""With this power, a group's p99 must be a fifth lower to count as much as 2 % fewer failed requests."""


def is_slower(p99_s: float, other_s: float) -> bool:
    """Return whether a p99 exceeds another by enough to count against a design."""
    return p99_s > other_s * _SAME_P99


def find_slowest_p99s(years: Iterable[YearlyRequests]) -> dict[str, float]:
    """Return, for each group of users, the highest p99 in seconds that any of the chains has."""
    slowest: dict[str, float] = {}
    for year in years:
        for group, p99_s in year.p99_by_group.items():
            slowest[group] = max(p99_s, slowest.get(group, 0.0))
    return slowest


def rate_groups(p99s_by_chain: Iterable[Mapping[str, float]]) -> tuple[float, ...]:
    """Return an objective for each group of users. It adds the chains' p99s, so that the slowest hides no other."""
    sums: dict[str, float] = {}
    for p99_by_group in p99s_by_chain:
        for group, p99_s in p99_by_group.items():
            sums[group] = sums.get(group, 0.0) + p99_s
    return tuple(total**_GROUP_P99_EXPONENT for total in sums.values())


class Shortfall(IntEnum):
    """How a chain misses what a recommendation requires of it, from the least to the most serious."""

    NONE = 0
    SLOWER = 1
    NO_N_PLUS_ONE = 2
    WORSE = 1_000
    """In a sum over the chains, no other gain makes up for it."""


@dataclass(frozen=True)
class ChainScore:
    """One chain's requests over a year, and the losses that it survives.

    Attributes
    ----------
    n_plus_one
        The finding for the higher of today's demand and that at the horizon, at median growth.
    may_have_n_plus_one
        Whether that finding holds, or is unknown only because the load is.
    keeps_level
        Whether it survives every level of loss that it survives in the current design.
    """

    year: YearlyRequests
    n_plus_one: Status
    may_have_n_plus_one: bool
    keeps_level: bool
    replica_count: int

    def survives_less_than(self, today: ChainScore) -> bool:
        """With an unknown load, nothing shows that fewer replicas are enough, so that counts as surviving less."""
        if self.n_plus_one is Status.UNKNOWN and self.replica_count < today.replica_count:
            return True
        return not self.keeps_level or (today.may_have_n_plus_one and not self.may_have_n_plus_one)

    def is_less_reliable_than(self, today: ChainScore) -> bool:
        fails_more = self.year.failed_fraction > today.year.failed_fraction * NO_WORSE
        return fails_more or self.survives_less_than(today)

    def list_slower_groups(self, other: ChainScore) -> list[str]:
        """Return the groups of users that wait noticeably longer than with another score of this chain."""
        groups = self.year.p99_by_group.items()
        return [group for group, p99_s in groups if is_slower(p99_s, other.year.p99_by_group[group])]


def _passes(finding: Finding) -> bool:
    """Return whether a finding holds, or is unknown only because the load is. No design makes a load known."""
    if finding.status is Status.FAILS or finding.unknown_input:
        return False
    return all(row.problem in (None, Problem.UNKNOWN_LOAD) for row in finding.rows)


@dataclass(frozen=True)
class ScoredDesign:
    """A whole cluster with its figures.

    Attributes
    ----------
    changes, moving_usd
        What leads to it from the current cluster, and what that move adds to each month of the horizon.
    usd_range
        The 90 % interval of the bill.
    downtimes, latencies
        The unavailability of each evaluated service that is not among the `chains`, and each evaluated request type.
    failed_fraction
        The share of the requests to the chains that fails. Without chains, it is the `worst_service`'s downtime.
    violations
        Why it cannot be recommended.
    unpriced
        The items that the bill lacks.
    """

    name: str
    topology: Topology
    changes: tuple[str, ...]
    usd_per_month: float
    usd_range: tuple[float, float]
    chains: Mapping[str, ChainScore]
    downtimes: Mapping[str, float]
    latencies: Mapping[str, Latency]
    failed_fraction: float
    violations: tuple[ConstraintViolation, ...]
    unpriced: tuple[str, ...] = ()
    moving_usd: float = 0.0

    @property
    def keeps_promise(self) -> bool:
        """Whether it meets every requirement, apart from the budget."""
        return all(violation.constraint == _BUDGET for violation in self.violations)

    @property
    def worst_service(self) -> str:
        return find_worst_service(self.topology, self.downtimes)

    def list_worse_services(self, today: ScoredDesign) -> list[str]:
        """Return the services that are down noticeably longer than in the current design."""
        return [name for name, share in self.downtimes.items() if is_worse(share, today.downtimes[name])]

    def list_worse_requests(self, today: ScoredDesign) -> list[str]:
        """Return the request types that are slower or fail more than in the current design, beyond sampling noise."""
        pairs = (
            (new, today.latencies[kind]) for kind, new in self.latencies.items() if kind in today.latencies
        )
        return [
            new.request
            for new, old in pairs
            if (is_slower(new.p99.value, old.p99.value) and new.p99.low > old.p99.high)
            or new.failing > old.failing + _SAME_FAILING
        ]

    @cached_property
    def p99_by_group(self) -> dict[str, float]:
        """For each group of users, the p99 in seconds of its slowest chain."""
        return find_slowest_p99s(score.year for score in self.chains.values())

    @property
    def p99_s(self) -> float:
        """The highest p99 of any chain and group of users; 0 without chains."""
        return max((score.year.p99_s for score in self.chains.values()), default=0.0)

    @property
    def n_plus_one(self) -> Status:
        return combine_statuses(score.n_plus_one for score in self.chains.values())

    @property
    def may_have_n_plus_one(self) -> bool:
        return all(score.may_have_n_plus_one for score in self.chains.values())

    @property
    def keeps_levels(self) -> bool:
        return all(score.keeps_level for score in self.chains.values())


@dataclass(frozen=True)
class Scorer:
    """Scores the variants of one cluster on `day`.

    Attributes
    ----------
    weights
        Each evaluated chain's share of the requests.
    levels
        The largest loss that each chain survives in the current design.
    min_success
        The share of a chain's requests that is promised to succeed, or a service's promised availability.
    max_p99_s
        The promised p99, by chain, by group of users or by request type.
    budget
        The highest bill in USD per month; infinite without a budget.
    services
        The other services that are evaluated.
    measurer
        Measures the request types; None if the designs do not differ in them.
    """

    weights: Mapping[str, float]
    day: date
    last_day: int
    levels: Mapping[str, Level]
    min_success: Mapping[str, float]
    max_p99_s: Mapping[str, float]
    budget: float
    services: tuple[str, ...]
    measurer: DesignMeasurer | None
    measure_downtimes: DowntimeSolver = field(default_factory=DowntimeSolver, compare=False)

    @property
    def has_promise(self) -> bool:
        return bool(self.min_success or self.max_p99_s)

    @property
    def has_limits(self) -> bool:
        """Whether the user states a promise or a budget. Otherwise, the current design sets the requirements."""
        return self.has_promise or self.budget < math.inf

    def prepare(self, topology: Topology) -> Topology:
        """Return what runs on the day. A client that lacks a fork counts as upgraded, or no design would help."""
        return resolve(topology, self.day).upgraded.topology

    def score_chain(self, topology: Topology, chain: str) -> ChainScore:
        """Return the score of one chain of a topology from `prepare`."""
        design, workload = resolve(topology, self.day), topology.workload(chain)

        def get_demand(candidate: ResolvedDesign) -> tuple[float, float]:
            load = candidate.get_load(workload)
            return load.get_rate(), load.get_load(1) or 0.0

        # Less load never makes a verdict worse. In a tie today wins, whose rows the year needs anyway.
        busiest = max(design, design.look_ahead(self.last_day), key=get_demand)
        finding = get_loss_table(busiest).evaluate(chain)
        may_have_n_plus_one, level = _passes(finding), self.levels[chain]
        is_level_covered = level is Level.NONE or (may_have_n_plus_one and level <= finding.level)
        keeps_level = is_level_covered or _passes(get_loss_table(design).evaluate(chain, level))
        return ChainScore(
            year=estimate_chain_year(topology, chain),
            n_plus_one=finding.status,
            may_have_n_plus_one=may_have_n_plus_one,
            keeps_level=keeps_level,
            replica_count=topology.platform.get_service(chain).replica_count,
        )

    def score(
        self, name: str, topology: Topology, changes: Sequence[str], sampler: PriceSampler
    ) -> ScoredDesign:
        """Return a whole cluster with the figures that `availability` and `cost` give for it."""
        running = self.prepare(topology)
        chains = {chain: self.score_chain(running, chain) for chain in self.weights}
        downtimes = self.measure_downtimes(running, self.services)
        failed = sum(weight * chains[chain].year.failed_fraction for chain, weight in self.weights.items())
        bill = compute_monthly_total(running, sampler)
        design = ScoredDesign(
            name=name,
            topology=topology,
            changes=tuple(changes),
            usd_per_month=bill.monthly.mid,
            usd_range=(bill.monthly.low, bill.monthly.high),
            chains=chains,
            downtimes=downtimes,
            latencies=self.measurer.measure_latencies(running) if self.measurer else {},
            failed_fraction=failed if chains else downtimes.get(find_worst_service(topology, downtimes), 0.0),
            violations=(),
            unpriced=bill.missing,
        )
        violations = (*self._check_success(design), *self._check_p99s(design), *self._check_budget(design))
        return replace(design, violations=violations)

    def _check_success(self, design: ScoredDesign) -> Iterator[ConstraintViolation]:
        for name, minimum in self.min_success.items():
            if name in design.chains:
                failed = design.chains[name].year.failed_fraction
                reason = f"{100 * (1 - failed):.4f} % of the requests to {name} succeed"
            else:
                failed = design.downtimes[name]
                minutes, allowed = (MINUTES_PER_YEAR * share for share in (failed, 1 - minimum))
                reason = f"{name} is down {minutes:,.1f} minutes per year, where {allowed:,.1f} are allowed"
            if failed > 1 - minimum:
                excess = failed / (1 - minimum) - 1
                yield ConstraintViolation(f"min-availability {name}", 1 - failed, minimum, reason, excess)

    def _check_p99s(self, design: ScoredDesign) -> Iterator[ConstraintViolation]:
        p99s = {kind: latency.p99.value for kind, latency in design.latencies.items()}
        p99s |= design.p99_by_group | {chain: score.year.p99_s for chain, score in design.chains.items()}
        for name, maximum in self.max_p99_s.items():
            # A group of users that calls none of the evaluated chains gets the p99 of the slowest.
            if (p99_s := p99s.get(name, design.p99_s)) > maximum:
                wait = (
                    humanize_duration(p99_s)
                    if p99_s < math.inf
                    else "unbounded, because too many requests fail"
                )
                excess = p99_s / (maximum or 1) - 1
                yield ConstraintViolation(
                    f"max-latency {name}", p99_s, maximum, f"the p99 of {name} is {wait}", excess
                )

    def _check_budget(self, design: ScoredDesign) -> Iterator[ConstraintViolation]:
        if (usd := design.usd_per_month) > self.budget:
            reason = f"it costs {usd:,.0f} USD per month, above the budget of {self.budget:,.0f}"
            yield ConstraintViolation(_BUDGET, usd, self.budget, reason, usd / (self.budget or 1) - 1)

    def list_sacrificed_services(self, design: ScoredDesign, today: ScoredDesign) -> list[str]:
        """Return the services and request types that are worse than today, unless the promise sets their limit."""
        services = (name for name in design.list_worse_services(today) if name not in self.min_success)
        return [
            *services,
            *(kind for kind in design.list_worse_requests(today) if kind not in self.max_p99_s),
        ]

    def keeps_promise(self, chain: str, year: YearlyRequests) -> bool:
        """Return whether a chain keeps each promise that concerns it."""
        return year.failed_fraction <= self.get_max_failed(chain) and self.is_fast_enough(chain, year)

    def find_shortfall(self, chain: str, score: ChainScore, today: ChainScore) -> Shortfall:
        """Return how a chain misses the requirements that the user does not state. No other chain offsets that."""
        if self.has_promise:
            return Shortfall.WORSE if self._is_sacrificed(chain, score, today) else Shortfall.NONE
        if self.has_limits:
            return Shortfall.WORSE if score.survives_less_than(today) else Shortfall.NONE
        if score.is_less_reliable_than(today):
            return Shortfall.WORSE
        slows_a_group = bool(score.list_slower_groups(today))
        if score.may_have_n_plus_one:
            return Shortfall.SLOWER if slows_a_group else Shortfall.NONE
        return Shortfall.WORSE if slows_a_group else Shortfall.NO_N_PLUS_ONE

    def _is_sacrificed(self, chain: str, score: ChainScore, today: ChainScore) -> bool:
        """Return whether a chain is worse than today in a way that the promise leaves open."""
        if chain in self.min_success:
            return False
        if score.is_less_reliable_than(today):
            return True
        if chain in self.max_p99_s:
            return False
        return any(group not in self.max_p99_s for group in score.list_slower_groups(today))

    def get_max_failed(self, chain: str) -> float:
        return 1 - self.min_success.get(chain, 0.0)

    def is_fast_enough(self, chain: str, year: YearlyRequests) -> bool:
        limit_s = self.max_p99_s.get(chain, math.inf)
        return all(
            p99_s <= min(limit_s, self.max_p99_s.get(group, math.inf))
            for group, p99_s in year.p99_by_group.items()
        )


def build_scorer(
    topology: Topology,
    chains: Sequence[str],
    limits: Limits,
    day: date,
    last_day: int,
    services: Sequence[str] | None = None,
    measurer: DesignMeasurer | None = None,
) -> Scorer:
    """Return the scorer of some chains and `services`, and of the services that the limits name.

    By default, the services are the applications: no other runs on the workers that a search of the chains changes.
    A chain without a stated rate counts as much as the mean of the others.
    """
    design = resolve(topology, day).upgraded
    table = get_loss_table(design)
    levels = {chain: table.find_possible_level(chain) for chain in chains}
    rates = {chain: design.get_load(design.topology.workload(chain)).get_rate() for chain in chains}
    known = [rate for rate in rates.values() if rate]
    assumed = sum(known) / len(known) if known else 1.0
    total = sum(rate or assumed for rate in rates.values())
    mains = {name: chain for chain in chains for name in topology.platform.list_service_members(chain)}
    # Sorted so that the strictest promise for any workload of a Service is the one that stays.
    min_success = sorted(limits.availability.items(), key=lambda item: item[1])
    max_p99_s = sorted(limits.latency.items(), key=lambda item: -item[1])
    weights = {chain: (rate or assumed) / total for chain, rate in rates.items()}
    success_by_name = {mains.get(name, name): share for name, share in min_success}
    p99_by_name = {mains.get(name, name): seconds for name, seconds in max_p99_s}
    if services is None:
        applications = {workload.name for workload in design.topology.applications}
        services = [name for name in list_distinct_services(design.topology) if name in applications]
    return Scorer(
        weights,
        day,
        last_day,
        levels,
        min_success=success_by_name,
        max_p99_s=p99_by_name,
        budget=limits.budget,
        services=tuple(name for name in dict.fromkeys((*services, *success_by_name)) if name not in mains),
        measurer=measurer,
    )
