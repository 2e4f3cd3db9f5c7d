"""Check whether the cluster has capacity for its autoscaled workloads at their maximum size.

The criterion is N+1 capacity: all pods still fit after the loss of any one failure domain (node, host or zone).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from meshlab.model import Topology
from meshlab.model.sanitize import join_truncated


def check_autoscaling_capacity(topology: Topology, domains: Sequence[str]) -> str:
    """Return a sentence if N+1 capacity is lost with every autoscaler at its maximum; otherwise an empty string."""
    from meshlab.model.scheduling import survives

    max_pods = sum(machine.max_pods for machine in topology.machines)
    scaled_workloads = {}
    for workload in topology.applications:
        added_replicas = min(workload.max_replicas - workload.replicas, max_pods)
        if added_replicas > 0:
            replicas = workload.replicas + added_replicas
            unscheduled = workload.unscheduled + added_replicas
            scaled_workloads[workload.name] = replace(workload, replicas=replicas, unscheduled=unscheduled)
    if not scaled_workloads:
        return ""
    scaled_topology = replace(
        topology, components=tuple(scaled_workloads.get(component.name, component) for component in topology)
    )
    if survives(scaled_topology, domains, capacity_only=True) is not False:
        return ""
    maxima = join_truncated(
        (f"{component.max_replicas} replicas of {component.name}" for component in scaled_workloads.values()),
        3,
    )
    return f"There is no N+1 capacity if the autoscalers reach their maximum ({maxima})"
