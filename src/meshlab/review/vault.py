"""Review rules for Vault's seal, autopilot, audit devices and pods."""

from collections.abc import Iterator

from meshlab.base.units import humanize_duration
from meshlab.model.components import Machine, Workload
from meshlab.model.topology import Topology
from meshlab.review.edits import Edit, set_fields
from meshlab.review.interface import (
    Finding,
    is_specified,
    join_names,
    report_error,
    report_info,
    report_warning,
    review_rule,
)
from meshlab.review.raft_groups import list_voters

LIVENESS_QUERY = (
    "standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204"
    "&haunhealthycode=204&removedcode=204&drsecondarycode=204"
)
"""Makes ``sys/health`` succeed in every state that it reports. A restart repairs none of them, and seals the server.

From Vault 1.19, a standby without contact to the active server answers 474, even with ``standbyok``, and a removed
server answers 530 (hashicorp/vault pull request 28991). Unknown parameters are ignored.
"""


@review_rule(
    "autopilot-removes-too-soon",
    sources=[
        "https://developer.hashicorp.com/vault/docs/concepts/integrated-storage/autopilot",
        "https://github.com/hashicorp/vault/pull/22040",
    ],
)
def check_autopilot_removes_too_soon(topology: Topology) -> Iterator[Finding]:
    """Flag dead-server cleanup that removes a voter before it can reboot or be repaired."""
    for group in topology.raft_groups:
        voters = list_voters(topology, group)
        if not group.dead_server_after or not voters or not is_specified(group, "dead-server-after"):
            continue
        downtime_s, slowest = max((_estimate_downtime_s(machine), machine.name) for machine in voters)
        if group.dead_server_after >= downtime_s:
            continue
        yield report_warning(
            (group.name, slowest),
            f"{group.name} removes voters unreachable for {humanize_duration(group.dead_server_after)}, "
            f"but {slowest} can take "
            f"{humanize_duration(downtime_s)} to recover",
            "After autopilot's dead-server cleanup, a returning pod must be wiped before it can rejoin. Until then, "
            "the group tolerates fewer failures.",
            f"raft-groups {group.name}: dead-server-after; machines {slowest}: boot, repair",
            "Set dead_server_last_contact_threshold to 24h (the default) and min_quorum to 3.",
            edit=set_fields(group, dead_server_after=86_400.0),
        )


def _estimate_downtime_s(machine: Machine) -> float:
    """Return the longer of a machine's p99 boot time and its median repair time."""
    repair = machine.reliability.repair.quantile(0.5) if machine.reliability else 0.0
    return max(machine.boot.quantile(0.99), repair)


def find_auto_unseal_blocker(topology: Topology, workload: Workload) -> str:
    """Return why meshlab cannot give a Vault the ``awskms`` seal; empty if it can."""
    regions = {site.name for site in topology.sites if site.place == "aws-region"}
    if outside := [
        m.name for m in topology.machines if m.name in workload.machines and m.site not in regions
    ]:
        return f"AWS KMS needs the IAM role of an EC2 instance, and Vault runs on {join_names(outside)}"
    return ""


@review_rule("kms-seal-outside-ec2", sources=["https://openbao.org/docs/configuration/seal/awskms/"])
def check_kms_seal_placement(topology: Topology) -> Iterator[Finding]:
    """Flag an AWS KMS seal on machines to which meshlab cannot give AWS credentials."""
    for workload in (w for w in topology.workloads if w.role == "vault" and w.seal == "awskms"):
        if blocker := find_auto_unseal_blocker(topology, workload):
            yield report_warning(
                (workload.name,),
                f"meshlab cannot deploy {workload.name} with the awskms seal outside EC2",
                f"{blocker}. A server without AWS credentials exits at startup.",
                f"workloads {workload.name}: seal awskms, machines",
                "Set `seal: shamir`. If you deploy Vault with your own AWS credentials, list this rule in "
                "`accepted-risks`.",
            ).downgrade_if_assumed((workload, "machines"), (workload, "seal"))


@review_rule(
    "shamir-seal-needs-people",
    sources=[
        "https://developer.hashicorp.com/vault/docs/concepts/seal",
        "https://github.com/hashicorp/vault/issues/17470",
    ],
)
def check_manual_unseal(topology: Topology) -> Iterator[Finding]:
    """Flag a Shamir seal, which needs key holders to unseal Vault after every restart."""
    for workload in (w for w in topology.workloads if w.role == "vault"):
        reason = (
            "A restarted Vault pod stays sealed until enough key holders enter their shares. After a rolling reboot "
            "or a zone power failure, Vault can be down until they respond, and automatic upgrades cannot finish."
        )
        fix = (
            "Use auto-unseal: set `seal: awskms`, and migrate a running Vault with `meshlab apply --migrate-seal`. "
            "Otherwise document who is paged and how long unsealing takes."
        )
        edit: Edit | None = set_fields(workload, seal="awskms")
        if blocker := find_auto_unseal_blocker(topology, workload):
            edit = None
            fix = (
                "Document who is paged and how long unsealing takes, and list this rule in `accepted-risks`. "
                f"meshlab cannot set up auto-unseal here: {blocker}."
            )
        seal_specified = is_specified(workload, "seal") and workload.seal != ""
        if seal_specified and workload.seal == "shamir":
            yield report_warning(
                (workload.name, *workload.machines),
                f"Vault must be unsealed manually after every reboot of {join_names(workload.machines)}",
                reason,
                f"workloads {workload.name}: seal shamir",
                fix,
                edit=edit,
            )
        elif not seal_specified:
            yield report_warning(
                (workload.name,),
                f"the seal type of {workload.name} is not specified; Vault defaults to manual Shamir unsealing",
                reason,
                f"workloads {workload.name}: seal " + ("is assumed" if workload.seal else "is not set"),
                fix,
                edit=None if workload.seal or workload.object else edit,  # A running Vault may have any seal.
            )


