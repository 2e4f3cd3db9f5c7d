"""Convert a cluster to the arrays of the scheduling kernels, and read their results."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress

import numpy as np

from meshlab.model.scheduling.compiled import (
    DEFAULT_SPREAD_WEIGHT,
    Array,
    CompiledCluster,
    Domains,
    PodTemplate,
)
from meshlab.model.scheduling.placement import UnscheduledPod
from meshlab.model.scheduling.scheduler import MAX_NODES_FOR_VICTIM_COMPARISON, UNBOUND
from meshlab.planning.capacity.kernels import scheduling as kernels
from meshlab.planning.capacity.trials import BEFORE_ANY_LOSS, LossOutcome, WorkloadSizes

_MOBILITY = {"any": kernels.ANY_NODE, "zone": kernels.SAME_ZONE, "none": kernels.SAME_NODE}
_CONTROLLERS = {"daemonset": kernels.DAEMONSET, "static": kernels.STATIC}


class KernelTrials:
    """The compiled twin of `PlainTrials`. `losses` holds the node indices of each failure domain."""

    def __init__(
        self, cluster: CompiledCluster, not_ready: Sequence[int], losses: Sequence[Sequence[int]]
    ) -> None:
        self._cluster = cluster
        self._arrays = _build_cluster_arrays(cluster)
        self._open = np.ones(len(cluster.names), bool)
        self._open[list(not_ready)] = False
        # The NotReady nodes are one more loss, at the end.
        self._loss_starts, self._loss_nodes = _concatenate([*losses, not_ready])
        templates = cluster.templates
        self._requests = np.array([t.request for t in templates]).reshape(
            len(templates), len(cluster.resources)
        )
        homes = [[cluster.node_index.get(name, UNBOUND) for name in t.workload.bound] for t in templates]
        self._stated_counts = np.array([len(nodes) for nodes in homes], np.int64)
        for template, nodes in zip(templates, homes, strict=True):
            if template.workload.controller == "daemonset":
                eligible_nodes = np.flatnonzero(
                    template.selected_nodes & template.tolerated_nodes & self._open
                )
                nodes += sorted(set(eligible_nodes.tolist()) - set(nodes))
        self._home_starts, self._homes = _concatenate(homes)
        self._eligible_counts = np.array([template.eligible_node_count for template in templates], np.int64)

    def iter_outcomes(self, sizes: WorkloadSizes, losses: Sequence[int]) -> Iterator[LossOutcome]:
        """Yield the state before any loss and after each of `losses`, if it leaves pods unscheduled."""
        pods, homes = self._build_pods(sizes)
        start = self._build_state(homes)
        state = self._build_state(homes)
        buffers = self._build_buffers(len(homes))

        def try_steps(steps: Array) -> int:
            return kernels.find_step_with_unscheduled_pods(
                self._arrays, pods, start, state, buffers, self._loss_starts, self._loss_nodes, steps
            )

        unscheduled = []
        not_ready_steps = [] if self._open.all() else [len(self._loss_starts) - 2]
        for step in (kernels.INITIAL_PLACEMENT, *not_ready_steps):
            try_steps(np.array([step], np.int64))
            unscheduled += self._list_unscheduled(pods, state, buffers)
            start, state = state, start
        if unscheduled:
            yield _build_outcome(BEFORE_ANY_LOSS, unscheduled, pods, start)
        remaining = np.array(losses, np.int64)
        while (position := try_steps(remaining)) < len(remaining):
            yield _build_outcome(
                int(remaining[position]), self._list_unscheduled(pods, state, buffers), pods, state
            )
            remaining = remaining[position + 1 :]

    def _build_pods(self, sizes: WorkloadSizes) -> tuple[kernels.PodArrays, Array]:
        """Return the pods and the stated node of each."""
        requests = self._requests.copy()
        requests[:, 0] = np.ceil(np.round(sizes.cores * 1000, 6))
        requests[:, 1] = np.ceil(sizes.memory)
        traits = self._arrays.traits
        # As `Scheduler.get_queue_key`; the last key is the most significant.
        keys = (
            -requests[:, 0],
            -requests[:, 1],
            self._eligible_counts,
            -traits[:, kernels.TIER],
            traits[:, kernels.CONTROLLER] != kernels.DAEMONSET,
        )
        ranks = np.argsort(np.lexsort(keys))
        order = np.lexsort((*keys, traits[:, kernels.MOBILITY] != kernels.SAME_NODE))
        homes = np.insert(self._homes, np.repeat(self._home_starts[1:], sizes.added_replicas), UNBOUND)
        counts = np.diff(self._home_starts) + sizes.added_replicas
        workloads = np.repeat(np.arange(len(counts)), counts)
        queue = np.argsort(ranks[workloads], kind="stable")
        positions = np.empty_like(queue)
        positions[queue] = np.arange(len(queue))
        starts = np.append(0, counts.cumsum())
        stated_counts = self._stated_counts + sizes.added_replicas
        return kernels.PodArrays(requests, starts, workloads, queue, positions, order, stated_counts), homes

    def _build_state(self, homes: Array) -> kernels.State:
        cluster = self._cluster
        return kernels.State(
            self._open.copy(),
            cluster.system.copy(),
            cluster.allocatable - cluster.system,
            cluster.disk_space.astype(float),
            np.full(len(homes), UNBOUND, np.int64),
            homes.copy(),
            np.zeros(len(homes), np.int64),
            np.full(len(homes), kernels.SETTLED, np.int8),
            np.zeros(1, np.int64),
        )

    def _build_buffers(self, pod_count: int) -> kernels.Buffers:
        resource_count, node_count = self._cluster.allocatable.shape
        return kernels.Buffers(
            np.zeros(node_count, bool),
            np.zeros(node_count),
            np.zeros(node_count + 1, np.int32),
            np.zeros(node_count + 1, bool),
            np.zeros((resource_count, node_count)),
            np.zeros(node_count, np.int64),
            np.zeros(pod_count, np.int64),
            np.zeros((pod_count, resource_count), bool),
        )

    def _list_unscheduled(
        self, pods: kernels.PodArrays, state: kernels.State, buffers: kernels.Buffers
    ) -> list[UnscheduledPod]:
        indices = np.sort(pods.queue[state.status == kernels.UNSCHEDULED])
        columns = (pods.workloads[indices], state.homes[indices], buffers.insufficient[indices])
        return [
            UnscheduledPod(w, home, tuple(compress(self._cluster.resources, is_lacking)))
            for w, home, is_lacking in zip(*(column.tolist() for column in columns), strict=True)
        ]


def _build_outcome(
    loss: int, unscheduled: list[UnscheduledPod], pods: kernels.PodArrays, state: kernels.State
) -> LossOutcome:
    running = {
        w: int(np.count_nonzero(state.where[pods.starts[w] : pods.starts[w + 1]] != UNBOUND))
        for w in {pod.workload for pod in unscheduled}
    }
    return LossOutcome(loss, unscheduled, running)


def _concatenate(lists: Sequence[Sequence[int]]) -> tuple[Array, Array]:
    """Return the start of each list, followed by the total length, and all items."""
    starts = np.cumsum([0, *map(len, lists)], dtype=np.int64)
    return starts, np.fromiter(chain.from_iterable(lists), np.int64)


class _RowIndex:
    """Numbers the distinct rows of a matrix with one column per node."""

    def __init__(self) -> None:
        self._rows: dict[bytes, tuple[int, Array]] = {}

    def add(self, row: Array) -> int:
        return self._rows.setdefault(row.tobytes(), (len(self._rows), row))[0]

    def to_matrix(self, node_count: int, dtype: type) -> Array:
        return np.array([row for _, row in self._rows.values()], dtype).reshape(len(self._rows), node_count)


def _build_cluster_arrays(cluster: CompiledCluster) -> kernels.ClusterArrays:
    masks = _RowIndex()
    domain_rows = _RowIndex()
    rules: list[list[tuple[int, ...]]] = []
    weights: list[float] = []
    members: list[list[int]] = [[] for _ in cluster.lowest_tier]
    domain_indices: dict[int, int] = {}

    def index_domains(domains: Domains) -> int:
        if id(domains) not in domain_indices:  # the cluster keeps one object per topology key
            domain_indices[id(domains)] = domain_rows.add(domains.ids)
        return domain_indices[id(domains)]

    def build_rules(kind: int, pairs: Iterable[tuple[int, Domains]]) -> list[tuple[int, ...]]:
        return [(kind, group, index_domains(domains), 0, 0, 0, 0) for group, domains in pairs]

    for w, template in enumerate(cluster.templates):
        for group in template.groups:
            members[group].append(w)
        exclusions = ((group, domains) for (_, group, _), domains in template.exclusions.items())
        filters = [
            *build_rules(kernels.EXCLUSION, exclusions),
            *build_rules(kernels.AFFINITY, template.affinity),
        ]
        for spread in template.spread:
            indices = (spread.group, index_domains(spread.domains), masks.add(spread.counted_nodes))
            filters.append(
                (kernels.SPREAD, *indices, spread.slack, spread.min_domains, spread.skips_lost_nodes)
            )
        preferences = list(template.preferences)
        if template.workload.replicas <= 1:  # it has no default spread, but may gain replicas
            default_spread = cluster.list_default_spread(template.workload)
            preferences += [(len(members), domains, DEFAULT_SPREAD_WEIGHT) for domains in default_spread]
            members.append([w])
        rules.append([*filters, *build_rules(kernels.PREFERENCE, (entry[:2] for entry in preferences))])
        weights += [0.0] * len(filters) + [weight for _, _, weight in preferences]
    traits = [_list_traits(template, masks) for template in cluster.templates]
    domain_ids = domain_rows.to_matrix(len(cluster.names), np.uint32)
    group_starts, group_members = _concatenate(members)
    return kernels.ClusterArrays(
        traits=np.array(traits, np.int64).reshape(-1, kernels.SELF_AFFINE + 1),
        local_storage=np.array([template.local_storage for template in cluster.templates], float),
        rule_starts=np.cumsum([0, *map(len, rules)], dtype=np.int64),
        rules=np.array(list(chain.from_iterable(rules)), np.int64).reshape(-1, kernels.SKIPS_LOST_NODES + 1),
        rule_weights=np.array(weights, float),
        group_starts=group_starts,
        group_members=group_members,
        lowest_tier=np.array(cluster.lowest_tier, np.int64),
        masks=masks.to_matrix(len(cluster.names), bool),
        domain_ids=domain_ids,
        domain_counts=domain_ids.max(axis=1, initial=0).astype(np.int64),
        zones=cluster.zones.astype(np.int64),
        inverse_allocatable=cluster.inverse_allocatable,
        unsized=cluster.unsized,
        any_unsized=np.array(cluster.any_unsized, bool),
        compares_victims=len(cluster.names) <= MAX_NODES_FOR_VICTIM_COMPARISON,
    )


def _list_traits(template: PodTemplate, masks: _RowIndex) -> tuple[int, ...]:
    """Return a row of `ClusterArrays.traits`."""
    return (
        masks.add(template.selected_nodes & template.tolerated_nodes),
        -1 if template.avoided_nodes is None else masks.add(template.avoided_nodes),
        template.tier,
        template.workload.preempts,
        _MOBILITY[template.mobility],
        _MOBILITY[template.shared_mobility],
        _CONTROLLERS.get(template.workload.controller, kernels.OTHER_CONTROLLER),
        template.workload.evictable,
        bool(template.affinity) and template.affinity[0][0] in template.groups,
    )
