"""Order the steps of a Service's replicas, so that a change never stops more than one that serves.

Each replica gets up to four steps: apply its files, apply its StatefulSet, wait for RPC, and wait for the head. New and
unready replicas go first, because they take nothing away. Those that serve and must restart then take *turns*. A turn
begins once every earlier replica is at the head. A replica whose machine is down goes last, and nothing waits for it:
its pod is replaced when the machine returns.

Three hazards shape the order:

- A replica answers RPC long before it has synced. Only one at the head can stand in for another.
- A first sync can take days. So the plan waits for the head only where `_needs_head_wait` gives a reason.
- A replica that was unready in the plan can be Ready when its step runs. So no two pods are replaced at once.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from meshlab.base.messages.sanitize import join_names
from meshlab.base.parsing.coercion import dig
from meshlab.base.units import humanize_duration
from meshlab.model import State
from meshlab.model.chains.recovery import ArchiveRestore, estimate_recovery
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.profiles.deployment import SERVICE_LABEL
from meshlab.provision.manifests import chain_files, chains
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.data_loss import PARTIAL_CHAIN_DATA, DataLoss, get_last_copy_name
from meshlab.provision.plan.declaration import ReplicaGuard, ServiceOutage
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.systems.chains import archives
from meshlab.provision.systems.chains.data_changes import describe_losses, list_affected_volumes
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.disruptions import ApplyReplica, LabelReplica, ScaleReplica, changes_pod
from meshlab.provision.systems.chains.membership import PlannedService, list_lasting_copies
from meshlab.provision.systems.chains.operations import WaitForChainRpc
from meshlab.provision.systems.chains.replica_steps import (
    FIRST_START_DURATIONS,
    add_head_wait,
    add_last_copy_loss,
    describe_shortage,
    estimate_catch_up,
    estimate_restart,
    estimate_start,
    estimate_sync,
    list_outage_effects,
    predict_outage,
    require_copy,
)
from meshlab.provision.systems.chains.restart_reasons import describe_restart
from meshlab.provision.systems.chains.running import EARLIER_LIMITS_ANNOTATION, DeployedReplica
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, find_manifest
from meshlab.provision.systems.kubernetes.steps import APPLY_DURATION, add_apply_step


@dataclass(frozen=True)
class ReplicaChange:
    """A replica of the spec, its StatefulSet, and what the cluster has in its place."""

    replica: ChainReplica
    manifest: Manifest
    deployed: DeployedReplica | None
    planned: PlannedService
    is_absent: bool = False
    """Whether it is deployed on a machine that is down."""

    @classmethod
    def build(
        cls, builder: PlanBuilder, replica: ChainReplica, planned: PlannedService, *, is_emptied: bool = False
    ) -> ReplicaChange:
        """`is_emptied` means that the plan erases all of the replica's data first."""
        manifest = chains.build_stateful_set(replica, planned.labels.get(SERVICE_LABEL, ""))
        deployed = get_deployed(builder).get(replica.name)
        if deployed:  # The claim template is immutable. Volumes grow through their own steps.
            [template] = manifest["spec"]["volumeClaimTemplates"]
            deployed_template = deployed.stateful_set["spec"]["volumeClaimTemplates"][0]
            template["spec"]["resources"] = deployed_template["spec"]["resources"]
        if deployed and deployed.has_data and not is_emptied:
            pod_annotations = manifest["spec"]["template"]["metadata"]["annotations"]
            if limits := deployed.gapless_data.find_raised_limits(replica.data):
                pod_annotations[EARLIER_LIMITS_ANNOTATION] = json.dumps(limits, sort_keys=True)
        is_absent = deployed is not None and replica.machine in get_deployed(builder).down_machines
        return cls(replica, manifest, deployed, planned, is_absent)

    @property
    def is_ready(self) -> bool:
        return self.deployed is not None and self.deployed.is_ready and not self.is_absent

    @cached_property
    def changes_pod(self) -> bool:
        return self.deployed is not None and changes_pod(self.manifest, self.deployed)

    @property
    def interrupts(self) -> bool:
        """Whether the change stops a pod that serves."""
        return self.is_ready and self.changes_pod

    @property
    def losses(self) -> list[str]:
        """A description of the data that the restart prunes or abandons."""
        return describe_losses(self.deployed, self.replica) if self.deployed else []

    @property
    def pruned(self) -> DeployedReplica | None:
        """The running replica, if its new settings make it lose a part of its data."""
        return self.deployed if self.losses else None

    def list_pruned_claims(self) -> tuple[str, ...] | None:
        """Return the claims that lose a part of their data, as the approval names them; None if nothing is pruned."""
        if (pruned := self.pruned) is None:
            return None
        volumes = list_affected_volumes(pruned, self.replica)
        return tuple(f"{NAMESPACE}/{volume.claim_name}" for volume in volumes)

    def list_old_images(self) -> list[str]:
        """Return the images that the change replaces."""
        if self.deployed is None:
            return []
        old, new = (
            [container["image"] for container in item["spec"]["template"]["spec"]["containers"]]
            for item in (self.deployed.stateful_set, self.manifest)
        )
        return [image for image in old if image not in new]


