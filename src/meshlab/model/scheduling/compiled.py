"""Convert a topology to NumPy arrays for the pod scheduler.

This precomputes everything that does not depend on where pods currently run. A mask is a boolean array with one
entry per node. A domain is the set of nodes that share the value of a topology label, such as one zone. In
short expressions throughout this package, `w`, `n` and `r` are the indices of a workload, a node and a
resource.
"""

import copy
import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.base.errors import MeshlabError
from meshlab.model.assumptions.scope import NODE_STATES, NODES, WORKLOADS, compute_scope
from meshlab.model.components import Machine, Workload, is_specified
from meshlab.model.constraints import (
    TOPOLOGY_KEYS,
    PodAffinity,
    Requirement,
    TopologySpread,
    matches_selector,
    parse_selector,
    tolerates,
)
from meshlab.model.scheduling.nodes import CONTROL_PLANE, allocatable, node_labels, node_taints, system_pods
from meshlab.model.topology import Topology

Array = NDArray[Any]
Scale = float | Mapping[tuple[str, str], float]
"""A factor for all CPU and memory requests, or factors by (workload, resource)."""

UNBOUND = -1
"""In place of the index of a node: none."""
ARCHITECTURE = "kubernetes.io/arch"
IMPORT_GAP_DESCRIPTIONS = {
    NODES: "nodes that the import could not read",
    NODE_STATES: "node conditions that the import could not read",
    WORKLOADS: "workloads that the import could not read",
}
DEFAULT_SPREAD_WEIGHT = 0.5
_PREFERENCE_WEIGHT = 2.0
"""The weight of a preferred affinity, anti-affinity or spread rule."""
_CPU, _MEMORY = 0, 1
"""Indices into `CompiledCluster.resources`."""
_PLACEMENT_KEYS = ("cores", "memory", "replicas", "volume", "affinity")
_DAEMON_TOLERATIONS = tuple(
    f"node.kubernetes.io/{name}"
    for name in (
        "not-ready:NoExecute",
        "unreachable:NoExecute",
        "disk-pressure",
        "memory-pressure",
        "pid-pressure",
        "unschedulable",
    )
)


class Domains(NamedTuple):
    """The domain of each node under one topology key. Domain 0 holds the nodes that lack the label.

    `labelled` is the mask of nodes that have the label, `size` is the number of domains other than 0, and
    `per_node` means that every node is a domain of its own.
    """

    ids: Array
    labelled: Array
    size: int
    per_node: bool

    def count_pods(self, pod_nodes: Array | Sequence[int]) -> Array:
        """Return the number of pods by domain, given the node of each. Domain 0 counts none."""
        counts = np.bincount(self.ids.take(pod_nodes), minlength=self.size + 1)
        counts[0] = 0
        return counts

    def by_node(self, values: Array) -> Array:
        """Return, for each node, the value of its domain."""
        return values[1:] if self.per_node else values.take(self.ids)

    def list_with(self, nodes: Array) -> Array:
        """Return the domains that have a node of a mask."""
        [domains] = np.bincount(self.ids[nodes]).nonzero()
        return domains


class SpreadConstraint(NamedTuple):
    """A required spread constraint. A pod fits where its domain has at most `slack` pods above the minimum.

    `group` is the index of the workload group whose pods are counted; see `PodTemplate`.
    """

    group: int
    domains: Domains
    counted_nodes: Array
    counted_domains: Array
    slack: int
    min_domains: int
    skips_lost_nodes: bool


