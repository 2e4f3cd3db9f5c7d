"""An etcd of one's own choice must be one that Kubernetes and Talos still take."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding
from meshlab.review.versions.compatibility import numbers, spans, written
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://kubernetes.io/docs/tasks/administer-cluster/configure-upgrade-etcd/",
    "https://github.com/kubernetes/kubernetes/pull/124465",
    "https://docs.siderolabs.com/talos/v1.14/getting-started/what's-new-in-talos",
)


def look(topology: Topology) -> Iterator[Finding]:
    given = numbers(topology.versions.etcd)
    talos = numbers(topology.versions.talos)
    rows = [row for row in spans() if row.needs == "etcd" and row.version <= talos and not row.has(given)]
    if not given or not rows:
        return
    row = max(rows, key=lambda row: row.lowest)
    who = f"Talos {written(row.version)}" if row.what == "talos" else "Kubernetes"
    for group in etcd_groups(topology):
        yield Finding(
            "etcd-too-old",
            "warning",
            (group.name,),
            f"etcd {topology.versions.etcd} is older than {written(row.lowest)}, the minimum for {who}",
            "Older etcd releases lack features that Talos and the API server need; some lose or corrupt data.",
            f"versions: etcd {topology.versions.etcd}; source: {row.source}",
            "Remove `versions.etcd` to use the version bundled with Talos.",
        )
