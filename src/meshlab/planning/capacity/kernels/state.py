"""The arrays that the scheduling kernels read and write.

Pods are numbered by workload, then by replica. `w`, `n` and `r` are the indices of a workload, a node and a resource.
Nodes are equivalent if they are in the same masks, zone and coarse domains. A block is a list of equivalent nodes.
"""

from __future__ import annotations

from typing import NamedTuple

from meshlab.model.scheduling.compiled import Array

UNBOUND = -1
INITIAL_PLACEMENT = -1
# Where a pod can be replaced.
ANY_NODE, SAME_ZONE, SAME_NODE = range(3)
# Controllers that the scheduler treats specially.
OTHER_CONTROLLER, DAEMONSET, STATIC = range(3)
# The kinds of rule, and the columns of `ClusterArrays.rules`.
EXCLUSION, SPREAD, AFFINITY, PREFERENCE = range(4)
KIND, GROUP, DOMAINS, COUNTED_NODES, SLACK, MIN_DOMAINS, SKIPS_LOST_NODES = range(7)
# The columns of `ClusterArrays.traits`.
ELIGIBLE, AVOIDED, TIER, PREEMPTS, MOBILITY, SHARED_MOBILITY, CONTROLLER, EVICTABLE, SELF_AFFINE = range(9)
# The values of `State.status`.
SETTLED, QUEUED, UNSCHEDULED = range(3)


class ClusterArrays(NamedTuple):
    """A `CompiledCluster`. The rules of workload `w` are the rows from `rule_starts[w]` to `rule_starts[w + 1]`."""

    traits: Array
    local_storage: Array
    rule_starts: Array
    rules: Array
    rule_weights: Array
    group_starts: Array
    group_members: Array
    lowest_tier: Array
    masks: Array
    domain_ids: Array
    domain_counts: Array
    is_coarse: Array
    block_starts: Array
    block_nodes: Array
    blocks: Array
    zones: Array
    inverse_allocatable: Array
    unsized: Array
    any_unsized: Array
    compares_victims: bool


class PodArrays(NamedTuple):
    """The pods at one level of demand. `queue` lists them in scheduling order, and `positions` is its inverse.

    `placement_order` lists the workloads in the order in which their pods return to their stated machines. A
    DaemonSet's pods after the first `stated_counts[w]` are those for its other eligible nodes. Workloads with equal
    requests have the same index in `shapes`.
    """

    requests: Array
    shapes: Array
    starts: Array
    workloads: Array
    queue: Array
    positions: Array
    placement_order: Array
    stated_counts: Array


class State(NamedTuple):
    """A `Scheduler`. `bound_at` orders the pods of a node by `clock`, and `status` is indexed by queue position.

    All states of a trial share the clock, so a block with the same `changed_at` has the same contents in each.
    """

    open: Array
    used: Array
    free: Array
    disk_space: Array
    where: Array
    homes: Array
    bound_at: Array
    status: Array
    changed_at: Array
    clock: Array


class Buffers(NamedTuple):
    """Working memory. `insufficient[pod, r]` is the result for each unscheduled pod.

    `sums` and `limits` have a row for each rule of the current pod, and `volume` has the node and zone of its volumes.
    `lowest_load[shape, block]` is valid while `loaded_at` equals the block's `changed_at`.
    """

    sums: Array
    limits: Array
    volume: Array
    bounds: Array
    lowest_load: Array
    loaded_at: Array
    seen: Array
    freed: Array
    first_tier: Array
    victims: Array
    insufficient: Array