@review_rule(
    "vault-audit-device-alone",
    sources=[
        "https://developer.hashicorp.com/vault/docs/audit",
        "https://developer.hashicorp.com/vault/tutorials/monitoring/blocked-audit-devices",
    ],
)
def check_single_audit_device(topology: Topology) -> Iterator[Finding]:
    """Flag a single audit device. Vault rejects every request that it cannot audit."""
    for workload in (w for w in topology.workloads if w.role == "vault" and len(w.audit_devices) == 1):
        if not is_specified(workload, "audit-devices"):
            continue
        (device,) = workload.audit_devices
        can_add_file = device == "file" and workload.audit_storage
        yield report_warning(
            (workload.name,),
            f"{workload.name} has only one audit device ({device}); Vault is down if it cannot write to that device",
            "Vault rejects requests that it cannot audit. A full disk or unreachable log server blocks all secrets.",
            f"workloads {workload.name}: audit-devices {device}",
            "Log to the pod's stdout and to a volume: set `audit-devices: [file, file]` and `audit-storage`.",
            edit=set_fields(workload, audit_devices=("file", "file")) if can_add_file else None,
        )


@review_rule(
    "vault-without-snapshots", sources=["https://developer.hashicorp.com/vault/docs/commands/operator/raft"]
)
def check_snapshots(topology: Topology) -> Iterator[Finding]:
    """Flag a Vault with integrated storage that takes no snapshots."""
    if topology.backups:
        return
    for workload in (w for w in topology.workloads if w.role == "vault" and w.group and not w.snapshot_every):
        yield report_warning(
            (workload.name,),
            f"the design states no snapshots of {workload.name}",
            "Raft replicates a deletion or a corrupt write to every server. Only a snapshot can undo it.",
            f"workloads {workload.name}: snapshot-every is not set",
            "Set `snapshot-every: 6h` and `snapshot-storage: 4GiB`. If another job takes snapshots, list this rule"
            " in `accepted-risks`.",
            lacks_input=True,
            edit=set_fields(
                workload,
                snapshot_every=6 * 3_600.0,
                snapshot_storage=workload.snapshot_storage or 4 * 2.0**30,
            ),
        )


@review_rule("vault-pods-unprotected", sources=["https://github.com/hashicorp/vault-helm/issues/430"])
def check_vault_pods_unprotected(topology: Topology) -> Iterator[Finding]:
    """List the Vault pod settings that the spec cannot express and that common defaults get wrong."""
    for workload in (w for w in topology.workloads if w.role == "vault" and w.replicas > 1):
        yield report_info(
            (workload.name,),
            f"when deploying {workload.name}, check its probes, disruption budget, anti-affinity and Service",
            "A liveness probe that fails while sealed restarts the pod before it can be unsealed. One that fails "
            "while a standby cannot reach the active server turns a network fault into a sealed Vault. Without a "
            "disruption budget, a drain can evict two voters; without anti-affinity, two can share a node. A Service "
            "that publishes unready pods sends a third of requests to a sealed one (the chart's default, vault-helm "
            "issue 430).",
            f"workloads {workload.name}: the spec has no fields for these Kubernetes settings",
            f"Use the liveness probe /v1/sys/health?{LIVENESS_QUERY}, a "
            "PodDisruptionBudget with maxUnavailable 1, required podAntiAffinity on hostname, "
            "publishNotReadyAddresses only on the headless Service, and updateStrategy OnDelete.",
        )


@review_rule(
    "vault-voters-elsewhere",
    sources=["https://developer.hashicorp.com/vault/docs/concepts/integrated-storage"],
)
def check_vault_voter_placement(topology: Topology) -> Iterator[Finding]:
    """Flag a Vault Raft group whose voters differ from the machines that run its pods."""
    for group in (g for g in topology.raft_groups if g.engine == "hashicorp"):
        pods = [w for w in topology.workloads if w.role == "vault" and w.group == group.name]
        machines = sorted({name for workload in pods for name in workload.machines})
        is_assumed = not is_specified(group, "voters") or not all(
            is_specified(workload, "machines") for workload in pods
        )
        if not pods or is_assumed or set(machines) == set(group.voters):
            continue
        yield report_error(
            (group.name, *(workload.name for workload in pods), *sorted(set(machines) ^ set(group.voters))),
            f"{group.name} lists voters on {join_names(sorted(group.voters))}, "
            f"but its pods run on {join_names(machines)}",
            "Each Vault voter is a pod. Availability is computed from `voters` and pods are deployed to `machines`, "
            "so the lists must match.",
            f"raft-groups {group.name}: voters; workloads {join_names([workload.name for workload in pods])}: machines",
            "List the same machines in the Raft group and the workload.",
        )
