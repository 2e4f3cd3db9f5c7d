"""Notices shown before approval, about anything that a plan omits or could not inspect."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import dig
from meshlab.model import Topology
from meshlab.model.components import Firewall, LoadBalancer
from meshlab.provision.plan import step_ids
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.kubernetes.waits import PodNetworkReady
from meshlab.provision.systems.talos.cluster_operations import WaitForMesh
from meshlab.provision.systems.vault.initialization import InitializeVault
from meshlab.provision.systems.vault.seal import check_kms_support
from meshlab.review.facts import FACTS_EXPIRED, check_facts_expired
from meshlab.review.tested_versions import list_untested

if TYPE_CHECKING:
    from meshlab.live.talos.patch import Document
    from meshlab.provision.plan.plan import Plan

MAX_REASONS = 5
NO_STATE_MESSAGE = (
    "meshlab has no state for the bound cluster. If meshlab created or imported it, pass its target or state_dir= to"
    " bind(). To import it, run `meshlab import --live TALOSCONFIG`. To create a new cluster, bind only aws= and omni="
)
UNCHECKED_REVISION_MESSAGE = (
    "The state's revision was not checked: no lease can be read, so a newer copy may exist."
)
AWS_ONLY_HINT = "to delete them and stop their charges without Omni, use --aws-only"


def describe_remaining_resources(plan: Plan) -> list[str]:
    """Describe the resources that an AWS-only destroy leaves. Return nothing for other plans."""
    if not plan.aws_only:
        return []
    return [
        *(f"not removed: {item}" for item in plan.remains),
        "run a full destroy to remove the rest; until then, the cluster cannot be brought up again",
    ]


def format_destroy_notices(plan: Plan, skipped_machines: Sequence[str]) -> list[str]:
    """Return notices about the machines that a destroy skips and the unreachable systems that would block it."""
    lines = describe_remaining_resources(plan)
    omni_unreachable = any(step.system == "omni" for step in plan.unreachable_steps)
    if omni_unreachable and any(step.system == "aws" and step.intent == "remove" for step in plan.changes):
        lines.append(
            f"Omni is unreachable, and AWS resources are deleted only after it responds; {AWS_ONLY_HINT}"
        )
    if skipped_machines:
        lines.append(f"not wiped, so cluster secrets remain on their disks: {', '.join(skipped_machines)}")
    unreachable = [
        name for step in plan.unreachable_steps if (name := step_ids.TALOS_WIPE.read_subject(step.id))
    ]
    if unreachable:
        flags = "".join(f" --leave-out {name}" for name in unreachable)
        lines.append(
            f"{', '.join(unreachable)}: unreachable, but must be wiped before AWS resources are deleted;"
            f" to skip, use{flags}"
        )
    return lines


def format_approval_notices(plan: Plan, topology: Topology) -> list[str]:
    """Return the notices to show before approval: a bring-up's omissions, or the effect of maintenance on pods."""
    from meshlab.provision.systems.chains.fork_notices import describe_missed_forks, describe_missing_images
    from meshlab.provision.systems.kubernetes.images import describe_withdrawn_logins
    from meshlab.provision.systems.kubernetes.network_policies import describe_new_policies
    from meshlab.provision.unapplied import describe_unused_replica_names

    missing_images = describe_missing_images(topology) if plan.purpose == "bring-up" else ()
    return [
        *map(str, plan.unchecked),
        *(untested.message for untested in list_untested(topology) if untested.is_newer),
        *(f"error: {text}" for text in missing_images),
        *describe_missed_forks(plan, topology),
        *_describe_expired_facts(plan, topology),
        *_format_plan_notices(plan, topology),
        *describe_new_policies(plan),
        *describe_withdrawn_logins(plan),
        *describe_unused_replica_names(plan, topology),
    ]


def _describe_expired_facts(plan: Plan, topology: Topology) -> list[str]:
    """Repeat the review's warning, unless the spec accepts it. It is no part of the plan, whose hash has no date."""
    is_accepted = any(risk.rule == FACTS_EXPIRED for risk in topology.accepted_risks)
    if plan.purpose == "destroy" or is_accepted:
        return []
    return [f"warning: {finding.message}. {finding.fix}" for finding in check_facts_expired(topology)]