def add_rollout_steps(
    builder: PlanBuilder,
    changes: Sequence[ReplicaChange],
    prerequisites: Mapping[str, Sequence[str]],
    services: Sequence[PlannedService],
) -> dict[str, str]:
    """Add the steps that apply a Service's StatefulSets, and return the waits for the head by replica.

    Parameters
    ----------
    prerequisites
        The steps that each replica's StatefulSet needs, by replica name.
    services
        All Services of the plan.
    """
    service, departing = changes[0].planned.service, changes[0].planned.departing
    deployed = get_deployed(builder)
    is_running = bool(departing) or any(change.deployed for change in changes)
    head_waits: dict[str, str] = {}
    last_apply: tuple[str, ...] = ()
    present = [change for change in changes if not change.is_absent]
    absent = [change for change in changes if change.is_absent]
    for change in (*sorted(present, key=lambda change: change.interrupts), *absent):
        replica = change.replica
        others = [other.replica.name for other in present if other is not change]
        spares = [*others, *(item.name for item in departing if item.is_ready)]
        guard = ReplicaGuard(spares=tuple(spares), needed=max(len(others), min(service.needed, len(spares))))
        copies: dict[str, str] = {}
        if pruned := change.pruned:
            copies = list_lasting_copies(services, pruned)
            guard = require_copy(guard, replica.workload.name, copies)
        needs = list(prerequisites[replica.name])
        # An absent replica keeps the old version until the others have shown that the new one works.
        if change.interrupts or (change.is_absent and change.changes_pod):
            needs += head_waits.values()
        needs += add_files_step(builder, replica, *needs)
        # An unready replica can be Ready by its turn, so no two pods are replaced at the same moment.
        may_restart = change.changes_pod or bool(deployed.read_error)
        if may_restart:
            needs += last_apply
        step = _add_apply_step(builder, change, absent, guard, *needs)
        if pruned:
            _add_losses(builder, step, pruned, replica, copies)
        last_apply = (step,) if may_restart else last_apply
        rollback = _describe_rollback(change, changes) if is_running else ""
        restore, caution = _plan_download(builder, change)
        step = _add_rpc_wait(builder, change, step, rollback=rollback, restore=restore, caution=caution)
        if not change.is_absent and _needs_head_wait(change, present, deployed.unverified):
            head_waits[replica.name] = add_head_wait(
                builder,
                replica,
                _estimate_wait(builder, change, restore),
                step,
                settles=_must_settle(change, present),
                rollback=rollback,
            )
    return head_waits