@dataclass
class PodTemplate:
    """The scheduling requirements that all pods of one workload share.

    `selected_nodes` match the node selector and affinity. `tolerated_nodes` have no taint that excludes the
    pod, and `avoided_nodes` have an untolerated PreferNoSchedule taint. `tier` is the rank of the pod's
    priority in the cluster, 0 being the lowest. A group is a set of workloads whose pods are counted together
    for affinity and spread rules. `mobility` is how far the pod's volumes let it move: to ``any`` node, within the
    ``zone``, or ``none``. `request` is that of the spec, by resource; the scheduler reads `CompiledCluster.requests`.
    """

    workload: Workload
    request: Array
    selected_nodes: Array
    tolerated_nodes: Array
    avoided_nodes: Array | None
    mobility: str
    tier: int
    groups: list[int] = field(default_factory=list)
    exclusions: dict[tuple[str, int, str], Domains] = field(default_factory=dict)
    """Keyed by (cause, group, topology key): the pod must not share a domain with a pod of that group."""
    affinity: list[tuple[int, Domains]] = field(default_factory=list)
    """(group, domains) pairs: the pod must share a domain with a pod of each group."""
    spread: list[SpreadConstraint] = field(default_factory=list)
    preferences: list[tuple[int, Domains, float]] = field(default_factory=list)
    """Soft rules as (group, domains, weight). A positive weight repels the pod and a negative one attracts it."""

    def __post_init__(self) -> None:
        self.eligible_nodes = self.selected_nodes & self.tolerated_nodes
        self.eligible_node_count = int(np.count_nonzero(self.eligible_nodes))
        self.evictable = self.workload.evictable
        self.local_storage = self.workload.local_storage()
        # Where a new pod may run, given the volumes that it shares with the running ones.
        shared_types = {claim.type for claim in self.workload.extra_volumes if claim.shared}
        if shared_types & {"local", "attached"}:
            self.shared_mobility = "none"
        elif "zonal" in shared_types:
            self.shared_mobility = "zone"
        else:
            self.shared_mobility = "any"

    @property
    def depends_on_other_pods(self) -> bool:
        """Whether other pods can rule out a node that has the resources."""
        return bool(self.exclusions or self.spread or self.affinity)

    @property
    def is_one_per_node(self) -> bool:
        """Whether anti-affinity or a host port keeps two of these pods from sharing a node."""
        return any(
            domains.per_node and group in self.groups for (_, group, _), domains in self.exclusions.items()
        )


