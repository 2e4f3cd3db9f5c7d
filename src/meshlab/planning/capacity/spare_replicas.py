"""Count the further replicas of a workload that fit on today's nodes."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable

from meshlab.model import Workload
from meshlab.model.scheduling.excepted_pods import find_usable_nodes
from meshlab.planning.capacity.checks import MEDIAN, ClusterDemand
from meshlab.planning.capacity.demand import REQUESTS
from meshlab.planning.capacity.trials import WorkloadSizes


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
        sizes = check.get_sizes(basis, MEDIAN, 0)
        sizes.added_replicas[index] += count
        return sizes

    def keeps_n_plus_one(count: int) -> bool:
        return count <= schedulable and not any(
            check.find_node_shortfall(MEDIAN, 0, pool)
            or check.pods.find_shortfall(add_replicas(count, basis), pool)
            for basis in demand.get_growth(MEDIAN).bases
            for pool in pools
        )

    already_pending = check.pods.count_pending(add_replicas(0), index)
    schedulable = _find_largest(
        lambda count: check.pods.count_pending(add_replicas(count), index) <= already_pending
    )
    is_disconnected = any(loss.disconnected for loss in demand.get_losses())
    return schedulable, 0 if is_disconnected else _find_largest(keeps_n_plus_one)


def _find_largest(fits: Callable[[int], bool]) -> int:
    """Return the largest count that fits, by doubling and then bisecting. Pod limits make it finite."""
    high = 1
    while fits(high):
        high *= 2
    return bisect_left(range(high), True, lo=high // 2 + 1, key=lambda count: not fits(count)) - 1