def _add_losses(
    builder: PlanBuilder, step: str, old: DeployedReplica, new: ChainReplica, copies: Mapping[str, str]
) -> None:
    """Make the approval name the volumes whose data a restart prunes or abandons."""
    kept = {volume.name for volume in new.volumes}  # The step that erases another volume lists that one.
    for volume in list_affected_volumes(old, new):
        if volume.name in kept:
            name = f"{NAMESPACE}/{volume.claim_name}"
            builder.losses.append(
                DataLoss(step, old.machine, name, PARTIAL_CHAIN_DATA, tuple(copies.values()))
            )
    if not copies:
        add_last_copy_loss(builder, step, old, get_last_copy_name(new.workload.name))


def _needs_head_wait(
    change: ReplicaChange, changes: Sequence[ReplicaChange], unverified: Collection[str]
) -> bool:
    """Return whether the plan waits for a replica to reach the head.

    Parameters
    ----------
    changes
        The changes of the Service's replicas in the spec that are not absent, including `change`.
    unverified
        The replicas whose StatefulSet was applied after the last run that passed its final checks.
    """
    departing = changes[0].planned.departing

    # A restart of a serving replica counts on every other replica, and must itself be seen to succeed.
    if any(other.interrupts for other in changes):
        return True

    # A removal counts on the replicas that serve or are about to. One that has long been broken must not block it.
    is_joining = change.deployed is None or change.replica.name in unverified
    if departing and (change.is_ready or is_joining):
        return True

    # The repair of an unready replica is seen through if another one shows that the head can be reached.
    service_serves = any(other.is_ready for other in changes) or any(old.is_ready for old in departing)
    if change.changes_pod and service_serves:  # noqa: SIM103 - one case for each reason
        return True

    # Nothing counts on this replica, as in a first deployment.
    return False


def _must_settle(change: ReplicaChange, changes: Sequence[ReplicaChange]) -> bool:
    """Return whether a replica must stay at the head for a while, because it was down and another goes down next."""
    was_down = change.changes_pod or not change.is_ready
    if not was_down:
        return False
    if changes[0].planned.departing:  # Removals follow the last turn.
        return True
    turns = [other for other in changes if other.interrupts]
    return bool(turns) and change is not turns[-1]


def add_files_step(builder: PlanBuilder, replica: ChainReplica, *prerequisites: str) -> list[str]:
    """Add the step that applies a replica's ConfigMap, if it has files."""
    if not replica.files:
        return []
    reason = "Each replica has its own copy of the files, so that a change reaches one at a time."
    config_map = chain_files.build_config_map(replica)
    return [add_apply_step(builder, config_map["metadata"]["name"], config_map, reason, *prerequisites)]


def applies_replica(step: Step) -> bool:
    """Return whether a step applies the StatefulSet of a chain replica."""
    return bool(step.declaration.replica.name) and find_manifest(step) is not None


def get_replica_and_workload(step: Step) -> tuple[str, str]:
    """Return the names of the replica that a step applies and of its workload."""
    replica = DeployedReplica(ApplyManifest.from_step(step).manifest)
    return replica.name, replica.workload


def stops_serving_replica(step: Step) -> bool:
    """Return whether a step of a bring-up can take a Ready replica down. It must not overlap with a reboot.

    That includes labelling a pod, because a drain would replace it with one that its Service does not select.
    """
    return bool(step.declaration.replica.outage) or step.runs(ScaleReplica, LabelReplica)


