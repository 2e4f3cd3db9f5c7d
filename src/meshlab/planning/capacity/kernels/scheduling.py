"""Kernels that make the same decisions as `meshlab.model.scheduling`, without explaining them.

Each function names its readable twin. Pods are numbered by workload, then by replica. `w`, `n` and `r` are the indices
of a workload, a node and a resource. Pods of a group are counted when needed, so the state is cheap to copy.
"""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from meshlab.model.scheduling.compiled import Array
from meshlab.simulate.kernels.compiling import compiled, inlined, subroutine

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
_NOT_A_CANDIDATE, _TOO_FULL = -2, -1
# numba compiles a further copy of a function for each Python integer that it is called with.
_ADD, _SUBTRACT, _LOWEST_TIER = np.int64(1), np.int64(-1), np.int64(0)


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
    zones: Array
    inverse_allocatable: Array
    unsized: Array
    any_unsized: Array
    compares_victims: bool


class PodArrays(NamedTuple):
    """The pods at one level of demand. `queue` lists them in scheduling order, and `positions` is its inverse.

    `placement_order` lists the workloads in the order in which their pods return to their stated machines. A
    DaemonSet's pods after the first `stated_counts[w]` are those for its other eligible nodes.
    """

    requests: Array
    starts: Array
    workloads: Array
    queue: Array
    positions: Array
    placement_order: Array
    stated_counts: Array


class State(NamedTuple):
    """A `Scheduler`. `bound_at` orders the pods of a node by `clock`, and `status` is indexed by queue position."""

    open: Array
    used: Array
    free: Array
    disk_space: Array
    where: Array
    homes: Array
    bound_at: Array
    status: Array
    clock: Array


class Buffers(NamedTuple):
    """Working memory. `insufficient[pod, r]` is the result for each unscheduled pod."""

    feasible: Array
    cost: Array
    sums: Array
    seen: Array
    freed: Array
    first_tier: Array
    victims: Array
    insufficient: Array


@inlined
def _update_usage(
    cluster: ClusterArrays, pods: PodArrays, state: State, pod: int, n: int, sign: np.int64
) -> None:
    w = pods.workloads[pod]
    for r in range(pods.requests.shape[1]):
        state.used[r, n] += sign * pods.requests[w, r]
        state.free[r, n] -= sign * pods.requests[w, r]
    state.disk_space[n] -= sign * cluster.local_storage[w]
    state.where[pod] = n if sign > 0 else UNBOUND


@subroutine
def _bind(cluster: ClusterArrays, pods: PodArrays, state: State, pod: int, n: int) -> None:
    _update_usage(cluster, pods, state, pod, n, _ADD)
    state.clock[0] += 1
    state.bound_at[pod] = state.clock[0]


@subroutine
def _remove(cluster: ClusterArrays, pods: PodArrays, state: State, pod: int) -> None:
    state.homes[pod] = state.where[pod]
    _update_usage(cluster, pods, state, pod, state.where[pod], _SUBTRACT)


@inlined
def _has_resources(pods: PodArrays, state: State, w: int, n: int) -> bool:
    for r in range(pods.requests.shape[1]):
        if pods.requests[w, r] and state.free[r, n] < pods.requests[w, r]:
            return False
    return True


@inlined
def _is_counted(cluster: ClusterArrays, state: State, rule: int, n: int) -> bool:
    """Return whether a spread constraint counts a node."""
    is_skipped = cluster.rules[rule, SKIPS_LOST_NODES] != 0 and not state.open[n]
    return cluster.masks[cluster.rules[rule, COUNTED_NODES], n] and not is_skipped


@subroutine
def _sum_by_domain(cluster: ClusterArrays, pods: PodArrays, state: State, sums: Array, rule: int) -> int:
    """Count the pods of a rule's group in each domain, and return the total. See `Domains.sum_by_domain`."""
    domains = cluster.rules[rule, DOMAINS]
    group = cluster.rules[rule, GROUP]
    for domain in range(cluster.domain_counts[domains] + 1):
        sums[domain] = 0
    total = 0
    for member in range(cluster.group_starts[group], cluster.group_starts[group + 1]):
        w = cluster.group_members[member]
        for pod in range(pods.starts[w], pods.starts[w + 1]):
            n = state.where[pod]
            if n == UNBOUND or not cluster.domain_ids[domains, n]:
                continue
            if cluster.rules[rule, KIND] != SPREAD or _is_counted(cluster, state, rule, n):
                sums[cluster.domain_ids[domains, n]] += 1
                total += 1
    return total


