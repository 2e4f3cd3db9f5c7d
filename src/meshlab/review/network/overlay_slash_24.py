"""KubeSpan has no /24 and no IPv4 at all: an address plan that counts on one is void."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://github.com/siderolabs/talos/blob/v1.13.9/pkg/machinery/resources/network/ula.go",)


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is None or not overlay.claimed_prefix or overlay.claimed_prefix == 64:
        return
    yield Finding(
        "overlay-slash-24",
        "warning",
        (overlay.name,),
        f"the design expects a /{overlay.claimed_prefix} overlay subnet, which KubeSpan does not provide",
        "KubeSpan has only an IPv6 ULA /64, derived from the cluster ID, with a /128 per node. It routes the nodes' "
        "real addresses through WireGuard, so these must be unique across sites (a duplicate is dropped with 'peer "
        "address overlap'). Rules or routes for an overlay /24 match nothing.",
        f"overlay {overlay.name}: claimed-prefix {overlay.claimed_prefix}; Talos v1.13, network/ula.go",
        "Give each site a unique private range and write firewall rules for those. The only /24 involved is each "
        "node's pod CIDR.",
    )
