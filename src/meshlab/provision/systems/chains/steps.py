"""Plan steps that make a cluster's blockchain ("chain") nodes match the spec."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from meshlab.model import Workload
from meshlab.model.chains import files as chain_files
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.messages.sanitize import join_names
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import chains
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.systems.chains import removal
from meshlab.provision.systems.chains.deployed import DeployedReplica, get_deployed, list_planned_replicas
from meshlab.provision.systems.chains.networks import get_deployed_network, require_same_network
from meshlab.provision.systems.chains.rollout import ReplicaChange, add_rollout_steps
from meshlab.provision.systems.chains.services import add_service_removals, add_service_steps, list_services
from meshlab.provision.systems.chains.volumes import add_volume_steps
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP, APPLY_DURATION, add_apply_step

ReplicaGroups = dict[str, list[DeployedReplica]]
_VOLUME_NAME_PATTERN = re.compile(r"[a-z0-9-]{1,33}[a-z0-9]")
"""Talos limits the name of a user volume to 34 characters."""


def add_chain_steps(builder: PlanBuilder) -> None:
    """Add the steps that deploy and change the spec's chain replicas, and remove those that it no longer has.

    Raises
    ------
    CannotPlan
        A workload has unsupported client settings, or a machine cannot take its new replica yet.
    """
    # A workload that is planned for a later date may have no machine yet.
    workloads = [workload for workload in builder.list_chain_workloads() if workload.machines]
    for workload in workloads:
        replicas = list_planned_replicas(builder, workload)
        require_deployable(workload, replicas)
        require_same_network(builder, replicas)
    replaced, retired = _group_departing(builder, workloads)
    removal.add_budget_removals(builder, API_READY_STEP)
    groups = list_services(builder, workloads)
    removed_services = add_service_removals(builder, groups)
    if workloads:
        reason = (
            "A separate namespace for blockchain nodes, which allows the host ports that their peers use."
        )
        namespace_step = add_apply_step(
            builder, "chains-namespace", chains.build_namespace(), reason, API_READY_STEP
        )
        confirmation = _add_confirmation(builder, workloads)
        services = add_service_steps(builder, groups, namespace_step, *removed_services)
        for workload in workloads:
            leaving = replaced.get(workload.name, [])
            _add_workload_steps(
                builder, workload, leaving, namespace_step, confirmation, services[workload.name]
            )
    for name, leaving in retired.items():
        [last_step] = removal.add_replica_removals(builder, name, leaving, {}, API_READY_STEP)
        removal.release_machines(builder, [replica.machine for replica in leaving], last_step)


def _group_departing(
    builder: PlanBuilder, workloads: Sequence[Workload]
) -> tuple[ReplicaGroups, ReplicaGroups]:
    """Return the replicas that the spec no longer has: those that a workload on their network replaces, and the rest.

    The first are grouped by that workload. The rest are grouped by their own, or by role if the role leaves too.
    """
    replaced: ReplicaGroups = {}
    retired: ReplicaGroups = {}
    for replica in get_deployed(builder).list_departing(workloads):
        networks = {
            workload.name: chains.describe_network(list_planned_replicas(builder, workload)[0])
            for workload in workloads
            if workload.role == replica.role
        }
        if names := [name for name, network in networks.items() if network == get_deployed_network(replica)]:
            replaced.setdefault(replica.workload if replica.workload in names else names[0], []).append(
                replica
            )
        else:
            retired.setdefault(replica.workload if networks else replica.role, []).append(replica)
        for workload in workloads:
            if (
                workload.role != replica.role
                and replica.machine in workload.machines
                and not builder.report_only
            ):
                raise CannotPlan(
                    f"{replica.machine} still runs {replica.name}, so it cannot take a replica of {workload.name}:"
                    f" apply the removal of {replica.name} first"
                )
    return replaced, retired


def _add_confirmation(builder: PlanBuilder, workloads: Sequence[Workload]) -> list[str]:
    """Add a check of the replicas' names if the cluster could not be read."""
    if not (error := get_deployed(builder).read_error):
        return []
    replicas = [replica for workload in workloads for replica in list_planned_replicas(builder, workload)]
    step = builder.add(
        "chains/as-planned",
        "chains.as-planned",
        "Check that the cluster has no other chain replicas",
        "A replica under another name would lose its volume to the planned one.",
        APPLY_DURATION,
        API_READY_STEP,
        intent="check",
        settings={"replicas": {replica.name: replica.machine for replica in replicas}},
        caution=f"the chain replicas could not be read ({error}), so their restarts are unknown. A chain with one"
        " replica is down while it restarts",
    )
    return [step]


