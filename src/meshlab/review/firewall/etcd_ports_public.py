"""etcd holds every secret of the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.firewall.ingress import open_to_world, port_range
from meshlab.review.interface import Finding, names

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/ingress-firewall",)


def look(topology: Topology) -> Iterator[Finding]:
    found = {wall.name: (wall, rule) for port in (2379, 2380) for wall, rule in open_to_world(topology, port)}
    for wall, rule in found.values():
        yield Finding(
            "etcd-ports-public",
            "error",
            (wall.name, *wall.machines),
            f"{wall.name} opens the etcd ports to the internet",
            "etcd stores all cluster secrets; only API servers and other etcd members need access.",
            f"firewalls {wall.name}: tcp {port_range(rule)} from {names(rule.sources)}",
            "Allow the etcd ports (TCP 2379-2380) only from members of the same security group.",
        )
