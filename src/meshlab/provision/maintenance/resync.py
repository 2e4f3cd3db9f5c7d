"""Plan erasing the data of one chain replica, or of one of its clients, so that it syncs again.

A chain replica is a blockchain node in its own StatefulSet. Its clients are its programs: Ethereum has an execution
and a consensus client. The steps stop the replica, erase its volumes, start it with the spec's settings, and wait until
it reaches the head of the chain. To replace a disk, the user pauses the run after the erasure.

A "spare" is a Ready replica that answers requests meanwhile, and a "copy" is one that has the same data. An "archive"
is a download of initial data. The `Safeguards` of a step are checked just before it stops or erases anything.
"""

from collections.abc import Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.live.target import Target
from meshlab.model import InputError, Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery, format_time_range
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.platform.chain_service import EXTERNAL_SUFFIX, ChainService
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import ChainClient
from meshlab.model.spec import load
from meshlab.provision.manifests.endpoints import build_external_service
from meshlab.provision.manifests.initial_data import read_archive_url
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.declaration import ReplicaGuard
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains import archives, replica_steps
from meshlab.provision.systems.chains.client_data import ClientData, find_blocker
from meshlab.provision.systems.chains.deployed import get_deployed, list_planned_replicas, require_deployed
from meshlab.provision.systems.chains.disruptions import ApplyReplica, EraseVolumes, Safeguards, ScaleReplica
from meshlab.provision.systems.chains.existing_data import (
    VOLUME_ORDER,
    has_same_volumes,
    list_unusable_parts,
)
from meshlab.provision.systems.chains.first_pruning import require_safe_empty_start
from meshlab.provision.systems.chains.logins import add_logins_wait, require_no_logins
from meshlab.provision.systems.chains.membership import PlannedService, plan_services
from meshlab.provision.systems.chains.rollout import ReplicaChange, add_files_step
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.chains.services import add_exposure_steps, add_pod_labels, add_service_steps
from meshlab.provision.systems.chains.steps import require_deployable
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, diff_manifest
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION
from meshlab.provision.workloads import has_only_workloads, tie_to_cluster


def plan_resync(topology: Topology, target: Target, subject: str) -> Plan:
    """Plan the resync of a replica, given as ``WORKLOAD@MACHINE``, or return the unfinished plan for this.

    ``WORKLOAD@MACHINE:CLIENT`` erases only that client's data, or that of the client which it replaces.

    Raises
    ------
    InputError
        The spec has no such replica or client.
    CannotPlan
        The replica is not deployed, the cluster cannot be read, or the replica could not start from its archive.
    """
    replica, has_client, client_name = subject.strip().partition(":")
    workload, machine = _parse_subject(topology, replica)
    client = _parse_client(workload, client_name) if has_client else None
    subject = _format_subject(workload, machine, client)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        require_deployed(builder, observed.context)
        add_resync_steps(builder, workload, machine, client)
        if has_only_workloads(topology, target):
            tie_to_cluster(builder, observed.context)

    def is_same_resync(plan: Plan) -> bool:
        return get_resynced_replica(plan) == subject and not _is_outdated(plan, workload, target)

    erased = f"{client.program} of {workload.name}" if client else workload.name
    return build_plan(topology, target, f"Resync {erased} on {machine}", add_steps, matches=is_same_resync)


def _is_outdated(plan: Plan, workload: Workload, target: Target) -> bool:
    """Return whether the workload has changed since a resync began that has not erased anything yet."""
    workspace = Workspace.locate(target, plan.cluster)
    if load(workspace.run(plan.run).topology).workload(workload.name) == workload:
        return False
    with workspace.open_journal() as journal:
        completed = {row.step for row in journal.records(plan.run) if row.kind in COMPLETION_KINDS}
    return not any(step.declaration.erases for step in plan if step.id in completed)


def get_resynced_replica(plan: Plan) -> str:
    """Return the ``WORKLOAD@MACHINE[:CLIENT]`` that a plan resyncs; empty for other plans."""
    for step in plan:
        operation = step.read_operation()
        if isinstance(operation, ApplyReplica | ScaleReplica) and operation.resync_subject:
            return operation.resync_subject
    return ""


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


def _parse_client(workload: Workload, name: str) -> ChainClient | None:
    """Return the client with a name, or "execution" or "consensus"; None if the replica has only that client."""
    deployment = get_deployment(workload)
    clients = dict(zip(deployment.programs, deployment.containers, strict=True))
    if len(clients) > 1:
        clients |= dict(zip(("execution", "consensus"), deployment.containers, strict=True))
    if name not in clients:
        message = f"{name[:80]!r} is not a client of {workload.name} in the spec"
        raise InputError.single("--resync", message, f"choose one of {', '.join(clients)}")
    return clients[name] if len(clients) > 1 else None


def _format_subject(workload: Workload, machine: str, client: ChainClient | None) -> str:
    replica = f"{workload.name}@{machine}"
    return f"{replica}:{client.program}" if client else replica


