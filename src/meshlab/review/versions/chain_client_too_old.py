"""A chain's client that is older than the last fork stops at it."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated
from meshlab.review.versions.compatibility import image, span, written

SOURCES = (
    "https://github.com/anza-xyz/agave/wiki/version-floor.json",
    "https://github.com/ethereum/go-ethereum/releases/tag/v1.16.7",
    "https://github.com/tronprotocol/java-tron/issues/3964",
)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in topology.workloads:
        name, version = image(workload.image)
        row = span(workload.role, name)
        if row is None or not version or row.has(version) or not stated(workload, "image"):
            continue
        yield Finding(
            "chain-client-too-old",
            "error",
            (workload.name,),
            f"{workload.name} runs {name} {written(version)}, but mainnet has required {written(row.lowest)} since "
            f"{row.since}",
            "An outdated client rejects the first block after a hard fork: it keeps responding but stops syncing, and "
            "may need a full resync.",
            f"workloads {workload.name}: image {workload.image}; source: {row.source}",
            f"Upgrade to {name} {written(row.lowest)} or later, and watch its releases for fork dates.",
        )
