"""What a plan omits or could not inspect, shown before it is approved."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan

MOST_REASONS = 5


def left_out(made: Plan, names: Sequence[str]) -> list[str]:
    """Says which machines a destroy does not wipe, and which dead ones it would wait for."""
    lines = []
    if names:
        lines.append(f"left as they are, with the cluster's keys on their disks: {', '.join(names)}")
    wiped = "remove/talos/"
    silent = [s.id.removeprefix(wiped) for s in made.unseen if s.id.startswith(wiped)]
    if silent:
        also = "".join(f" --leave-out {name}" for name in silent)
        lines.append(
            f"{', '.join(silent)}: no answer, and nothing on AWS goes before it is wiped; a dead one can be left:{also}"
        )
    return lines


def passed_over(plan: Plan, topology: Topology) -> list[str]:
    """Says what the spec has and a bring-up goes past: who approves it may think otherwise."""
    from meshlab.model.components import LoadBalancer
    from meshlab.provision.systems.aws.variants import scaling_groups
    from meshlab.provision.systems.chains.anew import begun_anew

    if plan.purpose != "bring-up" or not plan.changes:
        return []
    lines = [
        f"{balancer.name} is not made by this plan: who reaches the API through it waits until it is there"
        for balancer in topology.of(LoadBalancer)
    ]
    clouds = {site.name for site in topology.sites if site.place == "aws-region"}
    lines += [
        f"{machine.name}: {disk.name} will be a gp3 volume, and not {disk.medium} as it was reckoned with"
        for machine in topology.machines
        for disk in machine.disks
        if machine.site in clouds and disk.system and disk.medium not in ("gp3", "io2")
    ]
    for vault in (one for one in topology.workloads if one.role == "vault"):
        if not vault.audit_storage:
            lines.append(
                f"{vault.name} is audited on standard output only; `audit-storage` gives it a volume for that"
            )
        if not vault.snapshot_storage:
            lines.append(
                f"{vault.name} saves no snapshots by itself; `snapshot-storage` and `snapshot-every` make it"
            )
    manager = topology.orchestrator
    if manager is not None and plan.mode == "direct":
        plain = ", and disks that are not encrypted" if manager.disk_encryption else ""
        plain += ", and no backups of etcd" if manager.backup_every else ""
        plain += ", and no extensions" if manager.extensions else ""
        lines.append(
            f"{manager.name} is not asked, and machines get their configuration directly{plain}; --mode omni goes"
            " through it"
        )
    if topology.versions.cni != "flannel":
        lines.append(
            f"the network plugin (cni: {topology.versions.cni}) is not installed by this plan: once the Kubernetes API"
            " answers, the run waits until you have done that"
        )
    if topology.workloads and not topology.versions.keeps_policies:
        lines.append(f"no network policies are made: {topology.versions.without_policies}")
    lines += [
        f"{name} will be single instances: an Auto Scaling group would end voters at any time"
        for name in scaling_groups(topology)
    ]
    return [*lines, *begun_anew(plan, topology)]


def unseen(plan: Plan) -> list[str]:
    """Gives why some steps could not be looked at, each reason once, the one of most steps first."""
    reasons = Counter(plan.reasons.get(step.id, "") for step in plan.unseen)
    return [
        f"{count} step{'' if count == 1 else 's'} {reason}"
        for reason, count in reasons.most_common(MOST_REASONS)
        if reason
    ]
