"""One row for each blockchain workload, from the capacity, availability and cost analyses.

Several workloads can be the members of one Service. The first is its main one. A client that lacks a past hard fork
does not serve, and "upgraded" figures assume that it has been updated.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.capacity.cost.allocation import Allocation, allocate_bill
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import MONTH_S
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.exhaustion import find_unknown_storage, list_exhaustions
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import FULL, ChainLoad, build_chain_load, describe_unknown_loads
from meshlab.model.chains.request_settings import get_caller_settings
from meshlab.model.chains.serving import count_serving, describe_outages, list_members
from meshlab.model.health.forks import describe_missed_fork
from meshlab.model.imported_chains import find_chain_role, list_chains
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.verdict.end_day import find_end_day
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import LossRow, Problem, Resource, Status
from meshlab.simulate.verdict.table import LossTable, get_loss_table

if TYPE_CHECKING:
    from meshlab.simulate.availability import ServiceAvailability

FORECAST_YEARS = 20
_REQUEST_CAPACITY = "request capacity"
HEADINGS = (
    "replicas",
    "survives loss of",
    "load after a loss",
    "runs out first",
    "downtime (min/year)",
    "cost (USD/month)",
)
"""The columns of `ChainSummary.format_cells`."""


class Limit(NamedTuple):
    """The day on which a resource of a component runs out, at median growth."""

    date: date
    subject: str
    resource: str


@dataclass(frozen=True)
class ChainSummary:
    """The state of one chain on `day`. A value that the inputs do not determine is None.

    `serving` counts the replicas that serve without a failure. The loads and `survives` come from the `table`.
    `limit` is what runs out first within `FORECAST_YEARS`. With an `unknown_input`, storage may run out earlier.
    `usd_per_month` is the cost of its machines, volumes, traffic and proxy: a lower bound unless `is_fully_priced`.

    The values are those of the Service that has these `members` and needs `needed` replicas. Only `replicas` and the
    cost differ between its workloads: the main one has the totals, and each other one its own part.
    """

    workload: Workload
    day: date
    serving: int
    table: LossTable
    limit: Limit | None
    availability: ServiceAvailability | None
    usd_per_month: float | None
    lacks_price: bool
    lacks_size: bool
    members: tuple[Workload, ...]
    replicas: int
    needed: int
    unknown_input: str = ""
    usd_per_million_requests: float | None = None

    @property
    def service(self) -> str:
        """The name of the Service's main workload."""
        return self.members[0].name

    @property
    def is_main(self) -> bool:
        return self.workload.name == self.service

    @property
    def is_fully_priced(self) -> bool:
        return not (self.lacks_price or self.lacks_size)

    @property
    def downtime_min_per_year(self) -> float | None:
        service = self.availability
        return None if service is None or service.unknown else service.downtime_minutes_per_year

    @property
    def upgraded_downtime_min_per_year(self) -> float | None:
        """The downtime once a client that lacks a past fork is upgraded; None if no client lacks one."""
        upgraded = self.availability and self.availability.upgraded
        return upgraded.downtime_minutes_per_year if upgraded else None

    @property
    def limit_name(self) -> str:
        """The resource that runs out first, such as ``memory limit`` or ``disk space of worker-3``, or ""."""
        if self.limit is None:
            return f"unknown {self.unknown_input}" if self.unknown_input else ""
        _, subject, resource = self.limit
        has_no_spare = self.serving == self.needed and (self.load or 0.0) <= FULL
        if resource == _REQUEST_CAPACITY and has_no_spare and self.limit.date == self.day:
            return "no spare replica"
        name = "CPU" if resource == "cores" else resource
        if subject != self.workload.name:
            return f"{name} {'in' if ' of ' in name else 'of'} {subject}"
        return f"{name} limit" if resource in RESOURCES else name

    @cached_property
    def survives(self) -> Level | None:
        """The largest single loss after which it still meets its objectives."""
        level = self.table.find_level(self.service) if self.workload.is_blockchain else None
        return Level.NONE if level is None and self.serving <= self.needed else level

    @cached_property
    def _rows(self) -> list[LossRow]:
        """The rows of no loss, of each machine, and of any larger loss that it must survive."""
        if not self.workload.is_blockchain:
            return []
        level = max(self.table.get_required_level(self.service), Level.MACHINE)
        return self.table.list_rows(self.service, level)

    @property
    def load(self) -> float | None:
        """The peak load without a failure, where 1.0 is full."""
        return self._rows[0].load if self._rows else None

    @cached_property
    def worst_row(self) -> LossRow | None:
        return max(self._rows, key=lambda row: row.impact_rank, default=None)

    @property
    def load_after_loss(self) -> float | None:
        """The peak load after the loss of `worst_row`. It is infinite if that stops the chain."""
        if self.worst_row is None:
            return math.inf if self.serving <= self.needed else None
        return self.worst_row.load

    def format_cells(self) -> tuple[str, ...]:
        """Return the text under each of `HEADINGS`."""
        return (
            self._format_replicas(),
            self._format_level(),
            self.format_load(),
            self._format_limit(),
            self._format_downtime(),
            _format_amount(self.usd_per_month, self.is_fully_priced),
        )

    def _format_downtime(self) -> str:
        service = self.availability
        text = _format_amount(self.downtime_min_per_year, not (service and service.unrated))
        if not (service and service.upgraded):
            return text
        upgraded = _format_amount(self.upgraded_downtime_min_per_year, not service.upgraded.unrated)
        if service.unavailability == 1:
            text = "✖ all year"
        return f"{text}; {upgraded} once upgraded"

    def _format_replicas(self) -> str:
        if not self.is_main:
            return f"{self.replicas}, counted in {self.service}"
        return str(self.replicas) if self.serving == self.replicas else f"✖ {self.serving} of {self.replicas}"

    def _format_level(self) -> str:
        if self.survives is None:
            return "unknown"
        falls_short = self.workload.is_blockchain and self.table.evaluate(self.service).status is Status.FAILS
        text = f"any {self.survives}" if self.survives else "nothing"
        return f"✖ {text}" if falls_short else text

    def format_load(self) -> str:
        """Return the load after a loss as text, with its bottleneck unless that is the replicas."""
        row, load = self.worst_row, self.load_after_loss
        if load == math.inf:
            return "✖ below min-ready" if row and row.survivors else "✖ no replica left"
        text = "unknown" if load is None else f"{100 * load:,.0f} %"
        if row is None:
            return text
        if row.bottleneck.resource is not Resource.REPLICAS:
            text += f", {row.bottleneck.resource}"
        if row.problem is Problem.MAX_LATENCY:
            text += ", too slow"
        return f"✖ {text}" if row.status is Status.FAILS else text

    def _format_limit(self) -> str:
        if self.limit is None:
            return self.limit_name or f"nothing known in {FORECAST_YEARS} years"
        if self.limit.date == self.day:
            return f"✖ today: {self.limit_name}"
        bound = " or earlier" if self.unknown_input else ""
        return f"{self.limit.date}{bound}: {self.limit_name}"


