"""Vault votes where its pods run: a list that names other machines describes another cluster."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated

SOURCES = ("https://developer.hashicorp.com/vault/docs/concepts/integrated-storage",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in (g for g in topology.raft_groups if g.engine == "hashicorp"):
        pods = [w for w in topology.workloads if w.role == "vault" and w.group == group.name]
        machines = sorted({name for workload in pods for name in workload.machines})
        assumed = not stated(group, "voters") or not all(stated(workload, "machines") for workload in pods)
        if not pods or assumed or set(machines) == set(group.voters):
            continue
        yield Finding(
            "vault-voters-elsewhere",
            "error",
            (group.name, *(workload.name for workload in pods), *sorted(set(machines) ^ set(group.voters))),
            f"{group.name} lists voters on {names(sorted(group.voters))}, but its pods run on {names(machines)}",
            "Each Vault voter is a pod. Availability is computed from `voters` and pods are deployed to `machines`, "
            "so the lists must match.",
            f"raft-groups {group.name}: voters; workloads {names([workload.name for workload in pods])}: machines",
            "List the same machines in the Raft group and the workload.",
        )
