"""A worker without rules shows its kubelet and node ports to its whole network."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import walls_around
from meshlab.review.interface import Finding, names

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",)
VXLAN = 50
"""Bytes that VXLAN adds to a packet (outer Ethernet, IPv4, UDP, VXLAN)."""


def look(topology: Topology) -> Iterator[Finding]:
    open_ = tuple(m.name for m in topology.workers if not walls_around(topology, m))
    if open_:
        yield Finding(
            "no-worker-firewall",
            "warning",
            open_,
            f"no firewall is specified for {names(open_)}",
            "The Talos API (50000), the kubelet (10250), unauthenticated VXLAN (4789) and all NodePorts are open to "
            "the whole data centre network.",
            "no `firewalls` entry lists these machines",
            "Enable the Talos ingress firewall: NetworkDefaultActionConfig ingress: block, plus NetworkRuleConfig for "
            "UDP 51820 and blockchain peer ports. The kubespan and siderolink interfaces stay open.",
        )