def _select_part(replica: DeployedReplica, desired: ChainReplica, client: ChainClient) -> ClientData:
    if blocker := find_blocker(replica, desired, client):
        raise CannotPlan(
            f"{replica.name} cannot resync only {client.program}: {blocker}. To erase the data of both clients, use"
            f" `--resync {_format_subject(desired.workload, desired.machine, None)}`"
        )
    return ClientData.build(replica, is_consensus=client.is_consensus)


def add_resync_steps(
    builder: PlanBuilder, workload: Workload, machine: str, client: ChainClient | None = None
) -> None:
    """Add the steps that stop a deployed replica, erase its data, and start it with the spec's settings.

    With a `client` of the spec, the other client keeps its data.
    """
    deployed = get_deployed(builder)
    replica = deployed.find(workload.role, machine)
    if replica is None or not replica.has_data:
        raise CannotPlan(f"{workload.name} has no data on {machine} yet: `meshlab apply` deploys the replica")
    desired = next(item for item in list_planned_replicas(builder, workload) if item.machine == machine)
    require_deployable(workload, [desired])
    require_no_logins(builder.topology)
    part = _select_part(replica, desired, client) if client else None
    keeps_chain = bool(client and client.is_consensus)  # The execution client has the blocks.
    if not keeps_chain:
        require_safe_empty_start(desired)
    services = [item for item in plan_services(builder) if item.service.role == workload.role]
    planned = next(item for item in services if replica in item.staying)
    service = planned.service

    others = [item for item in planned.staying if item is not replica]
    # After a change of network, these must stop, so that the Service never answers from two networks.
    outdated = [item for item in others if not item.data.shares_network(service.data)]
    # These already have the data that the spec asks for.
    converted = [
        item for item in others if item.data == service.data and deployed.can_take_requests(item, replica)
    ]
    usable = [item for item in deployed.replicas if item.is_ready and item not in outdated]
    spares = [item for item in usable if item in deployed.list_spares(replica) or item in converted]
    copies = [item for item in usable if item in deployed.list_copies(replica)]

    change = ReplicaChange.build(builder, desired, planned, is_emptied=part is None)
    # The StatefulSet with which the replica restarts, or None if it keeps the deployed one.
    stateful_set = change.manifest if change.changes_pod and has_same_volumes(desired, replica) else None
    archive = None
    if builder.target.real and not keeps_chain:
        archive = archives.find_deployed_archive(replica, stateful_set)
    if archive and not stateful_set and archive.url != read_archive_url(change.manifest):
        raise CannotPlan(
            f"{workload.name}: apply the changes of `extra-volumes` and `initial-data` before the resync"
        )
    sync_time, archive_caution = _plan_sync(builder, workload, machine, archive)
    if keeps_chain:  # The start from a checkpoint is assumed to take as long as a restart.
        sync_time = replica_steps.estimate_restart(builder.topology, workload)
    sync_s = sync_time.for_target(builder.target)
    # A replica that changes its data can leave one Service for another. Its spares are in the earlier one.
    affected = service
    if spares and replica.data != service.data:
        affected = next((item.service for item in services if spares[0] in item.staying), service)
    is_down = len(spares) < affected.needed
    caution = _describe_shortage(affected, len(spares), replica.name, format_time_range(sync_s))

    guard = ReplicaGuard(spares=tuple(item.name for item in spares), needed=min(affected.needed, len(spares)))
    safeguards = Safeguards(
        guard=replica_steps.require_copy(guard, workload.name, [item.name for item in copies]),
        archive=archives.ArchiveCheck(stateful_set) if archive else None,
    )
    outage = replica_steps.predict_outage(affected, sync_s.quantile(0.5) if is_down else 0.0)
    caution = ". ".join(filter(None, (caution, archive_caution)))
    logins = add_logins_wait(builder, replica.name, change.manifest)
    stop_step = replica_steps.add_stop_step(
        builder, replica, safeguards, *logins, outage=outage, caution=caution
    )
    volumes = [volume for volume in replica.volumes if volume.volume]
    other_copies = [item.machine for item in copies]
    erase_step = replica_steps.add_erase_step(
        builder, replica, volumes, stop_step, safeguards=safeguards, other_copies=other_copies, part=part
    )
    previous = [erase_step]
    previous += [_stop_outdated(builder, item, erase_step) for item in outdated if item.is_started]
    if change.changes_pod:
        previous += _update_selectors(builder, services, *previous)
    step = _add_start_step(builder, change, replica, _format_subject(workload, machine, client), *previous)
    replica_steps.add_head_wait(builder, replica, sync_time, step)
    _add_dry_runs(builder, stop_step, erase_step)


def _describe_shortage(service: ChainService, spare_count: int, replica: str, sync_time: str) -> str:
    """Return a caution if a Service is down, or has no replica left to lose, while one syncs."""
    until = f"until {replica} has synced, in {sync_time}"
    if spare_count < service.needed:
        return f"{replica_steps.describe_shortage(service, spare_count)}, so it is down {until}"
    if spare_count == service.needed:
        return f"{service.main.name} has no spare replica {until}"
    return ""


