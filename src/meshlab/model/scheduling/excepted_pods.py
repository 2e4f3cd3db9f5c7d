"""The pods that N+1 lists as exceptions, because they say nothing about spare capacity.

Pinned pods can only run on the lost nodes. Pods that are already Pending would stay so on more nodes of the same kind.
Expendable pods have a negative priority: they exist to be preempted, as overprovisioning placeholders do.
Irreplaceable pods still run, but no node would accept them again.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

import numpy as np

from meshlab.model.constraints import TOPOLOGY_KEYS, parse_selector
from meshlab.model.scheduling.compiled import Array, CompiledCluster, PodTemplate
from meshlab.model.scheduling.placement import PINNED_REASONS, Pending, Placement
from meshlab.model.topology import Topology

PINNED = "pinned"
ALREADY_PENDING = "already-pending"
EXPENDABLE = "expendable"
IRREPLACEABLE = "irreplaceable"
_HOSTNAME_LABELS = {"metadata.name", TOPOLOGY_KEYS["node"]}
_LOCATION_LABELS = {*_HOSTNAME_LABELS, *TOPOLOGY_KEYS.values()}
_FIRST_DEVICE = 4
"""The index of the first extended resource in `CompiledCluster.resources`."""


@dataclass(frozen=True)
class ExceptionRules:
    """The workloads that are exceptions to N+1.

    Attributes
    ----------
    stuck
        Workloads that run no pod, for another reason than a full cluster.
    expendable
        Workloads of negative priority.
    tied_nodes
        For each workload that is tied to particular nodes, those nodes. It is pinned once all of them are lost.
    """

    stuck: frozenset[str]
    expendable: frozenset[str]
    tied_nodes: Mapping[str, frozenset[str]]
    not_ready: frozenset[str]

    @classmethod
    def from_placement(cls, topology: Topology, placement: Placement) -> ExceptionRules:
        """Return the rules for a topology, given its placement on the Ready nodes."""
        rules = cls.from_cluster(topology, placement.cluster, frozenset())
        return replace(rules, stuck=frozenset(_iter_stuck_workloads(topology, placement, rules.tied_nodes)))

    @classmethod
    def from_cluster(
        cls, topology: Topology, cluster: CompiledCluster, stuck: frozenset[str]
    ) -> ExceptionRules:
        """Return the rules for a variant of a topology whose `stuck` workloads are known."""
        tied_nodes = {}
        for template in cluster.templates:
            if (mask := _find_tied_nodes(cluster, template)) is not None:
                tied_nodes[template.workload.name] = frozenset(cluster.names[n] for n in np.flatnonzero(mask))
        expendable = frozenset(workload.name for workload in cluster.workloads if workload.is_expendable)
        return cls(stuck, expendable, tied_nodes, frozenset(topology.not_ready))

    def get_kind(self, workload: str, failed_machines: Collection[str]) -> str:
        """Return the kind of exception that a workload's Pending pods are, or an empty string if they count."""
        if workload in self.expendable:
            return EXPENDABLE
        if workload in self.stuck:
            return ALREADY_PENDING
        nodes = self.tied_nodes.get(workload)
        return PINNED if nodes and all(node in failed_machines for node in nodes) else ""

    def classify(
        self, pending: Iterable[Pending], failed_machines: Collection[str]
    ) -> list[tuple[str, Pending]]:
        """Pair the pods that a loss leaves Pending with their kind of exception."""
        classified_pods = []
        for pods in pending:
            kind = PINNED if pods.pinned else self.get_kind(pods.workload, failed_machines)
            if kind == PINNED and not pods.pinned:
                cause = "selected-nodes-lost"
                node_count = len(self.tied_nodes[pods.workload])
                pods = replace(pods, reason=PINNED_REASONS[cause], causes=((cause, node_count),))
            classified_pods.append((kind, pods))
        return classified_pods

    def classify_initial(
        self, pending: Iterable[Pending], below_minimum: Collection[str]
    ) -> list[tuple[str, Pending]]:
        """Classify the pods that are Pending before any loss. Surplus replicas blocked by a rule are exceptions."""
        classified_pods = []
        for kind, pods in self.classify(pending, self.not_ready):
            is_blocked_surplus = not pods.insufficient and pods.workload not in below_minimum
            if not kind and is_blocked_surplus:
                kind = ALREADY_PENDING
            classified_pods.append((kind, pods))
        return classified_pods


