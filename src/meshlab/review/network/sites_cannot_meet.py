"""Without an overlay, machines with private addresses in two sites have no way to each other."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from meshlab.model.reachability import meet, reached
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated

SOURCES = (
    "https://github.com/siderolabs/talos/issues/9038",
    "https://github.com/siderolabs/talos/issues/9395",
    "https://kubernetes.io/docs/concepts/architecture/control-plane-node-communication/",
)


def look(topology: Topology) -> Iterator[Finding]:
    if topology.overlay is not None:
        return
    for a, b in combinations(topology.sites, 2):
        here = [machine for machine in topology.machines if machine.site == a.name]
        there = [machine for machine in topology.machines if machine.site == b.name]
        if all(meet(topology, one, other) for one in here for other in there):
            continue
        hidden = [machine for machine in (*here, *there) if not reached(machine)]
        walled = [machine.name for machine in hidden if machine.nat and stated(machine, "nat")]
        yield Finding(
            "sites-cannot-meet",
            "error" if walled else "warning",
            (a.name, b.name, *(machine.name for machine in hidden)),
            f"{a.name} and {b.name} cannot form one cluster: without an overlay, the other site cannot reach "
            f"{names([machine.name for machine in hidden])}",
            "API server, kubelet and pod traffic needs every node to reach every other node. Private addresses are "
            "not routed between sites" + (", and NAT blocks inbound connections." if walled else "."),
            "overlay: not set; "
            + (f"nat true on {names(walled)}" if walled else "private addresses, and no link is `routed`"),
            "Enable KubeSpan (`overlay`), or set `routed: true` on the link if it is a VPN, peering or leased line.",
        )
