"""More voters than seven make writes slower, and nothing safer that a site can lose."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://etcd.io/docs/v3.6/faq/#what-is-maximum-cluster-size",)
MOST_VOTERS = 7


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        if len(group.voters) <= MOST_VOTERS:
            continue
        yield Finding(
            "too-many-voters",
            "warning",
            (group.name,),
            f"{group.name} has {len(group.voters)} voters; each write waits for {group.quorum} of them",
            "More voters mean more replication traffic and slower writes. The etcd FAQ recommends at most seven; five "
            "already tolerate two failures.",
            f"raft-groups {group.name}: {len(group.voters)} voters",
            "Use five voters, and make the other machines clients or learners.",
        )
