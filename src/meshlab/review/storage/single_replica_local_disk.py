"""One replica on a local disk: the pod stays where its data is, down for as long as the machine is."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.profiles import PROFILES
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/concepts/storage/volumes/#local",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.all_workloads:
        local = any(claim.type == "local" for claim in workload.claims)
        if (
            not local
            or len(workload.bound) != 1
            or workload.role == "vault"
            or workload.controller in ("daemonset", "job")
        ):
            continue
        machine = workload.bound[0] or "its node"
        recovery = (
            f"resync: {PROFILES[workload.role].resync_effort}"
            if workload.role
            else "be restored from a backup"
        )
        yield Finding(
            "single-replica-local-disk",
            "warning",
            (workload.name, *workload.machines),
            f"{workload.name} has one replica on a local disk, so it is down whenever {machine} is down",
            "A pod with a local volume cannot be rescheduled, so it waits for its node's repair. After a disk failure "
            f"it must {recovery}.",
            f"workloads {workload.name}: replicas 1, volume local on {machine}",
            "Add a replica on another node with its own disk, behind one Service. Otherwise keep a recent snapshot "
            "and a spare machine on site, and document the recovery time.",
        ).on(*([] if workload.role else [(workload, "volume")]))