def _format_plan_notices(plan: Plan, topology: Topology) -> list[str]:
    from meshlab.provision.compare import has_only_checks
    from meshlab.provision.connectivity import describe_firewalls
    from meshlab.provision.drain_preview import format_drain_notices
    from meshlab.provision.protection.summary import format_protection_notices
    from meshlab.provision.systems.aws.reachability import describe_lockout
    from meshlab.provision.systems.chains.resync import describe_first_syncs, describe_resyncs
    from meshlab.provision.systems.chains.sysctls import describe_low_sysctls
    from meshlab.provision.systems.ingress import describe_access_beyond_operators
    from meshlab.provision.systems.monitoring import describe_unapplied_monitors
    from meshlab.provision.systems.talos.installer import describe_unapplied_extensions
    from meshlab.provision.systems.talos.patches.conflicts import list_virtual_ips
    from meshlab.provision.systems.talos.patches.references import list_planned_documents
    from meshlab.provision.systems.workloads import is_workloads_plan
    from meshlab.provision.unapplied import describe_unapplied_settings

    if is_workloads_plan(plan):
        return _format_workload_notices(plan, topology)
    if has_only_checks(plan):
        failed_checks = [step for step in plan if plan.actions.get(step.id) == "wait"]
        return [
            *f"This plan only runs checks and changes nothing, because {NO_STATE_MESSAGE}".split(". "),
            *(["To deploy Vault and the chain nodes, use --only workloads"] if topology.workloads else []),
            *(f"Check {step.id} does not pass: {plan.reasons.get(step.id, '')}" for step in failed_checks),
        ]
    is_bringup = plan.purpose == "bring-up"
    monitors = describe_unapplied_monitors(plan, topology) if is_bringup else []
    open_ranges = list(describe_access_beyond_operators(topology)) if is_bringup else []
    if not is_bringup or not plan.changes:
        return [
            *format_drain_notices(plan, topology),
            *format_protection_notices(plan, topology),
            *monitors,
            *open_ranges,
        ]
    documents = list_planned_documents(plan)
    virtual_ips = list_virtual_ips(documents)
    lines = [
        f"this plan does not create load balancer {balancer.name}: create it before using it to reach the API"
        for balancer in topology.get_components(LoadBalancer)
        if balancer.address not in virtual_ips
    ]
    lines += _describe_ec2_omissions(topology)
    lines += [*describe_firewalls(plan, topology), *open_ranges]
    if lockout := describe_lockout(plan, topology):
        lines.append(lockout)
    lines += describe_low_sysctls(plan, topology)
    lines += _describe_mode_omissions(plan, topology)
    lines += _describe_config_omissions(plan, topology, documents)
    lines += _describe_workload_omissions(topology, sets_firewalls=True)
    lines += _describe_scaling_groups(topology)
    lines += [*describe_unapplied_extensions(plan, topology), *format_protection_notices(plan, topology)]
    return [
        *lines,
        *monitors,
        *describe_unapplied_settings(topology),
        *describe_first_syncs(plan, topology),
        *describe_resyncs(plan, topology),
    ]


def _describe_ec2_omissions(topology: Topology) -> list[str]:
    """Name the disks and firewalls of the spec that EC2 instances do not get."""
    aws_sites = {site.name for site in topology.sites if site.place == "aws-region"}
    lines = [
        f"{machine.name}: {disk.name} will be a gp3 volume, but the spec and estimates assume {disk.medium}"
        for machine in topology.machines
        for disk in machine.disks
        if machine.site in aws_sites and disk.system and disk.medium not in ("gp3", "io2")
    ]
    on_ec2 = [
        firewall.name
        for firewall in topology.get_components(Firewall)
        if any(topology.machine(name).site in aws_sites for name in firewall.machines)
    ]
    lines += [
        f"this plan does not apply {name} on EC2: all instances share the rules of {on_ec2[0]}"
        for name in on_ec2[1:]
    ]
    return lines


def _describe_mode_omissions(plan: Plan, topology: Topology) -> list[str]:
    """Say where the plan's mode (Omni or direct) disagrees with the spec, and what has no backups."""
    from meshlab.provision.systems.backups import describe_missing_backups

    lines = []
    orchestrator = topology.orchestrator
    if orchestrator is None and plan.mode == "omni" and not plan.actions:
        lines.append(
            "the spec has no `orchestrator`, so a target without Omni's URL refuses this plan: add one, or use"
            " --mode direct"
        )
    if orchestrator is not None and plan.mode == "direct":
        remark = " (after `emulate up --omni`)" if plan.target == "embedded" else ""
        lines.append(
            f"machines are configured directly; use --mode omni{remark} to go through {orchestrator.name}"
        )
    return [*lines, *describe_missing_backups(topology, plan.mode)]


def _describe_config_omissions(plan: Plan, topology: Topology, documents: Sequence[Document]) -> list[str]:
    """Say what the machine configs, with these patch documents, leave unchecked or to the user."""
    from meshlab.provision.systems.talos.patches.validation import list_unknown_kinds

    lines = []
    if unknown_kinds := list_unknown_kinds(documents):
        lines.append(f"meshlab does not know {', '.join(unknown_kinds)}; Talos will check these documents")
    if not topology.overlay and any(step.runs(WaitForMesh) for step in plan):
        lines.append("KubeSpan stays on, although the spec has no `overlay`; a patch can disable it")
    installs_cni = any(wait.from_patches for wait in PodNetworkReady.find_in(plan))
    if topology.versions.cni != "flannel" and not installs_cni:
        lines.append(
            f"this plan does not install the CNI ({topology.versions.cni}): once the Kubernetes API is up, the run"
            " waits for you to install it"
        )
    return lines


