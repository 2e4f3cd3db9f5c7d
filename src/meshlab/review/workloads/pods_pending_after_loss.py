"""The remaining nodes should accept the pods of any one lost node, host or zone (N+1)."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/setup/best-practices/multiple-zones/",)


def look(topology: Topology) -> Iterator[Finding]:
    from meshlab.model.scheduling import Loss, Pending, losses
    from meshlab.model.scheduling.placement import place_on_ready_nodes
    from meshlab.model.scheduling.redundancy import first_few

    if all(workload.mobility == "none" for workload in topology.all_workloads):
        return
    # Other rules report pods that are already Pending and losses of quorum.
    earlier = set(place_on_ready_nodes(topology, reschedule=True).pending)
    failed: dict[tuple[str, bool], list[tuple[Loss, list[Pending]]]] = {}
    for loss in losses(topology):
        pending = [one for one in loss.pending if one not in earlier]
        if pending and loss.quorum:
            short = any(one.insufficient for one in pending)
            failed.setdefault((loss.domain, short), []).append((loss, pending))
    for (domain, short), rows in failed.items():
        worst, pending = max(rows, key=lambda row: sum(one.pods for one in row[1]))
        lost = [loss.name for loss, _ in rows]
        workloads = sorted({one.workload for _, pods in rows for one in pods})
        others = [name for name in lost if name != worst.name]
        yield Finding(
            "pods-pending-after-loss",
            "warning",
            (*lost, *workloads),
            f"losing {domain} {worst.name} leaves pods Pending: {first_few(pending)}"
            + (f"; so does losing {first_few(others)}" if others else ""),
            f"These workloads run with fewer replicas until the {domain} is back.",
            f"the N+1 table of `meshlab capacity`: {first_few(lost)}",
            f"Add capacity outside that {domain}, or lower the requests."
            if short
            else "Add a suitable node or relax the constraint. Topology spread counts a lost node's domain "
            "unless nodeTaintsPolicy is Honor.",
        ).on(*((topology[one.workload], resource) for one in pending for resource in one.insufficient))
