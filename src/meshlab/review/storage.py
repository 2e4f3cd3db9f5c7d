"""Review rules for disks, volumes and etcd storage."""

from collections.abc import Iterator

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_bytes, humanize_duration, humanize_size
from meshlab.model.hardware.disks import find_data_disks, list_disk_loads
from meshlab.model.profiles import PROFILES
from meshlab.model.topology import Topology
from meshlab.review.edits import set_fields
from meshlab.review.interface import (
    Finding,
    Severity,
    is_specified,
    join_names,
    report,
    report_info,
    report_warning,
    review_rule,
)
from meshlab.review.raft_groups import find_etcd_groups, list_etcd_voters, list_voters

ETCD_IOPS = 500
"""Sequential IOPS that the etcd documentation recommends for a heavily loaded cluster."""
VAULT_IOPS = 3000
"""IOPS for a small Vault with integrated storage, from HashiCorp's validated design."""
GIB = 2.0**30
MAX_ETCD_QUOTA_BYTES = 8 * GIB
"""The maximum that the etcd documentation suggests. etcd warns at startup about a larger quota."""
DEFRAG_S_PER_GIB = 3.5
"""How long defragmentation blocks a member. Users report 2 s for 0.95 GB, and 30 to 40 s for 8 GB."""


@review_rule("disk-endurance-unknown", sources=["https://docs.anza.xyz/operations/requirements"])
def check_disk_endurance_unknown(topology: Topology) -> Iterator[Finding]:
    """Flag disks of unspecified write endurance under blockchain nodes, which write continuously."""
    chains = []
    unrated: dict[str, str] = {}  # the disks, by machine
    for workload in topology.workloads:
        if not workload.is_blockchain or workload.volume != "local":
            continue
        for name in (m for m in workload.machines if m in topology):
            machine = topology.machine(name)
            disks = [d.name for d in find_data_disks(machine) if d.medium != "gp3" and not d.endurance]
            if disks or not is_specified(machine, "disks"):
                chains.append(workload.name)
                unrated[name] = join_names(disks) or "are assumed"
    if unrated:
        yield report_warning(
            (*dict.fromkeys(chains), *unrated),
            f"disk write endurance is not specified for {join_names(list(unrated))}, where chains write continuously",
            "A busy blockchain node writes terabytes per day, wearing out a read-optimised SSD in 1-2 years.",
            "; ".join(f"machines {name}: disks {disks}: endurance" for name, disks in unrated.items()),
            "Set the disk's `endurance` to the terabytes written (TBW) in its data sheet, "
            "and monitor the NVMe wear level.",
            lacks_input=True,
        )


@review_rule(
    "disk-too-small", sources=["https://geth.ethereum.org/docs/getting-started/hardware-requirements"]
)
def check_disk_too_small(topology: Topology) -> Iterator[Finding]:
    """Flag local volumes that fill more than 85 % of the disk that holds them."""
    from meshlab.model.scheduling import place

    for machine in topology.machines:
        pods = place(topology).pods_on(machine.name)
        counts = [(topology.workload(name), count) for name, count in pods.items()]
        for load in list_disk_loads(topology, machine, counts):
            names = [name for name, size in load.claimed.items() if size]
            required_bytes = sum(load.claimed.values())
            if not load.size or required_bytes <= 0.85 * load.size:
                continue
            is_one_of_several = len(find_data_disks(machine)) > 1 and load.size == load.disk.size
            space = f"disk {load.disk.name}; a volume cannot span disks" if is_one_of_several else "for data"
            yield report(
                "error" if required_bytes > load.size else "warning",
                (machine.name, *names),
                f"the volumes of {join_names(names)} need {humanize_size(required_bytes, load.size)} "
                f"on {machine.name}, {required_bytes / load.size:.0%} of its {humanize_size(load.size)} {space}",
                "A full disk stops the pods that write to it, and some databases do not recover.",
                f"machines {machine.name}: disks; workloads: storage",
                fix="Use a larger disk, or prune the data.",
            ).downgrade_if_assumed((machine, "disks"), *((topology[name], "storage") for name in names))


