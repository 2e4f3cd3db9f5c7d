"""The scheduling cycle: filter, score, bind and preempt, on a state that is cheap to copy.

The filters are those of kube-scheduler's default profile. Scoring approximates it and breaks ties by node order.

Nodes, workloads and resources are indices into a `CompiledCluster`, which holds one `PodTemplate` per workload.
A mask is a boolean array by node. A tier is the rank of a pod's priority, 0 being the lowest. A group is a set of
workloads whose pods are counted together for affinity and spread rules. A pod's home is its previous node, and its
mobility is how far its volumes let it move from there: to ``any`` node, within the ``zone``, or ``none``.
"""

import copy
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import chain
from typing import NamedTuple

import numpy as np

from meshlab.model.scheduling.compiled import UNBOUND, Array, CompiledCluster, SpreadConstraint

Pod = tuple[int, int]
"""Workload index and replica number."""
MAX_NODES_FOR_VICTIM_COMPARISON = 20
"""In larger clusters, preemption takes the first node with victims of the lowest priority."""
_COPIED_FIELDS = ("open", "used", "free", "running", "homes", "_tiers", "_disk_space")
_CPU, _MEMORY, _POD_COUNT = 0, 1, 3
"""Indices into `CompiledCluster.resources`."""

# Additions to a node's cost, which is otherwise the share of its CPU or memory that is requested.
_COST_PER_POD = 0.02
_AVOIDED_NODE_COST = 3.0
_FULL_DISK_COST = 1e3
_UNKNOWN_SIZE_COST = 1e6


class _Preemption(NamedTuple):
    """One way to free capacity for a pod. The fields are ordered so that the least disruptive one sorts first."""

    highest_victim_tier: int
    victim_count: int
    node: int
    victims: list[Pod]