@subroutine
def _find_spread_minimum(cluster: ClusterArrays, state: State, buffers: Buffers, rule: int) -> int:
    """Return the pod count of the emptiest domain, or 0 if there are too few domains."""
    ids = cluster.domain_ids[cluster.rules[rule, DOMAINS]]
    domain_count = cluster.domain_counts[cluster.rules[rule, DOMAINS]]
    for domain in range(domain_count + 1):
        buffers.seen[domain] = False
    seen_count = 0
    minimum = len(state.where)
    for n in range(len(ids)):
        if not buffers.seen[ids[n]] and _is_counted(cluster, state, rule, n):
            buffers.seen[ids[n]] = True
            seen_count += 1
            minimum = min(minimum, buffers.sums[ids[n]])
            if seen_count == domain_count:
                break
    return minimum if seen_count and seen_count >= cluster.rules[rule, MIN_DOMAINS] else 0


@subroutine
def _filter_by_volumes(
    cluster: ClusterArrays, pods: PodArrays, state: State, feasible: Array, pod: int
) -> None:
    w = pods.workloads[pod]
    home = state.homes[pod]
    mobility = cluster.traits[w, MOBILITY]
    if home == UNBOUND and cluster.traits[w, SHARED_MOBILITY] != ANY_NODE:
        mobility = cluster.traits[w, SHARED_MOBILITY]
        for peer in range(pods.starts[w], pods.starts[w + 1]):
            home = max(home, state.where[peer])
    if home != UNBOUND and mobility != ANY_NODE:
        for n in range(len(feasible)):
            feasible[n] &= n == home if mobility == SAME_NODE else cluster.zones[n] == cluster.zones[home]


@subroutine
def _filter_by_rules(
    cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int, tier: np.int64
) -> None:
    """Apply `Scheduler.filters` except for resources. Rules that count pods below `tier` are skipped."""
    w = pods.workloads[pod]
    feasible = buffers.feasible
    sums = buffers.sums
    eligible = cluster.masks[cluster.traits[w, ELIGIBLE]]
    for n in range(len(feasible)):
        feasible[n] = state.open[n] & eligible[n]
    _filter_by_volumes(cluster, pods, state, feasible, pod)
    # The first pod of a group with affinity to itself may start anywhere.
    starts_group = cluster.traits[w, SELF_AFFINE] != 0
    for rule in range(cluster.rule_starts[w], cluster.rule_starts[w + 1]):
        if starts_group and cluster.rules[rule, KIND] == AFFINITY:
            starts_group = _sum_by_domain(cluster, pods, state, sums, rule) == 0
    for rule in range(cluster.rule_starts[w], cluster.rule_starts[w + 1]):
        kind = cluster.rules[rule, KIND]
        if kind == PREFERENCE or (
            kind != AFFINITY and cluster.lowest_tier[cluster.rules[rule, GROUP]] < tier
        ):
            continue
        _sum_by_domain(cluster, pods, state, sums, rule)
        ids = cluster.domain_ids[cluster.rules[rule, DOMAINS]]
        fewest, most = 0, 0
        if kind == SPREAD:
            most = _find_spread_minimum(cluster, state, buffers, rule) + cluster.rules[rule, SLACK]
        elif kind == AFFINITY:
            fewest, most = (0 if starts_group else 1), len(state.where)
        if kind != EXCLUSION:
            sums[0] = -1  # rejects the nodes that lack the label
        for n in range(len(feasible)):
            count = sums[ids[n]]
            feasible[n] &= (fewest <= count) & (count <= most)


