"""A pod that runs where its constraints do not allow cannot be scheduled there again."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names

SOURCES = ("https://kubernetes.io/docs/concepts/scheduling-eviction/assign-pod-node/",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import place
    from meshlab.model.scheduling.placement import CAUSES

    for workload, machines, cause in place(topology).violations():
        yield Finding(
            "placement-violates-constraints",
            "warning",
            (workload, *machines),
            f"{workload} is placed on {'a node' if len(machines) == 1 else 'nodes'} {CAUSES[cause]}: {names(machines)}",
            "kube-scheduler will not put a replacement pod there. A pod with a local volume then stays Pending.",
            f"workloads {workload}: machines, {cause}",
            "Correct `machines`, the constraint, or the node's labels and taints.",
        ).on((topology[workload], "machines"))
