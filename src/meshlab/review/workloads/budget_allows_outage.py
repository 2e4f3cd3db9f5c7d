"""A disruption budget should keep as many pods as the workload needs to serve."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/tasks/run-application/configure-pdb/",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.all_workloads:
        budget = workload.disruption_budget
        replicas = len(workload.bound)
        needed = topology.pods_needed(workload)
        if budget and replicas - budget.allowed(replicas) < needed < replicas:
            yield Finding(
                "budget-allows-outage",
                "warning",
                (workload.name,),
                f"the disruption budget of {workload.name} allows evicting {budget.allowed(replicas)} of {replicas} "
                f"pods, but it needs {needed} to serve",
                "Draining several nodes at once can stop the workload without violating its budget.",
                f"workloads {workload.name}: disruption-budget, replicas {replicas}",
                f"Set `min-available` to at least {needed}.",
            )
