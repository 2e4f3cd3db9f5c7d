"""Divide the monthly bill among the workloads."""

import math
import re
from collections import defaultdict
from collections.abc import Container, Iterable
from dataclasses import dataclass, field

import numpy as np

from meshlab.capacity.cost.bill import iter_bill_lines
from meshlab.capacity.cost.line import sum_lines
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.usage.sampling import estimate_pod_use, get_last_sample_date
from meshlab.model import Machine, Topology, Workload
from meshlab.model.components import is_specified
from meshlab.model.scheduling.placement import Placement, place_on_ready_nodes

_GPU_PATTERN = re.compile(r".+/(gpu(\.shared)?|mig-(?P<slices>[1-7])g\..+|neuron|tpu)")
_MIG_SLICES = 7
_HOURLY_USD = {"gpu": 0.95, "cores": 0.031611, "memory": 0.004237 / 2**30}
"""OpenCost's default prices (configs/default.json). Only their ratios are used."""


@dataclass
class Allocation:
    """USD per month: by workload for nodes, volumes and its network, for unclaimed parts of workers, and for the rest.

    A workload's `network` is its traffic and its proxy.
    """

    nodes: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    volumes: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    network: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    idle: float = 0.0
    shared: float = 0.0
    unpriced: set[str] = field(default_factory=set)
    """The workloads with a node or volume whose price or size is unknown."""
    unsized: set[str] = field(default_factory=set)
    """The workloads whose own requests are unknown or assumed."""
    unpriced_volumes: set[str] = field(default_factory=set)
    is_idle_incomplete: bool = False
    is_shared_incomplete: bool = False

    @property
    def incomplete(self) -> set[str]:
        """The workloads whose amounts are lower bounds."""
        return self.unpriced | self.unsized

    def get_total(self, workload: str) -> float:
        """Return all that a workload is charged."""
        return self.nodes[workload] + self.volumes[workload] + self.network[workload]


def allocate_bill(topology: Topology, sampler: PriceSampler) -> Allocation:
    """Charge each pod for its share of its node: its requests, or its use if that is higher.

    A chain also pays for its part of the unused capacity, because its data ties it to its machines.
    The parts add up to the median total of the priced items.
    """
    allocation = Allocation()
    lines = list(iter_bill_lines(topology, sampler))
    total_usd = float(np.median(sum_lines(lines, sampler)))
    direct_usd: dict[str, float] = defaultdict(float)  # by the machine or workload that causes it
    volume_usd: dict[str, float] = defaultdict(float)
    for line in (line for line in lines if not line.missing):
        usd_per_weight = float(np.median(line.monthly)) / (sum(line.shares.values()) or 1)
        for name, weight in line.shares.items():
            direct_usd[name] += usd_per_weight * weight
            if line.is_volume:
                volume_usd[name] += usd_per_weight * weight
    # The medians of uncertain items can add up to more than the median of their sum.
    factor = min(1.0, total_usd / (sum(direct_usd.values()) or 1))
    placement = place_on_ready_nodes(topology)
    pod_use = {
        (m.subject, m.resource): estimate_pod_use(
            topology.workload(m.subject), m, placement.running(m.subject), get_last_sample_date(m.trend)
        ).level
        for m in topology.inputs.measurements
        if m.subject in placement.nodes and m.resource != "storage"
    }
    for name, usd in direct_usd.items():
        is_workload = name in placement.nodes
        if is_workload:
            allocation.volumes[name] = factor * volume_usd.get(name, 0.0)
            allocation.network[name] = factor * usd - allocation.volumes[name]
        else:
            _charge_node(allocation, topology, placement, name, usd=factor * usd, pod_use=pod_use)
    charged_usd = sum(map(allocation.get_total, placement.nodes)) + allocation.idle
    allocation.shared = max(round(total_usd - charged_usd, 9), 0.0)
    # A purchase price alone leaves the running cost unknown.
    running = {name for line in lines if not (line.missing or line.is_depreciation) for name in line.shares}
    _mark_unpriced_nodes(allocation, topology, placement, priced=running)
    for workload in topology.all_workloads:
        if workload.name not in volume_usd and _has_billed_volume(topology, workload):
            allocation.unpriced_volumes.add(workload.name)
        is_sized = all(
            getattr(workload, key) or (workload.name, key) in pod_use for key in ("cores", "memory")
        )
        # Alone on its nodes, a chain pays for all of them, whatever it requests.
        lacks_size = (
            workload.is_blockchain and not is_sized and _shares_nodes(topology, placement, workload.name)
        )
        if lacks_size or not is_specified(workload, "memory"):
            allocation.unsized.add(workload.name)
    allocation.unpriced |= allocation.unpriced_volumes
    return allocation


