"""etcd asks for a 99th percentile of fsync under 10 ms."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://etcd.io/docs/v3.6/faq/#what-does-the-etcd-warning-failed-to-send-out-heartbeat-on-time-mean",
)


def look(topology: Topology) -> Iterator[Finding]:
    for group in etcd_groups(topology):
        for voter in (v for v in group.voters if v in topology):
            machine = topology.machine(voter)
            worst = machine.fsync.quantile(0.99)
            if worst > 0.010:
                yield Finding(
                    "etcd-disk-too-slow",
                    "warning",
                    (group.name, voter),
                    f"fsync on {voter} takes {worst * 1000:.3g} ms (p99); etcd needs under 10 ms",
                    "Every etcd write waits for fsync on a majority of members; slow disks delay "
                    "heartbeats and cause elections.",
                    f"machines {voter}: system disk fsync",
                    "Use io2, or gp3 with more IOPS, or a local NVMe for the system disk.",
                ).on((machine, "disks"))
