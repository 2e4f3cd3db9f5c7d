"""Disks encrypted with keys that Omni holds cannot be opened while Omni is away."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = (
    "https://docs.siderolabs.com/omni/security-and-authentication/omni-kms-disk-encryption",
    "https://github.com/siderolabs/talos/issues/13383",
)


def look(topology: Topology) -> Iterator[Finding]:
    omni = topology.orchestrator
    if omni is None:
        return
    why = (
        "With Omni as the disk encryption KMS, a node fetches its key at every boot. If Omni is unreachable, the node "
        "cannot unlock its disk partitions, so a power failure during an Omni outage keeps the cluster down."
    )
    if not stated(omni, "disk-encryption"):
        yield Finding(
            "omni-kms-reboot",
            "warning",
            (omni.name,),
            "the design does not specify whether Omni holds disk encryption keys",
            why,
            f"orchestrator {omni.name}: disk-encryption is assumed",
            "Set `orchestrator.disk-encryption`. For encrypted disks, add a TPM or static key in a second key slot.",
        )
    elif omni.disk_encryption:
        yield Finding(
            "omni-kms-reboot",
            "error" if omni.hosted == "saas" else "warning",
            (omni.name, *(m.name for m in topology.machines)),
            "nodes cannot boot while Omni is unreachable, because it holds their disk encryption keys",
            why,
            f"orchestrator {omni.name}: disk-encryption true, hosted {omni.hosted}",
            "Add a second key slot that works offline (TPM), or disable Omni's disk encryption.",
        )
    else:
        yield Finding(
            "omni-kms-reboot",
            "info",
            (omni.name,),
            "checked: Omni holds no disk encryption keys, so nodes can reboot without it",
            why,
            f"orchestrator {omni.name}: disk-encryption false",
            "No action needed unless you enable disk encryption in the Omni cluster template.",
        )
