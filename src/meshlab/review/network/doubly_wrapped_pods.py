"""Advertising pod networks is for CNIs that route natively; with an encapsulating one it overlaps."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/reference/configuration/network/kubespanconfig",)
VXLAN = 50
"""Bytes that VXLAN adds to a packet (outer Ethernet, IPv4, UDP, VXLAN)."""


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is not None and overlay.advertise_kubernetes_networks and topology.versions.cni == "flannel":
        yield Finding(
            "doubly-wrapped-pods",
            "warning",
            (overlay.name,),
            "KubeSpan advertises pod networks although flannel already encapsulates pod traffic",
            "advertiseKubernetesNetworks is for native routing; with flannel's VXLAN it creates competing routes.",
            f"overlay {overlay.name}: advertise-kubernetes-networks true; versions cni flannel",
            "Disable advertise-kubernetes-networks, or use a CNI with native routing.",
        )
