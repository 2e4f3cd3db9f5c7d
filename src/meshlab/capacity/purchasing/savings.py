"""Apply the recommended requests, then remove and shrink the workers that N+1 capacity no longer needs."""

from collections import Counter
from dataclasses import dataclass, replace
from datetime import date, timedelta

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.fix_search import FixSearch, Goal
from meshlab.capacity.explore.sizing import PRICE_SAMPLES, get_shared_demand
from meshlab.capacity.explore.worker_change import WorkerChange, price_changes
from meshlab.capacity.explore.workers import with_workloads
from meshlab.capacity.forecast.checks import MEDIAN, ClusterDemand
from meshlab.capacity.forecast.demand import scales_by_replicas
from meshlab.capacity.forecast.projection import count_horizon_days, find_headroom
from meshlab.capacity.progress import Progress
from meshlab.capacity.purchasing.requests import RequestAdvice, iter_recommendations
from meshlab.model import Machine, Topology
from meshlab.model.scheduling import Placement
from meshlab.model.scheduling.excepted_pods import list_irreplaceable_workloads, selects_by_hostname
from meshlab.model.scheduling.redundancy import DOMAINS, first_few

DEFAULT_HORIZON_S = 90 * 86_400.0


@dataclass(frozen=True)
class Savings:
    """The advice for each workload, and the `change` of the workers that keeps N+1 capacity until `end`.

    `fixed` has both applied. `blocker` says why there is no change.
    """

    advice: tuple[RequestAdvice, ...]
    change: WorkerChange | None
    fixed: Topology
    end: date
    blocker: str = ""

    @property
    def usd_per_month(self) -> float | None:
        """The saving; None if the removed workers have no price."""
        if self.change is None:
            return 0.0
        return None if self.change.monthly is None else 0.0 - self.change.monthly

    @property
    def summary(self) -> str:
        """The result in one or two sentences."""
        changed = [advice for advice in self.advice if advice.changed_resources]
        requests = f"change the requests of {first_few([advice.current.name for advice in changed])}"
        if any(m.is_synthetic for advice in changed for m in advice.measurements.values()):
            requests += " (from synthetic usage)"
        if self.change is None:
            advice_text = f". To match their use, {requests}" if changed else ""
            return f"No saving found on nodes: {self.blocker}{advice_text}"
        usd = self.usd_per_month
        saving = "an unknown amount" if usd is None else f"{usd:,.0f} USD per month"
        first_step = f"{requests}, then " if changed else ""
        return f"Save {saving}: {first_step}{self.change.description}"


def find_savings(
    topology: Topology,
    day: date,
    horizon: float = DEFAULT_HORIZON_S,
    *,
    growth: float = 1.0,
    seed: int = 0,
    progress: Progress | None = None,
) -> Savings:
    """Return the savings that keep N+1 capacity for `horizon` seconds, also at the workloads' maximum replicas."""
    advice = tuple(iter_recommendations(topology, day))
    topology = with_workloads(topology, (item.counted for item in advice))
    last_day = count_horizon_days(horizon, day)
    end = day + timedelta(last_day)
    demand = get_shared_demand(ClusterDemand(topology, day, growth))
    if blocker := _find_blocker(demand):
        return Savings(advice, None, topology, end, blocker)
    demands = [demand]
    if maxima := find_replica_maxima(topology):
        demand = ClusterDemand(_scale_to_maximum(demand.design), day, growth)
        demands.append(demand)
    sampler = PriceSampler(PRICE_SAMPLES, seed, topology=topology)
    search = FixSearch(demand, last_day, sampler, progress)
    worker_pools = tuple(dict.fromkeys(demand.pool_by_machine[machine.name] for machine in topology.workers))
    # The loss of the only zone or host is never survived, so it does not rule out a saving.
    domains = tuple(d for d in DOMAINS if d == "node" or len({getattr(m, d) for m in topology.workers}) > 1)
    shortfalls = [shortfall for pool in worker_pools if (shortfall := search.find_shortfall(pool, domains))]
    needed_pools = {pool for shortfall in shortfalls for pool in search.list_peers(shortfall)}
    if pools := tuple(pool for pool in worker_pools if pool not in needed_pools):
        _reduce_workers(search, Goal(pools, domains), demands)
    if search.accepted_change == WorkerChange():
        blocker = "every worker is needed for N+1 capacity or holds local data"
        if shortfalls:
            blocker = f"pool {shortfalls[0].pool} needs more capacity by {end}"
        if maxima:
            blocker += f", with {first_few(list(maxima))} at maximum replicas"
        return Savings(advice, None, topology, end, blocker)
    [change] = price_changes(topology, [search.accepted_change], sampler)
    return Savings(advice, change, change.apply(topology), end)


