"""Plan erasing one chain replica's data, so that it syncs again. Paused after the erasure, this replaces a disk."""

from __future__ import annotations

from meshlab.live.target import Target
from meshlab.model import InputError, Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.units import humanize_duration
from meshlab.provision.manifests.chains import describe_network
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.data_loss import get_last_copy_name
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.chains import replica_steps
from meshlab.provision.systems.chains.deployed import (
    DeployedReplica,
    get_deployed,
    list_planned_replicas,
    require_deployed,
)
from meshlab.provision.systems.chains.networks import get_deployed_network
from meshlab.provision.systems.chains.rollout import ReplicaChange, add_files_step
from meshlab.provision.systems.chains.steps import require_deployable
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.workloads import has_only_workloads, tie_to_cluster


def plan_resync(topology: Topology, target: Target, subject: str) -> Plan:
    """Plan the resync of a replica, given as ``WORKLOAD@MACHINE``, or return the unfinished plan for this.

    Raises
    ------
    InputError
        The spec has no such replica.
    CannotPlan
        The replica is not deployed, or the cluster cannot be read.
    """
    workload, machine = _parse_subject(topology, subject)
    subject = f"{workload.name}@{machine}"

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        require_deployed(builder, observed.context)
        add_resync_steps(builder, workload, machine)
        if has_only_workloads(topology, target):
            tie_to_cluster(builder, observed.context)

    return build_plan(
        topology,
        target,
        f"Resync {workload.name} on {machine}",
        add_steps,
        matches=lambda plan: get_resynced_replica(plan) == subject,
    )


def get_resynced_replica(plan: Plan) -> str:
    """Return the ``WORKLOAD@MACHINE`` that a plan resyncs; empty for other plans."""
    return next((step.settings["resync"] for step in plan if "resync" in step.settings), "")


def _parse_subject(topology: Topology, subject: str) -> tuple[Workload, str]:
    replicas = {
        f"{workload.name}@{machine}": (workload, machine)
        for workload in topology.workloads
        if workload.is_blockchain
        for machine in workload.machines
    }
    if subject.strip() not in replicas:
        hint = (
            f"choose one of {join_truncated(replicas, 12)}" if replicas else "the spec has no chain workload"
        )
        raise InputError.single(
            "--resync", f"{subject[:80]!r} is not a replica, given as WORKLOAD@MACHINE", hint
        )
    return replicas[subject.strip()]


def add_resync_steps(builder: PlanBuilder, workload: Workload, machine: str) -> None:
    """Add the steps that stop a deployed replica, erase its data, and start it with the spec's settings."""
    deployed = get_deployed(builder)
    replica = deployed.find(workload.role, machine)
    if replica is None or not replica.has_data:
        raise CannotPlan(f"{workload.name} has no data on {machine} yet: `meshlab apply` deploys the replica")
    planned = next(item for item in list_planned_replicas(builder, workload) if item.machine == machine)
    require_deployable(workload, [planned])
    role, name, network = replica.role, replica.name, describe_network(planned)
    others = [item for item in deployed.replicas if item.role == role and item is not replica]
    spares = [item for item in others if item.is_ready and get_deployed_network(item) == network]
    changes_network = get_deployed_network(replica) != network
    copies = [] if changes_network else spares
    recovery = estimate_recovery(builder.topology, workload, machine)
    sync_time = replica_steps.estimate_time_to_head(role, recovery.unattended)
    seconds = sync_time.for_target(builder.target).quantile(0.5)
    duration = f"about {humanize_duration(seconds)}"
    settings = replica_steps.build_guard(name, [spare.name for spare in copies], 1)
    settings["last_copy"] = get_last_copy_name(workload.name)
    caution = (
        f"{workload.name} has no spare replica until {name} has synced, in {duration}"
        if len(spares) == 1
        else ""
    )
    is_down = len(spares) < workload.min_ready
    if is_down:
        caution = f"{workload.name} has no synced spare, so it is down until {name} has synced, in {duration}"
    settings |= replica_steps.predict_outage(workload.name, workload.replicas, seconds if is_down else 0.0)
    step = replica_steps.add_stop_step(builder, replica, settings, caution=caution)
    volumes = [volume for volume in replica.volumes if volume.volume]
    step = replica_steps.add_erase_step(
        builder, replica, volumes, settings, [spare.machine for spare in copies], step
    )
    stops = _stop_other_networks(builder, workload, network, others, step)
    step = _add_start_step(builder, ReplicaChange.build(builder, planned), replica, step, *stops)
    replica_steps.add_head_wait(builder, role, name, machine, sync_time, step)


def _stop_other_networks(
    builder: PlanBuilder, workload: Workload, network: str, others: list[DeployedReplica], prerequisite: str
) -> list[str]:
    """Stop the workload's replicas that are still on its earlier network, so that its Service never mixes two."""
    return [
        replica_steps.add_stop_step(
            builder,
            item,
            replica_steps.build_guard(item.name, [], 0),
            prerequisite,
            caution=f"{item.name} keeps its data of {get_deployed_network(item)}, and stays stopped until it is"
            " resynced too",
        )
        for item in others
        if item.machine in workload.machines and item.is_started and get_deployed_network(item) != network
    ]


def _add_start_step(
    builder: PlanBuilder, change: ReplicaChange, replica: DeployedReplica, *prerequisites: str
) -> str:
    """Start the replica with the spec's settings, such as its network and archive, unless its volumes differ."""
    name, machine = replica.name, replica.machine
    subject = f"{change.replica.workload.name}@{machine}"
    settings = {"replica": name, "machine": machine, "resync": subject}
    has_volumes = {item.name for item in change.replica.volumes} == {item.name for item in replica.volumes}
    network = describe_network(change.replica)
    if not has_volumes and get_deployed_network(replica) != network:
        raise CannotPlan(f"{subject}: change the network and `extra-volumes` in two applies")
    if not (has_volumes and change.changes_pod):
        return builder.add(
            f"chains/start-{name}",
            "chains.scale",
            f"Start {name} on {machine}",
            "It keeps its name and volumes, and syncs again.",
            APPLY_DURATION,
            *prerequisites,
            settings=settings | {"count": 1},
        )
    return builder.add(
        f"kubernetes/{name}-statefulset",
        "chains.replica",
        f"Start {name} on {machine} with the spec's settings, on {network}",
        "Its pod differs from the spec, which also has the network and the initial data to sync from.",
        APPLY_DURATION,
        *prerequisites,
        *add_files_step(builder, change.replica, *prerequisites),
        settings=settings | {"manifest": change.manifest} | replica_steps.build_guard(name, [], 0),
        natural_key=f"StatefulSet {NAMESPACE}/{name}",
    )
