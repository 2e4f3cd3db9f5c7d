"""Voters that share a node or a hypervisor fail together."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://etcd.io/docs/v3.6/faq/#what-is-failure-tolerance",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        voters = [topology.machine(name) for name in group.voters if name in topology]
        for host, count in sorted(Counter(machine.host or machine.name for machine in voters).items()):
            if count > max(1, group.tolerance):
                yield Finding(
                    "quorum-on-one-host",
                    "warning",
                    (group.name, host),
                    f"{host} runs {count} of the {len(group.voters)} voters of {group.name}: losing it loses quorum",
                    "One reboot or hardware failure stops the whole Raft group.",
                    f"raft-groups {group.name}: {count} voters on {host}, quorum {group.quorum}",
                    "Run each voter on its own physical machine; for pods, use required anti-affinity.",
                ).on((group, "voters"), *((machine, "host") for machine in voters))