class CompiledCluster:
    """Nodes and pod templates by index. Amounts are whole millicores and bytes, so sums are exact."""

    def __init__(self, topology: Topology, scale: Scale = 1.0) -> None:
        _validate_scale(scale, topology)
        machines = topology.machines
        self.workloads = topology.all_workloads
        self.names = [machine.name for machine in machines]
        self.node_index = {name: n for n, name in enumerate(self.names)}
        self.workload_index = {workload.name: w for w, workload in enumerate(self.workloads)}
        extended_resources = sorted({name for w in self.workloads for name, _ in w.extended_resources})
        self.resources = ("cores", "memory", "ephemeral-storage", "pods", *extended_resources)
        self.units = np.array([1000.0 if name == "cores" else 1.0 for name in self.resources])
        self.allocatable = self._build_resource_matrix([allocatable(machine) for machine in machines])
        # An import that never saw the Node object cannot know the labels and devices that are added at run time.
        self._unobserved_nodes = np.array([_is_unobserved(machine) for machine in machines], bool)
        offered_resources = {name for machine in machines for name, _ in machine.extended_resources}
        for name in set(extended_resources) - offered_resources:
            self.allocatable[self.resources.index(name), self._unobserved_nodes] = np.inf
        self._control_plane = {machine.name for machine in topology.control_plane}
        # Like `allocatable`, these are indexed by [resource, node]. `system` holds the requests of Talos' pods.
        self.system = self._build_resource_matrix(list(system_pods(topology).values()))
        self.unsized = np.isinf(self.allocatable)
        self.any_unsized = [bool(row.any()) for row in self.unsized]
        self.inverse_allocatable = 1 / np.maximum(self.allocatable[:2], 1)  # CPU and memory only
        self.priorities = sorted({workload.priority for workload in self.workloads})
        self.assumptions = _list_assumptions(topology)
        self.disk_space = np.array([_get_disk_space(machine) for machine in machines])
        self.lowest_tier: list[int] = []  # By workload group

        self._labels = [node_labels(machine, topology) for machine in machines]
        self._taints = [node_taints(machine, topology) for machine in machines]
        zone_names = [
            labels.get(TOPOLOGY_KEYS["zone"], machine.site)
            for labels, machine in zip(self._labels, machines, strict=True)
        ]
        _, self.zones = np.unique(zone_names, return_inverse=True)  # The zone index of each node
        self._domains: dict[str, Domains] = {}
        self._selections: dict[str, Array] = {}
        self._tolerations: dict[tuple[str, ...], tuple[Array, Array | None]] = {}
        self._groups: dict[frozenset[int], int] = {}
        self._matches: dict[tuple[str, tuple[str, ...]], frozenset[int]] = {}
        self._pod_labels = [dict(w.labels) or {"app": w.name} for w in self.workloads]
        self._by_label: dict[tuple[str, str], list[int]] = defaultdict(list)
        for w, labels in enumerate(self._pod_labels):
            for pair in labels.items():
                self._by_label[pair].append(w)
        self.templates = [self._build_template(workload, scale) for workload in self.workloads]
        self._add_host_ports()
        self._add_anti_affinity()
        for w in range(len(self.templates)):
            self._add_affinity(w)
            self._add_spread(w)
        # By workload, the node that the spec gives each pod.
        self.stated_nodes = [[self.node_index.get(name, UNBOUND) for name in w.bound] for w in self.workloads]
        self.tiers = np.array([template.tier for template in self.templates], np.intp)
        self._queue_classes = [
            (template.workload.controller != "daemonset", -template.tier, template.eligible_node_count)
            for template in self.templates
        ]
        requests = np.array([template.request for template in self.templates])
        self._set_requests(requests.reshape(-1, len(self.resources)))

    def _set_requests(self, requests: Array) -> None:
        """Set the pods' `requests` by [workload, resource], and what follows from them, by workload.

        `amounts` pairs each nonzero request with its resource index. `queue_ranks` is the order of scheduling:
        DaemonSets first, and then by priority, constraints and size.
        """
        self.requests = requests
        rows = requests.tolist()
        self.amounts = [[(r, amount) for r, amount in enumerate(row) if amount] for row in rows]
        keys = [
            (*queue_class, -row[_MEMORY], -row[_CPU])
            for queue_class, row in zip(self._queue_classes, rows, strict=True)
        ]
        queue = sorted(range(len(keys)), key=keys.__getitem__)
        self.queue_ranks: list[int] = np.argsort(queue).tolist()

    def with_requests(self, cores: Array, memory: Array) -> CompiledCluster:
        """Return a copy whose pods request these cores and bytes, by workload. Its `templates` are unchanged."""
        other = copy.copy(self)
        requests = self.requests.copy()
        requests[:, _CPU] = [round(pod_cores * 1000, 6) for pod_cores in cores.tolist()]
        requests[:, _MEMORY] = memory
        other._set_requests(np.ceil(requests))
        return other

    def _build_resource_matrix(self, rows: list[dict[str, float]]) -> Array:
        amounts = np.array([[row.get(name, 0.0) for row in rows] for name in self.resources])
        return np.asarray(np.rint(amounts * self.units[:, None]))

    def _build_template(self, workload: Workload, scale: Scale) -> PodTemplate:
        amounts = workload.requests
        for name in amounts:
            if isinstance(scale, Mapping):
                amounts[name] *= scale.get((workload.name, name), 1.0)
            elif name in ("cores", "memory"):
                amounts[name] *= scale
        amounts |= {"cores": round(amounts["cores"] * 1000, 6), "pods": 1.0}
        request = np.ceil([float(amounts.get(name, 0.0)) for name in self.resources])
        selected = self._match_node_selector(workload.node_selector)
        if workload.node_affinity:
            selected = selected & np.any(
                [self._match_node_selector(term) for term in workload.node_affinity], axis=0
            )
        tolerations = workload.pod_tolerations
        if workload.controller == "daemonset":
            tolerations += _DAEMON_TOLERATIONS
        # Specs often omit the toleration of pods that they place on the control plane.
        if not self._control_plane.isdisjoint(workload.machines):
            tolerations += (CONTROL_PLANE,)
        tier = self.priorities.index(workload.priority)
        tolerated, avoided = self._match_tolerations(tolerations)
        return PodTemplate(workload, request, selected, tolerated, avoided, workload.mobility, tier)

    def _match_node_selector(self, selector: str) -> Array:
        if selector not in self._selections:
            mask = np.ones(len(self.names), bool)
            for requirement in parse_selector(selector):
                mask &= self._match_requirement(requirement)
            self._selections[selector] = mask
        return self._selections[selector]

    def _match_requirement(self, requirement: Requirement) -> Array:
        """Return the nodes that match, and those that may because their label is unknown. Record that assumption."""
        matches = np.array([requirement.matches(labels) for labels in self._labels], bool)
        if requirement.key == ARCHITECTURE:
            # Every real node has this label, so its absence means that the value is unknown.
            unlabelled = ~self.domains(ARCHITECTURE).labelled
            if unlabelled.any():
                matches |= unlabelled
                if not all(requirement.matches({ARCHITECTURE: name}) for name in ("amd64", "arm64")):
                    self.assumptions.append(f"node label {ARCHITECTURE}")
                return matches
        if self._unobserved_nodes.any() and not matches.any():
            no_node_has_label = self.domains(requirement.key).size == 0
            if no_node_has_label:
                matches |= self._unobserved_nodes
                self.assumptions.append(f"node label {requirement.key}")
        return matches

    def _match_tolerations(self, tolerations: tuple[str, ...]) -> tuple[Array, Array | None]:
        """Return a `PodTemplate`'s `tolerated_nodes` and `avoided_nodes`."""
        if tolerations not in self._tolerations:
            tolerated = np.ones(len(self.names), bool)
            avoided = np.zeros(len(self.names), bool)
            for node, taints in enumerate(self._taints):
                for taint in taints:
                    if tolerates(tolerations, taint):
                        continue
                    if taint.endswith(":PreferNoSchedule"):
                        avoided[node] = True
                    else:
                        tolerated[node] = False
            self._tolerations[tolerations] = tolerated, (avoided if avoided.any() else None)
        return self._tolerations[tolerations]

    def domains(self, topology: str) -> Domains:
        """Return the domains of a node label or a short topology name."""
        if topology not in self._domains:
            is_label_key = any(topology in labels for labels in self._labels)
            key = topology if is_label_key else TOPOLOGY_KEYS.get(topology, topology)
            ids_by_value: dict[str | None, int] = {None: 0}
            ids = np.array(
                [ids_by_value.setdefault(labels.get(key), len(ids_by_value)) for labels in self._labels],
                np.intp,
            )
            size = len(ids_by_value) - 1
            self._domains[topology] = Domains(ids, labelled=ids > 0, size=size, per_node=size == len(ids))
        return self._domains[topology]

    def _register_group(self, members: frozenset[int]) -> int:
        if members not in self._groups:
            self._groups[members] = len(self._groups)
            self.lowest_tier.append(
                min((self.templates[w].tier for w in members), default=len(self.priorities))
            )
            for w in members:
                self.templates[w].groups.append(self._groups[members])
        return self._groups[members]

    def _find_matching_workloads(
        self, workload_index: int, term: PodAffinity | TopologySpread
    ) -> frozenset[int]:
        if not term.selector:
            return frozenset((workload_index,))
        namespaces: tuple[str, ...] = (self.workloads[workload_index].namespace,)
        if isinstance(term, PodAffinity) and term.namespaces:
            namespaces = term.namespaces
        if (term.selector, namespaces) not in self._matches:
            self._matches[term.selector, namespaces] = frozenset(
                other
                for other in self._shortlist_workloads(term.selector)
                if ("*" in namespaces or self.workloads[other].namespace in namespaces)
                and matches_selector(term.selector, self._pod_labels[other])
            )
        return self._matches[term.selector, namespaces]

    def _shortlist_workloads(self, selector: str) -> Sequence[int]:
        """Return the workloads that meet the narrowest ``In`` requirement of a selector, or all if it has none."""
        shortlists: list[Sequence[int]] = []
        for requirement in parse_selector(selector):
            if requirement.operator == "In":
                labels = [(requirement.key, value) for value in requirement.values]
                shortlists.append([w for label in labels for w in self._by_label.get(label, ())])
        return min(shortlists, key=len, default=range(len(self.workloads)))

    def _exclude(self, workload_index: int, cause: str, others: frozenset[int], topology: str) -> None:
        group = self._register_group(others)
        self.templates[workload_index].exclusions[cause, group, topology] = self.domains(topology)

    def _add_host_ports(self) -> None:
        listeners_by_port: dict[str, list[tuple[int, str]]] = defaultdict(list)
        for workload_index, workload in enumerate(self.workloads):
            for text in workload.host_ports:
                address, _, port = text.removesuffix("/tcp").rpartition(":")
                listeners_by_port[port].append((workload_index, "" if address == "0.0.0.0" else address))
        for listeners in listeners_by_port.values():
            for workload_index, address in listeners:
                conflicting_workloads = frozenset(
                    other_index
                    for other_index, other_address in listeners
                    if not address or other_address in ("", address)
                )
                self._exclude(workload_index, "host-port", conflicting_workloads, "metadata.name")

    def _add_anti_affinity(self) -> None:
        owners: dict[tuple[frozenset[int], str], set[int]] = defaultdict(set)
        for workload_index, template in enumerate(self.templates):
            for term in template.workload.anti_affinity:
                targets = self._find_matching_workloads(workload_index, term)
                if term.required:
                    self._exclude(workload_index, "anti-affinity", targets, term.topology)
                    owners[targets, term.topology].add(workload_index)
                else:
                    group = self._register_group(targets)
                    template.preferences.append((group, self.domains(term.topology), _PREFERENCE_WEIGHT))
        # Required anti-affinity is symmetric: a running pod also repels the pods that its terms select.
        for (targets, topology), members in owners.items():
            owner_workloads = frozenset(members)
            for workload_index in targets:
                self._exclude(workload_index, "anti-affinity", owner_workloads, topology)

    def _add_affinity(self, workload_index: int) -> None:
        template = self.templates[workload_index]
        required_matches = [
            self._find_matching_workloads(workload_index, term)
            for term in template.workload.affinity
            if term.required
        ]
        for term in template.workload.affinity:
            if term.required:
                # kube-scheduler counts only the pods that match all required terms.
                group = self._register_group(frozenset.intersection(*required_matches))
                template.affinity.append((group, self.domains(term.topology)))
            else:
                group = self._register_group(self._find_matching_workloads(workload_index, term))
                template.preferences.append((group, self.domains(term.topology), -_PREFERENCE_WEIGHT))

    def _add_spread(self, workload_index: int) -> None:
        template = self.templates[workload_index]
        workload = self.workloads[workload_index]
        label_masks = [self.domains(term.topology).labelled for term in workload.spread if term.required]
        for term in workload.spread:
            # Unlike in affinity terms, a selector that matches everything counts no pods here.
            members = (
                frozenset() if term.selector == "*" else self._find_matching_workloads(workload_index, term)
            )
            group = self._register_group(members)
            domains = self.domains(term.topology)
            if not term.required:
                template.preferences.append((group, domains, _PREFERENCE_WEIGHT))
                continue
            counted_nodes = np.all(label_masks, axis=0)
            if term.honor_node_affinity:
                counted_nodes &= template.selected_nodes
            if term.honor_taints:
                counted_nodes &= template.tolerated_nodes
            counts_itself = workload_index in members
            template.spread.append(
                SpreadConstraint(
                    group,
                    domains,
                    counted_nodes,
                    counted_domains=domains.list_with(counted_nodes),
                    slack=term.max_skew - 1 if counts_itself else term.max_skew,
                    min_domains=term.min_domains,
                    skips_lost_nodes=term.honor_taints and not workload.tolerates_lost_node,
                )
            )
        if workload.replicas > 1:
            for domains in self.list_default_spread(workload):
                group = self._register_group(frozenset((workload_index,)))
                template.preferences.append((group, domains, DEFAULT_SPREAD_WEIGHT))

    def list_default_spread(self, workload: Workload) -> list[Domains]:
        """Return the domains over which kube-scheduler's built-in constraints prefer to spread a workload's pods."""
        if workload.spread or workload.controller not in ("deployment", "statefulset"):
            return []
        return [domains for domains in (self.domains("node"), self.domains("zone")) if domains.size > 1]


