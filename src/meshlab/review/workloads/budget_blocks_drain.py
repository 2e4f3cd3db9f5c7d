"""A disruption budget that allows no eviction blocks the drain of every node that runs one of its pods."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/tasks/run-application/configure-pdb/",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import place

    for workload in topology.all_workloads:
        budget = workload.disruption_budget
        if not budget or workload.controller in ("daemonset", "static"):
            continue
        replicas = len(workload.bound)
        running = place(topology).running(workload.name)
        if running and not budget.allowed(replicas, running):
            yield Finding(
                "budget-blocks-drain",
                "warning",
                (workload.name,),
                f"the disruption budget of {workload.name} allows no eviction with {running} of {replicas} pods ready",
                "Draining its nodes for an upgrade or reboot waits until it times out.",
                f"workloads {workload.name}: disruption-budget, replicas {replicas}",
                "Add a replica, or relax the budget so that one pod may be unavailable.",
            )
