"""A machine as a Kubernetes node: its allocatable resources, labels and taints."""

from __future__ import annotations

import math

from meshlab.model.components import Component, Machine, Site
from meshlab.model.constraints import TOPOLOGY_KEYS
from meshlab.model.topology import Topology

MIB = 2.0**20
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
STATIC_PODS = {"cores": 0.26, "memory": 832 * MIB, "pods": 3.0}
"""Talos' default requests for kube-apiserver, kube-controller-manager and kube-scheduler together."""

# Talos' kubelet systemReserved (pkg/machinery/constants) and the kubelet's default hard eviction thresholds.
_SYSTEM_CORES = 0.05
_SYSTEM_MEMORY = {"control-plane": 512 * MIB, "worker": 384 * MIB}
_SYSTEM_STORAGE = 256 * MIB
_EVICTION_MEMORY = 100 * MIB
_EVICTION_STORAGE_SHARE = 0.1


def assumed(component: Component, key: str) -> bool:
    """Return whether the spec marks a field as assumed."""
    return any(gap.partition(":")[0] == key for gap in component.gaps)


def reserved(machine: Machine, resource: str) -> float:
    """Return the ``cores`` or bytes of ``memory`` that pods cannot request."""
    if resource == "cores":
        return _SYSTEM_CORES if machine.reserved_cores is None else machine.reserved_cores
    default = _SYSTEM_MEMORY[machine.role] + _EVICTION_MEMORY
    return default if machine.reserved_memory is None else machine.reserved_memory


def allocatable(machine: Machine) -> dict[str, float]:
    """Return what pods can request on a machine, in cores and bytes. An unknown or assumed size is infinite.

    Examples
    --------
    >>> allocatable(Machine(name="a", role="worker", site="lab", cores=4))
    {'cores': 3.95, 'memory': inf, 'ephemeral-storage': inf, 'pods': 110.0}
    """
    found = {
        key: max(0.0, size - reserved(machine, key)) if size and not assumed(machine, key) else math.inf
        for key, size in (("cores", machine.cores), ("memory", machine.memory))
    }
    disks = [disk for disk in machine.disks if disk.system] or machine.disks
    storage = math.inf
    if disks and disks[0].size and not assumed(machine, "disks"):
        storage = max(0.0, disks[0].size * (1 - _EVICTION_STORAGE_SHARE) - _SYSTEM_STORAGE)
    found |= {"ephemeral-storage": machine.ephemeral_storage or storage, "pods": float(machine.max_pods)}
    return found | dict(machine.extended_resources)


def node_labels(machine: Machine, topology: Topology) -> dict[str, str]:
    """Return the stated labels over those that follow from the spec. ``metadata.name`` serves `matchFields`."""
    site = topology[machine.site] if machine.site in topology else None
    implied = {
        "metadata.name": machine.name,
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": machine.instance_type,
        TOPOLOGY_KEYS["node"]: machine.name,
        TOPOLOGY_KEYS["host"]: machine.host or machine.name,
        TOPOLOGY_KEYS["zone"]: machine.zone,
        TOPOLOGY_KEYS["site"]: (site.region if isinstance(site, Site) else "") or machine.site,
    }
    role = {CONTROL_PLANE: ""} if machine.role == "control-plane" else {}
    return {key: value for key, value in implied.items() if value} | role | dict(machine.labels)


def node_taints(machine: Machine, topology: Topology) -> tuple[str, ...]:
    """Return the stated taints and those of a control-plane or cordoned node."""
    taints = machine.taints
    if machine.role == "control-plane" and not topology.settings.allow_scheduling:
        taints += (f"{CONTROL_PLANE}:NoSchedule",)
    if machine.unschedulable:
        taints += ("node.kubernetes.io/unschedulable:NoSchedule",)
    return taints