def find_equipped_nodes(cluster: CompiledCluster, template: PodTemplate) -> Array:
    """Return the mask of nodes that match a pod's selector and have the devices that it requests."""
    mask = template.selected_nodes
    for resource_index, amount in enumerate(template.request.tolist()):
        if amount and resource_index >= _FIRST_DEVICE:
            mask = mask & (cluster.allocatable[resource_index] >= amount)
    return mask


def find_usable_nodes(cluster: CompiledCluster, template: PodTemplate) -> Array:
    """Return the mask of nodes that would accept a pod if they were empty and large enough."""
    mask: Array = find_equipped_nodes(cluster, template) & template.tolerated_nodes
    return mask


def list_irreplaceable_workloads(placement: Placement) -> list[str]:
    """Return the running workloads that no node would accept again, for example because a label was removed."""
    return [
        template.workload.name
        for template in placement.cluster.templates
        if template.workload.controller not in ("daemonset", "static", "none")
        and placement.running(template.workload.name)
        and not find_usable_nodes(placement.cluster, template).any()
    ]


def list_selected_keys(template: PodTemplate) -> set[str]:
    """Return the node labels of which a pod requires particular values."""
    workload = template.workload
    return {
        requirement.key
        for selector in (workload.node_selector, *workload.node_affinity)
        for requirement in parse_selector(selector)
        if requirement.operator == "In"
    }


def selects_by_hostname(template: PodTemplate) -> bool:
    """Return whether a pod names its nodes, so that no new node could run it."""
    return not _HOSTNAME_LABELS.isdisjoint(list_selected_keys(template))


def _find_tied_nodes(cluster: CompiledCluster, template: PodTemplate) -> Array | None:
    """Return the nodes that a pod is tied to: a location that it names, or the only node of its kind."""
    workload = template.workload
    if not (workload.node_selector or workload.node_affinity or workload.extended_resources):
        return None
    equipped_nodes = find_equipped_nodes(cluster, template)
    if not equipped_nodes.any():
        return None
    if selects_by_hostname(template):
        return equipped_nodes
    # If the selector excludes nothing, the pod is not special: the cluster has only one node or zone for any pod.
    if not (template.tolerated_nodes & ~equipped_nodes).any():
        return None
    if not _LOCATION_LABELS.isdisjoint(list_selected_keys(template)):
        return equipped_nodes
    if np.count_nonzero(equipped_nodes) == 1:
        return equipped_nodes
    return None


def _iter_stuck_workloads(
    topology: Topology, placement: Placement, tied_nodes: Mapping[str, frozenset[str]]
) -> Iterator[str]:
    """Yield the workloads that have no pod on any node, although the cluster is not full."""
    cluster = placement.cluster
    if not any(
        placement.running(w.name) for w in cluster.workloads if w.controller not in ("daemonset", "static")
    ):
        return  # Without these pods, there would be nothing left to check.
    is_ready = np.array([not machine.not_ready for machine in topology.machines], bool)
    # In a running cluster, a pod that fits no node is a mistake. In a design, it is the nodes that are too small.
    is_running_cluster = any(workload.machines for workload in topology.applications)
    for pods in placement.pending:
        template = cluster.templates[cluster.workload_index[pods.workload]]
        if template.workload.machines or placement.running(pods.workload):
            continue
        eligible_nodes = template.selected_nodes & template.tolerated_nodes
        if not pods.insufficient:
            candidate_nodes = eligible_nodes if eligible_nodes.any() else template.tolerated_nodes
            if (candidate_nodes & is_ready).any():
                yield pods.workload
        elif not (find_equipped_nodes(cluster, template) & eligible_nodes).any():
            yield pods.workload
        elif is_running_cluster:
            is_large_enough = (cluster.allocatable - cluster.system >= template.request[:, None]).all(axis=0)
            if len(tied_nodes.get(pods.workload, ())) == 1 or not (is_large_enough & eligible_nodes).any():
                yield pods.workload
