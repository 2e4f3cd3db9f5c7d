"""Test N+1 capacity on any day, for requests and for measured use, in a cluster or in a variant of it.

A `basis` is the measure by which pods are sized: `REQUESTS` or `MEASURED_USE`. A `quantile` selects how fast every
rate grows. `domains` are the kinds of loss: node, host, zone and site. The N+1 table has a `Loss` for each single loss.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date
from functools import cache, cached_property, partial
from typing import NamedTuple

from meshlab.capacity.forecast.demand import (
    MEASURED_USE,
    REQUESTS,
    RESOURCES,
    DatedDemand,
    Demand,
    DemandSources,
    SizeProjection,
)
from meshlab.capacity.forecast.node_autoscalers import find_autoscalers
from meshlab.capacity.forecast.node_use import NodeUse, NodeUseModel
from meshlab.capacity.forecast.shortfalls import FailureDomains, PodCheck, Shortfall, UseCheck
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.capacity.progress import Progress, StepCounter
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.resolved_design import resolve
from meshlab.model.scheduling import Loss, Placement, iter_losses
from meshlab.model.scheduling.compiled import CompiledCluster
from meshlab.model.scheduling.excepted_pods import ExceptionRules
from meshlab.model.scheduling.placement import place_on_ready_nodes
from meshlab.model.scheduling.pools import infer_pools
from meshlab.model.scheduling.redundancy import DOMAINS, group_by_domain
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table

MEDIAN = 0.5


class Growth(NamedTuple):
    """All demand, with every growth rate at one quantile of its distribution."""

    requests: tuple[Demand, ...]
    pod_use: tuple[Demand, ...]
    node_use: tuple[NodeUse, ...]

    @property
    def bases(self) -> tuple[str, ...]:
        """The measures to check: the requests, and the measured use if there is any."""
        return (REQUESTS, MEASURED_USE) if self.pod_use or self.node_use else (REQUESTS,)


class ClusterDemand:
    """The pools, exceptions and demand of a cluster, from `day` on. Growth rates are multiplied by `growth_factor`.

    `design` is the cluster as given, and `resolved` is what the table of losses evaluates. In `topology`, the workloads
    that start later have no pods yet.
    """

    def __init__(self, topology: Topology, day: date, growth_factor: float = 1.0) -> None:
        self.design = topology
        self.resolved = resolve(topology, day).upgraded
        self.dated = DatedDemand(topology, day)
        self.topology = topology = self.dated.defer(topology)
        self.day = day
        self.growth_factor = growth_factor
        self.pools = infer_pools(topology)
        self.pool_by_machine = {name: pool.name for pool in self.pools for name in pool.machines}
        self.autoscalers = find_autoscalers(topology, self.pools)
        self.placement: Placement = place_on_ready_nodes(topology, reschedule=True)
        self.rules = ExceptionRules.from_placement(topology, self.placement)
        self._sources = DemandSources(topology, day)
        self._node_use = NodeUseModel(topology, self.placement, self.rules, day)
        self._growth: dict[float, Growth] = {}
        self._checks: dict[tuple[str, ...], CapacityCheck] = {}
        self._losses: tuple[Loss, ...] | None = None

    def get_growth(self, quantile: float) -> Growth:
        """Return the demand with every growth rate at a quantile."""
        if quantile not in self._growth:
            pod_use = tuple(self._sources.iter_measured_use(quantile))
            node_use = tuple(
                self._node_use.attribute(
                    resource,
                    quantile,
                    pod_use,
                    cache(partial(self._sources.get_relative_growth, resource=resource, quantile=quantile)),
                )
                for resource in self._node_use.resources
            )
            pod_use += tuple(demand for use in node_use for demand in use.iter_pod_demands())
            self._growth[quantile] = Growth(tuple(self._sources.iter_requests(quantile)), pod_use, node_use)
        return self._growth[quantile]

    def get_check(self, domains: Sequence[str] = DOMAINS) -> CapacityCheck:
        """Return the check of the cluster itself, for these kinds of loss."""
        key = tuple(dict.fromkeys(domain for domain, _ in group_by_domain(self.topology, domains)))
        if key not in self._checks:
            self._checks[key] = CapacityCheck(
                self, self.topology, self.placement.cluster, self.pool_by_machine, key
            )
        return self._checks[key]

    def check_with_autoscalers(self, domains: Sequence[str] = DOMAINS) -> CapacityCheck:
        """Return the check of the cluster with each autoscaled pool at its limit."""
        if not self.autoscalers:
            return self.get_check(domains)
        standby = {node: pool for pool, autoscaler in self.autoscalers.items() for node in autoscaler.standby}
        # The autoscaler of a pool in several zones launches its nodes in those that remain.
        zone_counts = {p.name: len({self.topology.machine(m).place for m in p.machines}) for p in self.pools}
        never_lost = {node.name for node, pool in standby.items() if zone_counts[pool] > 1}
        variant = replace(self.topology, components=(*self.topology.components, *standby))
        pools = self.pool_by_machine | {node.name: pool for node, pool in standby.items()}
        return CapacityCheck(self, variant, CompiledCluster(variant), pools, domains, never_lost=never_lost)

    def check_variant(
        self, variant: Topology, domains: Sequence[str], new_machine_pools: Mapping[str, str] | None = None
    ) -> CapacityCheck:
        """Return the check of a changed cluster. By default, a new machine joins the pool of the nodes like it."""
        if variant is self.topology:
            return self.get_check(domains)
        variant = self.dated.defer(variant)
        pool_by_machine = {**self.pool_by_machine, **(new_machine_pools or {})}
        if any(machine.name not in pool_by_machine for machine in variant.machines):
            for pool in infer_pools(variant):
                known_pools = (pool_by_machine[name] for name in pool.machines if name in pool_by_machine)
                pool_name = next(known_pools, self.pools[0].name)
                pool_by_machine = dict.fromkeys(pool.machines, pool_name) | pool_by_machine
        return CapacityCheck(self, variant, CompiledCluster(variant), pool_by_machine, domains)

    def get_losses(self, progress: Progress | None = None) -> tuple[Loss, ...]:
        """Return the N+1 table for today: `get_pod_losses`, with the losses marked that a chain does not survive."""
        return tuple(self._mark_failing_chains(self.get_pod_losses(progress)))

    def get_pod_losses(self, progress: Progress | None = None) -> tuple[Loss, ...]:
        """Return whether today's pods fit after each loss, by their requests and their measured use."""
        if self._losses is None:
            check = self.get_check()
            steps = StepCounter(len(group_by_domain(self.topology, DOMAINS)), progress)
            losses = []
            for loss in iter_losses(check.get_sizes(REQUESTS, MEDIAN, days=0).apply(self.topology), DOMAINS):
                steps.begin(f"N+1 today, {loss.domain} {loss.name}")
                losses.append(loss)
            self._losses = tuple(self._mark_overloaded(losses, check) if self.has_measurements else losses)
        return self._losses

    @cached_property
    def chain_loads(self) -> tuple[ChainLoad, ...]:
        """The requests to each chain that has machines, at median growth."""
        chains = (service.main for service in self.design.platform.chain_services if service.machines)
        return tuple(
            build_chain_load(self.design, chain, self.day, MEDIAN, self.growth_factor) for chain in chains
        )

    def _mark_failing_chains(self, losses: Sequence[Loss]) -> Iterator[Loss]:
        """Add the chains that fail each loss today. An outage that N+1 does not cover is in `unavailable` already."""
        table = get_loss_table(self.resolved)
        names = {loss.name for loss in losses}
        failing: dict[str, list[str]] = defaultdict(list)
        for finding in table.evaluate_all():
            for row in table.list_rows(finding.service):
                lost = names.intersection(loss.name for loss in row.losses if loss.level)
                if lost and (row.is_available or row in finding.rows) and row.status is Status.FAILS:
                    for name in lost:
                        failing[name].append(f"replicas of {row.service}")
        for loss in losses:
            yield replace(loss, overloaded=(*loss.overloaded, *failing[loss.name]))

    @cached_property
    def has_measurements(self) -> bool:
        """Whether the CPU or memory use of any workload or node was measured."""
        return MEASURED_USE in self.get_growth(MEDIAN).bases

    @property
    def usage_label(self) -> str:
        """What results call the usage: sample data is never called measured."""
        is_synthetic = any(
            m.is_synthetic and m.resource in RESOURCES for m in self.topology.inputs.measurements
        )
        return "synthetic use" if is_synthetic else MEASURED_USE

    def _mark_overloaded(self, losses: Sequence[Loss], check: CapacityCheck) -> tuple[Loss, ...]:
        resources: dict[tuple[str, str], set[str]] = {}
        for shortfall in check.iter_shortfalls(MEASURED_USE, MEDIAN, days=0):
            resources.setdefault((shortfall.domain, shortfall.name), set()).update(shortfall.resources)
        without_loss = resources.get(("", ""), set())
        marked = []
        for loss in losses:
            lacking = resources.get((loss.domain, loss.name), set()) | without_loss
            marked.append(replace(loss, overloaded=tuple(sorted(lacking))))
        return tuple(marked)


