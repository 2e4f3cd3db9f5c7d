"""Find the date on which each node pool, and so the cluster, loses N+1 capacity.

A pool has N+1 capacity if its pods still fit after the loss of any one failure domain (node, host, zone or site).

Pods are sized by two measures, called bases: their requests, and their measured use if there is any. A pool's date
is the first day on which either no longer fits at median growth. `earliest` and `latest` are that day at fast and at
slow growth. A pool also ends when a chain in it loses N+1, which the table of losses decides.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import date as Date
from datetime import timedelta

import numpy as np

from meshlab.capacity.forecast.checks import MEDIAN, CapacityCheck, ClusterDemand
from meshlab.capacity.forecast.demand import MEASURED_USE, REQUESTS, RESOURCES
from meshlab.capacity.forecast.end_dates import EndDateSearch, EndDays, describe_shortfall
from meshlab.capacity.forecast.headroom import (
    AutoscalerMaxima,
    ExceptedPods,
    Headroom,
    PoolHeadroom,
    continue_sentence,
)
from meshlab.capacity.forecast.overloads import (
    REQUEST_LOAD,
    Overload,
    list_overloads,
    list_possible_overloads,
)
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.model.assumptions.scope import NODES
from meshlab.model.chains.serving import describe_outages
from meshlab.model.scheduling import Loss
from meshlab.model.scheduling.excepted_pods import (
    ALREADY_PENDING,
    EXPENDABLE,
    IRREPLACEABLE,
    PINNED,
    list_irreplaceable_workloads,
    selects_by_hostname,
)
from meshlab.model.scheduling.pools import NodePool
from meshlab.model.scheduling.redundancy import find_only_zone, first_few, list_worker_sites
from meshlab.simulate.verdict.headlines import capitalize, describe_survival
from meshlab.simulate.verdict.table import get_loss_table

MAX_DAYS = 36_525
"""The longest period searched: 100 years."""
MEASURED_ON_NODES = "measured on nodes"
SINGLE_NODE = "single-node"
NETWORK = "network"


def count_horizon_days(horizon: float, day: Date) -> int:
    """Return the last day of a horizon in seconds, counted from `day`."""
    return min(int(horizon / 86_400), MAX_DAYS, (Date.max - day).days)


def find_headroom(demand: ClusterDemand, horizon: float, progress: Progress | None = None) -> Headroom:
    """Find the first day within `horizon` seconds on which a single loss leaves a pool without capacity."""
    last_day = count_horizon_days(horizon, demand.day)
    step_count = len(demand.pools) * EndDateSearch.count_steps(demand.get_growth(MEDIAN).bases)
    losses = demand.get_losses(progress)
    steps = StepCounter(2 * step_count, progress)  # the search may be repeated for single nodes
    headroom = _HeadroomBuilder(demand, losses, last_day, steps).build()
    node_losses = [loss for loss in losses if loss.domain == "node"]
    survives_node_losses = node_losses and all(loss.has_capacity is not False for loss in node_losses)
    if headroom.status == "lost" and headroom.limited_by != REQUEST_LOAD and survives_node_losses:
        headroom = replace(headroom, nodes=_HeadroomBuilder(demand, node_losses, last_day, steps).build())
    steps.end()
    return headroom


class _HeadroomBuilder:
    """Searches each pool's end date for the kinds of loss in today's N+1 table, and describes the result."""

    def __init__(
        self, demand: ClusterDemand, losses: Sequence[Loss], last_day: int, steps: StepCounter
    ) -> None:
        self._demand = demand
        self._topology = demand.topology
        self._losses = losses
        self._growth = growth = demand.get_growth(MEDIAN)
        self._scope = demand.resolved.coverage
        self._last_day = last_day
        self._end = demand.day + timedelta(last_day)
        self._domains = tuple(dict.fromkeys(loss.domain for loss in losses))
        self._check = demand.check_with_autoscalers(self._domains)
        self._disconnected = losses[0].disconnected if losses and losses[0].all_nodes_known else ()
        self._unmeasured_nodes = self._list_unmeasured_nodes()
        self._search = EndDateSearch(self._check, growth.bases, last_day, steps)
        node_series = (item for use in growth.node_use for item in use.measurements.items())
        self._fitted_nodes = {name for name, series in node_series if series.trend.fitted}
        self._growing_chains = {
            name
            for load in demand.chain_loads
            if load.grows
            for name in demand.design.platform.list_service_members(load.workload.name)
        }
        self._growing_workloads = self._find_growing_workloads()
        self._overloads = list_overloads(demand.resolved, last_day, demand.growth_factor)
        at_horizon = demand.resolved.look_ahead(last_day, MEDIAN, demand.growth_factor)
        self._tables = get_loss_table(demand.resolved), get_loss_table(at_horizon)
        self._load_warnings = list_possible_overloads(demand.resolved)
        self._unknown_reason = (
            self._explain_unknown() or self._explain_unknown_limit() or next(iter(self._load_warnings), "")
        )

    def _find_growing_workloads(self) -> set[str]:
        """Return the workloads with growth data: their own, their node's, a dated demand step or a request rate."""
        demands = (*self._growth.requests, *self._growth.pod_use)
        names = {demand.workload for demand in demands if demand.basis}
        for node in self._fitted_nodes:
            names.update(self._demand.placement.pods_on(node))
        return names | self._demand.dated.workloads | self._growing_chains

    def _list_growth_origins(self) -> tuple[str, ...]:
        """Return the kinds of growth data, such as ``measured`` or ``bundled``."""
        origins = {demand.basis for demand in (*self._growth.requests, *self._growth.pod_use) if demand.basis}
        if self._fitted_nodes:
            origins.add(MEASURED_ON_NODES)
        if self._demand.dated.workloads:
            origins.add("dated demand")
        if self._growing_chains:
            origins.add(REQUEST_LOAD)
        return tuple(sorted(origins))

    def _list_unmeasured_nodes(self) -> tuple[str, ...]:
        """Return the nodes that run ordinary pods and lack a series that another such node has."""
        topology = self._topology
        machines = topology.machines if topology.settings.allow_scheduling else topology.workers
        uses = [use for use in self._growth.node_use if any(m.name in use.measured for m in machines)]
        unmeasured = {name for use in uses for name in use.fixed if name not in use.measured}
        return tuple(machine.name for machine in machines if machine.name in unmeasured)

    def _explain_unknown_limit(self) -> str:
        """Name a pool that relies on an autoscaler whose limits are unknown."""
        check = self._demand.get_check(self._domains)
        for pool, autoscaler in self._demand.autoscalers.items():
            if not autoscaler.limits and any(
                check.find_shortfall(basis, MEDIAN, self._last_day, pool) for basis in self._growth.bases
            ):
                return f"pool {pool} relies on {autoscaler.name} to add nodes; set `max-nodes` on its group"
        return ""

    def _explain_unknown(self) -> str:
        """Return why spare capacity cannot be proven, or an empty string."""
        if self._scope.missing:
            return self._scope.missing[0]
        if unknown_inputs := tuple(dict.fromkeys(text for loss in self._losses for text in loss.unknown)):
            return f"the spec lacks {first_few(unknown_inputs)}"
        topology = self._topology
        measured_nodes = [topology.machine(name) for use in self._growth.node_use for name in use.measured]
        has_demand = (
            any(w.cores or w.memory for w in topology.all_workloads)
            or self._growth.requests
            or self._growth.pod_use
            or any(node.role == "worker" or topology.settings.allow_scheduling for node in measured_nodes)
        )
        if not has_demand:
            return "the spec lacks workloads with CPU or memory requests"
        return ""

    def build(self) -> Headroom:
        """Return the headroom of the cluster."""
        demand = self._demand
        is_searchable = not self._scope.reasons(NODES)
        pools = []
        for pool in demand.pools:
            end = self._search.search(pool.name) if is_searchable else EndDays({})
            if end.earliest is not None or self._runs_pods(pool):
                result = self._add_overloads(self._describe_pool(pool, end))
                pools.append(replace(result, autoscaler=str(demand.autoscalers.get(pool.name, ""))))
        pools.sort(key=self._rank)
        headroom = self._combine(pools)
        maxima = _check_autoscaler_maxima(
            demand, self._check, proves_capacity=not self._unknown_reason, proves_shortage=is_searchable
        )
        is_warning = maxima and maxima.n_plus_one is False and headroom.status != "lost"
        worker_sites = list_worker_sites(self._topology)
        only_zone = find_only_zone(self._topology)
        growth_is_unknown = [
            workload.name
            for workload in self._topology.all_workloads
            if (workload.cores or workload.memory) and workload.name not in self._growing_workloads
        ]
        quorum_lost = [loss.name for loss in self._losses if loss.all_nodes_known and not loss.quorum]
        unexplained = [(use.resource, use.unexplained) for use in self._growth.node_use if use.unexplained]
        headroom = replace(
            headroom,
            missing_input=self._explain_unknown(),
            only_zone=only_zone if all(m.zone == only_zone for m in self._topology.workers) else "",
            only_site=worker_sites[0] if len(worker_sites) == 1 else "",
            disconnected=self._disconnected,
            unmeasured_nodes=self._unmeasured_nodes,
            pools=tuple(pools),
            overloads=self._overloads,
            unproven_chains=() if headroom.date else self._list_unproven_chains(),
            exceptions=tuple(self._iter_exceptions()),
            coverage=self._scope,
            maxima=maxima,
            autoscaling=maxima.summary if maxima and is_warning else "",
            quorum_lost=tuple(quorum_lost),
            unavailable=self._list_unavailable(),
            basis=self._list_growth_origins(),
            without_growth=tuple(growth_is_unknown),
            unexplained=tuple(unexplained),
        )
        return replace(headroom, remarks=tuple(self._iter_remarks(headroom)))

    def _list_unproven_chains(self) -> tuple[str, ...]:
        findings = (finding for table in self._tables for finding in table.evaluate_all())
        return tuple(dict.fromkeys(finding.service for finding in findings if not finding.holds))

    def _rank(self, pool: PoolHeadroom) -> tuple[Date, bool, int]:
        """Order the pools by date. On one day, a broken network comes first, and then the worst chain."""
        overloads = self._list_overloads(pool.machines) if pool.limited_by == REQUEST_LOAD else ()
        position = self._overloads.index(overloads[0]) if overloads else len(self._overloads)
        return pool.date or Date.max, pool.limited_by != NETWORK, position

    def _list_overloads(self, machines: Collection[str]) -> list[Overload]:
        get_service = self._demand.design.platform.get_service
        return [item for item in self._overloads if set(get_service(item.workload).machines) & set(machines)]

    def _list_workloads(self, pool: NodePool) -> set[str]:
        return {name for machine in pool.machines for name in self._demand.placement.pods_on(machine)}

    def _runs_pods(self, pool: NodePool) -> bool:
        """Return whether a pool is more than a control plane with its DaemonSets and static pods."""
        topology = self._topology
        return (
            topology.settings.allow_scheduling
            or any(topology.machine(name).role == "worker" for name in pool.machines)
            or any(
                topology.workload(w).controller not in ("daemonset", "static")
                for w in self._list_workloads(pool)
            )
        )

    def _has_unknown_size(self, pool: NodePool) -> bool:
        cluster = self._check.cluster
        nodes = [cluster.node_index[name] for name in pool.machines]
        return bool(cluster.unsized[: len(RESOURCES), nodes].any())

    def _list_stranded(self, pool: NodePool) -> list[str]:
        """Return the workloads that need the only node of a pool, and that a second node like it could run."""
        cluster = self._check.cluster
        rules = self._demand.rules
        stranded = []
        for name, nodes in rules.tied_nodes.items():
            if len(nodes) == 1 and nodes == set(pool.machines) and name not in rules.expendable:
                template = cluster.templates[cluster.workload_index[name]]
                if template.mobility != "none" and not selects_by_hostname(template):
                    stranded.append(name)
        return stranded

    def _to_date(self, days: int | None) -> Date | None:
        return None if days is None else self._demand.day + timedelta(days)

    def _describe_pool(self, pool: NodePool, end: EndDays) -> PoolHeadroom:
        if names := [name for name in self._disconnected if name in pool.machines]:
            summary = f"No N+1 capacity today: {first_few(names)} cannot reach the control plane"
            lost = PoolHeadroom(pool.name, pool.machines, "lost", summary, limited_by=NETWORK)
            return replace(lost, date=self._demand.day, earliest=self._demand.day, latest=self._demand.day)
        if end.shortfall and (end.median == 0 or not self._has_unknown_size(pool)):
            return self._describe_end(pool, end)
        if stranded := self._list_stranded(pool):
            summary = (
                f"Pool {pool.name} has one node; while it is lost, no other can run {first_few(stranded)}"
            )
            return PoolHeadroom(pool.name, pool.machines, SINGLE_NODE, summary)
        has_growth = bool(
            self._fitted_nodes.intersection(pool.machines)
            or self._growing_workloads & self._list_workloads(pool)
        )
        result = self._describe_no_end(has_growth, self._to_date(end.earliest))
        return PoolHeadroom(pool.name, pool.machines, result.status, result.answer, earliest=result.earliest)

    def _add_overloads(self, pool: PoolHeadroom) -> PoolHeadroom:
        """End a pool on the day on which a chain that runs in it loses N+1, unless the pool ends earlier."""
        overloads = self._list_overloads(pool.machines)
        if not overloads:
            return pool
        earliest = min(pool.earliest or Date.max, *(overload.earliest for overload in overloads))
        latest = min(filter(None, (pool.latest, *(overload.latest for overload in overloads))), default=None)
        pool = replace(pool, earliest=earliest, latest=latest)
        first = overloads[0]
        if first.date is None or pool.limited_by == NETWORK or (pool.date and pool.date < first.date):
            return pool
        return replace(
            pool,
            status="lost" if first.date == self._demand.day else "ends",
            summary=first.summary,
            date=first.date,
            domain=first.domain,
            pending=(),
            resource=first.resource,
            limited_by=REQUEST_LOAD,
        )

    def _describe_end(self, pool: NodePool, end: EndDays) -> PoolHeadroom:
        assert end.shortfall is not None
        date, earliest, latest = map(self._to_date, (end.median, end.earliest, end.latest))
        worker_pools = {self._demand.pool_by_machine[machine.name] for machine in self._topology.workers}
        place = f" in pool {pool.name}" if worker_pools - {pool.name} else ""
        cause = describe_shortfall(end.shortfall, self._topology)
        limited_by = end.basis
        if end.basis == MEASURED_USE:
            limited_by = self._demand.usage_label
            cause += f" (at {limited_by})"
        if end.median:
            spread = "" if earliest == latest else f" ({earliest} to {latest or f'after {self._end}'})"
            bound = " at the latest" if self._scope.missing or self._unmeasured_nodes else ""
            claim = f"N+1 capacity{place} ends on {date}{spread}{bound}"
        else:
            claim = f"No N+1 capacity today{place}"
        return PoolHeadroom(
            pool.name,
            pool.machines,
            status="ends" if end.median else "lost",
            summary=f"{claim}: {cause}",
            date=date,
            earliest=earliest,
            latest=latest,
            domain=end.shortfall.name,
            pending=tuple(end.shortfall.pods),
            resource=" and ".join(end.shortfall.resources),
            limited_by=limited_by,
            requests_date=self._to_date(end.by_basis[REQUESTS]),
            usage_date=self._to_date(end.by_basis.get(MEASURED_USE)),
        )

    def _describe_no_end(self, has_growth: bool, earliest: Date | None) -> Headroom:
        if self._unknown_reason:
            return Headroom("unknown", f"N+1 capacity is unknown: {self._unknown_reason}")
        if not has_growth:
            return Headroom(
                "no-growth-data", self._describe_holding("today (there is no growth data to date its end)")
            )
        risk = f" (until {earliest} at p95 growth)" if earliest else ""
        return Headroom("holds", self._describe_holding(f"through {self._end}{risk}"), earliest=earliest)

    def _describe_holding(self, period: str) -> str:
        """Say that the pods fit for a period. With chains, N+1 holds only if their findings do."""
        domains = " or ".join(self._domains)
        today, last = self._tables
        if not last.services:
            return f"N+1 capacity for the loss of any one {domains} holds {period}"
        for table in (today, last):
            if not all(finding.holds for finding in table.evaluate_all()):
                return f"The pods have spare capacity {period}, but {continue_sentence(describe_survival(table))}"
        if not today.services:
            return f"N+1 capacity holds {period}; then {continue_sentence(describe_survival(last))}"
        return f"N+1 capacity holds {period}; at today's load, {continue_sentence(describe_survival(today))}"

    def _combine(self, pools: Sequence[PoolHeadroom]) -> Headroom:
        """Return the result for the cluster, given those of its pools, earliest first."""
        earliest = min((pool.earliest for pool in pools if pool.earliest), default=None)
        if not pools or pools[0].date is None:
            has_growth = bool(self._growing_workloads) or any(pool.status == "holds" for pool in pools)
            return self._describe_no_end(has_growth, earliest)
        first = pools[0]
        return Headroom(
            first.status,
            first.summary,
            date=first.date,
            earliest=earliest,
            latest=min((pool.latest for pool in pools if pool.latest), default=None),
            days=float((pools[0].date - self._demand.day).days),
            domain=first.domain,
            pending=first.pending,
            resource=first.resource,
            limited_by=first.limited_by,
            pool=first.name,
        )

    def _iter_exceptions(self) -> Iterator[ExceptedPods]:
        """Yield the pods that the N+1 answer does not cover, with the reason."""
        nodes = self._demand.placement.nodes
        expendable = self._demand.rules.expendable
        pinned_reasons: dict[str, str] = {}
        for loss in self._losses:
            for pods in loss.pinned:
                pinned_reasons.setdefault(pods.workload, pods.reason)
        for name, reason in pinned_reasons.items():
            if name not in expendable:
                yield ExceptedPods(PINNED, name, len(nodes[name]), reason)
        for name in list_irreplaceable_workloads(self._demand.placement):
            reason = "no node matches its node selector, affinity, devices and tolerations"
            yield ExceptedPods(IRREPLACEABLE, name, len(nodes[name]), reason)
        for pods in self._losses[0].already_pending if self._losses else ():
            yield ExceptedPods(ALREADY_PENDING, pods.workload, pods.pods, pods.reason)
        for workload in self._topology.all_workloads:
            if workload.name in expendable and nodes[workload.name]:
                reason = f"its priority is {workload.priority}"
                yield ExceptedPods(EXPENDABLE, workload.name, len(nodes[workload.name]), reason)

    def _list_unavailable(self) -> tuple[str, ...]:
        """Return the workloads that a single loss takes down although there is enough capacity."""
        names = {
            name
            for loss in self._losses
            if loss.all_nodes_known and loss.has_capacity is not False
            for name in loss.unavailable
        }
        return tuple(sorted(names - self._demand.rules.stuck - self._demand.rules.expendable))

    def _iter_remarks(self, headroom: Headroom) -> Iterator[str]:
        """Yield the findings other than the answer."""
        design = self._demand.resolved
        for overload in (item for item in self._overloads if item.date == design.day):
            if overload.summary != headroom.answer:
                yield overload.summary
            # If no replica serves, the summary says why.
            has_serving_replica = overload.finding.rows[0].survivors
            outages = describe_outages(design.topology, design.spec.workload(overload.finding.service))
            if has_serving_replica and outages:
                yield outages
        for warning in self._load_warnings:
            if headroom.date or warning != self._unknown_reason:
                yield capitalize(warning)
        # The answer says which losses the chains survive.
        chains = {workload.name for workload in self._topology.workloads if workload.is_blockchain}
        explained = chains.union(self._demand.rules.tied_nodes)
        if names := [name for name in headroom.unavailable if name not in explained]:
            yield f"Regardless of capacity, a single loss takes down {first_few(names)}"
        if names := [pods.workload for pods in headroom.exceptions if pods.kind == IRREPLACEABLE]:
            yield f"Lost pods of {first_few(names)} would stay Pending, because no node accepts them any more"
        if headroom.autoscaling:
            yield headroom.autoscaling
        yield from (note.removesuffix(".") for note in self._scope.not_ready_notes())


