"""Review rules for disks, volumes and etcd storage."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.profiles import PROFILES
from meshlab.model.sanitize import listed
from meshlab.model.topology import Topology
from meshlab.model.units import duration, size
from meshlab.review.interface import Finding, names, review_rule, stated
from meshlab.review.storage.disks import data_disks
from meshlab.review.voting import etcd_groups

ETCD = 500
"""Sequential writes a second that etcd's documentation asks for where it is loaded."""
VAULT = 3000
"""What HashiCorp's validated design gives a small Vault with integrated storage."""
GIB = 2.0**30
MOST = 8 * GIB
"""The largest that etcd's documentation suggests; it warns of more when it starts."""
STANDS_S = 3.5
"""Seconds that a member stands for each GiB while it is defragmented: reports have 0.95 GB in 2 s, 8 GB in 30 to 40."""


@review_rule("disk-endurance-unknown", sources=["https://docs.anza.xyz/operations/requirements"])
def check_disk_endurance_unknown(topology: Topology) -> Iterator[Finding]:
    """Chain nodes write without pause; whether a disk outlives its machine depends on its endurance."""
    for workload in topology.workloads:
        if not workload.is_blockchain or workload.volume != "local":
            continue
        for name in (m for m in workload.machines if m in topology):
            machine = topology.machine(name)
            worn = [d.name for d in data_disks(machine) if d.medium != "gp3" and not d.endurance]
            if worn or not stated(machine, "disks"):
                yield Finding(
                    "disk-endurance-unknown",
                    "warning",
                    (workload.name, name),
                    f"disk write endurance is not specified for {name}, where {workload.name} writes continuously",
                    "A busy blockchain node writes terabytes per day, wearing out a read-optimised SSD in 1-2 years.",
                    f"machines {name}: disks {names(worn) or 'are assumed'}: endurance",
                    "Set the disk's `endurance` to the terabytes written (TBW) in its data sheet, "
                    "and monitor the NVMe wear level.",
                )


@review_rule(
    "disk-too-small", sources=["https://geth.ethereum.org/docs/getting-started/hardware-requirements"]
)
def check_disk_too_small(topology: Topology) -> Iterator[Finding]:
    """The data must fit the disks beside the system's, with room to grow."""
    from meshlab.model.scheduling import place

    for machine in topology.machines:
        pods = place(topology).pods_on(machine.name)
        here = [w for w in map(topology.workload, pods) if w.local_storage()]
        disks = data_disks(machine)
        need = sum(w.local_storage(pods[w.name]) for w in here)
        have = sum(disk.size for disk in disks)
        if have and need > 0.85 * have:
            yield Finding(
                "disk-too-small",
                "error" if need > have else "warning",
                (machine.name, *(w.name for w in here)),
                f"the volumes of {names([w.name for w in here])} need {size(need)} on {machine.name}, which has only "
                f"{size(have)} for data",
                "A full disk stops the pods that write to it, and some databases do not recover.",
                f"machines {machine.name}: disks; workloads: storage",
                "Use a larger disk, or prune the data.",
            ).on((machine, "disks"), *((workload, "storage") for workload in here))


@review_rule(
    "volume-size-unstated",
    sources=["https://kubernetes.io/docs/concepts/storage/persistent-volumes/#capacity"],
)
def check_volume_size_unstated(topology: Topology) -> Iterator[Finding]:
    """A volume cannot be shrunk, and a StatefulSet's claim template cannot be changed, so its size must be a decision."""
    for workload in topology.workloads:
        if workload.storage and stated(workload, "storage"):
            continue
        assumed = f"; {size(workload.storage)} was assumed" if workload.storage else ""
        yield Finding(
            "volume-size-unstated",
            "info" if assumed else "warning",
            (workload.name,),
            f"the data volume of {workload.name} has no stated size{assumed}",
            "A bring-up needs the size, and capacity checks cannot tell whether the data fits.",
            f"workloads {workload.name}: storage",
            "Set `storage` on the workload.",
        )
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
    instances = (machine for machine in topology.machines if machine.site in regions)
    if unsized := tuple(one.name for one in instances if not any(disk.system for disk in one.disks)):
        yield Finding(
            "volume-size-unstated",
            "info",
            unsized,
            f"no root volume size is stated for {listed(unsized)}",
            "A bring-up on AWS needs the size, and cost estimates omit these volumes.",
            "machines: disks",
            "List a disk with `system: true` and its `size` for each instance.",
        )


@review_rule(
    "etcd-disk-too-few-iops",
    sources=[
        "https://etcd.io/docs/v3.6/op-guide/hardware/#disks",
        "https://developer.hashicorp.com/validated-designs/vault-solution-design-guides-vault-enterprise",
    ],
)
def check_etcd_disk_iops(topology: Topology) -> Iterator[Finding]:
    """A volume that is provisioned with few writes a second holds up etcd, and Vault beside it."""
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