def _is_unobserved(machine: Machine) -> bool:
    """Return whether a machine has assumed values, and lacks those that only its Node object supplies."""
    return bool(machine.gaps) and machine.reserved_cores is None and not machine.ephemeral_storage


def _list_assumptions(topology: Topology) -> list[str]:
    """Return the inputs of a placement that an import assumed or could not read."""
    assumptions = []
    for workload in topology.all_workloads:
        if workload.gaps:
            keys = [key for key in _PLACEMENT_KEYS if not is_specified(workload, key)]
            assumptions += [f"{key} of {workload.name}" for key in keys]
    scope = compute_scope(topology)
    return assumptions + [text for key, text in IMPORT_GAP_DESCRIPTIONS.items() if scope.reasons(key)]


def _validate_scale(scale: Scale, topology: Topology) -> None:
    if isinstance(scale, Mapping):
        for name, _ in scale:
            topology.workload(name)  # This raises for an unknown name.
    factors = scale.values() if isinstance(scale, Mapping) else (scale,)
    for factor in factors:
        if not isinstance(factor, int | float) or not 0 <= factor < math.inf:
            raise MeshlabError(f"scale must be a finite, non-negative number, got {factor!r}")


def _get_disk_space(machine: Machine) -> float:
    """Return the space for local volumes: that of the data disks, or else of the system disk. Unknown is infinite."""
    data_disks = sum(disk.size for disk in machine.disks if not disk.system)
    return data_disks or sum(disk.size for disk in machine.disks) or np.inf
