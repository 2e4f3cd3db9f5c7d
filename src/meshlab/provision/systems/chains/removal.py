"""Plan steps that remove what the spec no longer has: chain replicas, extra volumes, and a chain's shared objects.

A replica is one blockchain node, and is *departing* once the spec has dropped it. Its removal is a sequence: stop it,
erase and delete its volumes, delete its other objects, and finally its StatefulSet. `previous` holds the ids of the
steps that the next one needs. A `ReplicaGuard` names the other replicas that must serve, or have a copy of the data.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_data import ChainData
from meshlab.model.platform.chain_service import ChainService, build_service
from meshlab.model.profiles import CHAINS
from meshlab.provision.manifests import chain_files
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.declaration import ReplicaGuard
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.disruptions import Safeguards, ScaleReplica
from meshlab.provision.systems.chains.membership import PlannedService, find_service, list_lasting_copies
from meshlab.provision.systems.chains.replica_steps import (
    STOP_DURATION,
    add_erase_step,
    add_stop_step,
    describe_shortage,
    predict_outage,
    require_copy,
)
from meshlab.provision.systems.chains.running import DeployedReplica, DeployedVolume
from meshlab.provision.systems.chains.services import list_policies
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, refer_to
from meshlab.provision.systems.kubernetes.steps import add_delete_step

_REASON = "The spec no longer has it."


def add_retirements(builder: PlanBuilder, services: Sequence[PlannedService], prerequisite: str) -> None:
    """Add the steps that remove the replicas whose Service the spec no longer has."""
    deployed = get_deployed(builder)
    retired: dict[tuple[ChainData, frozenset[str]], list[DeployedReplica]] = {}
    for replica in deployed.list_departing(builder.list_chain_workloads()):
        if find_service(services, replica) is None:
            service_names = frozenset(deployed.list_service_names(replica))
            retired.setdefault((replica.data, service_names), []).append(replica)
    # The Services of one role go in turn, because the last replica takes the objects that they share.
    last_steps: dict[str, str] = {}
    for (data, _), replicas in retired.items():
        service = build_service([replica.to_workload() for replica in replicas], data)
        previous = last_steps.get(data.role, prerequisite)
        [last_steps[data.role]] = add_replica_removals(
            builder, service, replicas, previous, remaining={}, services=services
        )
        release_machines(builder, service.machines, last_steps[data.role])


def add_replica_removals(
    builder: PlanBuilder,
    service: ChainService,
    departing: Sequence[DeployedReplica],
    *prerequisites: str,
    remaining: Mapping[str, str],
    services: Sequence[PlannedService],
) -> tuple[str, ...]:
    """Add the steps that remove replicas from a Service one at a time, and return the last.

    Parameters
    ----------
    remaining
        The machine of each of its replicas that is at the head once the `prerequisites` are done, by name.
    services
        All Services that stay. Any of them may have a copy of the data.
    """
    previous = prerequisites
    for replica in departing:
        copies = list_lasting_copies(services, replica, remaining)
        needed = min(service.needed, len(remaining)) if replica.has_data else 0
        guard = ReplicaGuard(spares=tuple(remaining), needed=needed)
        if replica.has_data:
            has_service_data = replica.data == service.data and service.data.holds(replica.data)
            owner = service.main.name if has_service_data else replica.workload
            guard = require_copy(guard, owner, copies)
        safeguards = Safeguards(guard=guard, leaves=True)
        outage, caution = None, ""
        if replica.is_ready:
            is_down = len(remaining) < service.needed and replica is departing[-1]
            outage = predict_outage(service, STOP_DURATION.median if is_down else 0.0, lasting=is_down)
            if is_down:
                caution = (
                    f"{describe_shortage(service, len(remaining))}, so it goes down when {replica.name} stops"
                )
        previous = (add_stop_step(builder, replica, safeguards, *previous, outage=outage, caution=caution),)
        previous = _add_volume_removals(
            builder, replica, replica.volumes, *previous, safeguards=safeguards, copies=copies
        )
        previous = (
            *previous,
            *add_files_removal(builder, replica, *previous),
            *_add_shared_removals(builder, replica, *previous),
        )
        # The StatefulSet goes last: until then, a new plan finds the replica and finishes its removal.
        stateful_set = refer_to("apps/v1", "StatefulSet", replica.name, NAMESPACE)
        previous = (add_delete_step(builder, stateful_set, _REASON, *previous),)
    return previous


def add_files_removal(builder: PlanBuilder, replica: DeployedReplica, *prerequisites: str) -> list[str]:
    """Add the step that deletes a replica's ConfigMap, if it has one. A run can have stopped after unmounting it."""
    if not (replica.config_map or chain_files.mounts_files(replica.stateful_set)):
        return []
    name = chain_files.get_name(replica.name)
    return [add_delete_step(builder, refer_to("v1", "ConfigMap", name, NAMESPACE), _REASON, *prerequisites)]