@review_rule(
    "etcd-disk-too-slow",
    sources=[
        "https://etcd.io/docs/v3.6/faq/#what-does-the-etcd-warning-failed-to-send-out-heartbeat-on-time-mean"
    ],
)
def check_etcd_disk_too_slow(topology: Topology) -> Iterator[Finding]:
    """etcd asks for a 99th percentile of fsync under 10 ms."""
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


@review_rule(
    "etcd-quota",
    sources=[
        "https://etcd.io/docs/v3.6/dev-guide/limit/",
        "https://etcd.io/docs/v3.6/op-guide/maintenance/#defragmentation",
        "https://github.com/etcd-io/etcd/issues/9222",
    ],
)
def check_etcd_quota(topology: Topology) -> Iterator[Finding]:
    """etcd stops writing at its quota, and a large database stands still while it is defragmented."""
    for group in etcd_groups(topology):
        if not group.quota:
            continue
        machines = [topology.machine(name) for name in group.voters if name in topology]
        small = [m.name for m in machines if m.disks and group.quota > max(disk.size for disk in m.disks)]
        stands = f"{group.quota / GIB * STANDS_S:.0f} s"
        over = group.quota > MOST
        yield Finding(
            "etcd-quota",
            "error" if small else "warning" if over else "info",
            (group.name, *small),
            f"the {group.name} quota of {size(group.quota)} exceeds the disk size"
            if small
            else f"the {group.name} quota of {size(group.quota)} exceeds the recommended {size(MOST)}"
            if over
            else f"checked: the {group.name} quota of {size(group.quota)} is within etcd's limits",
            "At the quota, etcd rejects writes until you compact, defragment and disarm the alarm. Only "
            f"defragmentation frees space, and it blocks the member for about {stands} with a full database.",
            f"raft-groups {group.name}: quota {size(group.quota)}",
            "Keep the quota at 8 GiB or less and alert at 80 %. Defragment one member at a time, leader last "
            "(talosctl etcd defrag). Move events to a separate etcd before the database grows too large.",
        )


@review_rule(
    "etcd-shares-its-disk",
    sources=[
        "https://etcd.io/docs/v3.6/op-guide/hardware/#disks",
        "https://github.com/piraeusdatastore/piraeus-operator/issues/844",
    ],
)
def check_etcd_shared_disk(topology: Topology) -> Iterator[Finding]:
    """A chain node that writes without pause lets etcd wait for the same disk."""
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


@review_rule(
    "grace-too-short",
    sources=[
        "https://github.com/ethereum/go-ethereum/issues/24416",
        "https://gist.github.com/yorickdowne/27d4a96174562377d86e4df5d8de654f",
        "https://github.com/hashicorp/vault-helm/blob/v0.34.1/values.yaml",
    ],
)
def check_grace_period(topology: Topology) -> Iterator[Finding]:
    """A node that is killed while it writes its database out has to mend it, or to sync anew."""
    for workload in topology.workloads:
        needs = PROFILES[workload.role].shutdown
        if (
            not workload.grace_period
            or workload.grace_period >= needs
            or not stated(workload, "grace-period")
        ):
            continue
        yield Finding(
            "grace-too-short",
            "warning",
            (workload.name,),
            f"{workload.name} has a termination grace period of {duration(workload.grace_period)}, but may need "
            f"{duration(needs)} to stop",
            "Blockchain clients flush gigabytes of state on SIGTERM. If killed first, they restart with a corrupt "
            "database that takes hours to repair.",
            f"workloads {workload.name}: grace-period {duration(workload.grace_period)}",
            f"Set terminationGracePeriodSeconds and the drain timeout to at least {needs:.0f} s.",
        )


@review_rule(
    "single-replica-local-disk", sources=["https://kubernetes.io/docs/concepts/storage/volumes/#local"]
)
def check_single_replica_local_disk(topology: Topology) -> Iterator[Finding]:
    """One replica on a local disk: the pod stays where its data is, down for as long as the machine is."""
    for workload in topology.all_workloads:
        local = any(claim.type == "local" for claim in workload.claims)
        if (
            not local
            or len(workload.bound) != 1
            or workload.role == "vault"
            or workload.controller in ("daemonset", "job")
        ):
            continue
        machine = workload.bound[0] or "its node"
        recovery = (
            f"resync: {PROFILES[workload.role].resync_effort}"
            if workload.role
            else "be restored from a backup"
        )
        yield Finding(
            "single-replica-local-disk",
            "warning",
            (workload.name, *workload.machines),
            f"{workload.name} has one replica on a local disk, so it is down whenever {machine} is down",
            "A pod with a local volume cannot be rescheduled, so it waits for its node's repair. After a disk failure "
            f"it must {recovery}.",
            f"workloads {workload.name}: replicas 1, volume local on {machine}",
            "Add a replica on another node with its own disk, behind one Service. Otherwise keep a recent snapshot "
            "and a spare machine on site, and document the recovery time.",
        ).on(*([] if workload.role else [(workload, "volume")]))
