"""Divide the monthly bill among the workloads."""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass, field

import numpy as np

from meshlab.model import Topology
from meshlab.model.scheduling.placement import Placement, place_on_ready_nodes
from meshlab.planning.cost.bill import iter_bill_lines
from meshlab.planning.cost.price_sampling import PriceSampler

_RESOURCE_WEIGHTS = {"cores": 0.5, "memory": 0.5}
"""The part of a node's price that each resource accounts for."""


@dataclass
class Allocation:
    """USD per month: for nodes and for volumes by workload, for unclaimed parts of workers, and for everything else."""

    nodes: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    volumes: dict[str, float] = field(default_factory=lambda: defaultdict(float))
    idle: float = 0.0
    shared: float = 0.0


def allocate_bill(topology: Topology, sampler: PriceSampler) -> Allocation:
    """Charge each pod for its share of its node: its requests, or its use if that is higher.

    The parts add up to the median total of the priced items.
    """
    allocation = Allocation()
    lines = list(iter_bill_lines(topology, sampler))
    total_usd = float(np.median(sum((line.monthly for line in lines), start=sampler.zeros())))
    direct_usd: dict[str, float] = defaultdict(float)
    for line in lines:
        usd_per_weight = float(np.median(line.monthly)) / (sum(line.shares.values()) or 1)
        for name, weight in line.shares.items():
            direct_usd[name] += usd_per_weight * weight
    # The medians of uncertain items can add up to more than the median of their sum.
    factor = min(1.0, total_usd / (sum(direct_usd.values()) or 1))
    placement = place_on_ready_nodes(topology)
    pod_use = {
        (m.subject, m.resource): m.trend.level / max(placement.running(m.subject), 1)
        for m in topology.inputs.measurements
        if m.subject in placement.nodes
    }
    for name, usd in direct_usd.items():
        if name in placement.nodes:
            allocation.volumes[name] = factor * usd
        else:
            _charge_node(allocation, topology, placement, name, factor * usd, pod_use)
    charged_usd = sum(allocation.nodes.values()) + sum(allocation.volumes.values()) + allocation.idle
    allocation.shared = max(round(total_usd - charged_usd, 9), 0.0)
    return allocation


def _charge_node(
    allocation: Allocation,
    topology: Topology,
    placement: Placement,
    node: str,
    usd: float,
    pod_use: dict[tuple[str, str], float],
) -> None:
    """Charge a node to its pods. The rest of a tainted control-plane node, and a node of unknown size, stay shared."""
    for resource, weight in _RESOURCE_WEIGHTS.items():
        claims = {
            name: count * max(getattr(topology[name], resource), pod_use.get((name, resource), 0.0))
            for name, count in placement.pods_on(node).items()
        }
        capacity = max(placement.allocatable(node)[resource], sum(claims.values()))
        if not 0 < capacity < math.inf:
            continue
        for name, amount in claims.items():
            allocation.nodes[name] += usd * weight * amount / capacity
        if topology.machine(node).role == "worker" or topology.settings.allow_scheduling:
            allocation.idle += usd * weight * (1 - sum(claims.values()) / capacity)
