"""One voter is no high availability: its machine's reboot is an outage, its disk's loss a data loss."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://etcd.io/docs/v3.6/faq/#what-is-failure-tolerance",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        if len(group.voters) == 1:
            machine = next((m for m in topology.machines if m.name == group.voters[0]), None)
            finding = Finding(
                "single-voter",
                "error",
                (group.name, *group.voters),
                f"{group.name} has only one voter, {group.voters[0]}, a single point of failure",
                "Without a replica, every reboot is an outage and a disk failure loses the data.",
                f"raft-groups {group.name}: voters {group.voters[0]}",
                "Use three voters in three zones, and store snapshots on another machine.",
            )
            yield finding.on((machine, "machines")) if machine else finding