def _describe_scaling_groups(topology: Topology) -> list[str]:
    from meshlab.provision.systems.aws.unsupported import list_scaling_groups

    lines = [
        f"{name} will be standalone instances: an Auto Scaling group could terminate voters at any time."
        " Set `provision: true` on it for suspended groups"
        for name in list_scaling_groups(topology)
    ]
    lines += [
        f"{name} will be one suspended Auto Scaling group per machine. AWS neither replaces nor automatically recovers"
        " these instances: run `meshlab apply` after a loss, and include that delay in each machine's `repair` time"
        for name in list_scaling_groups(topology, provisioned=True)
    ]
    return lines


def _describe_workload_omissions(topology: Topology, *, sets_firewalls: bool) -> list[str]:
    from meshlab.provision.connectivity import describe_exposure, describe_port_forwarding
    from meshlab.provision.systems.monitoring import describe_monitoring_gaps
    from meshlab.provision.unapplied import describe_missing_chain_inputs

    lines = [
        f"{workload.name} has no machine, so it is not deployed"
        for workload in topology.workloads
        if not workload.machines
    ]
    for vault in (workload for workload in topology.workloads if workload.role == "vault"):
        if vault.seal == "awskms" and (seal := check_kms_support(vault)).status != "pass":
            lines.append(f"{vault.name} may not start: {seal.detail}; {seal.fix}")
        if not vault.audit_storage:
            lines.append(
                f"{vault.name} writes its audit log only to stdout; set `audit-storage` to add a volume"
            )
    if topology.workloads and not topology.versions.enforces_network_policies:
        lines.append(f"no NetworkPolicies are created: {topology.versions.network_policy_warning}")
    lines += describe_exposure(topology, sets_firewalls=sets_firewalls)
    lines += describe_monitoring_gaps(topology, sets_machines=sets_firewalls)
    return [*lines, *describe_missing_chain_inputs(topology), *describe_port_forwarding(topology)]


def _format_workload_notices(plan: Plan, topology: Topology) -> list[str]:
    from meshlab.provision.protection.summary import format_protection_notices
    from meshlab.provision.systems.backups import describe_missing_backups
    from meshlab.provision.systems.chains.resync import describe_first_syncs, describe_resyncs
    from meshlab.provision.systems.monitoring import describe_unapplied_monitors
    from meshlab.provision.unapplied import describe_unapplied_settings

    monitors = [] if plan.purpose == "destroy" else describe_unapplied_monitors(plan, topology)
    if plan.empty:
        return monitors
    if plan.purpose == "destroy":
        deleted = (name for step in plan.changes for name in step.declaration.deletes)
        claims = [name.rpartition("/")[2] for name in deleted if name.startswith("PersistentVolumeClaim ")]
        effect = "a StorageClass may erase their data; local folders keep it"
        return [f"deletes the claims {join_truncated(claims, 20)}: {effect}"] if claims else []
    manifests = [operation.manifest for operation in ApplyManifest.find_in(plan.changes)]
    paths = sorted(filter(None, {dig(item, "spec", "local", "path") for item in manifests}))
    uses_shamir = any(operation.seal == "shamir" for operation in InitializeVault.find_in(plan))
    return [
        *(
            f"{workload.name} is previewed with the Shamir seal. On a cluster that meshlab did not create, `apply`"
            " refuses `seal: awskms`: set `seal: shamir`"
            for workload in topology.workloads
            if workload.seal == "awskms" and uses_shamir
        ),
        *([f"these folders must exist on their workload's nodes: {', '.join(paths)}"] if paths else []),
        *format_protection_notices(plan, topology),
        *_describe_workload_omissions(topology, sets_firewalls=False),
        *describe_missing_backups(topology, plan.mode, has_etcd=False),
        *monitors,
        *describe_unapplied_settings(Topology(topology.name, topology.workloads)),
        *describe_first_syncs(plan, topology),
        *describe_resyncs(plan, topology),
    ]


def describe_unreachable_steps(plan: Plan) -> list[str]:
    """Return the distinct reasons why steps, or the state itself, could not be checked, most common first."""
    reasons = Counter(plan.reasons.get(step.id, "") for step in plan.unreachable_steps)
    lines = [
        f"{count} step{'' if count == 1 else 's'} {reason}"
        for reason, count in reasons.most_common(MAX_REASONS)
        if reason
    ]
    return [*lines, UNCHECKED_REVISION_MESSAGE] if plan.is_revision_unchecked else lines