@subroutine
def _filter_nodes(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int) -> None:
    """Store the result of `Scheduler.feasible` in `buffers.feasible`."""
    _filter_by_rules(cluster, pods, state, buffers, pod, _LOWEST_TIER)
    feasible = buffers.feasible
    for r in range(pods.requests.shape[1]):
        amount = pods.requests[pods.workloads[pod], r]
        free = state.free[r]
        if amount:
            for n in range(len(feasible)):
                feasible[n] &= free[n] >= amount


@subroutine
def _score_nodes(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, w: int) -> None:
    """Store the result of `Scheduler._score_nodes`. Terms are added in the same order, so that ties are the same."""
    cost = buffers.cost
    cores, memory = pods.requests[w, 0], pods.requests[w, 1]
    used_cores, used_memory = state.used[0], state.used[1]
    per_core, per_byte = cluster.inverse_allocatable[0], cluster.inverse_allocatable[1]
    for n in range(len(cost)):
        cores_share = (used_cores[n] + cores) * per_core[n]
        memory_share = (used_memory[n] + memory) * per_byte[n]
        cost[n] = cores_share if cores_share > memory_share else memory_share
    if not (cores and memory) or cluster.any_unsized[0] or cluster.any_unsized[1]:
        for n in range(len(cost)):
            cost[n] += 0.02 * state.used[3, n]
    if cluster.traits[w, AVOIDED] >= 0:
        for n in range(len(cost)):
            cost[n] += 3.0 * cluster.masks[cluster.traits[w, AVOIDED], n]
    sums = buffers.sums
    for rule in range(cluster.rule_starts[w], cluster.rule_starts[w + 1]):
        if cluster.rules[rule, KIND] == PREFERENCE and _sum_by_domain(cluster, pods, state, sums, rule):
            ids = cluster.domain_ids[cluster.rules[rule, DOMAINS]]
            weight = cluster.rule_weights[rule]
            for n in range(len(cost)):
                cost[n] += weight * sums[ids[n]]
    if cluster.local_storage[w]:
        for n in range(len(cost)):
            cost[n] += 1e3 * (state.disk_space[n] < cluster.local_storage[w])
    for r in range(pods.requests.shape[1]):
        if pods.requests[w, r] and cluster.any_unsized[r]:
            for n in range(len(cost)):
                cost[n] += 1e6 * cluster.unsized[r, n]


@subroutine
def _schedule(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int) -> bool:
    """The twin of `Scheduler.schedule`. Return whether the pod was bound."""
    _filter_nodes(cluster, pods, state, buffers, pod)
    _score_nodes(cluster, pods, state, buffers, pods.workloads[pod])
    cost, feasible = buffers.cost, buffers.feasible
    best_node = UNBOUND
    best_cost = np.inf
    for n in range(len(cost)):
        if (cost[n] < best_cost) & feasible[n]:
            best_node, best_cost = n, cost[n]
    if best_node != UNBOUND:
        _bind(cluster, pods, state, pod, best_node)
    return best_node != UNBOUND


@subroutine
def _select_victims(
    cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int, n: int
) -> int:
    """The twin of `Scheduler._select_victims`. Store the victims in `buffers.victims` and return their number."""
    victims = buffers.victims
    count = 0
    for other in range(len(state.where)):
        if state.where[other] != n or cluster.traits[pods.workloads[other], CONTROLLER] == STATIC:
            continue
        tier = cluster.traits[pods.workloads[other], TIER]
        if tier >= cluster.traits[pods.workloads[pod], TIER]:
            continue
        # Insertion sort: the highest priority first, then in the order of binding.
        position = count
        while position:
            ahead = victims[position - 1]
            tier_ahead = cluster.traits[pods.workloads[ahead], TIER]
            if tier_ahead > tier or (tier_ahead == tier and state.bound_at[ahead] < state.bound_at[other]):
                break
            victims[position] = ahead
            position -= 1
        victims[position] = other
        count += 1
    for index in range(count):
        _update_usage(cluster, pods, state, victims[index], n, _SUBTRACT)
    _filter_nodes(cluster, pods, state, buffers, pod)
    fits_after_eviction = buffers.feasible[n]
    victim_count = 0
    for index in range(count):
        other = victims[index]
        _update_usage(cluster, pods, state, other, n, _ADD)
        if fits_after_eviction:
            _filter_nodes(cluster, pods, state, buffers, pod)
            if not buffers.feasible[n]:
                _update_usage(cluster, pods, state, other, n, _SUBTRACT)
                victims[victim_count] = other
                victim_count += 1
    for index in range(victim_count):
        _update_usage(cluster, pods, state, victims[index], n, _ADD)
    return victim_count


