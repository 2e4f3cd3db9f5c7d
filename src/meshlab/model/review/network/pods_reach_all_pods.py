"""A network policy is kept by the CNI or by nobody; the API takes it either way."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.review.interface import Finding
from meshlab.model.topology import Topology

SOURCES = (
    "https://kubernetes.io/docs/concepts/services-networking/network-policies/#prerequisites",
    "https://pkg.go.dev/github.com/flannel-io/flannel@v0.28.11",  # its README: flanneld enforces none
)


def look(topology: Topology) -> Iterator[Finding]:
    guarded = tuple(w.name for w in topology.workloads if w.role)
    if guarded and not topology.versions.keeps_policies:
        yield Finding(
            "pods-reach-all-pods",
            "info",
            guarded,
            f"no network policy is kept: {topology.versions.without_policies}",
            "Whoever takes over one pod speaks to all the others: to the interfaces of chain nodes, which ask for no "
            "password, and to Vault's raft port. Policies that are applied all the same only look like a fence.",
            f"versions: cni {topology.versions.cni}",
            "A CNI that enforces them, with which a bring-up makes policies for Vault and the chain nodes (versions: "
            "flannel-policies true, since Talos 1.13; or cni cilium or calico).",
        )
