"""Model how Kubernetes evicts and replaces the pods of an unreachable node.

A `Placement` assigns pods to machines, and its `Scheduler` is a mutable copy. There, nodes and workloads are indices,
and a pod is a pair of workload index and replica number.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.platform_notes import list_platform_notes
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.components import Workload, is_specified
from meshlab.model.dependencies.edges import list_dependency_notes
from meshlab.model.health.serving import kubernetes_api
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.model.topology import Topology

if TYPE_CHECKING:
    from meshlab.model.scheduling import Placement
    from meshlab.model.scheduling.scheduler import Pod, Scheduler


_SIZE_FIELDS = ("cores", "memory")
_RELEVANT_FIELDS_BY_KIND = {
    "application": (*_SIZE_FIELDS, "replicas", "volume", "affinity", "needs", "template", "budget-status"),
    "machine": ("host",),
}
# Defaults of kube-controller-manager.
_UNHEALTHY_ZONE_THRESHOLD = 0.55
_LARGE_CLUSTER_SIZE = 50


def initial_placement(topology: Topology) -> Placement:
    """Return the placement before any failure. Machines that can never join the cluster run no pods."""
    from meshlab.model.scheduling import place

    isolated_machines = [
        machine.name for machine in topology.machines if cannot_join_cluster(topology, machine)
    ]
    return place(topology).after_loss(isolated_machines, drain=True) if isolated_machines else place(topology)


def required_pods(workload: Workload, replicas: int) -> int:
    """Return how many of `replicas` pods must be ready. A DaemonSet that selects no node needs none."""
    return 0 if workload.controller == "daemonset" and not replicas else workload.min_ready


def list_unready_members(topology: Topology) -> list[tuple[str, str]]:
    """Return the service and the machine of each pod of Vault or a blockchain that is not Ready."""
    return [
        (workload.group or workload.name, machine)
        for workload in topology.workloads
        for machine in (*workload.not_ready, *workload.not_started)
        if machine in workload.machines
    ]


def pool_by_service(topology: Topology, stopped: Mapping[str, Collection[str]]) -> dict[str, list[str]]:
    """Return the machines on which each service is stopped. A chain gets those of all workloads of its Service."""
    pooled: dict[str, list[str]] = {}
    for name, machines in stopped.items():
        for member in topology.platform.list_service_members(name):
            pooled.setdefault(member, []).extend(machines)
    return pooled


def with_ready_pods(topology: Topology, names: Collection[str] | None = None) -> Topology:
    """Return the topology once the unready pods of these workloads, by default of all, have recovered."""
    for workload in topology.all_workloads:
        if workload.unready_replicas and (names is None or workload.name in names):
            topology = topology.with_component(replace(workload, not_ready=(), not_started=()))
    return topology


class Failover:
    """Reschedules the pods of unreachable nodes, starting from the `initial` placement each time."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._zone_sizes = Counter(machine.place for machine in topology.machines)
        self._is_replaceable = [not find_failover_blocker(workload) for workload in topology.all_workloads]
        self.initial = initial_placement(topology)

    def find_eviction_suspended_nodes(self, unreachable: Collection[str]) -> set[str]:
        """Return the unreachable machines that keep their pods because their zone is in partial disruption.

        Kubernetes stops evicting in a small zone when more than two nodes and most of the zone, but not all,
        are down.
        """
        zones = {name: self._topology.machine(name).place for name in unreachable}
        disrupted_zones = set()
        for zone, down in Counter(zones.values()).items():
            size = self._zone_sizes[zone]
            is_mostly_down = down > 2 and down / size >= _UNHEALTHY_ZONE_THRESHOLD
            if is_mostly_down and down < size and size <= _LARGE_CLUSTER_SIZE:
                disrupted_zones.add(zone)
        return {name for name, zone in zones.items() if zone in disrupted_zones}

    def reschedule(self, unreachable: Collection[str], failed: Collection[str] = ()) -> Placement:
        """Return the placement after all eviction delays, given a working control plane.

        Pods that are not replaced stay bound to their unreachable node. The workloads in `failed` serve no webhook.
        """
        from meshlab.model.scheduling import Placement

        scheduler = self.initial.scheduler()
        node_index = scheduler.cluster.node_index
        scheduler.open[[node_index[name] for name in unreachable]] = False
        tainted_nodes = sorted(
            node_index[name] for name in set(unreachable) - self.find_eviction_suspended_nodes(unreachable)
        )
        evicted_pods = [
            (workload_index, replica)
            for node in tainted_nodes
            for workload_index, replica in scheduler.pods[node]
            if self._is_replaceable[workload_index]
        ]
        previous_nodes: dict[Pod, int] = {}
        # Replacing the pod of a webhook server can admit further pods.
        while admitted_pods := self._select_admitted(evicted_pods, scheduler, failed):
            for pod in admitted_pods:
                scheduler.remove(pod)
            previous_nodes = scheduler.run(admitted_pods) | previous_nodes
            evicted_pods = [pod for pod in evicted_pods if pod not in previous_nodes]
        return Placement(scheduler, previous_nodes, pinned={}, earlier=self.initial.pending)

    def _select_admitted(self, pods: list[Pod], scheduler: Scheduler, failed: Collection[str]) -> list[Pod]:
        """Return the pods whose replacements every fail-closed webhook can check."""
        topology = self._topology
        down_servers = set()
        for server in topology.platform.webhook_servers:
            group = topology.platform.get_group(server)
            members = [member for member in group.members if member.name not in failed]
            if sum(_count_ready_pods(scheduler, member) for member in members) < group.min_ready:
                down_servers.add(server.name)
        if not down_servers:
            return pods
        workloads = topology.all_workloads
        return [
            (workload_index, replica)
            for workload_index, replica in pods
            if down_servers.isdisjoint(topology.admission_webhooks_of(workloads[workload_index]))
        ]


