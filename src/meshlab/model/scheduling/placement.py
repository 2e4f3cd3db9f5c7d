"""Where the pods of a cluster run, now and after machines are lost.

`Placement` is a read-only view of a `Scheduler`, in names instead of indices. There, a pod is a pair of workload index
and replica number, and `homes` has the previous node of exactly those pods that are not running. A cause is the id of a
scheduler filter that rejects a node (`CAUSES`), or of the reason why a pod cannot move at all (`PINNED_REASONS`).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, reduce
from typing import NamedTuple

import numpy as np

from meshlab.model.scheduling.compiled import UNBOUND, Array, CompiledCluster, PodTemplate, Scale
from meshlab.model.scheduling.scheduler import Pod, Scheduler
from meshlab.model.topology import Topology, UnknownComponent
from meshlab.model.topology_cache import cache_per_topology

CAUSES = {
    "node-down": "down",
    "taint": "with an untolerated taint",
    "node-selector": "not matching the node selector or affinity",
    "pinned": "other than the pod's own node",
    "volume-zone": "outside the volume's zone",
    "host-port": "with the host port in use",
    "anti-affinity": "excluded by pod anti-affinity",
    "affinity": "excluded by pod affinity",
    "topology-spread": "excluded by topology spread",
    "insufficient-cores": "with insufficient CPU",
    "insufficient-pods": "at the pod limit",
}
PINNED_REASONS = {
    "local-volume": "its local volume is on a lost node",
    "zonal-volume": "its volume is in a zone with no node left",
    "no-controller": "no controller recreates it",
    "not-evicted": "it tolerates an unreachable node indefinitely",
    "selected-nodes-lost": "its node selector, affinity or device matches only lost nodes",
}

_CauseCounts = tuple[tuple[str, int], ...]
"""Each cause with the number of nodes that it rules out."""


class SpareNodes:
    """Proves that the pods of some lost nodes all run again, without scheduling them. It only reads `state`.

    Each rescheduled pod changes one node. So a pod that suits more nodes than the loss and the other pods can take away
    still finds one as it was, whatever the scheduler chose before. That settles most losses of one node in a large
    cluster.
    """

    def __init__(self, state: Scheduler) -> None:
        self._state = state
        self._counts: dict[int, int] = {}

    def absorbs(self, lost_nodes: Sequence[int]) -> bool:
        """Return True if the loss is sure to leave no pod unscheduled. After False, only scheduling can tell."""
        templates = self._state.cluster.templates
        displaced = [
            workload_index
            for node in lost_nodes
            for workload_index, _ in self._state.pods[node]
            if templates[workload_index].mobility != "none"
        ]
        needed_nodes = len(lost_nodes) + len(displaced)
        return all(self._count_nodes(workload_index) >= needed_nodes for workload_index in displaced)

    def _count_nodes(self, workload_index: int) -> int:
        if workload_index not in self._counts:
            self._counts[workload_index] = self._count_in_smallest_domain(workload_index)
        return self._counts[workload_index]

    def _count_in_smallest_domain(self, workload_index: int) -> int:
        """Return the fewest suitable nodes in any zone or domain that a pod may be confined to."""
        state = self._state
        template = state.cluster.templates[workload_index]
        if _has_remote_dependencies(template):
            return 0
        new_pod = (workload_index, len(state.where[workload_index]))
        masks = (passed for cause, passed in state.filters(new_pod) if cause != "topology-spread")
        suitable = reduce(np.logical_and, masks)
        if template.spread:
            # The constraint always allows the domain that has the fewest pods.
            [spread] = template.spread
            return _count_in_smallest(suitable, spread.domains.ids, spread.counted_nodes)
        if template.mobility == "zone":
            return _count_in_smallest(suitable, state.cluster.zones, state.where[workload_index])
        return int(np.count_nonzero(suitable))


def _has_remote_dependencies(template: PodTemplate) -> bool:
    """Return whether pods on other nodes can rule out a node, other than by one plain spread constraint."""
    confinements = len(template.spread) + (template.mobility == "zone")
    return (
        confinements > 1
        or bool(template.affinity)
        or template.shared_mobility != "any"
        or any(spread.min_domains > 1 for spread in template.spread)
        or not all(domains.per_node for domains in template.exclusions.values())
    )


def _count_in_smallest(suitable: Array, domain_ids: Array, members: Array | list[int]) -> int:
    """Return the fewest suitable nodes in any domain that has one of the nodes `members`, a mask or indices."""
    counts = np.bincount(domain_ids, suitable)[domain_ids[members]]
    return int(counts.min()) if len(counts) else 0


class Move(NamedTuple):
    """A displaced pod. `target` is empty if it is not running again."""

    workload: str
    replica: int
    source: str
    target: str


class UnscheduledPod(NamedTuple):
    """A pod that no node accepts, by the indices of its workload and of its last node (`UNBOUND`: it had none)."""

    workload: int
    home: int
    insufficient: tuple[str, ...]
    """The resources that otherwise suitable nodes lack."""


@dataclass(frozen=True)
class Pending:
    """Pods of one workload that cannot run. `causes` pairs each cause id with the number of nodes it rules out."""

    workload: str
    pods: int
    reason: str
    causes: tuple[tuple[str, int], ...]

    @property
    def insufficient(self) -> tuple[str, ...]:
        """The resources that otherwise suitable nodes lack."""
        prefix = "insufficient-"
        return tuple(cause.removeprefix(prefix) for cause, _ in self.causes if cause.startswith(prefix))

    @property
    def pinned(self) -> bool:
        """Whether the pods are tied to lost nodes, so that spare capacity would not help."""
        return any(cause in PINNED_REASONS for cause, _ in self.causes)

    def __str__(self) -> str:
        return f"{self.pods} {'pod' if self.pods == 1 else 'pods'} of {self.workload} ({self.reason})"


class Placement:
    """An immutable assignment of pods to machines, as returned by `place`. Use `scheduler` for a mutable copy."""

    def __init__(
        self,
        state: Scheduler,
        sources: Mapping[Pod, int],
        pinned: Mapping[Pod, str],
        earlier: tuple[Pending, ...] = (),
    ) -> None:
        """Wrap the state after one scheduling step.

        `sources` holds the previous node of each pod that the step handled, `pinned` the cause for each pod
        that cannot move, and `earlier` the pods that were already Pending.
        """
        self._state = state
        self._cluster = state.cluster
        self._previous_nodes = sources
        self._pinned_causes = pinned
        self._already_pending = earlier

    def __repr__(self) -> str:
        running = sum(map(len, self._state.pods))
        pending = sum(group.pods for group in self.pending)
        return f"<Placement: {running} pods running, {pending} Pending>"

    @property
    def cluster(self) -> CompiledCluster:
        """The nodes and pod templates by index."""
        return self._cluster

    def scheduler(self) -> Scheduler:
        """Return a mutable copy of the state."""
        return self._state.copy()

    def _get_node_name(self, node: int) -> str:
        return "" if node == UNBOUND else self._cluster.names[node]

    @cached_property
    def nodes(self) -> dict[str, tuple[str, ...]]:
        """The machine of each pod, by workload; an empty string for a pod that is not running."""
        return {
            name: tuple(map(self._get_node_name, self._state.where[w]))
            for name, w in self._cluster.workload_index.items()
        }

    @cached_property
    def moves(self) -> tuple[Move, ...]:
        """The pods that the last step displaced or preempted. DaemonSet and static pods end with their node."""
        return tuple(
            Move(
                self._cluster.workloads[w].name,
                replica,
                self._get_node_name(source),
                self._get_node_name(self._state.where[w][replica]),
            )
            for (w, replica), source in sorted(self._previous_nodes.items())
            if source != UNBOUND
        )

    @cached_property
    def pending(self) -> tuple[Pending, ...]:
        """The pods that are not running, grouped by workload and cause."""
        state = self._state
        node_count = len(state.open)
        causes_by_key: dict[tuple[int, int], _CauseCounts] = {}
        pod_counts: Counter[tuple[int, _CauseCounts]] = Counter()
        for pod in sorted(self._previous_nodes):
            causes: _CauseCounts
            if pod in self._pinned_causes:
                causes = ((self._pinned_causes[pod], node_count),)
            elif pod in state.homes:
                key = state.get_equivalence_key(pod)
                if key not in causes_by_key:
                    causes_by_key[key] = tuple(state.causes(pod).items())
                causes = causes_by_key[key]
            else:
                continue
            workload_index, _ = pod
            pod_counts[workload_index, causes] += 1
        pending = list(self._already_pending)
        for (workload_index, causes), count in pod_counts.items():
            name = self._cluster.workloads[workload_index].name
            pending.append(Pending(name, count, _describe_causes(causes, node_count), causes))
        return tuple(pending)

    def list_unscheduled(self) -> list[UnscheduledPod]:
        """Return the pods that the last step tried to schedule in vain."""
        state = self._state
        insufficient: dict[tuple[int, int], tuple[str, ...]] = {}
        pods = []
        for pod in sorted(self._previous_nodes):
            if pod in state.homes and pod not in self._pinned_causes:
                if (key := state.get_equivalence_key(pod)) not in insufficient:
                    insufficient[key] = state.list_insufficient(pod)
                workload_index, _ = pod
                pods.append(UnscheduledPod(workload_index, state.homes[pod], insufficient[key]))
        return pods

    @cached_property
    def unknown(self) -> tuple[str, ...]:
        """The unknown or assumed inputs that this placement relies on, such as ``memory of worker-1``."""
        cluster = self._cluster
        unknown_sizes = []
        for r, resource in enumerate(cluster.resources):
            if cluster.any_unsized[r]:
                used = self._state.used > cluster.system
                nodes = np.flatnonzero(cluster.unsized[r] & used[r]).tolist()
                unknown_sizes += [f"{resource} of {cluster.names[n]}" for n in nodes]
        return (*unknown_sizes, *self.assumptions)

    @property
    def assumptions(self) -> tuple[str, ...]:
        """The part of `unknown` that is not a machine's size."""
        return tuple(dict.fromkeys(self._cluster.assumptions))

    @cached_property
    def may_rebind(self) -> tuple[str, ...]:
        """The displaced workloads whose tolerations let kube-scheduler choose a lost node again."""
        if self._state.open.all():
            return ()
        movable_pods = self._previous_nodes.keys() - self._pinned_causes.keys()
        displaced = {workload_index for workload_index, _ in movable_pods}
        workloads = (self._cluster.workloads[workload_index] for workload_index in sorted(displaced))
        return tuple(workload.name for workload in workloads if workload.tolerates_lost_node)

    @cached_property
    def overcommitted(self) -> tuple[tuple[str, str], ...]:
        """Each (machine, resource) whose requests exceed the allocatable amount."""
        return tuple(
            (self._cluster.names[n], self._cluster.resources[r])
            for n, r in np.argwhere(self._state.free.T < 0)
        )

    def requested(self, machine: str) -> dict[str, float]:
        """Return the requests on a machine in cores and bytes, including Talos' system pods."""
        return self._get_amounts(self._state.used, machine)

    def allocatable(self, machine: str) -> dict[str, float]:
        """Return a machine's limit for each resource in `requested`; infinite if it is unknown."""
        return self._get_amounts(self._cluster.allocatable, machine)

    def _get_amounts(self, by_node: Array, machine: str) -> dict[str, float]:
        amounts = by_node[:, _lookup_index(self._cluster.node_index, machine)] / self._cluster.units
        return dict(zip(self._cluster.resources, amounts.tolist(), strict=True))

    def pods_on(self, machine: str) -> dict[str, int]:
        """Return the number of pods on a machine, by workload."""
        pods = self._state.pods[_lookup_index(self._cluster.node_index, machine)]
        return dict(Counter(self._cluster.workloads[w].name for w, _ in sorted(pods)))

    def count_pods(self) -> dict[str, dict[str, int]]:
        """Return `pods_on` for every machine."""
        return {machine: self.pods_on(machine) for machine in self._cluster.node_index}

    def running(self, workload: str) -> int:
        """Return how many pods of a workload have a node."""
        return self._state.running[_lookup_index(self._cluster.workload_index, workload)]

    def eligible(self, workload: str) -> tuple[str, ...]:
        """Return the machines that a workload's node selector, node affinity and tolerations allow."""
        template = self._cluster.templates[_lookup_index(self._cluster.workload_index, workload)]
        nodes = np.flatnonzero(template.eligible_nodes).tolist()
        return tuple(self._get_node_name(node) for node in nodes)

    def violations(self) -> list[tuple[str, tuple[str, ...], str]]:
        """Return (workload, machines, cause) for running pods that break a selector, taint or exclusion rule."""
        state = self._state.copy()
        machines_by_violation: dict[tuple[str, str], list[str]] = {}
        for node, pods in enumerate(self._state.pods):
            for pod in pods:
                workload_index, _ = pod
                template = self._cluster.templates[workload_index]
                if template.workload.controller == "static":
                    continue
                is_eligible = template.selected_nodes[node] and template.tolerated_nodes[node]
                if is_eligible and not template.exclusions:
                    continue
                state.remove(pod)
                for cause, passed in state.filters(pod):
                    if cause in ("taint", "node-selector", "host-port", "anti-affinity") and not passed[node]:
                        machines = machines_by_violation.setdefault((template.workload.name, cause), [])
                        machines.append(self._get_node_name(node))
                state.bind(pod, node)
        return [
            (workload, tuple(dict.fromkeys(machines)), cause)
            for (workload, cause), machines in machines_by_violation.items()
        ]

    def after_loss(self, machines: Iterable[str], drain: bool = False) -> Placement:
        """Return the placement once the pods of these machines have been deleted and rescheduled.

        The Node objects remain, so they still count for topology spread. A `drain` also evicts the pods that tolerate
        an unreachable node. Disruption budgets and etcd quorum are not checked, and earlier Pending pods stay Pending.
        """
        return self._lose(self._state.copy(), machines, drain)

    def is_sure_to_absorb(self, machines: Iterable[str]) -> bool:
        """Return True if `after_loss` is sure to leave no pod unscheduled. This is quick, but may miss such a loss."""
        return self._spare_nodes.absorbs([_lookup_index(self._cluster.node_index, name) for name in machines])

    @cached_property
    def _spare_nodes(self) -> SpareNodes:
        return SpareNodes(self._state)

    def iter_after_losses(self, losses: Iterable[Iterable[str]]) -> Iterator[Placement]:
        """Yield the result of `after_loss` for each loss. Each may only be read, and only until the next."""
        state = self._state.copy()
        for machines in losses:
            yield self._lose(state, machines, drain=False)
            state.revert_to(self._state)

    def _lose(self, state: Scheduler, machines: Iterable[str], drain: bool) -> Placement:
        names = [machines] if isinstance(machines, str) else machines
        lost_nodes = sorted({_lookup_index(self._cluster.node_index, name) for name in names})
        state.open[lost_nodes] = False
        previous_nodes = {}
        pinned_causes = {}
        for node in lost_nodes:
            for pod in state.remove_all(node):
                workload_index, _ = pod
                template = self._cluster.templates[workload_index]
                if template.workload.controller in ("daemonset", "static"):
                    continue
                previous_nodes[pod] = node
                if template.mobility == "none":
                    pinned_causes[pod] = (
                        "no-controller" if template.workload.controller == "none" else "local-volume"
                    )
                elif not drain and not template.evictable:
                    pinned_causes[pod] = "not-evicted"
                elif (
                    template.mobility == "zone"
                    and not state.open[self._cluster.zones == self._cluster.zones[node]].any()
                ):
                    pinned_causes[pod] = "zonal-volume"
        previous_nodes |= state.run(pod for pod in previous_nodes if pod not in pinned_causes)
        return Placement(state, previous_nodes, pinned_causes, self.pending)


