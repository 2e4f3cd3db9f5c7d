"""Cilium sends packets past the kernel's routes, and with them past KubeSpan."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = (
    "https://github.com/siderolabs/talos/issues/9043",
    "https://github.com/siderolabs/talos/issues/11235",
)


def look(topology: Topology) -> Iterator[Finding]:
    if topology.overlay is None or topology.versions.cni != "cilium":
        return
    yield Finding(
        "cilium-past-kubespan",
        "info",
        (topology.overlay.name,),
        "Cilium with KubeSpan needs `bpf.hostLegacyRouting: true`, which cannot be checked from the spec",
        "With eBPF host routing (enabled by eBPF masquerading), pod traffic bypasses the KubeSpan tunnel. Pods behind "
        "NAT are then unreachable, or reached unencrypted.",
        "versions: cni cilium; overlay",
        "Check Cilium's Helm values. With native routing, also set overlay.advertise-kubernetes-networks.",
    )
