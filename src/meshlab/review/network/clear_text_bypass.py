"""With the bypass, traffic to a peer that is down leaves the tunnel and travels in clear text."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://docs.siderolabs.com/talos/v1.13/reference/configuration/network/kubespanconfig",)


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is not None and overlay.allow_down_peer_bypass:
        yield Finding(
            "clear-text-bypass",
            "warning",
            (overlay.name,),
            "traffic to a peer is sent unencrypted while its KubeSpan tunnel is down",
            "allowDownPeerBypass routes traffic for down or unknown peers outside the tunnel.",
            f"overlay {overlay.name}: allow-down-peer-bypass true",
            "Disable allow-down-peer-bypass, or document the risk and block unencrypted ports in the firewall.",
        )
