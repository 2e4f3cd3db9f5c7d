"""The absence of findings proves nothing about the parts of a cluster that were not read."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.scope import scope_of
from meshlab.model.topology import Topology
from meshlab.review.interface import Finding

SOURCES = (
    "https://kubernetes.io/docs/reference/kubectl/generated/kubectl_cluster-info/kubectl_cluster-info_dump/",
)


def look(topology: Topology) -> Iterator[Finding]:
    scope = scope_of(topology)
    if scope.missing:
        yield Finding(
            "import-incomplete",
            "warning",
            tuple(site.name for site in topology.sites),
            f"the import is incomplete: it covers only {scope.summary}",
            "Results that the missing part could change are unknown.",
            "; ".join(scope.missing),
            "Read the whole cluster with `meshlab init --from-cluster`. If the spec is complete, delete the "
            "`workloads`, `nodes` and `node-states` entries from its `gaps`.",
        )
