"""Two raft groups on the same machines fall together, and each is the other's noisy neighbour."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated
from meshlab.review.voting import etcd_groups

SOURCES = ("https://etcd.io/docs/v3.6/op-guide/hardware/",)


def look(topology: Topology) -> Iterator[Finding]:
    for etcd in etcd_groups(topology):
        for other in (g for g in topology.raft_groups if g.engine == "hashicorp"):
            shared = [v for v in etcd.voters if v in other.voters]
            if not shared:
                continue
            whole = len(shared) >= other.quorum and len(shared) >= etcd.quorum
            known = [topology.machine(v) for v in shared if v in topology]
            disks = [m.name for m in known if len(m.disks) == 1 and stated(m, "disks")]
            yield Finding(
                "shared-fate-vault-etcd",
                "warning",
                (etcd.name, other.name, *shared),
                f"{other.name} and {etcd.name} share {len(shared)} machines, {names(shared)}"
                + (", so they lose quorum together" if whole else ""),
                "Vault and the control plane fail together, when each is needed to repair the other. Every "
                "control-plane reboot takes a voter from both groups. On a shared disk, their fsyncs delay each other.",
                f"raft-groups {etcd.name} and {other.name}: voters {names(shared)}"
                + (f"; one disk each on {names(disks)}" if disks else ""),
                "Reboot one node at a time and wait until both Raft groups are healthy. Give "
                f"{other.name} its own disk or three "
                "dedicated nodes, or spread the groups differently over five control-plane nodes.",
            )
