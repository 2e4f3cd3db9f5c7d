"""kubectl and talosctl go through Omni; without it there must be another way in, prepared before."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://docs.siderolabs.com/omni/security-and-authentication/break-glass-emergency-access",)


def look(topology: Topology) -> Iterator[Finding]:
    omni = topology.orchestrator
    if omni is None:
        return
    yield Finding(
        "omni-is-the-only-door",
        "info",
        (omni.name,),
        "an Omni outage blocks kubectl, talosctl, scaling, upgrades and joins; workloads keep running",
        "Omni proxies all access. Break-glass credentials must be downloaded while Omni is up. They grant only the "
        "Talos operator role, and Omni marks the cluster as tainted, so the CAs must be rotated afterwards.",
        f"orchestrator {omni.name}: hosted {omni.hosted}",
        "Store break-glass credentials securely (omnictl talosconfig --break-glass, kubeconfig --break-glass) and "
        "practise using them.",
    )