def add_extra_volume_removals(
    builder: PlanBuilder, replica: DeployedReplica, volumes: Sequence[DeployedVolume], *prerequisites: str
) -> tuple[str, ...]:
    """Add the steps that remove volumes which a replica no longer mounts once the `prerequisites` are done."""
    safeguards = Safeguards(guard=ReplicaGuard())
    return _add_volume_removals(builder, replica, volumes, *prerequisites, safeguards=safeguards, copies={})


def _add_volume_removals(
    builder: PlanBuilder,
    replica: DeployedReplica,
    volumes: Sequence[DeployedVolume],
    *prerequisites: str,
    safeguards: Safeguards,
    copies: Mapping[str, str],
) -> tuple[str, ...]:
    previous = prerequisites
    if bound := [volume for volume in volumes if volume.volume]:
        erasure = add_erase_step(
            builder, replica, bound, *previous, safeguards=safeguards, other_copies=list(copies.values())
        )
        previous = (erasure,)
    for volume in volumes:
        claim = refer_to("v1", "PersistentVolumeClaim", volume.claim_name, NAMESPACE)
        previous = (add_delete_step(builder, claim, _REASON, *previous),)
        if volume.local_volume:
            local_volume = refer_to("v1", "PersistentVolume", volume.local_volume)
            previous = (add_delete_step(builder, local_volume, _REASON, *previous),)
    return previous


def _add_shared_removals(builder: PlanBuilder, replica: DeployedReplica, *prerequisites: str) -> list[str]:
    """Delete a replica's own Secret, and with a chain's last replica the objects that all of them use."""
    role = replica.role
    stopped = {step.declaration.replica.name for step in builder.steps if step.runs(ScaleReplica)}
    owned = {item.name for item in get_deployed(builder).replicas if item.role == role and item.is_owned}
    is_in_spec = any(chain.role == role and chain.machines for chain in builder.list_chain_workloads())
    is_last = owned <= stopped and not is_in_spec
    secret = CHAINS[role].deployment.secret
    has_own_secret = secret and "{node}" in secret.name
    objects = []
    if secret and (is_last or has_own_secret):
        objects.append(refer_to("v1", "Secret", secret.name.format(node=replica.name), NAMESPACE))
    if is_last:
        objects.append(refer_to("v1", "Service", role, NAMESPACE))
        objects += list_policies(builder, role)
    return [add_delete_step(builder, item, _REASON, *prerequisites) for item in objects]


def release_machines(builder: PlanBuilder, machines: Sequence[str], last_deletion: str) -> None:
    """Mark the deletion before which the config of these machines must not change. A pod still uses their volumes."""
    for index, step in enumerate(builder.steps):
        if step.id == last_deletion:
            deletion = replace(step.read_operation(), released_machines=tuple(machines))
            builder.steps[index] = step.with_operation(deletion)


def find_releases(builder: PlanBuilder) -> dict[str, str]:
    """Return the step that `release_machines` has marked for each machine."""
    releases: dict[str, str] = {}
    for step in builder.steps:
        operation = step.read_operation() if step.intent == "remove" else None
        if isinstance(operation, ApplyManifest):
            releases |= dict.fromkeys(operation.released_machines, step.id)
    return releases
