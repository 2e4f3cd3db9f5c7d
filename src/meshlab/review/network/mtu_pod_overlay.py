"""A pod's packet in VXLAN must fit the tunnel, or every large packet is fragmented or lost."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = ("https://github.com/siderolabs/talos/issues/13457",)
VXLAN = 50
"""Bytes that VXLAN adds to a packet (outer Ethernet, IPv4, UDP, VXLAN)."""
_POD_MTU = {"flannel": 1450, "cilium": 1450, "calico": 1450}


def look(topology: Topology) -> Iterator[Finding]:
    overlay = topology.overlay
    if overlay is None or topology.versions.cni not in _POD_MTU:
        return
    chosen = topology.networks.pod_mtu
    pod_mtu = chosen or _POD_MTU[topology.versions.cni]
    most = overlay.mtu - VXLAN
    if not chosen and topology.versions.cni == "flannel" and _minor(topology.versions.talos) >= (1, 14):
        pod_mtu = min(pod_mtu, 1370)  # Talos PR 13547
    how = f"{topology.versions.cni} defaults to {pod_mtu}" if not chosen else f"pod-mtu is {chosen}"
    if not all(stated(part, "cni") for part in topology):
        how += " (assuming the default Talos CNI)"
    unfixed = f"Talos issue 13457, not fixed in {topology.versions.talos}"
    evidence = f"overlay {overlay.name}: mtu {overlay.mtu}; {how}; VXLAN adds {VXLAN}"
    why = (
        "Pod traffic between sites is encapsulated in both VXLAN and WireGuard. Oversized packets are fragmented or "
        "dropped, so small requests work and large responses hang. KubeSpan does not clamp TCP MSS for pods."
    )
    if pod_mtu > most:
        yield Finding(
            "mtu-pod-overlay",
            "warning",
            (overlay.name,),
            f"the pod MTU is {pod_mtu}, but only {most} bytes fit the KubeSpan tunnel after VXLAN overhead",
            why,
            evidence + ("" if chosen or topology.versions.cni != "flannel" else f"; {unfixed}"),
            f"Set networks.pod-mtu and the CNI's MTU to {most} (flannel: net-conf Backend MTU).",
        ).on((overlay, "overlay"))
    else:
        yield Finding(
            "mtu-pod-overlay",
            "info",
            (overlay.name,),
            f"checked: the pod MTU of {pod_mtu} fits the KubeSpan tunnel (maximum {most})",
            why,
            evidence,
            "No action needed unless you raise the CNI's MTU or lower the KubeSpan tunnel's MTU.",
        )


def _minor(version: str) -> tuple[int, int]:
    match = re.match(r"v?(\d+)\.(\d+)", version)
    return (int(match[1]), int(match[2])) if match else (0, 0)
