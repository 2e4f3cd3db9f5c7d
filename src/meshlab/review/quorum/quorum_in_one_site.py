"""Voters over two sites go with the one that holds most of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, whereabouts

SOURCES = (
    "https://github.com/etcd-io/etcd/issues/11836",
    "https://etcd.io/docs/v3.6/faq/#does-etcd-work-in-cross-region-or-cross-data-center-deployments",
)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        voters = [topology.machine(name) for name in group.voters if name in topology]
        sites = Counter(machine.site for machine in voters)
        places = Counter(machine.place for machine in voters)
        # All in one site is a choice, and a single zone with the quorum is another rule's.
        if len(sites) < 2 or max(places.values()) > group.tolerance:
            continue
        decisive = sorted(site for site, count in sites.items() if count > group.tolerance)
        if not decisive:
            continue
        (most, first), *others = sorted((-count, site) for site, count in sites.items())
        spread = names([f"{-most} are in {first}", *(f"{-count} in {site}" for count, site in others)])
        yield Finding(
            "quorum-in-one-site",
            "warning",
            (group.name, *decisive),
            f"of the {len(voters)} voters of {group.name}, {spread}: losing {' or '.join(decisive)} loses quorum",
            "With two sites, quorum always depends on at least one of them. Voters in the other site add write latency "
            "without protecting against the loss of the first.",
            f"raft-groups {group.name}: voters {names(group.voters)}, quorum {group.quorum}",
            "Add a voter in a third site so that no site has a majority, or keep all voters in one site's zones and "
            "store snapshots in the other.",
        ).on(*(ground for m in voters if m.site in decisive for ground in whereabouts(topology, m)))
