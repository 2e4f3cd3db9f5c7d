"""Count the further replicas of a workload that fit on today's nodes."""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import replace

from meshlab.capacity.forecast.checks import MEDIAN, ClusterDemand
from meshlab.capacity.forecast.demand import REQUESTS
from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.forecast.trials import WorkloadSizes
from meshlab.model import Topology, Workload
from meshlab.model.scheduling.excepted_pods import find_usable_nodes


def has_single_node_claim(workload: Workload) -> bool:
    """Return whether further pods would share a ReadWriteOnce volume, which only one node can mount."""
    # A Deployment has no claim templates. With one replica, its claims are not marked as shared.
    is_deployment = bool(workload.object) and workload.controller == "deployment"
    return any(
        claim.type != "network" and (claim.shared or (is_deployment and claim.size))
        for claim in workload.claims
    )


def count_spare_replicas(demand: ClusterDemand, name: str) -> tuple[int, int] | None:
    """Return how many more pods can be scheduled, and how many of them keep N+1 capacity in the pools that they use.

    Return None if a node that the pods may use has an unknown size.
    """
    if has_single_node_claim(demand.topology.workload(name)):
        return 0, 0
    check = demand.get_check()
    cluster = check.cluster
    index = cluster.workload_index[name]
    template = cluster.templates[index]
    usable = find_usable_nodes(cluster, template)
    if cluster.unsized[template.request > 0][:, usable].any():
        return None
    pools = {
        demand.pool_by_machine[node]
        for node, is_usable in zip(cluster.names, usable, strict=True)
        if is_usable
    }

    def add_replicas(count: int, basis: str = REQUESTS) -> WorkloadSizes:
        sizes = check.get_sizes(basis, MEDIAN, days=0)
        sizes.added_replicas[index] += count
        return sizes

    already_pending = check.pods.count_pending(add_replicas(0), index)
    schedulable = _find_largest(
        lambda count: check.pods.count_pending(add_replicas(count), index) <= already_pending
    )
    schedulable = _limit_by_disks(demand, demand.topology.workload(name), schedulable)

    def keeps_n_plus_one(count: int) -> bool:
        return count <= schedulable and not any(
            check.find_node_shortfall(MEDIAN, days=0, pool=pool)
            or check.pods.find_shortfall(add_replicas(count, basis), pool)
            for basis in demand.get_growth(MEDIAN).bases  # requests, and measured use if there is any
            for pool in pools
        )

    is_disconnected = any(loss.disconnected for loss in demand.get_losses())
    return schedulable, 0 if is_disconnected else _find_largest(keeps_n_plus_one)


def _limit_by_disks(demand: ClusterDemand, workload: Workload, count: int) -> int:
    """Return how many of `count` further pods have disk space for their volumes, which the scheduler does not check."""
    topology = demand.topology
    uses_disks = any(
        claim.size and (claim.type == "local" or topology.platform.find_storage(claim))
        for claim in workload.claims
    )
    if not count or not uses_disks or (workload.is_blockchain and workload.machines):
        return count
    known = _find_shortages(demand, topology)

    def has_capacity(added: int) -> bool:
        unscheduled = workload.unscheduled + added if workload.machines else 0
        larger = replace(workload, replicas=len(workload.bound) + added, unscheduled=unscheduled)
        return (
            added <= count and _find_shortages(demand, topology.with_component(larger)).keys() <= known.keys()
        )

    return count if has_capacity(count) else _find_largest(has_capacity)


def _find_shortages(demand: ClusterDemand, topology: Topology) -> dict[tuple[str, str], str]:
    """Return the reason for each machine and resource that is short today."""
    return {(fit.machine, fit.resource): fit.reason for fit in fits(topology, demand.day) if not fit.fits}


def place_chain_replicas(
    demand: ClusterDemand, chain: Workload, limit: int, list_problems: Callable[[Topology], Sequence[str]]
) -> tuple[list[str], dict[str, str]]:
    """Return up to `limit` machines that together can take further replicas, and why each other one tried cannot.

    `list_problems` returns any further reasons to reject a design that fits today.
    """
    known = _find_shortages(demand, demand.topology)
    accepted: list[str] = []
    rejected: dict[str, str] = {}
    for name in (machine.name for machine in demand.topology.workers if machine.name not in chain.machines):
        if len(accepted) == limit:
            break
        machines = (*chain.machines, *accepted, name)
        larger = replace(chain, machines=machines, replicas=len(machines))
        shortages = _find_shortages(demand, demand.topology.with_component(larger))
        problems = [reason for key, reason in shortages.items() if key not in known]
        if problem := next(iter(problems or list_problems(demand.design.with_component(larger))), ""):
            rejected[name] = problem
        else:
            accepted.append(name)
    return accepted, rejected


def _find_largest(has_capacity: Callable[[int], bool]) -> int:
    """Return the largest count that fits, by doubling and then bisecting. Pod limits make it finite."""
    high = 1
    while has_capacity(high):
        high *= 2
    first_too_large = bisect_left(
        range(high), True, lo=high // 2 + 1, key=lambda count: not has_capacity(count)
    )
    return first_too_large - 1