def _plan_download(builder: PlanBuilder, change: ReplicaChange) -> tuple[ArchiveRestore | None, str]:
    """Check the archive of a replica that may be empty. Return its times if it is expected to download, and a caution.

    A missing archive is no reason to refuse the plan: nothing is erased, and even a new volume can have the data.

    Raises
    ------
    CannotPlan
        The archive does not suit a new replica.
    """
    replica, deployed = change.replica, change.deployed
    archive = archives.ReplicaArchive.find(DeployedReplica(change.manifest), replica.volumes[0].size)
    status = (dig(deployed.pod, "status") if deployed else None) or {}
    if archive is None or not builder.target.real or change.is_ready or status.get("phase") == "Running":
        return None, ""
    remote = archives.inspect_for_plan(builder, archive)
    if deployed:
        is_new = not deployed.has_data
    else:
        was_applied = step_ids.STATEFUL_SET.format(replica.name) in builder.completed_steps
        is_new = not (was_applied or get_deployed(builder).read_error)
    if is_new and remote is not archives.OFFLINE and (mismatch := archive.find_mismatch(remote)):
        raise CannotPlan(mismatch)
    if defect := archive.find_defect(remote):
        return None, f"{defect}. Until then, a replica starts only if it has its data"
    restore = archives.estimate_download(builder, replica.workload, replica.machine, remote)
    caution = archives.describe_download(archive, remote, restore)
    if remote.error:
        caution = f"{archive.subject} could not be checked ({remote.error}). {caution}"
    is_downloading = deployed is None or is_new or bool(status.get("initContainerStatuses"))
    return restore if is_downloading else None, caution


def _estimate_wait(
    builder: PlanBuilder, change: ReplicaChange, restore: ArchiveRestore | None = None
) -> StepDuration:
    if change.is_ready and not change.changes_pod:
        return StepDuration(15.0, 0.5, 3.0)
    replica = change.replica
    if restore:  # The wait for RPC has included the download.
        duration = estimate_catch_up(builder.topology, replica.workload)
        return replace(duration, median=duration.median + restore.replay_s)
    if change.deployed:
        return estimate_catch_up(builder.topology, replica.workload)
    recovery = estimate_recovery(builder.topology, replica.workload, replica.machine)
    return estimate_sync(replica.role, recovery.unattended)


def _add_apply_step(
    builder: PlanBuilder,
    change: ReplicaChange,
    absent: Sequence[ReplicaChange],
    guard: ReplicaGuard,
    *needs: str,
) -> str:
    replica = change.replica
    title = f"Apply StatefulSet {replica.name}"
    cautions = change.losses
    if change.changes_pod and change.is_absent:
        title = f"Update {replica.name}, which restarts when {replica.machine} is back"
    elif change.changes_pod:
        title = (
            f"Restart {replica.name} on {replica.machine}{'' if change.is_ready else ', which is not Ready'}"
        )
    outage = None
    if change.interrupts:
        outage, caution = _predict_restart(builder, change, absent, guard)
        cautions.append(caution)
    cautions += _list_cautions(change)
    operation = ApplyManifest(
        manifest=change.manifest, machine=replica.machine, replica=replica.name, guard=guard
    )
    if change.deployed or get_deployed(builder).read_error:  # A pod may be running, so the guard is enforced.
        operation = ApplyReplica(
            manifest=change.manifest,
            machine=replica.machine,
            replica=replica.name,
            guard=guard,
            outage=outage,
            pruned_claims=change.list_pruned_claims(),
            machine_is_down=change.changes_pod and change.is_absent,
        )
    return builder.add(
        step_ids.STATEFUL_SET.format(replica.name),
        operation,
        title=title,
        why="Runs one replica, pinned to the machine that has its data. A change reaches one Ready replica at a time.",
        duration=APPLY_DURATION,
        needs=needs,
        natural_key=f"StatefulSet {change.manifest['metadata']['namespace']}/{replica.name}",
        effects=list_outage_effects(outage),
        caution=". ".join(filter(None, cautions)),
    )


