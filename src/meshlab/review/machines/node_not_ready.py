"""A NotReady node has already used up the redundancy that the design provides."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.sanitize import listed
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://kubernetes.io/docs/reference/node/node-status/",)


def look(topology: Topology) -> Iterator[Finding]:
    failed = topology.not_ready
    if not failed:
        return
    statements = [f"{listed(failed, 5)} {'is' if len(failed) == 1 else 'are'} NotReady"]
    for group in topology.raft_groups:
        left = sum(voter not in failed for voter in group.voters)
        if left < len(group.voters):
            statements.append(
                f"{group.name} has {left} of {len(group.voters)} voters on Ready nodes and needs {group.quorum}"
            )
    yield Finding(
        "node-not-ready",
        "warning",
        failed,
        "; ".join(statements),
        "N+1 results and simulations count a NotReady node as failed, including its votes.",
        f"`not-ready` of {listed(failed, 5)}",
        "Repair or remove each NotReady node. Then import the cluster again, or delete `not-ready` from the spec.",
    )
