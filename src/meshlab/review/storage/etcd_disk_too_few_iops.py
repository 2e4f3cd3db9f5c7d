"""A volume that is provisioned with few writes a second holds up etcd, and Vault beside it."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated
from meshlab.review.voting import etcd_groups

SOURCES = (
    "https://etcd.io/docs/v3.6/op-guide/hardware/#disks",
    "https://developer.hashicorp.com/validated-designs/vault-solution-design-guides-vault-enterprise",
)
ETCD = 500
"""Sequential writes a second that etcd's documentation asks for where it is loaded."""
VAULT = 3000
"""What HashiCorp's validated design gives a small Vault with integrated storage."""


def look(topology: Topology) -> Iterator[Finding]:
    vaults = {name for group in topology.raft_groups if group.engine == "hashicorp" for name in group.voters}
    for group in etcd_groups(topology):
        for voter in (name for name in group.voters if name in topology):
            machine = topology.machine(voter)
            disk = next((disk for disk in machine.disks if disk.system or len(machine.disks) == 1), None)
            both = voter in vaults and len(machine.disks) == 1
            needed = VAULT + ETCD if both else ETCD
            if disk is None or not disk.iops or disk.iops >= needed or not stated(machine, "disks"):
                continue
            yield Finding(
                "etcd-disk-too-few-iops",
                "warning",
                (group.name, voter),
                f"{disk.name} on {voter} is limited to {disk.iops:,} IOPS; "
                + (
                    f"etcd and Vault together need {needed:,}"
                    if both
                    else f"etcd under load needs {needed:,}"
                ),
                "Cloud volumes throttle excess I/O, which delays Raft heartbeats and triggers leader "
                "elections under load.",
                f"machines {voter}: disks {disk.name}: iops {disk.iops}",
                f"Provision {max(needed, 3000):,} IOPS (gp3 includes 3,000)"
                + (", or give Vault its own disk." if both else "."),
            )
