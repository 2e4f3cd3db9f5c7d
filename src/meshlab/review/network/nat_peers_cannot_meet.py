"""Two peers that are both behind a NAT never find each other: KubeSpan punches no holes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from meshlab.model.components import Machine
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated, whereabouts

SOURCES = (
    "https://github.com/siderolabs/talos/issues/12897",
    "https://github.com/siderolabs/talos/issues/9038",
)


def look(topology: Topology) -> Iterator[Finding]:
    if topology.overlay is None:
        return
    hidden = [m for m in topology.machines if m.nat]
    known = [m for m in hidden if all(stated(*g) for g in ((m, "nat"), *whereabouts(topology, m)))]
    apart = [(a, b) for a, b in combinations(known, 2) if a.site != b.site]
    why = (
        "KubeSpan has no hole punching or relay: one peer of each pair must accept inbound UDP 51820 (Talos issues "
        "12897, 9038). Otherwise they cannot connect, although discovery lists both."
    )
    if apart:
        sites = sorted({m.site for pair in apart for m in pair})
        yield Finding(
            "nat-peers-cannot-meet",
            "error",
            tuple(sorted({m.name for pair in apart for m in pair})),
            f"{len(apart)} node pairs in {names(sites)} cannot connect because both ends are behind NAT",
            why,
            "nat: true on both, in different sites: "
            + "; ".join(f"{a.name} - {b.name}" for a, b in apart[:4]),
            "Forward UDP 51820 to the machines of one site and announce the public address "
            "(KubeSpanEndpointsConfig extraAnnouncedEndpoints), or give them public addresses.",
        )
        return
    closed = [
        (a, b)
        for a in known
        for b in topology.machines
        if b.site != a.site and not b.nat and not b.public_address and _is_cloud(topology, b)
    ]
    if closed:
        yield Finding(
            "nat-peers-cannot-meet",
            "warning",
            tuple(sorted({m.name for pair in closed for m in pair})),
            f"nodes behind NAT in {names(sorted({a.site for a, _ in closed}))} cannot reach "
            f"{names(sorted({b.name for _, b in closed}))}: no public address",
            why,
            "nat: true on one side, no public-address on the other",
            "Set public-address: true and open UDP 51820, or connect the sites with a private link.",
        )
    elif any(not stated(m, "nat") for m in topology.machines):
        unknown = tuple(m.name for m in topology.machines if not stated(m, "nat"))
        yield Finding(
            "nat-peers-cannot-meet",
            "warning",
            unknown,
            f"the design does not specify whether other sites can reach {names(unknown)} on UDP 51820",
            why,
            "`nat` is assumed: the imported files do not specify it",
            "Check whether the site is behind NAT and set `nat`. If it is, nodes in other sites need public addresses.",
        )
    elif hidden:
        sites = sorted({m.site for m in hidden})
        yield Finding(
            "nat-peers-cannot-meet",
            "info",
            tuple(m.name for m in hidden),
            f"checked: only {names(sites)} is behind NAT; its nodes reach each other locally and other sites by "
            "public address",
            why,
            f"nat: true on {names([m.name for m in hidden])}; public-address: true on the others",
            "No action needed unless you add a second site behind NAT or remove the public addresses.",
        )


def _is_cloud(topology: Topology, machine: Machine) -> bool:
    return any(site.name == machine.site and site.place == "aws-region" for site in topology.sites)
