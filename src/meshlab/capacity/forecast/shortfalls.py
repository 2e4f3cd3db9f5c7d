"""Find the losses after which a cluster lacks capacity: for its pods, or for the measured use of its nodes.

A loss is the failure of one node, host, zone or site, and is referred to by its index in `FailureDomains`. Nodes and
workloads are indices into a `CompiledCluster`, the scheduler's array form of a topology. `PodCheck` reschedules the
pods after each loss. Pods that more capacity would not help, such as pinned ones, are exceptions and do not count.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import compress

import numpy as np

from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.node_use import Destination, NodeUse, get_system_use
from meshlab.capacity.forecast.trials import BEFORE_ANY_LOSS, LossOutcome, Trials, WorkloadSizes
from meshlab.capacity.usage.limits import get_effective_limit
from meshlab.model import Topology, Workload
from meshlab.model.chains.load import Ramp
from meshlab.model.scheduling.compiled import UNBOUND, Array, CompiledCluster
from meshlab.model.scheduling.excepted_pods import ExceptionRules, find_usable_nodes
from meshlab.model.scheduling.placement import UnscheduledPod
from meshlab.model.scheduling.redundancy import group_by_domain

_UNLIMITED = 2.0**50


@dataclass(frozen=True)
class Shortfall:
    """A lack of capacity in one pool, after the loss of `domain` `name`. Both are empty if no loss is needed.

    Attributes
    ----------
    resources
        The resources that are lacking; none if only placement rules keep pods Pending.
    pods, homes
        The number of Pending pods by workload, and the machine that one of them ran on.
        Empty for the use of nodes.
    missing
        How many cores and bytes of memory cannot be placed.
    usable_machines
        The machines that measured use may move to.
    exhausted_machine
        The node that runs out by itself, if that is the shortfall.
    """

    pool: str
    domain: str
    name: str
    resources: tuple[str, ...]
    missing: Mapping[str, float]
    pods: Mapping[str, int] = field(default_factory=dict)
    homes: Mapping[str, str] = field(default_factory=dict)
    usable_machines: tuple[str, ...] = ()
    exhausted_machine: str = ""


class FailureDomains:
    """The single losses of a topology, numbered in the order of the N+1 table, and the pools that each affects."""

    def __init__(
        self,
        topology: Topology,
        pool_by_machine: Mapping[str, str],
        domains: Sequence[str],
        never_lost: Collection[str] = (),
    ) -> None:
        members = {}
        for key, names in group_by_domain(topology, domains).items():
            if lost_names := [name for name in names if name not in never_lost]:
                members[key] = lost_names
        node_index = {machine.name: n for n, machine in enumerate(topology.machines)}
        self.keys = list(members)
        self.machines = list(members.values())
        self.nodes = [[node_index[name] for name in machines] for machines in self.machines]
        self.node_pools = [pool_by_machine[machine.name] for machine in topology.machines]
        self._by_pool: dict[str, list[int]] = {"": list(range(len(members)))}
        for loss, nodes in enumerate(self.nodes):
            for pool in {self.node_pools[n] for n in nodes}:
                self._by_pool.setdefault(pool, []).append(loss)

    def list_losses(self, pool: str) -> list[int]:
        """Return the losses that include a node of a pool; all of them for an empty name."""
        return self._by_pool.get(pool, [])

    def get_key(self, loss: int) -> tuple[str, str]:
        """Return the kind and the name of a loss."""
        return ("", "") if loss == BEFORE_ANY_LOSS else self.keys[loss]

    def sum_lost(self, amounts: Array) -> Array:
        """Return, for each row of a matrix with one column per node, the sum over the nodes of each loss."""
        nodes, starts = self._flattened
        return np.add.reduceat(amounts[:, nodes], starts, axis=1)

    @cached_property
    def _flattened(self) -> tuple[Array, Array]:
        return np.concatenate(self.nodes), np.cumsum([0, *map(len, self.nodes)])[:-1]


@dataclass(eq=False)
class PodCheck:
    """Schedules the pods of one topology at any size, and finds the Pending pods that are not exceptions."""

    topology: Topology
    cluster: CompiledCluster
    losses: FailureDomains
    rules: ExceptionRules
    count_needed_pods: Callable[[Workload], int]

    def __post_init__(self) -> None:
        self._trials = Trials(self.topology, self.cluster, self.losses.machines)
        self._last_failed_loss: dict[str, int] = {}
        self._main_pools: dict[int, str] = {}

    def iter_shortfalls(
        self, sizes: WorkloadSizes, pool: str = "", losses: Sequence[int] | None = None
    ) -> Iterator[Shortfall]:
        """Yield the shortfalls of one pool or of all: without a loss, then after each of `losses` (default: all)."""
        losses = self.losses.list_losses(pool) if losses is None else losses
        for outcome in self._trials.iter_outcomes(sizes, losses):
            for name, pods in self._group_by_pool(outcome, sizes).items():
                if pool in ("", name):
                    if outcome.loss != BEFORE_ANY_LOSS:
                        self._last_failed_loss[pool] = outcome.loss
                    yield self._build_shortfall(name, outcome.loss, pods, sizes)

    def find_shortfall(self, sizes: WorkloadSizes, pool: str = "") -> Shortfall | None:
        """Return any shortfall. The loss that failed last is tried first, and then the largest domains."""
        losses = self.losses.list_losses(pool)[::-1]
        if pool in self._last_failed_loss:
            losses.insert(0, losses.pop(losses.index(self._last_failed_loss[pool])))
        return next(self.iter_shortfalls(sizes, pool, losses), None)

    def count_pending(self, sizes: WorkloadSizes, workload_index: int) -> int:
        """Return how many pods stay Pending without a loss. Expendable ones count only for the given workload."""
        pods = (pod for outcome in self._trials.iter_outcomes(sizes, ()) for pod in outcome.unscheduled)
        return sum(
            pod.workload == workload_index or not self.cluster.workloads[pod.workload].is_expendable
            for pod in pods
        )

    def _group_by_pool(self, outcome: LossOutcome, sizes: WorkloadSizes) -> dict[str, list[UnscheduledPod]]:
        """Return the pods that lack capacity, by the pool of their last node."""
        lost_nodes = [] if outcome.loss == BEFORE_ANY_LOSS else self.losses.nodes[outcome.loss]
        failed_machines = {*self.topology.not_ready, *(self.cluster.names[n] for n in lost_nodes)}
        lost_pools = dict.fromkeys(self.losses.node_pools[n] for n in lost_nodes)
        is_down = {}  # By workload, without the exceptions
        for w, running in outcome.running.items():
            workload = self.cluster.workloads[w]
            if not self.rules.get_kind(workload.name, failed_machines):
                # New replicas that each need a node of their own are demand, not surplus.
                needs_more_nodes = sizes.added_replicas[w] and self.cluster.templates[w].is_one_per_node
                has_too_few_pods = running < self.count_needed_pods(workload)
                is_down[w] = has_too_few_pods or (needs_more_nodes and not lost_nodes)
        pods_by_pool: dict[str, list[UnscheduledPod]] = {}
        for pod in outcome.unscheduled:
            if pod.workload not in is_down or not (pod.insufficient or is_down[pod.workload]):
                continue
            pool = (
                self._get_main_pool(pod.workload) if pod.home == UNBOUND else self.losses.node_pools[pod.home]
            )
            if lost_pools and pool not in lost_pools:  # preempted by a pod of the lost nodes
                pool = next(iter(lost_pools))
            pods_by_pool.setdefault(pool, []).append(pod)
        return pods_by_pool

    def _get_main_pool(self, workload_index: int) -> str:
        """Return the pool with the most nodes that a workload may use."""
        if workload_index not in self._main_pools:
            template = self.cluster.templates[workload_index]
            usable_nodes = find_usable_nodes(self.cluster, template)
            pools = [self.losses.node_pools[n] for n in np.flatnonzero(usable_nodes)]
            [(main_pool, _)] = Counter(pools or self.losses.node_pools).most_common(1)
            self._main_pools[workload_index] = main_pool
        return self._main_pools[workload_index]

    def _build_shortfall(
        self, pool: str, loss: int, pods: list[UnscheduledPod], sizes: WorkloadSizes
    ) -> Shortfall:
        indices = [pod.workload for pod in pods]
        lacking = {resource for pod in pods for resource in pod.insufficient}
        homes = {
            self.cluster.workloads[pod.workload].name: self.cluster.names[pod.home]
            for pod in pods
            if pod.home != UNBOUND
        }
        return Shortfall(
            pool,
            *self.losses.get_key(loss),
            resources=tuple(resource for resource in self.cluster.resources if resource in lacking),
            missing={
                "cores": float(sizes.cores[indices].sum()),
                "memory": float(sizes.memory[indices].sum()),
            },
            pods=Counter(self.cluster.workloads[index].name for index in indices),
            homes=homes,
        )


class UseCheck:
    """Compares the measured use of one resource with the allocatable amount of the nodes that remain after each loss.

    Use is treated as divisible. It fits if, for the nodes of each destination, all use that can go nowhere else fits.
    A destination is the set of nodes to which some use may move. The arrays have one row for each destination, and
    one column for each node (`_masks`, `spare`) or each loss (`needed`, `missing` and the other flags).
    """

    def __init__(
        self, topology: Topology, cluster: CompiledCluster, losses: FailureDomains, use: NodeUse
    ) -> None:
        self._cluster = cluster
        self._losses = losses
        self._use = use
        index = RESOURCES.index(use.resource)
        self._allocatable = cluster.allocatable[index] / cluster.units[index]
        self._daemon_templates = [t for t in cluster.templates if t.workload.controller == "daemonset"]
        self._limits = {
            name: get_effective_limit(topology, measurement) or np.inf
            for name, measurement in use.measurements.items()
        }
        self._fixed = np.array([self._get_fixed_load(n) for n in range(len(cluster.names))])
        is_ready = np.array([not machine.not_ready for machine in topology.machines])
        loads_by_mask: dict[bytes, Ramp] = {}
        for destination, load in use.movable.items():
            key = (_find_destination_nodes(topology, cluster, destination) & is_ready).tobytes()
            loads_by_mask[key] = loads_by_mask.get(key, Ramp()).plus(load)
        masks = np.frombuffer(b"".join(loads_by_mask), bool).reshape(len(loads_by_mask), len(cluster.names))
        self._masks = masks
        self._usable_machines = [tuple(compress(cluster.names, mask)) for mask in masks]
        self._loads = list(loads_by_mask.values())
        # `_contains[a, b]`: destination a has every node of destination b.
        self._contains = ~(~masks @ masks.T)
        lost_counts = losses.sum_lost(masks.astype(int))
        self._has_nodes_left = lost_counts < masks.sum(axis=1, keepdims=True)
        self._is_affected = lost_counts > 0
        self._enlarged_pools = {
            pool
            for pool, name, ready in zip(losses.node_pools, cluster.names, is_ready, strict=True)
            if ready and name not in use.fixed
        }

    def _get_fixed_load(self, node: int) -> Ramp:
        name = self._cluster.names[node]
        if name in self._use.fixed:
            return self._use.fixed[name]
        daemons = (
            getattr(template.workload, self._use.resource)
            for template in self._daemon_templates
            if template.selected_nodes[node] and template.tolerated_nodes[node]
        )
        return Ramp(get_system_use(self._cluster, name, self._use.resource) + sum(daemons))

    def iter_shortfalls(self, days: float, pool: str = "", scale: float = 1.0) -> Iterator[Shortfall]:
        """Yield the losses after which the use of one pool, or of any, does not fit after some days of growth."""
        resource = self._use.resource
        fixed_level, fixed_growth = self._fixed.T
        fixed = fixed_level + fixed_growth.clip(min=0.0) * days
        # The cap keeps the sums finite on nodes of unknown size.
        spare = self._masks * (self._allocatable - fixed).clip(0.0, _UNLIMITED)
        loads = scale * np.array([load.after(days) for load in self._loads])
        needed = self._contains @ (loads[:, None] * self._has_nodes_left)
        missing = needed - (spare.sum(axis=1, keepdims=True) - self._losses.sum_lost(spare))
        is_short = self._has_nodes_left & (missing > 1e-9 * needed) & (needed > 0)
        # A shortfall is reported for the narrowest destination that has it.
        narrower = self._contains & ~np.eye(len(loads), dtype=bool)
        is_short &= self._is_affected & ~(narrower @ is_short)
        for loss, destination in np.argwhere(is_short.T).tolist():
            mask = self._masks[destination]
            lost_nodes = [node for node in self._losses.nodes[loss] if mask[node]]
            for name in dict.fromkeys(self._losses.node_pools[node] for node in lost_nodes):
                if pool in ("", name):
                    yield Shortfall(
                        name,
                        *self._losses.get_key(loss),
                        resources=(resource,),
                        missing={resource: float(missing[destination, loss])},
                        usable_machines=self._usable_machines[destination],
                    )

    def iter_exhausted_nodes(
        self, days: float, pool: str = "", *, rebalanced: bool = False
    ) -> Iterator[Shortfall]:
        """Yield the nodes whose own use exceeds their size.

        If pods are `rebalanced`, or the pool has gained nodes since the measurements, only use that cannot move counts.
        """
        for name, total in self._use.measured.items():
            if (node := self._cluster.node_index.get(name)) is None:
                continue
            node_pool = self._losses.node_pools[node]
            load = self._use.fixed[name] if rebalanced or node_pool in self._enlarged_pools else total
            missing = load.after(days) - self._limits[name]
            if missing > 0 and pool in ("", node_pool):
                resource = self._use.resource
                yield Shortfall(node_pool, "", "", (resource,), {resource: missing}, exhausted_machine=name)


def _find_destination_nodes(topology: Topology, cluster: CompiledCluster, destination: Destination) -> Array:
    if destination.workload not in cluster.workload_index:
        accepts_pods = (
            machine.taints == destination.taints
            and not machine.unschedulable
            and (machine.role == "worker" or topology.settings.allow_scheduling)
            for machine in topology.machines
        )
        return np.fromiter(accepts_pods, bool)
    template = cluster.templates[cluster.workload_index[destination.workload]]
    mask = find_usable_nodes(cluster, template)
    if destination.zone:
        mask &= np.array([machine.place == destination.zone for machine in topology.machines])
    return mask