def _lookup_index(index_by_name: Mapping[str, int], name: str) -> int:
    if name not in index_by_name:
        raise UnknownComponent(name, index_by_name)
    return index_by_name[name]


def _describe_causes(causes: tuple[tuple[str, int], ...], node_count: int) -> str:
    if causes:
        first_cause, _ = causes[0]
        if first_cause in PINNED_REASONS:
            return PINNED_REASONS[first_cause]
    descriptions = []
    for cause, count in reversed(causes):
        # The only other causes are ``insufficient-RESOURCE``.
        text = CAUSES.get(cause) or "with " + cause.replace("-", " ", 1)
        descriptions.append(f"{count} {text}")
    return f"0/{node_count} nodes are available: {', '.join(descriptions)}"


@cache_per_topology
def _place_as_stated(topology: Topology) -> Placement:
    return place_compiled(CompiledCluster(topology), reschedule=False)


def place(topology: Topology, scale: Scale = 1.0, *, reschedule: bool = False) -> Placement:
    """Place every pod: on its stated machine if it has one, otherwise by the rules of kube-scheduler.

    Parameters
    ----------
    topology
        The cluster. Machines of unknown size accept any request and appear in `Placement.unknown`.
    scale
        A factor for all CPU and memory requests, or factors by ``(workload, resource)``.
    reschedule
        Reschedule the pods that do not fit on their stated machine, instead of overcommitting it.

    Raises
    ------
    MeshlabError
        A factor is negative or not finite, or names an unknown workload.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> place(reference()).after_loss(["master-1"]).nodes["vault-server"]
    ('', 'master-2', 'master-3')
    """
    if scale != 1.0:
        return place_compiled(CompiledCluster(topology, scale), reschedule)
    cached = _place_as_stated(topology)
    if reschedule and cached.overcommitted:
        return place_compiled(cached.cluster, reschedule=True)
    return cached