@review_rule(
    "volume-size-unstated",
    sources=["https://kubernetes.io/docs/concepts/storage/persistent-volumes/#capacity"],
)
def check_volume_size_unstated(topology: Topology) -> Iterator[Finding]:
    """Flag volumes without an explicit size.

    A volume cannot be shrunk, and a StatefulSet's claim template cannot be changed.
    """
    for workload in topology.workloads:
        if workload.storage and is_specified(workload, "storage"):
            continue
        assumption_note = f"; {humanize_bytes(workload.storage)} was assumed" if workload.storage else ""
        yield report(
            "info" if assumption_note else "warning",
            (workload.name,),
            f"the data volume of {workload.name} has no stated size{assumption_note}",
            "A bring-up needs the size, and capacity checks cannot tell whether the data fits.",
            f"workloads {workload.name}: storage",
            fix="Set `storage` on the workload.",
            lacks_input=True,
        )
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
    instances = (machine for machine in topology.machines if machine.site in regions)
    if unsized_instances := tuple(
        instance.name for instance in instances if not any(disk.system for disk in instance.disks)
    ):
        yield report_info(
            unsized_instances,
            f"no root volume size is stated for {join_truncated(unsized_instances)}",
            "A bring-up on AWS needs the size, and cost estimates omit these volumes.",
            "machines: disks",
            "List a disk with `system: true` and its `size` for each instance.",
            lacks_input=True,
        )


@review_rule(
    "etcd-disk-too-few-iops",
    sources=[
        "https://etcd.io/docs/v3.6/op-guide/hardware/#disks",
        "https://developer.hashicorp.com/validated-designs/vault-solution-design-guides-vault-enterprise",
    ],
)
def check_etcd_disk_iops(topology: Topology) -> Iterator[Finding]:
    """Flag volumes with too few provisioned IOPS for etcd, plus Vault if it shares the disk."""
    vault_voters = {
        name for group in topology.raft_groups if group.engine == "hashicorp" for name in group.voters
    }
    for group, machine in list_etcd_voters(topology):
        disk = next((disk for disk in machine.disks if disk.system or len(machine.disks) == 1), None)
        shared_with_vault = machine.name in vault_voters and len(machine.disks) == 1
        required_iops = VAULT_IOPS + ETCD_IOPS if shared_with_vault else ETCD_IOPS
        if disk is None or not 0 < disk.iops < required_iops or not is_specified(machine, "disks"):
            continue
        yield report_warning(
            (group.name, machine.name),
            f"{disk.name} on {machine.name} is limited to {disk.iops:,} IOPS; "
            + (
                f"etcd and Vault together need {required_iops:,}"
                if shared_with_vault
                else f"etcd under load needs {required_iops:,}"
            ),
            "Cloud volumes throttle excess I/O, which delays Raft heartbeats and triggers leader "
            "elections under load.",
            f"machines {machine.name}: disks {disk.name}: iops {disk.iops}",
            f"Provision {max(required_iops, 3000):,} IOPS (gp3 includes 3,000)"
            + (", or give Vault its own disk." if shared_with_vault else "."),
        )


@review_rule(
    "etcd-disk-too-slow",
    sources=[
        "https://etcd.io/docs/v3.6/faq/#what-does-the-etcd-warning-failed-to-send-out-heartbeat-on-time-mean"
    ],
)
def check_etcd_disk_too_slow(topology: Topology) -> Iterator[Finding]:
    """Flag etcd disks whose p99 fsync latency exceeds the recommended 10 ms."""
    for group, machine in list_etcd_voters(topology):
        p99_s = machine.fsync.quantile(0.99)
        if p99_s > 0.010:
            yield report_warning(
                (group.name, machine.name),
                f"fsync on {machine.name} takes {p99_s * 1000:.3g} ms (p99); etcd needs under 10 ms",
                "Every etcd write waits for fsync on a majority of members; slow disks delay "
                "heartbeats and cause elections.",
                f"machines {machine.name}: system disk fsync",
                "Use io2, or gp3 with more IOPS, or a local NVMe for the system disk. "
                "Then set the disk's `fsync` to its measured latency, or remove `fsync` to use the default.",
            ).downgrade_if_assumed((machine, "disks"))