def _add_workload_steps(
    builder: PlanBuilder,
    workload: Workload,
    departing: Sequence[DeployedReplica],
    namespace_step: str,
    confirmation: Sequence[str],
    service_steps: Sequence[str],
) -> None:
    replicas = list_planned_replicas(builder, workload)
    if repeated := [name for name, count in Counter(workload.machines).items() if count > 1]:
        raise CannotPlan(
            f"{workload.name}: `machines` repeats {join_names(repeated)}. Each replica needs its own machine"
        )
    role = workload.role
    shared_steps = [*service_steps, *add_budget_step(builder, workload, namespace_step), *confirmation]
    prerequisites = {
        replica.name: [
            *shared_steps,
            *add_chain_secret_steps(builder, role, replica.name, namespace_step),
            *add_volume_steps(builder, replica, namespace_step, *confirmation),
        ]
        for replica in replicas
    }
    changes = [ReplicaChange.build(builder, replica) for replica in replicas]
    head_waits = add_rollout_steps(builder, changes, prerequisites, departing)
    remaining = {replica.name: replica.machine for replica in replicas if replica.name in head_waits}
    previous = tuple(head_waits.values())
    released = [replica.machine for replica in departing if replica.machine not in workload.machines]
    for change in changes:
        if change.deployed and not change.replica.files:
            removal.add_files_removal(builder, change.deployed, f"chains/{change.replica.name}")
        names = {volume.name for volume in change.replica.volumes}
        existing = change.deployed.volumes if change.deployed else ()
        if change.deployed and (dropped := [volume for volume in existing if volume.name not in names]):
            _require_no_new_volume(builder, change.replica, names - {volume.name for volume in existing})
            restarted = f"chains/{change.replica.name}"
            previous = removal.add_extra_volume_removals(
                builder, change.deployed, dropped, restarted, *previous
            )
            released.append(change.replica.machine)
    previous = removal.add_replica_removals(builder, workload.name, departing, remaining, *previous)
    if released:
        removal.release_machines(builder, released, previous[0])


def _require_no_new_volume(builder: PlanBuilder, replica: ChainReplica, added: set[str]) -> None:
    """The machine's config would have to change both before and after the pod restarts."""
    if added and not builder.report_only:
        raise CannotPlan(
            f"{replica.workload.name}: add {join_names(sorted(added))} and remove other `extra-volumes` in two applies"
        )


def add_budget_step(builder: PlanBuilder, workload: Workload, *prerequisites: str) -> list[str]:
    """Add the step that applies a chain's PodDisruptionBudget, if it has one."""
    shares_role = sum(chain.role == workload.role for chain in builder.list_chain_workloads()) > 1
    if not (budget := chains.build_disruption_budget(workload, shares_role=shares_role)):
        return []
    reason = (
        "A drain cannot evict a synced replica while another is down. A syncing one can always be evicted."
    )
    return [add_apply_step(builder, f"{workload.name}-budget", budget, reason, *prerequisites)]


def add_chain_secret_steps(builder: PlanBuilder, role: str, name: str, prerequisite: str) -> list[str]:
    """Add the step that creates a node's Secret, if its chain needs one."""
    secret = CHAINS[role].deployment.secret
    if secret is None:
        return []
    # `kept` lists the secret store entries that hold the Secret's content.
    settings = {
        "name": secret.name.format(node=name),
        "namespace": NAMESPACE,
        "kept": [secret.stored_name.format(node=name)],
    }
    # Replicas that share a Secret share its step. Two steps would race to generate it.
    if existing := [step.id for step in builder.steps if step.settings == settings]:
        return existing
    step = builder.add(
        f"kubernetes/{name}-{secret.volume}",
        secret.operation,
        secret.title.format(node=name),
        secret.reason,
        APPLY_DURATION,
        prerequisite,
        settings=settings,
    )
    return [step]


def require_deployable(workload: Workload, replicas: Sequence[ChainReplica]) -> None:
    """Raise `CannotPlan` if the clients cannot run with a workload's settings and volumes."""
    try:
        for replica in replicas:
            chain_files.require_deployable(replica)
    except UnsupportedChainSettings as error:
        raise CannotPlan(str(error)) from None
    for volume in workload.extra_volumes:
        if volume.name == DATA_VOLUME or not _VOLUME_NAME_PATTERN.fullmatch(f"{workload.role}-{volume.name}"):
            raise CannotPlan(
                f"{workload.name}: rename the extra volume {volume.name}. Use lowercase letters, digits and '-',"
                f" at most {33 - len(workload.role)} of them, and not {DATA_VOLUME!r}"
            )
