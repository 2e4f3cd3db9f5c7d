"""Explain why an order adds replicas, and what its price contains besides the rent of its machines."""

from __future__ import annotations

from datetime import date

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Topology
from meshlab.planning.capacity.overloads import find_planned_loss, iter_chain_loads
from meshlab.planning.cost.bill import iter_bill_lines
from meshlab.planning.cost.price_sampling import PriceSampler
from meshlab.planning.explore.worker_change import WorkerChange


def explain_replicas(change: WorkerChange, after: Topology, day: date) -> str:
    """Return the purpose of a change's new replicas, as a clause; empty if it has none."""
    if not change.replicas:
        return ""
    members = after.platform.list_service_members(change.replicas[0].workload)
    for load in iter_chain_loads(after, day):
        if load.workload.name in members:
            _, kind, lost = find_planned_loss(after, load)
            if lost:
                return f"to serve its requests if a {kind} is lost"
    return "to serve its requests"


def find_extra_costs(before: Topology, after: Topology, sampler: PriceSampler) -> tuple[float, str]:
    """Return the USD per month that a change adds to other items than machines, and the name of the largest."""
    increases: dict[str, NDArray[np.float64]] = {}
    for sign, topology in ((-1, before), (1, after)):
        for line in iter_bill_lines(topology, sampler):
            if line.unit != "server" and not line.item.startswith(("EC2 ", "machine")):
                increases[line.item] = increases.get(line.item, sampler.zeros()) + sign * line.monthly
    total = float(np.median(sum(increases.values(), start=sampler.zeros())))
    if total < 1:
        return 0.0, ""
    medians = {item: float(np.median(samples)) for item, samples in increases.items()}
    largest = max(medians, key=lambda item: medians[item])
    return total, largest if medians[largest] > 0.99 * total else f"{largest} and smaller items"