def _format_amount(amount: float | None, is_complete: bool) -> str:
    if amount is None:
        return "unknown"
    if 0 < amount < 0.01:
        return "< 0.01" if is_complete else "at least 0"
    text = f"{amount:,.0f}" if amount >= 10 else f"{amount:.2g}"
    return text if is_complete else f"at least {text}"


def find_first_limits(design: Topology, day: date, growth: float = 1.0) -> dict[str, Limit]:
    """Return each chain's first limit: its request capacity, or a resource of its pods, machines or site."""
    last_day = 365 * FORECAST_YEARS
    exhaustions = list_exhaustions(design, day, last_day, growth, with_compute=True)
    resolved = resolve(design, day)
    limits = {}
    for chain in list_chains(design):
        members = list_members(design, chain)
        names = {member.name for member in members}
        hosts = (name for member in members for name in member.machines)
        machines = {name: position for position, name in enumerate(hosts)}
        candidates = [
            Limit(item.date, item.subject, item.resource)
            for item in exhaustions
            if item.date and (names.intersection(item.users) or item.subject in machines)
        ]
        if chain.is_blockchain and (end := find_end_day(resolved, chain.name, None, last_day, growth=growth)):
            candidates.append(Limit(day + timedelta(end.days), chain.name, _REQUEST_CAPACITY))
        if candidates:
            # On the same day, a limit of no machine comes first, and this chain's before another member's.
            limits[chain.name] = min(
                candidates,
                key=lambda limit: (
                    limit.date,
                    machines.get(limit.subject, -1),
                    limit.subject in names - {chain.name},
                ),
            )
    return limits