def _add_dry_runs(builder: PlanBuilder, stop_step: str, erase_step: str) -> None:
    """Let the API server validate every object of the plan before the replica stops, and again before the erasure."""
    objects = []
    for step in builder.steps:
        operation = step.read_operation()
        if isinstance(operation, EraseVolumes):
            objects.append(operation.pod)
        elif isinstance(operation, ApplyManifest) and step.intent != "remove":
            objects.append(operation.manifest)
    for index, step in enumerate(builder.steps):
        if step.id in (stop_step, erase_step):
            operation = step.read_operation()
            safeguards = replace(operation.safeguards, replacements=tuple(objects))
            builder.steps[index] = step.with_operation(replace(operation, safeguards=safeguards))


def _plan_sync(
    builder: PlanBuilder, workload: Workload, machine: str, archive: archives.ReplicaArchive | None
) -> tuple[StepDuration, str]:
    """Check the archive, if any. Return the time from the start of the empty replica to the head, and a caution."""
    if archive is None:
        recovery = estimate_recovery(builder.topology, workload, machine)
        return replica_steps.estimate_sync(workload.role, recovery.unattended), ""
    remote = archives.inspect_for_plan(builder, archive)
    if defect := archive.find_defect(remote):
        raise CannotPlan(f"{defect}. A resync would leave the replica empty")
    restore = archives.estimate_download(builder, workload, machine, remote)
    caution = archives.describe_download(archive, remote, restore)
    if remote.error:
        caution = f"{archive.describe_unchecked(remote)}. {caution}"
    duration = replica_steps.estimate_restart(builder.topology, workload)
    return replace(duration, median=duration.median + restore.download_s + restore.replay_s), caution


def _stop_outdated(builder: PlanBuilder, replica: DeployedReplica, prerequisite: str) -> str:
    return replica_steps.add_stop_step(
        builder,
        replica,
        Safeguards(guard=ReplicaGuard()),
        prerequisite,
        caution=f"{replica.name} keeps its data of {replica.data.network_name}, and stays stopped until it is"
        " resynced too",
    )


def _update_selectors(
    builder: PlanBuilder, services: Sequence[PlannedService], *prerequisites: str
) -> list[str]:
    """Apply the Services whose selector changes, so that the replica returns to the right one and to no other."""
    deployed = get_deployed(builder)
    labels = add_pod_labels(builder, services, *prerequisites)
    steps = list(labels)
    for planned in services:
        service = planned.service
        if all(deployed.get_selector(name) == planned.selector for name in service.names):
            continue
        steps += add_service_steps(builder, planned, *prerequisites, *labels)
        if not (external := deployed.get_service(service.name + EXTERNAL_SUFFIX)):
            continue
        # A resync sets no firewall, so it must not change who can connect.
        desired = build_external_service(planned, service.name, service.expose) if service.expose else None
        if not desired or any("selector" not in edit.path for edit in diff_manifest(desired, external)):
            raise CannotPlan(
                f"{service.main.name}: restore its `expose` and APIs, and change them after the resync"
            )
        steps += add_exposure_steps(builder, planned, *steps)
    return steps


def _add_start_step(
    builder: PlanBuilder, change: ReplicaChange, replica: DeployedReplica, subject: str, *prerequisites: str
) -> str:
    """Start the replica with the spec's settings, such as its network and archive, unless its volumes differ."""
    name, machine = replica.name, replica.machine
    has_volumes = has_same_volumes(change.replica, replica)
    has_clients = replica.programs == change.replica.deployment.programs
    has_data = replica.data == change.replica.data and not list_unusable_parts(change.replica, replica)
    if not has_volumes and not (has_clients and has_data):
        raise CannotPlan(f"{subject}: the spec changes the replica's data and its volumes. {VOLUME_ORDER}")
    if not (has_volumes and change.changes_pod):
        return builder.add(
            f"chains/start-{name}",
            ScaleReplica(replica=name, machine=machine, resync_subject=subject, count=1),
            title=f"Start {name} on {machine}",
            why="It keeps its name and volumes, and syncs again.",
            duration=APPLY_DURATION,
            needs=prerequisites,
        )
    return builder.add(
        step_ids.STATEFUL_SET.format(name),
        ApplyReplica(
            manifest=change.manifest,
            machine=machine,
            replica=name,
            guard=ReplicaGuard(),
            resync_subject=subject,
        ),
        title=f"Start {name} on {machine} with the spec's settings, on {change.replica.data.network_name}",
        why="Its pod differs from the spec, which also has the network and the initial data to sync from.",
        duration=APPLY_DURATION,
        needs=[*prerequisites, *add_files_step(builder, change.replica, *prerequisites)],
        natural_key=f"StatefulSet {NAMESPACE}/{name}",
    )