@subroutine
def _find_preemption_tiers(
    cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int
) -> None:
    """Store, for each node, the lowest tier up to which evictions make room for the pod."""
    w = pods.workloads[pod]
    freed = buffers.freed
    _filter_by_rules(cluster, pods, state, buffers, pod, cluster.traits[w, TIER])
    for n in range(len(state.open)):
        buffers.first_tier[n] = _TOO_FULL if buffers.feasible[n] else _NOT_A_CANDIDATE
        for r in range(len(freed)):
            freed[r, n] = 0.0
    for tier in range(cluster.traits[w, TIER]):
        for other in range(len(state.where)):
            if cluster.traits[pods.workloads[other], TIER] == tier and state.where[other] != UNBOUND:
                for r in range(len(freed)):
                    freed[r, state.where[other]] += pods.requests[pods.workloads[other], r]
        for n in range(len(state.open)):
            fits = buffers.first_tier[n] == _TOO_FULL and freed[3, n] > 0
            for r in range(len(freed)):
                fits = fits and (
                    not pods.requests[w, r] or state.free[r, n] + freed[r, n] >= pods.requests[w, r]
                )
            if fits:
                buffers.first_tier[n] = tier


@subroutine
def _preempt(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers, pod: int) -> int:
    """The twin of `Scheduler.preempt`. Return the number of victims."""
    w = pods.workloads[pod]
    if not cluster.traits[w, TIER] or not cluster.traits[w, PREEMPTS]:
        return 0
    _find_preemption_tiers(cluster, pods, state, buffers, pod)
    best = (cluster.traits[w, TIER], 0, UNBOUND)
    for tier in range(cluster.traits[w, TIER]):
        for n in range(len(state.open)):
            if buffers.first_tier[n] == tier and (best[2] == UNBOUND or cluster.compares_victims):
                count = _select_victims(cluster, pods, state, buffers, pod, n)
                if count:
                    option = (cluster.traits[pods.workloads[buffers.victims[0]], TIER], count, n)
                    if option < best:
                        best = option
    if best[2] == UNBOUND:
        return 0
    count = _select_victims(cluster, pods, state, buffers, pod, best[2])
    for index in range(count):
        _remove(cluster, pods, state, buffers.victims[index])
    _bind(cluster, pods, state, pod, best[2])
    return count


@inlined
def _get_equivalence_key(cluster: ClusterArrays, pods: PodArrays, state: State, pod: int) -> tuple[int, int]:
    w = pods.workloads[pod]
    return w, UNBOUND if cluster.traits[w, MOBILITY] == ANY_NODE else state.homes[pod]


@subroutine
def _run(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers) -> int:
    """The twin of `Scheduler.run`, for the queued pods. Return how many stay unscheduled."""
    status = state.status
    while True:
        unscheduled_count = 0
        made_progress = False
        last_failed_key = (UNBOUND, UNBOUND)
        position = 0
        while position < len(status):
            if status[position] != QUEUED:
                position += 1
                continue
            pod = pods.queue[position]
            key = _get_equivalence_key(cluster, pods, state, pod)
            if key != last_failed_key and not _schedule(cluster, pods, state, buffers, pod):
                for index in range(_preempt(cluster, pods, state, buffers, pod)):
                    status[pods.positions[buffers.victims[index]]] = QUEUED
                    position = min(position, pods.positions[buffers.victims[index]])
            if state.where[pod] == UNBOUND:
                status[pods.positions[pod]] = UNSCHEDULED
                unscheduled_count += 1
                last_failed_key = key
            else:
                status[pods.positions[pod]] = SETTLED
                made_progress = unscheduled_count > 0
                last_failed_key = (UNBOUND, UNBOUND)
        if not made_progress:
            break
        for position in range(len(status)):
            if status[position] == UNSCHEDULED:
                status[position] = QUEUED
    return unscheduled_count