def _predict_restart(
    builder: PlanBuilder, change: ReplicaChange, absent: Sequence[ReplicaChange], guard: ReplicaGuard
) -> tuple[ServiceOutage, str]:
    """Return the effect of a serving replica's restart on its Service, and a caution."""
    service = change.planned.service
    restart = estimate_restart(builder.topology, change.replica.workload)
    seconds = restart.for_target(builder.target).quantile(0.5)
    duration = f"about {humanize_duration(seconds)}"
    if guard.needed >= service.needed:
        caution = ""
        if len(guard.spares) == service.needed:
            caution = f"{service.main.name} has no spare replica while each one restarts, for {duration}"
        return predict_outage(service, 0.0), caution

    remedy = "add a replica"
    if guard.needed + len(absent) >= service.needed:
        remedy = f"bring {join_names([other.replica.machine for other in absent])} back first"
    caution = (
        f"{describe_shortage(service, guard.needed)}, so it is down for {duration} while {change.replica.name}"
        f" restarts. To avoid the outage, {remedy}"
    )
    return predict_outage(service, seconds), caution


def _list_cautions(change: ReplicaChange) -> list[str]:
    """Return what a change means for the replica's database and for the clients of its Service."""
    replica, workload = change.replica, change.replica.workload.name
    if change.is_absent and change.changes_pod:
        return [
            f"{replica.name} keeps its volumes, and restarts with the new settings when {replica.machine} is back"
        ]
    cautions = []
    if not change.deployed and _joins_running_service(change):
        cautions.append(
            f"{workload} joins Service {change.planned.service.name}, and answers its clients once it has synced"
        )
    if change.deployed and change.changes_pod:
        cautions.append(describe_restart(workload, change.deployed.stateful_set, change.manifest))
    if change.list_old_images():
        cautions.append(
            f"A newer {workload} client may migrate its database, which an older one may then be unable to open"
        )
    return cautions


def _joins_running_service(change: ReplicaChange) -> bool:
    workloads = {replica.workload for replica in change.planned.existing}
    return bool(workloads) and change.replica.workload.name not in workloads


def _add_rpc_wait(
    builder: PlanBuilder,
    change: ReplicaChange,
    apply_step: str,
    *,
    rollback: str,
    restore: ArchiveRestore | None,
    caution: str,
) -> str:
    replica = change.replica
    duration = FIRST_START_DURATIONS[replica.role]
    if change.deployed:
        duration = estimate_start(builder.topology, replica.workload)
    if restore:
        duration = replace(duration, median=duration.median + restore.download_s)
    wait = WaitForChainRpc(pods={replica.pod: replica.machine})
    effects: tuple[Effect, ...] = ()
    if rollback:
        grace_s = change.deployed.grace_s if change.deployed else 0
        wait = replace(wait, role=replica.role, machine=replica.machine, rollback=rollback, grace_s=grace_s)
    else:
        final_state = State.SYNCING if builder.target.real else State.UP
        effects = (Effect(replica.role, during=State.SYNCING, after=final_state),)
    step = builder.add(
        f"chains/{replica.name}",
        wait,
        title=f"Wait for {replica.name} to serve RPC on {replica.machine}",
        why="Does not wait for the initial blockchain sync, which takes days; follow that with `meshlab status`.",
        duration=duration,
        needs=[apply_step],
        effects=effects,
        caution=caution,
    )
    if caution:
        archives.mark_download_wait(builder, step)
    return step


def _describe_rollback(change: ReplicaChange, changes: Sequence[ReplicaChange]) -> str:
    """Say how to undo a change that has failed on this replica."""
    replica = change.replica
    stopped = f"The change to {replica.workload.name} has stopped here."
    if change.deployed is None:
        return f"{stopped} To roll back, restore `machines` and `replicas` in the spec, and apply again."
    resync = f"`meshlab apply SPEC --resync {replica.workload.name}@{replica.machine}`"
    # After a failed run, only the replicas that it did not reach still have the old image.
    old_images = (item.list_old_images() for item in changes if item.is_ready)
    images = next(filter(None, old_images), [])
    if not images:
        return (
            f"{stopped} To roll back, undo the change in the spec and apply again. If the data is damaged, run"
            f" {resync}."
        )
    return (
        f"{stopped} To roll back, restore {' and '.join(images)} in the spec, and apply again. The newer client may"
        f" have migrated its database: if the older one cannot open it, run {resync}."
    )
