"""A machine as a Kubernetes node: its allocatable resources, labels and taints."""

import math
from dataclasses import replace

from meshlab.model.components import Machine, is_specified
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.scheduling.reserved_resources import MIB, NETWORK_PODS, RESERVED, STATIC_PODS
from meshlab.model.topology import Topology

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
TEMPORARY_TAINTS = ("node.kubernetes.io/", "node.cloudprovider.", "ToBeDeleted", "karpenter.sh/disrupt")
"""Conditions, cordons and autoscalers set these taints for a while. They say nothing about a node's purpose."""
_OWN_LABELS = (TOPOLOGY_KEYS["node"], CONTROL_PLANE, "node-role.kubernetes.io/master")
"""The labels that a new worker does not take over from the machine that it copies."""
# Talos' systemReserved ephemeral storage, and the kubelet's default hard eviction threshold for nodefs.
_SYSTEM_STORAGE = 256 * MIB
_EVICTION_STORAGE_SHARE = 0.1


def get_reserved_amount(machine: Machine, resource: str) -> float:
    """Return the ``cores`` or bytes of ``memory`` that are not allocatable."""
    override = machine.reserved_cores if resource == "cores" else machine.reserved_memory
    return RESERVED[machine.role][resource] if override is None else override


def system_pods(topology: Topology) -> dict[str, dict[str, float]]:
    """Return, by machine, the requests of the pods that Talos runs but the spec does not list.

    A machine with stated reservations describes a real node, whose DaemonSets are expected among the workloads.
    """
    static_workloads = (workload for workload in topology.applications if workload.controller == "static")
    has_apiserver_workload = {
        machine
        for workload in static_workloads
        if "apiserver" in workload.name + workload.image
        for machine in workload.machines
    }
    has_unlisted_flannel = topology.versions.cni == "flannel" and not any(
        "flannel" in workload.name for workload in topology.applications
    )
    requests = {}
    for machine in topology.machines:
        pod_groups = []
        states_reservations = machine.reserved_cores is not None or machine.reserved_memory is not None
        if has_unlisted_flannel and not states_reservations:
            pod_groups.append(NETWORK_PODS)
        if machine.role == "control-plane" and machine.name not in has_apiserver_workload:
            pod_groups.append(STATIC_PODS)
        requests[machine.name] = {key: float(sum(group[key] for group in pod_groups)) for key in STATIC_PODS}
    return requests


def allocatable(machine: Machine) -> dict[str, float]:
    """Return a machine's allocatable resources, in cores and bytes. An unknown or assumed size is infinite.

    Examples
    --------
    >>> allocatable(Machine(name="a", role="worker", site="lab", cores=4))
    {'cores': 3.95, 'memory': inf, 'ephemeral-storage': inf, 'pods': 110.0}
    """
    amounts = {}
    for resource, size in (("cores", machine.cores), ("memory", machine.memory)):
        if size and is_specified(machine, resource):
            amounts[resource] = max(0.0, size - get_reserved_amount(machine, resource))
        else:
            amounts[resource] = math.inf
    amounts["ephemeral-storage"] = machine.ephemeral_storage or _estimate_ephemeral_storage(machine)
    amounts["pods"] = float(machine.max_pods)
    return amounts | dict(machine.extended_resources)


def _estimate_ephemeral_storage(machine: Machine) -> float:
    """Return the allocatable bytes of the system disk, or else of the first disk; infinite if they are unknown."""
    if not machine.disks or not is_specified(machine, "disks"):
        return math.inf
    system_disk = next((disk for disk in machine.disks if disk.system), machine.disks[0])
    if not system_disk.size:
        return math.inf
    return max(0.0, system_disk.size * (1 - _EVICTION_STORAGE_SHARE) - _SYSTEM_STORAGE)


def node_labels(machine: Machine, topology: Topology) -> dict[str, str]:
    """Return the stated labels over those that follow from the spec. ``metadata.name`` serves `matchFields`."""
    region = next((site.region for site in topology.sites if site.name == machine.site), "")
    implied_labels = {
        "metadata.name": machine.name,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": machine.instance_type,
        TOPOLOGY_KEYS["node"]: machine.name,
        TOPOLOGY_KEYS["host"]: machine.host or machine.name,
        TOPOLOGY_KEYS["zone"]: machine.zone,
        TOPOLOGY_KEYS["site"]: region or machine.site,
    }
    role_labels = {CONTROL_PLANE: ""} if machine.role == "control-plane" else {}
    labels = {key: value for key, value in implied_labels.items() if value}
    return labels | role_labels | dict(machine.labels)


def node_taints(machine: Machine, topology: Topology) -> tuple[str, ...]:
    """Return the stated taints and those of a control-plane or cordoned node."""
    taints = machine.taints
    if machine.role == "control-plane" and not topology.settings.allow_scheduling:
        taints += (f"{CONTROL_PLANE}:NoSchedule",)
    if machine.unschedulable:
        taints += ("node.kubernetes.io/unschedulable:NoSchedule",)
    return taints


def copy_as_worker(template: Machine, name: str, topology: Topology) -> Machine:
    """Return a new, healthy worker like a machine. Its zone labels follow the template's zone."""
    has_moved = template.name in topology and topology.machine(template.name).zone != template.zone
    labels = []
    for key, value in template.labels:
        if key not in _OWN_LABELS:
            follows_zone = has_moved and key.endswith("/zone")
            labels.append((key, template.zone if follows_zone else value))
    return replace(
        template,
        name=name,
        role="worker",
        other_addresses=(),
        unschedulable=False,
        not_ready=False,
        taints=tuple(taint for taint in template.taints if not taint.startswith(TEMPORARY_TAINTS)),
        labels=tuple(labels),
    )
