"""Every pod needs a node that meets its requests and constraints."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/concepts/scheduling-eviction/kube-scheduler/",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import place

    for pending in place(topology).pending:
        workload = topology.workload(pending.workload)
        yield Finding(
            "pods-unschedulable",
            "error",
            (workload.name,),
            f"cannot schedule {pending}",
            "These pods stay Pending even when every node is up.",
            f"workloads {workload.name}: {', '.join(cause for cause, _ in pending.causes)}",
            "Add a node, or lower the requests."
            if pending.insufficient
            else "Add a suitable node, or relax the constraint.",
        ).on(*((workload, resource) for resource in pending.insufficient))
