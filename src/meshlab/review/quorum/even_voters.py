"""An even number of voters tolerates no more than one fewer, and has one more that can fail."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names

SOURCES = ("https://etcd.io/docs/v3.6/faq/#why-an-odd-number-of-cluster-members",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        count = len(group.voters)
        if count and count % 2 == 0:
            yield Finding(
                "even-voters",
                "warning",
                (group.name, *group.voters),
                f"{group.name} has {count} voters and tolerates losing {group.tolerance}, the same as with {count - 1}",
                f"{count} voters need {group.quorum} for quorum. The extra voter adds a point of failure, and an even "
                "split leaves neither side with quorum.",
                f"raft-groups {group.name}: voters {names(group.voters)}",
                f"Use {count + 1} voters, or {count - 1}, so that the count is odd.",
            )