def summarize_chains(
    design: Topology,
    day: date,
    growth: float = 1.0,
    services: Mapping[str, ServiceAvailability] | None = None,
) -> tuple[ChainSummary, ...]:
    """Return a summary of each chain that has started by `day`. Pass `services` if their availability is known."""
    resolved = resolve(design, day)
    running = resolved.topology
    chains = list_chains(running)
    if not chains:
        return ()
    if services is None:
        services = _solve_availability(running, chains)
    limits = find_first_limits(design, day, growth)
    allocation = allocate_bill(running, PriceSampler(DEFAULT_SAMPLE_COUNT, 0, topology=running))
    unknown = find_unknown_storage(running)
    table = get_loss_table(resolved)
    summaries = []
    for chain in chains:
        members = list_members(running, chain)
        is_main = chain.name == members[0].name
        covered = members if is_main else (chain,)
        usd = sum(allocation.get_total(member.name) for member in covered)
        names = {member.name for member in covered}
        is_fully_priced = names.isdisjoint(allocation.incomplete)
        # Traffic alone would be a misleading lower bound.
        has_hardware_cost = any(allocation.nodes[m.name] or allocation.volumes[m.name] for m in covered)
        unknown_inputs = [unknown[member.name] for member in members if member.name in unknown]
        summary = ChainSummary(
            workload=chain,
            day=day,
            serving=_count_serving(resolved, members),
            table=table,
            limit=limits.get(chain.name),
            availability=services.get(chain.name),
            usd_per_month=usd if has_hardware_cost or is_fully_priced else None,
            lacks_price=not names.isdisjoint(allocation.unpriced),
            lacks_size=not names.isdisjoint(allocation.unsized),
            members=tuple(members),
            replicas=sum(member.replicas for member in covered),
            needed=running.platform.get_group(chain).min_ready,
            unknown_input=next(iter(unknown_inputs), ""),
            usd_per_million_requests=_price_requests(running, resolved.get_load(chain), allocation),
        )
        summaries.append(summary)
    return tuple(summaries)


def _price_requests(topology: Topology, load: ChainLoad, allocation: Allocation) -> float | None:
    """Return the USD per million requests to a Service; None if its rate or a part of its cost is unknown."""
    if not load.get_rate():
        return None
    service = topology.platform.get_service(load.workload)
    if allocation.incomplete.intersection(service.workload_names):
        return None
    monthly_requests = load.get_rate() * get_caller_settings(service).mean_share * MONTH_S
    return 1e6 * sum(map(allocation.get_total, service.workload_names)) / monthly_requests


def _count_serving(design: ResolvedDesign, members: Sequence[Workload]) -> int:
    """Return how many replicas of a Service serve while nothing has failed."""
    table = get_loss_table(design)
    if members[0].is_blockchain and (rows := table.list_rows(members[0].name, Level.NONE)):
        return len(rows[0].survivors)
    return 0 if members[0].name in design.missed_forks else count_serving(design.topology, members[0])


def _solve_availability(topology: Topology, chains: Iterable[Workload]) -> dict[str, ServiceAvailability]:
    from meshlab.simulate.availability import availability

    names = [chain.name for chain in chains if chain.name in topology.service_names]
    return {name: availability(topology, name, top=1, samples=1)[name] for name in names}


def list_replica_outages(design: Topology, day: date) -> list[str]:
    """Return why replicas do not serve on `day`, for each chain that has such replicas."""
    resolved = resolve(design, day)
    texts = [describe_outages(resolved.topology, chain) for chain in list_chains(resolved.topology)]
    for name, readiness in resolved.missed_forks.items():
        texts.append(f"The replicas of the workload {name} do not serve: {describe_missed_fork(readiness)}")
    return list(dict.fromkeys(filter(None, texts)))


def _describe_missing_role(chain: Workload) -> str:
    return (
        f"{chain.name} is an application, so it has no request rates. To state them, move it to `workloads` with "
        f'`role` and one of `machines` for each replica: `update("{chain.name}", role="{find_chain_role(chain)}", '
        "machines=[...])`. `plan` then deploys it"
    )


def list_unknown_inputs(design: Topology, summaries: Sequence[ChainSummary]) -> list[str]:
    """Return the inputs to supply for each kind of value that is unknown or a lower bound."""
    advice = []
    stated = (row for row in summaries if row.workload.is_blockchain)
    if loads := describe_unknown_loads([build_chain_load(design, row.workload, row.day) for row in stated]):
        advice.append(loads)
    advice += [_describe_missing_role(row.workload) for row in summaries if not row.workload.is_blockchain]
    if unrated := [
        row.workload.name for row in summaries if not row.availability or row.availability.unrated
    ]:
        advice.append(
            f"The downtime of {', '.join(unrated)} lacks failure rates: set `fails` and `repair`; "
            "`availability()` names the components"
        )
    if unsized := [row.workload.name for row in summaries if row.lacks_size]:
        advice.append(
            f"The cost of {', '.join(unsized)} lacks a size: set the workload's `cores` and `memory`"
        )
    if unpriced := [row.workload.name for row in summaries if row.lacks_price]:
        advice.append(
            f"The cost of {', '.join(unpriced)} lacks the price or size of a machine or volume: set the machines' "
            "`monthly-cost`, `cores` and `memory`; `cost()` names the items"
        )
    return advice