def find_replica_maxima(topology: Topology) -> dict[str, int]:
    """Return the replicas that an autoscaler or CronJob allows, or that were measured, where they exceed today's."""
    measured: Counter[str] = Counter()
    for measurement in topology.inputs.measurements:
        measured[measurement.subject] = max(measured[measurement.subject], measurement.pod_count)
    for workload in topology.all_workloads:
        measured[workload.part_of] -= workload.replicas  # Its pods are in the series of the main workload.
    maxima = {}
    for workload in topology.all_workloads:
        maximum = workload.max_replicas or (measured[workload.name] if scales_by_replicas(workload) else 0)
        if maximum > workload.replicas:
            maxima[workload.name] = maximum
    return maxima


def _scale_to_maximum(topology: Topology) -> Topology:
    max_pods = sum(machine.max_pods for machine in topology.machines)
    scaled = []
    for name, maximum in find_replica_maxima(topology).items():
        workload = topology.workload(name)
        added = min(maximum - workload.replicas, max_pods)
        scaled.append(
            replace(workload, replicas=workload.replicas + added, unscheduled=workload.unscheduled + added)
        )
    return with_workloads(topology, scaled)


def _find_blocker(demand: ClusterDemand) -> str:
    """Return why the spec cannot show that a worker is unnecessary, or an empty string."""
    headroom = find_headroom(demand, horizon=0.0)
    if headroom.disconnected:
        return f"{first_few(headroom.disconnected)} cannot reach the control plane"
    if headroom.unmeasured_nodes:
        return f"there is no usage series for {first_few(headroom.unmeasured_nodes)}"
    if headroom.missing_input:
        return f"the demand or the capacity is unknown ({headroom.missing_input})"
    return ""


def _reduce_workers(search: FixSearch, goal: Goal, demands: list[ClusterDemand]) -> None:
    """Accept the best removal, and then the best smaller types for the workers that remain."""

    def is_safe(change: WorkerChange) -> bool:
        return all(is_safe_for(demand, change) for demand in demands)

    def is_safe_for(demand: ClusterDemand, change: WorkerChange) -> bool:
        """Analyse the result from the start: it must not survive only because more of its pods are exceptions."""
        result = ClusterDemand(
            search.accepted_change.followed_by(change).apply(demand.design), demand.day, demand.growth_factor
        )
        pools = {
            name
            for machine, name in result.pool_by_machine.items()
            if demand.pool_by_machine[machine] in goal.pools
        }
        if _count_problems(result.placement) > _count_problems(demand.placement):
            return False
        newly_tied_workloads = result.rules.tied_nodes.keys() - demand.rules.tied_nodes.keys()
        if newly_tied_workloads:
            return False
        return not any(
            result.get_check(goal.domains).find_shortfall(basis, MEDIAN, search.last_day, pool)
            for basis in result.get_growth(MEDIAN).bases  # requests, and measured use if there is any
            for pool in pools
        )

    removals = search.build_catalogue(goal).iter_removals(_list_protected_nodes(search.demand))
    if change := search.find_reduction(removals, goal, is_safe):
        search.accept(change)
    catalogue = search.build_catalogue(
        goal, lambda machine: machine.role == "worker" and not _has_instance_store(machine)
    )
    if change := search.find_reduction(catalogue.iter_cheaper_sizes(), goal, is_safe):
        search.accept(change)


def _has_instance_store(machine: Machine) -> bool:
    """Return whether a change of type would erase a data disk."""
    return any(disk.medium == "nvme" and not disk.system for disk in machine.disks)


def _count_problems(placement: Placement) -> int:
    return sum(pods.pods for pods in placement.pending) + len(placement.violations())


def _list_protected_nodes(demand: ClusterDemand) -> set[str]:
    """Return the nodes with data, a vote, or a pinned or unready pod, and those that are down or cordoned."""
    topology = demand.design
    names = {m.name for m in topology.machines if m.role != "worker" or m.not_ready or m.unschedulable}
    names.update(voter for group in topology.raft_groups for voter in group.voters)
    irreplaceable = list_irreplaceable_workloads(demand.placement)
    for template in demand.placement.cluster.templates:
        workload = topology.workload(template.workload.name)
        is_tied = (
            workload.mobility == "none" or selects_by_hostname(template) or workload.name in irreplaceable
        )
        # Vault and chain pods are pinned to their machines, whatever their volumes.
        if workload.controller not in ("daemonset", "static") and (is_tied or workload.is_managed):
            names.update(workload.machines, demand.placement.nodes[workload.name])
        names.update(workload.not_ready, workload.not_started)
        for storage in topology.platform.list_storage(workload):
            names.update(node.name for node in storage.nodes)
    return names