def place_on_ready_nodes(topology: Topology, scale: Scale = 1.0, *, reschedule: bool = False) -> Placement:
    """Return the result of `place` with the NotReady nodes lost and their pods rescheduled."""
    if not topology.not_ready:
        return place(topology, scale, reschedule=reschedule)
    cluster = CompiledCluster(topology, scale)
    return place_compiled(cluster, reschedule, topology.not_ready).after_loss(topology.not_ready)


def place_compiled(
    cluster: CompiledCluster, reschedule: bool, unavailable_machines: Iterable[str] = ()
) -> Placement:
    """Place every pod as `place` does. Unavailable machines keep their stated pods and accept no others."""
    scheduler = Scheduler(cluster)
    templates = cluster.templates
    scheduler.open[[cluster.node_index[name] for name in unavailable_machines]] = False

    def immovable_first(workload_index: int) -> tuple[bool, int]:
        return templates[workload_index].mobility != "none", cluster.queue_ranks[workload_index]

    # Pods are added in batches, which is quicker. This holds the stated nodes of the current batch, by workload.
    homes: dict[int, list[int]] = {}
    for workload_index in sorted(range(len(templates)), key=immovable_first):
        template = templates[workload_index]
        homes[workload_index] = cluster.stated_nodes[workload_index]
        if template.workload.controller != "daemonset":
            continue
        # A DaemonSet also gets a pod on each eligible node that the spec does not list.
        eligible_nodes = np.flatnonzero(template.eligible_nodes & scheduler.open)
        other_nodes = sorted(set(eligible_nodes.tolist()) - set(homes[workload_index]))
        if reschedule and not template.depends_on_other_pods:
            homes[workload_index] = homes[workload_index] + other_nodes
        elif other_nodes:
            scheduler.add_at_homes(homes, must_fit=reschedule)
            homes = {}
            for node in other_nodes:
                pod = scheduler.add(workload_index, node)
                if reschedule and scheduler.feasible(pod)[node]:
                    scheduler.bind(pod, node)
    scheduler.add_at_homes(homes, must_fit=reschedule)
    unbound_pods = list(scheduler.homes)
    return Placement(scheduler, sources=scheduler.run(unbound_pods), pinned={})
