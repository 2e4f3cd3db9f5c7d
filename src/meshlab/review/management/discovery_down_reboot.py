"""A machine that boots while discovery is away learns of no peers, and joins no mesh."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/configure-your-talos-cluster/system-configuration/discovery",
)


def look(topology: Topology) -> Iterator[Finding]:
    discovery = topology.discovery
    overlay = topology.overlay
    if overlay is not None and discovery is None:
        yield Finding(
            "discovery-down-reboot",
            "error",
            (overlay.name,),
            "KubeSpan needs a discovery service, but the spec has none",
            "KubeSpan gets peer keys and addresses from discovery; Talos rejects KubeSpan without it.",
            f"overlay {overlay.name}: discovery is not set",
            "Add a `discovery` section and set `overlay.discovery` to its name.",
        )
    elif overlay is not None and discovery is not None:
        yield Finding(
            "discovery-down-reboot",
            "info",
            (discovery.name,),
            f"a node that reboots while {discovery.name} is down finds no KubeSpan peers until discovery recovers",
            "A node loses its list of KubeSpan peers when it reboots. Running nodes keep their tunnels.",
            f"discovery {discovery.name}: endpoint {discovery.endpoint}",
            "Do not reboot control-plane nodes during a discovery outage; `meshlab simulate` shows the impact.",
        )
