"""A zone that holds so many voters that losing it loses the quorum makes the zones useless."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, whereabouts

SOURCES = ("https://kubernetes.io/docs/setup/best-practices/multiple-zones/",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        if len(group.voters) < 3:
            continue
        voters = [topology.machine(name) for name in group.voters if name in topology]
        places = Counter(machine.place for machine in voters)
        for place, count in sorted(places.items()):
            if len(group.voters) - count < group.quorum:
                yield Finding(
                    "quorum-in-one-zone",
                    "warning",
                    (group.name, place),
                    f"{place} hosts {count} of the {len(group.voters)} voters of {group.name}: losing it loses quorum",
                    "A power, cooling or network failure in this one location stops the whole Raft group.",
                    f"raft-groups {group.name}: {count} voters in {place}, quorum {group.quorum}",
                    "Spread the voters across three zones or three nearby sites.",
                ).on(*(ground for m in voters if m.place == place for ground in whereabouts(topology, m)))
