"""What the spec cannot say of Vault's pods, and the common defaults get wrong."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = ("https://github.com/hashicorp/vault-helm/issues/430",)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in (w for w in topology.workloads if w.role == "vault" and w.replicas > 1):
        yield Finding(
            "vault-pods-unprotected",
            "info",
            (workload.name,),
            f"when deploying {workload.name}, check its probes, disruption budget, anti-affinity and Service",
            "A liveness probe that fails while sealed restarts the pod before it can be unsealed. Without a "
            "disruption budget, a drain can evict two voters; without anti-affinity, two can share a node. A Service "
            "that publishes unready pods sends a third of requests to a sealed one (the chart's default, vault-helm "
            "issue 430).",
            f"workloads {workload.name}: the spec has no fields for these Kubernetes settings",
            "Use the liveness probe /v1/sys/health?standbyok=true&sealedcode=204&uninitcode=204, a "
            "PodDisruptionBudget with maxUnavailable 1, required podAntiAffinity on hostname, "
            "publishNotReadyAddresses only on the headless Service, and updateStrategy OnDelete.",
        )
