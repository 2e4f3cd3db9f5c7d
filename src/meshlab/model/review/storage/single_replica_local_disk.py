"""One replica on a local disk: the pod stays where its data is, down for as long as the machine is."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.review.interface import Finding
from meshlab.model.topology import Topology

SOURCES = ("https://kubernetes.io/docs/concepts/storage/volumes/#local",)
_RESYNC = {
    "solana": "hours from a snapshot, without the full history",
    "ethereum": "a snap sync of many hours to days",
    "tron": "a multi-terabyte snapshot download, or weeks without one",
}


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        if workload.role == "vault" or workload.replicas > 1 or workload.volume != "local":
            continue
        machine = workload.machines[0]
        yield Finding(
            "single-replica-local-disk",
            "warning",
            (workload.name, machine),
            f"{workload.name} has one replica on a local disk, so it is down whenever {machine} is down",
            "A pod with a local volume cannot be rescheduled, so it waits for its node's repair. After a disk failure "
            f"it must resync: {_RESYNC[workload.role]}.",
            f"workloads {workload.name}: replicas 1, volume local, machines {machine}",
            "Add a replica on another node with its own disk, behind one Service. Otherwise keep a recent snapshot "
            "and a spare machine on site, and document the recovery time.",
        )
