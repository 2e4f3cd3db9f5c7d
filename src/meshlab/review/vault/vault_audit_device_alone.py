"""Vault answers nobody whose request it cannot write down."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = (
    "https://developer.hashicorp.com/vault/docs/audit",
    "https://developer.hashicorp.com/vault/tutorials/monitoring/blocked-audit-devices",
)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in (w for w in topology.workloads if w.role == "vault" and len(w.audit_devices) == 1):
        if not stated(workload, "audit-devices"):
            continue
        (device,) = workload.audit_devices
        yield Finding(
            "vault-audit-device-alone",
            "warning",
            (workload.name,),
            f"{workload.name} has only one audit device ({device}); Vault is down if it cannot write to that device",
            "Vault rejects requests that it cannot audit. A full disk or unreachable log server blocks all secrets.",
            f"workloads {workload.name}: audit-devices {device}",
            "Use two different audit devices, such as a file on its own volume and the pod's stdout.",
        )