@subroutine
def _record_insufficient(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers) -> None:
    """Store the resources that each unscheduled pod lacks, as `Scheduler.causes` finds them."""
    for pod in range(len(state.where)):
        if state.status[pods.positions[pod]] == UNSCHEDULED:
            _filter_by_rules(cluster, pods, state, buffers, pod, _LOWEST_TIER)
            for r in range(pods.requests.shape[1]):
                amount = pods.requests[pods.workloads[pod], r]
                is_lacking = False
                for n in range(len(state.open)):
                    is_lacking |= buffers.feasible[n] & (state.free[r, n] < amount)
                buffers.insufficient[pod, r] = is_lacking and amount > 0


@subroutine
def _bind_stated_pods(cluster: ClusterArrays, pods: PodArrays, state: State, buffers: Buffers) -> None:
    """Bind the pods that fit on their homes and queue the others, as `place_compiled` does when it reschedules."""
    for w in pods.placement_order:
        for pod in range(pods.starts[w], pods.starts[w + 1]):
            n = state.homes[pod]
            if pod - pods.starts[w] >= pods.stated_counts[w]:
                _filter_nodes(cluster, pods, state, buffers, pod)
                stays = buffers.feasible[n]
            else:
                stays = n != UNBOUND and (not state.open[n] or _has_resources(pods, state, w, n))
            if stays:
                _bind(cluster, pods, state, pod, n)
            else:
                state.status[pods.positions[pod]] = QUEUED


@inlined
def _copy(source: Array, target: Array) -> None:
    for index in range(len(source)):
        target[index] = source[index]


@subroutine
def _has_open_node(cluster: ClusterArrays, state: State, zone: int) -> bool:
    count = 0
    for n in range(len(state.open)):
        count += state.open[n] & (cluster.zones[n] == zone)
    return count > 0


@subroutine
def _lose_nodes(cluster: ClusterArrays, pods: PodArrays, start: State, state: State, nodes: Array) -> None:
    """Copy `start` to `state`, and queue the pods of some nodes that `Placement.after_loss` would reschedule."""
    _copy(start.open, state.open)
    _copy(start.disk_space, state.disk_space)
    _copy(start.where, state.where)
    _copy(start.bound_at, state.bound_at)
    _copy(start.clock, state.clock)
    for r in range(len(start.used)):
        _copy(start.used[r], state.used[r])
        _copy(start.free[r], state.free[r])
    for position in range(len(state.status)):
        state.status[position] = SETTLED
    for n in nodes:
        state.open[n] = False
    for pod in range(len(state.where)):
        n = state.where[pod]
        if n == UNBOUND or state.open[n]:
            continue
        _remove(cluster, pods, state, pod)
        w = pods.workloads[pod]
        mobility = cluster.traits[w, MOBILITY]
        is_stranded = mobility == SAME_ZONE and not _has_open_node(cluster, state, cluster.zones[n])
        if mobility != SAME_NODE and cluster.traits[w, EVICTABLE] and not is_stranded:
            state.status[pods.positions[pod]] = QUEUED


@compiled
def find_step_with_unscheduled_pods(
    cluster: ClusterArrays,
    pods: PodArrays,
    start: State,
    state: State,
    buffers: Buffers,
    loss_starts: Array,
    loss_nodes: Array,
    steps: Array,
) -> int:
    """Return the position of the first of `steps` that leaves a pod unscheduled, or their number if none does.

    A step is the index of a loss, which is applied to `start`, or `INITIAL_PLACEMENT` for an empty `state`. `state` is
    left as it is after the last step that was tried. There is only one entry point, because each compiles all callees.
    """
    for position in range(len(steps)):
        step = steps[position]
        if step == INITIAL_PLACEMENT:
            _bind_stated_pods(cluster, pods, state, buffers)
        else:
            _lose_nodes(cluster, pods, start, state, loss_nodes[loss_starts[step] : loss_starts[step + 1]])
        if _run(cluster, pods, state, buffers):
            _record_insufficient(cluster, pods, state, buffers)
            return position
    return len(steps)