@dataclass(eq=False)
class CapacityCheck:
    """Finds the shortfalls of one topology under a cluster's demand. An empty `pool` stands for all pools."""

    demand: ClusterDemand
    topology: Topology
    cluster: CompiledCluster
    pool_by_machine: Mapping[str, str]
    domains: Sequence[str]
    never_lost: Collection[str] = ()

    def __post_init__(self) -> None:
        self._losses = FailureDomains(self.topology, self.pool_by_machine, self.domains, self.never_lost)
        rules = ExceptionRules.from_cluster(self.topology, self.cluster, self.demand.rules.stuck)
        self.pods = PodCheck(self.topology, self.cluster, self._losses, rules, self._count_needed_pods)
        self._projections: dict[tuple[str, float], SizeProjection] = {}
        self._use_checks: dict[float, list[UseCheck]] = {}
        self._results: dict[tuple[str, bytes], Shortfall | None] = {}

    def _count_needed_pods(self, workload: Workload) -> int:
        """Ask the original topology about an unchanged workload; a variant would recognise all software again."""
        original = self.demand.topology
        is_unchanged = workload.name in original and original[workload.name] is workload
        return (original if is_unchanged else self.topology).pods_needed(workload)

    def get_sizes(self, basis: str, quantile: float, days: float) -> WorkloadSizes:
        """Return the workloads' sizes after some days. At measured use, an unmeasured workload uses its request."""
        needs = self.get_needs(basis, quantile, days)
        return needs.as_requests(self.topology) if basis == REQUESTS else needs

    def get_needs(self, basis: str, quantile: float, days: float) -> WorkloadSizes:
        """Return the same as `get_sizes`, except that a chain may need less than it requests."""
        if (basis, quantile) not in self._projections:
            growth = self.demand.get_growth(quantile)
            demands = (*growth.requests, *(growth.pod_use if basis == MEASURED_USE else ()))
            self._projections[basis, quantile] = SizeProjection(self.topology, demands)
        sizes = self._projections[basis, quantile].get_sizes(days * self.demand.growth_factor)
        return self.demand.dated.apply(self.topology, sizes, days)

    def iter_shortfalls(
        self, basis: str, quantile: float, days: float, pool: str = ""
    ) -> Iterator[Shortfall]:
        """Yield all shortfalls after some days; those of pods come in the order of the N+1 table."""
        if basis == MEASURED_USE:
            yield from self._iter_node_shortfalls(quantile, days, pool, rebalanced=False)
        yield from self.pods.iter_shortfalls(self.get_sizes(basis, quantile, days), pool)

    def find_shortfall(
        self, basis: str, quantile: float, days: float, pool: str = "", *, rebalanced: bool = False
    ) -> Shortfall | None:
        """Return whichever shortfall is quickest to find. See `UseCheck.iter_exhausted_nodes` for `rebalanced`."""
        shortfall = (
            self.find_node_shortfall(quantile, days, pool, rebalanced) if basis == MEASURED_USE else None
        )
        return shortfall or self.find_pod_shortfall(basis, quantile, days, pool)

    def find_node_shortfall(
        self, quantile: float, days: float, pool: str, rebalanced: bool = False
    ) -> Shortfall | None:
        """Return a shortfall in the measured use of the nodes. This schedules no pods, so it is quick."""
        return next(self._iter_node_shortfalls(quantile, days, pool, rebalanced), None)

    def find_pod_shortfall(self, basis: str, quantile: float, days: float, pool: str) -> Shortfall | None:
        """Return a shortfall that leaves pods Pending."""
        sizes = self.get_sizes(basis, quantile, days)
        key = (pool, b"".join(column.tobytes() for column in sizes))
        if key not in self._results:
            self._results[key] = self.pods.find_shortfall(sizes, pool)
        return self._results[key]

    def repeats_shortfall(self, shortfall: Shortfall, basis: str, quantile: float, days: float) -> bool:
        """Return whether the loss of a shortfall also leaves pods of its pool Pending on another day."""
        losses = [self._losses.keys.index((shortfall.domain, shortfall.name))] if shortfall.domain else []
        return any(self.pods.iter_shortfalls(self.get_sizes(basis, quantile, days), shortfall.pool, losses))

    def _iter_node_shortfalls(
        self, quantile: float, days: float, pool: str, rebalanced: bool
    ) -> Iterator[Shortfall]:
        if quantile not in self._use_checks:
            self._use_checks[quantile] = [
                UseCheck(self.topology, self.cluster, self._losses, use)
                for use in self.demand.get_growth(quantile).node_use
            ]
        growth_days = days * self.demand.growth_factor
        for check in self._use_checks[quantile]:
            yield from check.iter_shortfalls(growth_days, pool, self.demand.dated.get_cluster_scale(days))
        for check in self._use_checks[quantile]:
            yield from check.iter_exhausted_nodes(growth_days, pool, rebalanced=rebalanced)
