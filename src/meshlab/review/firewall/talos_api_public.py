"""The Talos API can wipe a machine; mTLS is its only door."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import open_to_world, port_range
from meshlab.review.interface import Finding, names

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",)


def look(topology: Topology) -> Iterator[Finding]:
    for wall, rule in open_to_world(topology, 50000):
        yield Finding(
            "talos-api-public",
            "warning",
            (wall.name, *wall.machines),
            f"{wall.name} opens the Talos API (TCP 50000) to the internet",
            "The Talos API can reboot, reset and wipe nodes, and is unauthenticated in maintenance mode.",
            f"firewalls {wall.name}: tcp {port_range(rule)} from {names(rule.sources)}",
            "Allow TCP 50000 only from your administrators' CIDR, or close the port if all access goes through Omni.",
        )