def _count_ready_pods(scheduler: Scheduler, workload: Workload) -> int:
    from meshlab.model.scheduling.compiled import UNBOUND

    nodes = scheduler.where[scheduler.cluster.workload_index[workload.name]]
    return sum(
        node != UNBOUND and bool(scheduler.open[node])
        for replica, node in enumerate(nodes)
        if replica not in workload.unready_replicas
    )


def _find_unsized_targets(topology: Topology, placement: Placement, workloads: list[Workload]) -> set[str]:
    """Return the machines of unknown size on which the pods of some workloads could be rescheduled."""
    from meshlab.model.scheduling import allocatable

    unsized = set()
    for machine in topology.machines:
        amounts = allocatable(machine)
        if any(math.isinf(amounts[field]) for field in _SIZE_FIELDS):
            unsized.add(machine.name)
    if not unsized:
        return set()
    return unsized & {name for workload in workloads for name in placement.eligible(workload.name)}


def failover_assumptions(topology: Topology) -> tuple[str, ...]:
    """Return notes on the coverage of the results and their assumptions about ordinary workloads."""
    notes = list(compute_scope(topology).notes)
    notes += list_dependency_notes(topology)
    notes += list_platform_notes(topology)
    if not topology.applications:
        return tuple(notes)
    placement = initial_placement(topology)
    if kubernetes_api(topology) is None:
        notes.append(
            "The spec has no Kubernetes API service, so the control plane is assumed to be external and never to fail."
        )
    movable_workloads = [
        workload for workload in topology.applications if not find_failover_blocker(workload)
    ]
    if target_nodes := _find_unsized_targets(topology, placement, movable_workloads):
        notes.append(
            f"The size of {join_truncated(sorted(target_nodes))} is unknown: rescheduled pods are assumed to fit there."
        )
    unsized_workloads = [w.name for w in movable_workloads if not (w.cores or w.memory)]
    if unsized_workloads:
        notes.append(
            f"No requests are stated for {join_truncated(unsized_workloads)}: the pods are assumed to fit on any node."
        )
    unplaced_names = [w.name for w in topology.applications if w.bound and not w.machines]
    if unplaced_names:
        notes.append(
            f"The placement of {join_truncated(unplaced_names)} is predicted; set `machines` to state it."
        )
    assumed_fields = [
        f"{key} of {component.name}"
        for component in topology
        for key in _RELEVANT_FIELDS_BY_KIND.get(component.kind, ())
        if not is_specified(component, key)
    ]
    if assumed_fields:
        notes.append(f"Assumed by the import (see `gaps` in the spec): {join_truncated(assumed_fields, 5)}.")
    stranded = [
        template.workload.name
        for template in placement.cluster.templates
        if template.workload.machines
        and template.workload.controller in ("deployment", "statefulset")
        and not template.eligible_node_count
    ]
    if stranded:
        notes.append(
            f"No node would accept a new pod of {join_truncated(stranded)}: check selectors and taints."
        )
    if placement.pending:
        notes.append(f"Pending even with no failures: {join_truncated(map(str, placement.pending), 3)}.")
    return tuple(notes)
