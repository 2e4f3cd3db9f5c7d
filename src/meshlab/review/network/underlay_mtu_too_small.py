"""The tunnel's packets must fit the links they travel on."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/networking/kubespan",)
WIREGUARD = 80
"""Bytes that WireGuard adds over IPv6, the worse case: what KubeSpan's documentation subtracts."""


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is None:
        return
    for link in topology.links:
        if link.mtu < overlay.mtu + WIREGUARD:
            yield Finding(
                "underlay-mtu-too-small",
                "warning",
                (link.name, overlay.name),
                f"tunnel packets of up to {overlay.mtu + WIREGUARD} bytes exceed the MTU of {link.name} ({link.mtu})",
                "WireGuard adds up to 80 bytes. Oversized packets are fragmented or lost, so connections hang on "
                "their first large packet, such as a TLS certificate or a snapshot.",
                f"link {link.name}: mtu {link.mtu}; overlay {overlay.name}: mtu {overlay.mtu}",
                f"Set overlay mtu to {link.mtu - WIREGUARD}"
                + (
                    " - but KubeSpan needs at least 1280, so raise the link's MTU."
                    if link.mtu - WIREGUARD < 1280
                    else "."
                ),
            ).on((link, "mtu"))
