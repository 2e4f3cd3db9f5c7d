"""A blanket toleration also matches the taints that keep pods off an unreachable node."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/concepts/scheduling-eviction/taint-and-toleration/",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.all_workloads:
        if (
            workload.mobility == "none"
            or not workload.replicas
            or (workload.evictable and not workload.tolerates_lost_node)
        ):
            continue
        effect = "can be scheduled onto" if workload.evictable else "are never evicted from"
        yield Finding(
            "tolerates-lost-node",
            "warning" if workload.replicas <= workload.min_ready else "info",
            (workload.name,),
            f"the pods of {workload.name} {effect} an unreachable node",
            "They do not run until the node recovers or is deleted, even if other nodes have free capacity.",
            f"workloads {workload.name}: tolerations {', '.join(workload.tolerations)}",
            "Tolerate only the taints that the workload needs, by key.",
        )