@review_rule(
    "etcd-quota",
    sources=[
        "https://etcd.io/docs/v3.6/dev-guide/limit/",
        "https://etcd.io/docs/v3.6/op-guide/maintenance/#defragmentation",
        "https://github.com/etcd-io/etcd/issues/9222",
    ],
)
def check_etcd_quota(topology: Topology) -> Iterator[Finding]:
    """Compare the etcd quota with the disk size and the recommended maximum."""
    for group in find_etcd_groups(topology):
        if not group.quota:
            continue
        machines = list_voters(topology, group)
        undersized_machines = [
            m.name for m in machines if m.disks and group.quota > max(disk.size for disk in m.disks)
        ]
        defrag_time = f"{group.quota / GIB * DEFRAG_S_PER_GIB:.0f} s"
        subject = f"the {group.name} quota of {humanize_bytes(group.quota)}"
        severity: Severity
        if undersized_machines:
            severity, message = "error", f"{subject} exceeds the disk size"
        elif group.quota > MAX_ETCD_QUOTA_BYTES:
            severity = "warning"
            message = f"{subject} exceeds the recommended {humanize_bytes(MAX_ETCD_QUOTA_BYTES)}"
        else:
            severity, message = "info", f"checked: {subject} is within etcd's limits"
        yield report(
            severity,
            (group.name, *undersized_machines),
            message,
            "At the quota, etcd rejects writes until you compact, defragment and disarm the alarm. Only "
            f"defragmentation frees space, and it blocks the member for about {defrag_time} with a full database.",
            f"raft-groups {group.name}: quota {humanize_bytes(group.quota)}",
            fix="Keep the quota at 8 GiB or less and alert at 80 %. Defragment one member at a time, leader last "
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
    """Flag workloads that write to etcd's disk and so delay its fsync calls."""
    writers = [(w.name, w.machines) for w in topology.workloads if w.is_blockchain and w.volume == "local"]
    writers += [(a.name, a.machines) for a in topology.applications if a.local_storage()]
    for group, machine in list_etcd_voters(topology):
        colocated_writers = [name for name, machines in writers if machine.name in machines]
        if not colocated_writers or len(machine.disks) != 1 or not is_specified(machine, "disks"):
            continue
        # A plan gives an EC2 instance only one volume.
        is_ec2 = any(site.name == machine.site and site.place == "aws-region" for site in topology.sites)
        destination = "a worker" if is_ec2 else "a separate disk or a worker"
        yield report_warning(
            (group.name, machine.name, *colocated_writers),
            f"etcd shares disk {machine.disks[0].name} on {machine.name} with {join_names(colocated_writers)}",
            "Other writes delay etcd's fsync, causing late heartbeats and elections. A full disk stops etcd.",
            f"machines {machine.name}: one disk, {machine.disks[0].name}; "
            f"raft-groups {group.name}: voter {machine.name}",
            f"Move these workloads to {destination}, so that no pod writes to etcd's disk.",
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
    """Flag termination grace periods that are too short for a workload to flush its database."""
    for workload in topology.workloads:
        shutdown_s = PROFILES[workload.role].shutdown
        if not 0 < workload.grace_period < shutdown_s or not is_specified(workload, "grace-period"):
            continue
        yield report_warning(
            (workload.name,),
            f"{workload.name} has a termination grace period of "
            f"{humanize_duration(workload.grace_period)}, but may need "
            f"{humanize_duration(shutdown_s)} to stop",
            "Blockchain clients flush gigabytes of state on SIGTERM. If killed first, they restart with a corrupt "
            "database that takes hours to repair.",
            f"workloads {workload.name}: grace-period {humanize_duration(workload.grace_period)}",
            f"Set terminationGracePeriodSeconds and the drain timeout to at least {shutdown_s:.0f} s.",
            edit=set_fields(workload, grace_period=shutdown_s),
        )


@review_rule(
    "single-replica-local-disk", sources=["https://kubernetes.io/docs/concepts/storage/volumes/#local"]
)
def check_single_replica_local_disk(topology: Topology) -> Iterator[Finding]:
    """Flag single replicas on local volumes, which cannot be rescheduled while their node is down."""
    for workload in topology.all_workloads:
        has_local_volume = any(claim.type == "local" for claim in workload.claims)
        if (
            not has_local_volume
            or len(workload.bound) != 1
            or (workload.is_blockchain and topology.platform.get_service(workload).replica_count > 1)
            or workload.role == "vault"
            or workload.controller in ("daemonset", "job")
        ):
            continue
        machine = workload.bound[0] or "its node"
        recovery = (
            f"resync: {PROFILES[workload.role].resync_effort}"
            if workload.is_blockchain
            else "be restored from a backup"
        )
        yield report_warning(
            (workload.name, *workload.machines),
            f"{workload.name} has one replica on a local disk, so it is down whenever {machine} is down",
            "A pod with a local volume cannot be rescheduled, so it waits for its node's repair. After a disk failure "
            f"it must {recovery}.",
            f"workloads {workload.name}: replicas 1, volume local on {machine}",
            "Add a replica on another node with its own disk, behind one Service. Otherwise keep a recent snapshot "
            "and a spare machine on site, and document the recovery time.",
        ).downgrade_if_assumed(*([] if workload.is_designed_chain else [(workload, "volume")]))