def _mark_unpriced_nodes(
    allocation: Allocation, topology: Topology, placement: Placement, priced: Container[str]
) -> None:
    """Mark the amounts that a node without a price or a size makes incomplete."""
    allocation.is_shared_incomplete = any(m.name not in priced for m in topology.control_plane)
    for machine in topology.machines:
        allocatable = placement.allocatable(machine.name)
        if machine.name not in priced or math.inf in (allocatable["cores"], allocatable["memory"]):
            allocation.unpriced.update(placement.pods_on(machine.name))
            allocation.is_idle_incomplete |= machine.role == "worker" or topology.settings.allow_scheduling


def _has_billed_volume(topology: Topology, workload: Workload) -> bool:
    """Return whether a workload's pods use a volume that is on no node's disks, neither local nor replicated."""
    return bool(workload.bound) and any(
        claim.size and claim.type != "local" and not topology.platform.find_storage(claim)
        for claim in workload.claims
    )


def _list_tenants(topology: Topology, names: Iterable[str]) -> list[Workload]:
    """Return the named workloads, except those that run on every node."""
    return [w for w in map(topology.workload, names) if w.controller not in ("daemonset", "static")]


def _shares_nodes(topology: Topology, placement: Placement, name: str) -> bool:
    nodes = filter(None, placement.nodes.get(name, ()))
    return any(len(_list_tenants(topology, placement.pods_on(node))) > 1 for node in nodes)


def _weigh_resources(machine: Machine) -> dict[str, float]:
    """Return each resource's part of a node's price. After the GPUs, CPU and memory each get half of the rest."""
    gpus = {
        name: amount * int(match["slices"] or _MIG_SLICES) / _MIG_SLICES
        for name, amount in machine.extended_resources
        if amount and (match := _GPU_PATTERN.fullmatch(name))
    }
    # With time slicing, a node advertises each GPU several times.
    label = dict(machine.labels).get("nvidia.com/gpu.count", "")
    advertised = sum(gpus.values())
    labelled_count = int(label) if label.isdecimal() else 0
    gpu_usd = _HOURLY_USD["gpu"] * (labelled_count or advertised)
    node_usd = gpu_usd + _HOURLY_USD["cores"] * machine.cores + _HOURLY_USD["memory"] * machine.memory
    weights = {name: gpu_usd / node_usd * count / advertised for name, count in gpus.items()}
    return weights | dict.fromkeys(("cores", "memory"), (1 - sum(weights.values())) / 2)


def _charge_node(
    allocation: Allocation,
    topology: Topology,
    placement: Placement,
    node: str,
    usd: float,
    pod_use: dict[tuple[str, str], float],
) -> None:
    """Charge a node to its pods. The rest of a tainted control-plane node, and a node of unknown size, stay shared."""
    allocatable = dict(topology.machine(node).extended_resources) | placement.allocatable(node)
    for resource, weight in _weigh_resources(topology.machine(node)).items():
        claims = {}
        for name, count in placement.pods_on(node).items():
            request = topology.workload(name).requests.get(resource, 0.0)
            claims[name] = count * max(request, pod_use.get((name, resource), 0.0))
        capacity = max(allocatable[resource], sum(claims.values()))
        if not 0 < capacity < math.inf:
            continue
        for name, amount in claims.items():
            allocation.nodes[name] += usd * weight * amount / capacity
        if topology.machine(node).role == "worker" or topology.settings.allow_scheduling:
            _charge_unused(allocation, topology, claims, usd * weight * (1 - sum(claims.values()) / capacity))


def _charge_unused(allocation: Allocation, topology: Topology, claims: dict[str, float], usd: float) -> None:
    """Divide a node's unused part by the claims of its pods. Only the chains pay theirs, and the rest is idle."""
    tenants = _list_tenants(topology, claims)
    weights = {tenant.name: claims[tenant.name] for tenant in tenants}
    if not any(weights.values()):
        weights = dict.fromkeys(weights, 1.0)
    idle_usd = usd
    for tenant in tenants:
        if tenant.is_blockchain:
            share_usd = usd * weights[tenant.name] / sum(weights.values())
            allocation.nodes[tenant.name] += share_usd
            idle_usd -= share_usd
    allocation.idle += max(idle_usd, 0.0)
