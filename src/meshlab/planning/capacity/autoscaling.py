"""Check whether the cluster has capacity for its autoscaled workloads at their maximum size."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from meshlab.model import Topology
from meshlab.model.sanitize import join_truncated


def check_autoscaling_capacity(topology: Topology, domains: Sequence[str]) -> str:
    """Return a sentence if N+1 capacity is lost with every autoscaler at its maximum; otherwise an empty string."""
    from meshlab.model.scheduling import survives

    slots = sum(machine.max_pods for machine in topology.machines)
    scaled = {}
    for workload in topology.applications:
        added = min(workload.max_replicas - workload.replicas, slots)
        if added > 0:
            replicas = workload.replicas + added
            unscheduled = workload.unscheduled + added
            scaled[workload.name] = replace(workload, replicas=replicas, unscheduled=unscheduled)
    if not scaled:
        return ""
    largest = replace(
        topology, components=tuple(scaled.get(component.name, component) for component in topology)
    )
    if survives(largest, domains, capacity_only=True) is not False:
        return ""
    maxima = join_truncated(
        (f"{component.max_replicas} replicas of {component.name}" for component in scaled.values()), 3
    )
    return f"There is no N+1 capacity if the autoscalers reach their maximum ({maxima})"
