"""What a plan omits or could not inspect, shown before it is approved."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan

MOST_REASONS = 5
NO_STATE = (
    "meshlab has no state for the bound cluster. If meshlab created or imported it, pass its target or state_dir= to"
    " bind(). To import it, run `meshlab import --live TALOSCONFIG`. To create a new cluster, bind only aws= and omni="
)
AWS_ONLY_HINT = "to delete them and stop their charges without Omni, use --aws-only"


def remaining(plan: Plan) -> list[str]:
    """Return what an AWS-only destroy leaves and how to remove it; nothing for other plans."""
    if not plan.aws_only:
        return []
    return [
        *(f"not removed: {item}" for item in plan.remains),
        "run a full destroy to remove the rest; until then, the cluster cannot be brought up again",
    ]


def left_out(made: Plan, names: Sequence[str]) -> list[str]:
    """Says which machines a destroy does not wipe, and which dead ones it would wait for."""
    lines = remaining(made)
    if any(step.system == "omni" for step in made.unseen) and any(
        s.id.startswith("remove/aws/") for s in made.changes
    ):
        lines.append(
            f"Omni is unreachable, and AWS resources are deleted only after it responds; {AWS_ONLY_HINT}"
        )
    if names:
        lines.append(f"not wiped, so cluster secrets remain on their disks: {', '.join(names)}")
    wiped = "remove/talos/"
    silent = [s.id.removeprefix(wiped) for s in made.unseen if s.id.startswith(wiped)]
    if silent:
        also = "".join(f" --leave-out {name}" for name in silent)
        lines.append(
            f"{', '.join(silent)}: unreachable, but must be wiped before AWS resources are deleted; to skip, use{also}"
        )
    return lines


def passed_over(plan: Plan, topology: Topology) -> list[str]:
    """Return what to know before approving: what a bring-up omits, or what maintenance does to pods."""
    from meshlab.model.components import LoadBalancer
    from meshlab.provision.compare import only_checks
    from meshlab.provision.drain_preview import drain_notices
    from meshlab.provision.systems.aws.variants import scaling_groups
    from meshlab.provision.systems.chains.anew import begun_anew
    from meshlab.provision.unapplied import unapplied_settings

    if only_checks(plan):
        failed = [step for step in plan if plan.actions.get(step.id) == "wait"]
        return [
            *f"This plan only runs checks and changes nothing, because {NO_STATE}".split(". "),
            *(f"Check {step.id} does not pass: {plan.reasons.get(step.id, '')}" for step in failed),
        ]
    if plan.purpose != "bring-up" or not plan.changes:
        return drain_notices(plan, topology)
    lines = [
        f"this plan does not create load balancer {balancer.name}: create it before using it to reach the API"
        for balancer in topology.of(LoadBalancer)
    ]
    clouds = {site.name for site in topology.sites if site.place == "aws-region"}
    lines += [
        f"{machine.name}: {disk.name} will be a gp3 volume, but the spec and estimates assume {disk.medium}"
        for machine in topology.machines
        for disk in machine.disks
        if machine.site in clouds and disk.system and disk.medium not in ("gp3", "io2")
    ]
    for vault in (one for one in topology.workloads if one.role == "vault"):
        if not vault.audit_storage:
            lines.append(
                f"{vault.name} writes its audit log only to stdout; set `audit-storage` to add a volume"
            )
        if not vault.snapshot_storage:
            lines.append(
                f"{vault.name} has no automatic snapshots; set `snapshot-storage` and `snapshot-every`"
            )
    manager = topology.orchestrator
    if manager is not None and plan.mode == "direct":
        plain = ", without disk encryption" if manager.disk_encryption else ""
        plain += ", without etcd backups" if manager.backup_every else ""
        plain += ", without system extensions" if manager.extensions else ""
        lines.append(f"machines are configured directly{plain}; use --mode omni to go through {manager.name}")
    if topology.versions.cni != "flannel":
        lines.append(
            f"this plan does not install the CNI ({topology.versions.cni}): once the Kubernetes API is up, the run"
            " waits for you to install it"
        )
    if topology.workloads and not topology.versions.keeps_policies:
        lines.append(f"no NetworkPolicies are created: {topology.versions.without_policies}")
    lines += [
        f"{name} will be standalone instances: an Auto Scaling group could terminate voters at any time."
        " Set `provision: true` on it for suspended groups"
        for name in scaling_groups(topology)
    ]
    lines += [
        f"{name} will be one suspended Auto Scaling group per machine. AWS neither replaces nor automatically recovers"
        " these instances: run `meshlab apply` after a loss, and include that delay in each machine's `repair` time"
        for name in scaling_groups(topology, provisioned=True)
    ]
    return [*lines, *unapplied_settings(topology), *begun_anew(plan, topology)]


def unseen(plan: Plan) -> list[str]:
    """Gives why some steps could not be looked at, each reason once, the one of most steps first."""
    reasons = Counter(plan.reasons.get(step.id, "") for step in plan.unseen)
    return [
        f"{count} step{'' if count == 1 else 's'} {reason}"
        for reason, count in reasons.most_common(MOST_REASONS)
        if reason
    ]
