"""An Omni of one's own must be one that asks each machine itself."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding
from meshlab.review.versions.compatibility import numbers

SOURCES = (
    "https://github.com/siderolabs/omni/issues/2256",
    "https://github.com/siderolabs/omni/pull/2507",
)
ITSELF = (1, 7)


def look(topology: Topology) -> Iterator[Finding]:
    omni = topology.orchestrator
    version = topology.versions.omni
    given = numbers(version)
    if omni is None or not given or given >= ITSELF:
        return
    yield Finding(
        "omni-asks-through-masters",
        "warning",
        (omni.name,),
        f"Omni {version} proxies through control-plane nodes in turn; if one is down, healthy nodes appear down",
        "Requests through the failed node time out, so operations that need the healthy nodes are refused.",
        f"versions: omni {version}; since 1.7 Omni contacts each machine directly",
        "Upgrade Omni to 1.7 or later; `meshlab review --to omni=1.7` lists the steps.",
    )
