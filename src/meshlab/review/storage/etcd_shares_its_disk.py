"""A chain node that writes without pause lets etcd wait for the same disk."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://etcd.io/docs/v3.6/op-guide/hardware/#disks",
    "https://github.com/piraeusdatastore/piraeus-operator/issues/844",
)


def look(topology: Topology) -> Iterator[Finding]:
    writers = [(w.name, w.machines) for w in topology.workloads if w.is_blockchain and w.volume == "local"]
    writers += [(a.name, a.machines) for a in topology.applications if a.local_storage()]
    for group in etcd_groups(topology):
        for voter in (name for name in group.voters if name in topology):
            machine = topology.machine(voter)
            here = [name for name, machines in writers if voter in machines]
            if not here or len(machine.disks) != 1 or not stated(machine, "disks"):
                continue
            yield Finding(
                "etcd-shares-its-disk",
                "warning",
                (group.name, voter, *here),
                f"etcd shares disk {machine.disks[0].name} on {voter} with {names(here)}",
                "Other writes delay etcd's fsync, causing late heartbeats and elections. A full disk stops etcd.",
                f"machines {voter}: one disk, {machine.disks[0].name}; raft-groups {group.name}: voter {voter}",
                "Move these workloads to a separate disk or a worker, so that no pod writes to etcd's disk.",
            )