class Scheduler:
    """The node assignment of every pod. Methods change the state in place; use `copy` to try an alternative.

    `where[workload_index][replica]` is a node index or `UNBOUND`. `homes` holds the previous node of each
    unbound pod, which is where its volumes are. `open` marks the nodes that accept pods; the others still count
    for topology spread, as NotReady nodes do. `used` and `free` hold amounts by resource and node, and
    `running` the number of bound pods by workload.
    """

    def __init__(self, cluster: CompiledCluster) -> None:
        self.cluster = cluster
        self.open = np.ones(len(cluster.names), bool)
        self.used = cluster.system.copy()
        self.free = cluster.allocatable - self.used
        self._disk_space = cluster.disk_space.copy()
        self.where: list[list[int]] = [[] for _ in cluster.templates]
        self.pods: list[tuple[Pod, ...]] = [()] * len(cluster.names)
        self.running = [0] * len(cluster.templates)
        self.homes: dict[Pod, int] = {}
        # Usage by [tier, resource, node]. The highest tier is omitted because it cannot be preempted.
        self._tiers = np.zeros((max(0, len(cluster.priorities) - 1), *self.used.shape))
        # By group, the node of each bound pod. NumPy reads such an array without converting its items.
        self._group_nodes = [array("q")] * len(cluster.lowest_tier)
        self._unshared_workloads: set[int] = set()
        self._changed_nodes: set[int] = set()

    def copy(self) -> Scheduler:
        """Return an independent state. Per-workload data is shared until one side changes it."""
        other = copy.copy(self)
        for name in (*_COPIED_FIELDS, "where", "pods", "_group_nodes"):
            setattr(other, name, getattr(self, name).copy())
        self._unshared_workloads, other._unshared_workloads = set(), set()
        other._changed_nodes = set()
        return other

    def revert_to(self, original: Scheduler) -> None:
        """Undo all changes to a copy of `original`. In a large cluster, that is quicker than making another copy.

        This state must not have been copied itself.
        """
        for name in _COPIED_FIELDS:
            setattr(self, name, getattr(original, name).copy())
        for workload_index in self._unshared_workloads:
            self.where[workload_index] = original.where[workload_index]
            for group in self.cluster.templates[workload_index].groups:
                self._group_nodes[group] = original._group_nodes[group]
        for node in self._changed_nodes:
            self.pods[node] = original.pods[node]
        self._unshared_workloads, self._changed_nodes = set(), set()

    def add(self, workload_index: int, home: int = UNBOUND) -> Pod:
        """Create an unbound pod of a workload."""
        self._unshare(workload_index)
        pod = (workload_index, len(self.where[workload_index]))
        self.where[workload_index].append(UNBOUND)
        self.homes[pod] = home
        return pod

    def add_at_homes(self, homes_by_workload: Mapping[int, Sequence[int]], must_fit: bool) -> None:
        """Create pods in the given order, and bind each to its home if it has one.

        With `must_fit`, a pod stays unbound if its home is open and lacks the resources. The result is that of `add`
        and `bind` for each pod, but the requests are summed in arrays, which is several times quicker.
        """
        pod_counts = [len(homes) for homes in homes_by_workload.values()]
        workloads = np.repeat(np.fromiter(homes_by_workload, np.intp), pod_counts)
        nodes = np.fromiter(chain.from_iterable(homes_by_workload.values()), np.intp)
        if must_fit:
            nodes[self._list_overflowing_pods(workloads, nodes)] = UNBOUND
        self.used += self._sum_requests(workloads, nodes)
        self.free = self.cluster.allocatable - self.used
        for tier, usage in enumerate(self._tiers):
            is_in_tier = self.cluster.tiers[workloads] == tier
            usage += self._sum_requests(workloads[is_in_tier], nodes[is_in_tier])

        pods = [list(pods_on_node) for pods_on_node in self.pods]
        remaining_nodes = iter(nodes.tolist())
        for workload_index, homes in homes_by_workload.items():
            self._unshare(workload_index)
            where = self.where[workload_index]
            bound_nodes = []
            for home, node in zip(homes, remaining_nodes, strict=False):
                pod = (workload_index, len(where))
                where.append(node)
                if node == UNBOUND:
                    self.homes[pod] = home
                else:
                    pods[node].append(pod)
                    bound_nodes.append(node)
            self._update_counts(workload_index, bound_nodes, 1)
        self.pods = [tuple(pods_on_node) for pods_on_node in pods]

    def _sum_requests(self, workloads: Array, nodes: Array) -> Array:
        """Return the requests by resource and node, given the workload and the node of some pods."""
        is_bound = nodes != UNBOUND
        requests = self.cluster.requests[workloads[is_bound]]
        return np.array([np.bincount(nodes[is_bound], amounts, len(self.open)) for amounts in requests.T])

    def _list_overflowing_pods(self, workloads: Array, nodes: Array) -> list[int]:
        """Return the positions of the pods that do not fit on their open node, if they are added in order."""
        is_overfull = self.open & (self._sum_requests(workloads, nodes) > self.free).any(axis=0)
        [positions] = np.isin(nodes, np.flatnonzero(is_overfull)).nonzero()
        free = self.free.T.tolist()
        pods = zip(positions.tolist(), workloads[positions].tolist(), nodes[positions].tolist(), strict=True)
        return [position for position, w, node in pods if not _reserve(self.cluster.amounts[w], free[node])]

    def bind(self, pod: Pod, node: int) -> None:
        """Put an unbound pod on a node, whether or not it fits."""
        workload_index, replica = pod
        self._update_usage(workload_index, node, 1)
        self.where[workload_index][replica] = node
        self.pods[node] += (pod,)
        del self.homes[pod]

    def remove(self, pod: Pod) -> None:
        """Take a bound pod off its node."""
        workload_index, replica = pod
        node = self.homes[pod] = self.where[workload_index][replica]
        self._update_usage(workload_index, node, -1)
        self.where[workload_index][replica] = UNBOUND
        position = self.pods[node].index(pod)
        self.pods[node] = self.pods[node][:position] + self.pods[node][position + 1 :]

    def remove_all(self, node: int) -> tuple[Pod, ...]:
        """Take all pods off a node, and return them."""
        pods, self.pods[node] = self.pods[node], ()
        for pod in pods:
            workload_index, replica = pod
            self._update_counts(workload_index, (node,), -1)
            self.where[workload_index][replica] = UNBOUND
            self.homes[pod] = node
        self._tiers[:, :, node] = 0
        self.used[:, node] = self.cluster.system[:, node]
        self.free[:, node] = self.cluster.allocatable[:, node] - self.used[:, node]
        return pods

    def _unshare(self, workload_index: int) -> None:
        """Copy a workload's data before its first change, so that copies of this scheduler are unaffected."""
        if workload_index not in self._unshared_workloads:
            self._unshared_workloads.add(workload_index)
            self.where[workload_index] = self.where[workload_index].copy()
            for group in self.cluster.templates[workload_index].groups:
                self._group_nodes[group] = self._group_nodes[group][:]

    def _update_usage(self, workload_index: int, node: int, sign: int) -> None:
        self._update_counts(workload_index, (node,), sign)
        # One element changes much faster through a memoryview than through its array.
        used, free = self.used.data, self.free.data
        amounts = self.cluster.amounts[workload_index]
        for resource_index, amount in amounts:
            used[resource_index, node] += sign * amount
            free[resource_index, node] -= sign * amount
        tier = self.cluster.templates[workload_index].tier
        if tier < len(self._tiers):
            tiers = self._tiers.data
            for resource_index, amount in amounts:
                tiers[tier, resource_index, node] += sign * amount

    def _update_counts(self, workload_index: int, nodes: Sequence[int], sign: int) -> None:
        """Add or subtract a pod on each of the nodes, in everything except the sums of requests."""
        self._unshare(workload_index)
        self._changed_nodes.update(nodes)
        self.running[workload_index] += sign * len(nodes)
        template = self.cluster.templates[workload_index]
        for group in template.groups:
            if sign > 0:
                self._group_nodes[group].extend(nodes)
            else:
                for node in nodes:
                    self._group_nodes[group].remove(node)
        if template.local_storage:
            for node in nodes:
                self._disk_space[node] -= sign * template.local_storage

    def has_resources_for(self, workload_index: int, node: int) -> bool:
        """Return whether a node has the resources for one more pod of a workload."""
        for resource_index, amount in self.cluster.amounts[workload_index]:
            if self.free.item(resource_index, node) < amount:
                return False
        return True

    def filters(self, pod: Pod) -> Iterator[tuple[str, Array]]:
        """Yield each filter's cause id and the nodes that pass it, resources last."""
        workload_index, _ = pod
        template = self.cluster.templates[workload_index]
        yield "node-down", self.open
        yield "taint", template.tolerated_nodes
        yield "node-selector", template.selected_nodes
        yield from self._iter_rule_filters(pod)
        for resource_index, amount in self.cluster.amounts[workload_index]:
            yield (
                f"insufficient-{self.cluster.resources[resource_index]}",
                self.free[resource_index] >= amount,
            )

    def _iter_rule_filters(self, pod: Pod, preempting: bool = False) -> Iterator[tuple[str, Array]]:
        """Yield the filters for volumes and other pods. `preempting` omits those that evictions could satisfy."""
        cluster = self.cluster
        workload_index, _ = pod
        template = cluster.templates[workload_index]
        home = self.homes.get(pod, UNBOUND)
        mobility = template.mobility
        if home == UNBOUND and template.shared_mobility != "any":
            # The pods share a volume, so any bound one shows where it is. `UNBOUND` is below every node index.
            home = max(self.where[workload_index])
            mobility = template.shared_mobility
        if home != UNBOUND and mobility == "none":
            yield "pinned", np.arange(len(cluster.names)) == home
        elif home != UNBOUND and mobility == "zone":
            yield "volume-zone", cluster.zones == cluster.zones[home]
        # A preempting pod can evict those of a lower tier, so it ignores the groups that have any.
        tier = template.tier if preempting else 0
        for (cause, group, _), domains in template.exclusions.items():
            if cluster.lowest_tier[group] >= tier:
                yield cause, domains.by_node(domains.count_pods(self._group_nodes[group]) == 0)
        for spread in template.spread:
            if cluster.lowest_tier[spread.group] >= tier:
                yield "topology-spread", self._find_nodes_within_skew(spread)
        if template.affinity:
            affinity_masks = [
                domains.by_node(domains.count_pods(self._group_nodes[group]) > 0)
                for group, domains in template.affinity
            ]
            # The first pod of a group with affinity to itself may start anywhere.
            first_group, _ = template.affinity[0]
            if not np.any(affinity_masks) and first_group in template.groups:
                affinity_masks = [domains.labelled for _, domains in template.affinity]
            yield "affinity", np.all(affinity_masks, axis=0)

    def _find_nodes_within_skew(self, spread: SpreadConstraint) -> Array:
        """Return the mask of nodes on which one more pod satisfies a topology spread constraint."""
        counted_nodes, counted_domains = spread.counted_nodes, spread.counted_domains
        if spread.skips_lost_nodes:
            counted_nodes = counted_nodes & self.open
            counted_domains = spread.domains.list_with(counted_nodes)
        pod_nodes = np.asarray(self._group_nodes[spread.group])
        totals = spread.domains.count_pods(pod_nodes[counted_nodes[pod_nodes]])
        counted_totals = totals[counted_domains]
        has_enough_domains = len(counted_domains) >= max(1, spread.min_domains)
        minimum = counted_totals.item(counted_totals.argmin()) if has_enough_domains else 0
        is_within_skew = totals <= minimum + spread.slack
        is_within_skew[0] = False  # These nodes lack the label.
        return spread.domains.by_node(is_within_skew)

    def _find_allowed_nodes(self, pod: Pod, preempting: bool = False) -> Array:
        """Return the mask of nodes that pass every filter except those for resources."""
        workload_index, _ = pod
        template = self.cluster.templates[workload_index]
        mask: Array = self.open & template.eligible_nodes
        for _, passed in self._iter_rule_filters(pod, preempting):
            mask &= passed
        return mask

    def feasible(self, pod: Pod) -> Array:
        """Return the mask of nodes that an unbound pod can be scheduled on."""
        workload_index, _ = pod
        return self._keep_nodes_with_resources(workload_index, self._find_allowed_nodes(pod))

    def _keep_nodes_with_resources(self, workload_index: int, mask: Array) -> Array:
        for resource_index, amount in self.cluster.amounts[workload_index]:
            mask = mask & (self.free[resource_index] >= amount)
        return mask

    def list_insufficient(self, pod: Pod) -> tuple[str, ...]:
        """Return the resources that otherwise suitable nodes lack for an unbound pod."""
        [nodes] = self._find_allowed_nodes(pod).nonzero()
        if not len(nodes):
            return ()
        least_free = self.free[:, nodes].min(axis=1)
        workload_index, _ = pod
        amounts = self.cluster.amounts[workload_index]
        return tuple(self.cluster.resources[r] for r, amount in amounts if least_free[r] < amount)

    def bindable(self, pod: Pod) -> Array:
        """Return the feasible nodes and the lost nodes that kube-scheduler could bind the pod to all the same."""
        workload_index, _ = pod
        ignored = "node-down" if self.cluster.workloads[workload_index].tolerates_lost_node else None
        return np.asarray(np.all([passed for cause, passed in self.filters(pod) if cause != ignored], axis=0))

    def causes(self, pod: Pod) -> dict[str, int]:
        """Count the nodes that each filter is the first to reject. A node can lack several resources."""
        remaining = np.ones_like(self.open)
        rejections = dict[str, int]()
        for cause, passed in self.filters(pod):
            if rejected := int(np.count_nonzero(remaining & ~passed)):
                rejections[cause] = rejections.get(cause, 0) + rejected
            if not cause.startswith("insufficient-"):
                remaining &= passed
        return rejections

    def schedule(self, pod: Pod) -> int:
        """Bind a pod to its best feasible node and return that node, or `UNBOUND`."""
        allowed = self._find_allowed_nodes(pod)
        [nodes] = allowed.nonzero()
        if not len(nodes):
            return UNBOUND
        workload_index, _ = pod
        cost = self._score_nodes(workload_index)
        node: int = nodes.item(cost[nodes].argmin())
        # The best node is among the emptiest, so the resources of the others seldom matter.
        if not self.has_resources_for(workload_index, node):
            [nodes] = self._keep_nodes_with_resources(workload_index, allowed).nonzero()
            if not len(nodes):
                return UNBOUND
            node = nodes.item(cost[nodes].argmin())
        self.bind(pod, node)
        return node

    def _score_nodes(self, workload_index: int) -> Array:
        """Return each node's cost for a pod; lower is better."""
        cluster = self.cluster
        template = cluster.templates[workload_index]
        cores = cluster.requests.item(workload_index, _CPU)
        memory = cluster.requests.item(workload_index, _MEMORY)
        # LeastAllocated and BalancedAllocation add up to the larger of the CPU and memory shares.
        cost: Array = np.maximum(
            (self.used[_CPU] + cores) * cluster.inverse_allocatable[_CPU],
            (self.used[_MEMORY] + memory) * cluster.inverse_allocatable[_MEMORY],
        )
        if not (cores and memory) or cluster.any_unsized[_CPU] or cluster.any_unsized[_MEMORY]:
            # Without requests or node sizes the shares cannot rank nodes, so prefer those with fewer pods.
            cost += _COST_PER_POD * self.used[_POD_COUNT]
        if template.avoided_nodes is not None:
            cost += _AVOIDED_NODE_COST * template.avoided_nodes
        for group, domains, weight in template.preferences:
            cost += domains.by_node(weight * domains.count_pods(self._group_nodes[group]))
        # Only some provisioners report their capacity to the scheduler, so disk space is a preference.
        if template.local_storage:
            cost[self._disk_space < template.local_storage] += _FULL_DISK_COST
        # A pod on a node of unknown size makes the verdict unknown, so use such nodes last.
        for resource_index, _ in cluster.amounts[workload_index]:
            if cluster.any_unsized[resource_index]:
                cost += _UNKNOWN_SIZE_COST * cluster.unsized[resource_index]
        return cost

    def preempt(self, pod: Pod) -> list[Pod]:
        """Bind a pod that fits nowhere by evicting pods of lower priority. Return them; none if that cannot help."""
        templates = self.cluster.templates
        workload_index, _ = pod
        template = templates[workload_index]
        if not template.tier or not template.workload.preempts:
            return []
        mask = self._find_allowed_nodes(pod, preempting=True)
        # Both are for evicting the pods of each lower tier together with all below it.
        freed_by_tier = self._tiers[: template.tier].cumsum(axis=0)
        fits_by_tier = freed_by_tier[:, _POD_COUNT] > 0
        for resource_index, amount in self.cluster.amounts[workload_index]:
            fits_by_tier &= self.free[resource_index] + freed_by_tier[:, resource_index] >= amount
        nodes = np.flatnonzero(mask & fits_by_tier[-1])
        lowest_sufficient_tiers = fits_by_tier[:, nodes].argmax(axis=0)
        options = []
        for node in nodes[lowest_sufficient_tiers.argsort(kind="stable")].tolist():
            if victims := self._select_victims(pod, node):
                highest_workload, _ = victims[0]
                options.append(_Preemption(templates[highest_workload].tier, len(victims), node, victims))
                if len(self.open) > MAX_NODES_FOR_VICTIM_COMPARISON:
                    break
        if not options:
            return []
        best = min(options)
        for victim in best.victims:
            self.remove(victim)
        self.bind(pod, best.node)
        return best.victims

    def _select_victims(self, pod: Pod, node: int) -> list[Pod]:
        """Remove all pods of lower priority, then reprieve as many as possible, highest priority first."""
        templates = self.cluster.templates
        workload_index, _ = pod
        tier = templates[workload_index].tier
        candidates = [
            (other, replica)
            for other, replica in self.pods[node]
            if templates[other].tier < tier and templates[other].workload.controller != "static"
        ]
        candidates.sort(key=lambda candidate: -templates[candidate[0]].tier)
        for other, _ in candidates:
            self._update_usage(other, node, -1)
        fits_after_eviction = self.feasible(pod)[node]
        victims = []
        for other, replica in candidates:
            self._update_usage(other, node, 1)
            if not fits_after_eviction:
                continue
            still_fits = self.has_resources_for(workload_index, node) and self.feasible(pod)[node]
            if not still_fits:
                self._update_usage(other, node, -1)
                victims.append((other, replica))
        # Restore the state: the caller may choose another node.
        for other, _ in victims:
            self._update_usage(other, node, 1)
        return victims

    def run(self, pods: Iterable[Pod]) -> dict[Pod, int]:
        """Schedule unbound pods until no more fit. Return the previous node of each, and of each preempted pod."""
        ranks = self.cluster.queue_ranks
        previous_nodes = {pod: self.homes[pod] for pod in pods}
        pending_pods = list(previous_nodes)
        # A pod is not tried if an equivalent one has failed and `_describe_peers` has not changed since.
        failures: dict[tuple[int, int], list[int]] = {}
        made_progress = True
        while pending_pods and made_progress:
            queue = [(ranks[pod[0]], pod) for pod in pending_pods]
            heapify(queue)
            pending_pods = []
            made_progress = False
            while queue:
                _, pod = heappop(queue)
                workload_index, _ = pod
                key = self.get_equivalence_key(pod)
                fails_again = key in failures and failures[key] == self._describe_peers(workload_index)
                if not fails_again and self.schedule(pod) == UNBOUND:
                    for victim in self.preempt(pod):
                        previous_nodes.setdefault(victim, self.homes[victim])
                        heappush(queue, (ranks[victim[0]], victim))
                        failures.clear()
                    if pod in self.homes:  # It is still unbound.
                        failures[key] = self._describe_peers(workload_index)
                if pod in self.homes:
                    pending_pods.append(pod)
                else:
                    # Another round can only help the pods that failed before this one was bound.
                    made_progress = bool(pending_pods)
        return previous_nodes

    def _describe_peers(self, workload_index: int) -> list[int]:
        """Return a value that changes when a pod is bound that may allow a workload more nodes.

        Those are its own pods, which may share a volume, and those that its spread and affinity rules count.
        """
        template = self.cluster.templates[workload_index]
        groups = [spread.group for spread in template.spread] + [group for group, _ in template.affinity]
        return [self.running[workload_index], *(len(self._group_nodes[group]) for group in groups)]

    def get_equivalence_key(self, pod: Pod) -> tuple[int, int]:
        """Return a key shared by unbound pods that pass the same filters."""
        workload_index, _ = pod
        can_move_anywhere = self.cluster.templates[workload_index].mobility == "any"
        return workload_index, UNBOUND if can_move_anywhere else self.homes[pod]


def _reserve(amounts: Sequence[tuple[int, float]], free: list[float]) -> bool:
    """Subtract a pod's requests from the free amounts of a node, if they fit. Return whether they do."""
    for resource_index, amount in amounts:
        if free[resource_index] < amount:
            return False
    for resource_index, amount in amounts:
        free[resource_index] -= amount
    return True
