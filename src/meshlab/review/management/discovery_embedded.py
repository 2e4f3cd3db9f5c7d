"""With the discovery service inside Omni, one outage takes management and the meeting of peers."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/discovery",
)


def look(topology: Topology) -> Iterator[Finding]:
    discovery = topology.discovery
    if discovery is not None and discovery.within:
        yield Finding(
            "discovery-embedded",
            "warning",
            (discovery.name, discovery.within),
            f"the discovery service is embedded in {discovery.within}, so they fail together",
            "Existing tunnels keep working, but a node that reboots or changes address finds no peers, and cannot be "
            "inspected without Omni. The embedded service also does not report public addresses for peers behind NAT.",
            f"discovery {discovery.name}: within {discovery.within}",
            "Use the public discovery service, or host one separately from Omni.",
        )