def _check_autoscaler_maxima(
    demand: ClusterDemand, check: CapacityCheck, *, proves_capacity: bool, proves_shortage: bool
) -> AutoscalerMaxima | None:
    """Schedule the maximum replicas at today's requests and measured use. Return None if nothing can scale up.

    The last two arguments tell whether the spec is complete enough for either verdict.
    """
    workloads = demand.topology.all_workloads
    autoscaled = tuple((w.name, w.replicas, w.max_replicas) for w in workloads if w.max_replicas > w.replicas)
    if not autoscaled:
        return None
    max_pods = sum(machine.max_pods for machine in demand.topology.machines)
    added_replicas = np.array(
        [min(max(w.max_replicas - w.replicas, 0), max_pods) for w in workloads], np.int64
    )
    shortfalls = []
    for basis in demand.get_growth(MEDIAN).bases:
        sizes = check.get_sizes(basis, MEDIAN, days=0)._replace(added_replicas=added_replicas)
        shortfalls += [check.pods.find_shortfall(sizes), check.find_shortfall(basis, MEDIAN, days=0)]

    def has_capacity(is_short: bool) -> bool | None:
        if is_short:
            return False if proves_shortage else None
        return True if proves_capacity else None

    is_short_without_loss = any(shortfall and not shortfall.domain for shortfall in shortfalls)
    return AutoscalerMaxima(
        autoscaled, fits=has_capacity(is_short_without_loss), n_plus_one=has_capacity(any(shortfalls))
    )
