"""A network policy is kept by the CNI or by nobody; the API takes it either way."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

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
            f"pods are not isolated: {topology.versions.without_policies}",
            "A compromised pod can reach unauthenticated blockchain APIs and Vault's Raft port. NetworkPolicy objects "
            "are accepted but have no effect.",
            f"versions: cni {topology.versions.cni}",
            "Set versions.flannel-policies (Talos 1.13+), or use Cilium or Calico. Bring-up then creates network "
            "policies for Vault and the blockchain nodes.",
        )
