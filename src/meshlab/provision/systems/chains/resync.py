"""Estimate how long a blockchain node syncs when it is new, or after its machine or disk is replaced."""

from collections.abc import Iterator

from meshlab.live.chains import get_pinned_machine
from meshlab.model import Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.changes import is_joining
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.rollout import applies_replica, get_replica_and_workload
from meshlab.provision.systems.kubernetes.objects import ApplyManifest


def describe_resyncs(plan: Plan, topology: Topology) -> list[str]:
    """Return a resync warning for each chain node whose machine joins an existing cluster."""
    if not _has_existing_control_plane(plan, topology):
        return []
    warnings = []
    for step, workload in _iter_replica_steps(plan, topology):
        operation = ApplyManifest.from_step(step)
        machine = get_pinned_machine(operation.manifest["spec"]["template"]["spec"])
        # An EC2 instance has no inspection, so only its wait shows that it is new.
        is_awaited = plan.actions.get(step_ids.OMNI_JOIN.format(machine)) is Action.WAIT
        if not (is_joining(plan, machine) or is_awaited):
            continue
        duration = estimate_recovery(topology, workload, operation.machine).describe_first_sync()
        warnings.append(
            f"{operation.replica} keeps its data only if its old disk is now in {machine};"
            f" otherwise its resync takes {duration}"
        )
    return warnings


def describe_first_syncs(plan: Plan, topology: Topology) -> list[str]:
    """Say how long new replicas sync without an archive, and that existing ones do not use theirs."""
    notes = []
    for step, workload in _iter_replica_steps(plan, topology):
        action = plan.actions.get(step.id, Action.CREATE)
        if not workload.initial_data and action is Action.CREATE:
            duration = estimate_recovery(topology, workload).describe_first_sync()
            notes.append(f"{workload.name} has no `initial-data`, so its first sync takes {duration}")
        elif workload.initial_data and any(
            "initContainers" in edit.path for edit in plan.edits.get(step.id, ())
        ):
            notes.append(
                f"{step.declaration.replica.name} uses `initial-data` only if it has no data; to replace its data, run"
                f" `meshlab apply SPEC --resync {workload.name}@{step.declaration.machine}` afterwards"
            )
    return list(dict.fromkeys(notes))


def _iter_replica_steps(plan: Plan, topology: Topology) -> Iterator[tuple[Step, Workload]]:
    workloads = {workload.name: workload for workload in topology.workloads}
    for step in filter(applies_replica, plan):
        if workload := workloads.get(get_replica_and_workload(step)[1]):
            yield step, workload


def _has_existing_control_plane(plan: Plan, topology: Topology) -> bool:
    return any(
        plan.actions.get(step) in (Action.UNCHANGED, Action.ADOPT, Action.CHANGE)
        for node in topology.control_plane
        for step in (step_ids.TALOS_CONFIG.format(node.name), step_ids.OMNI_JOIN.format(node.name))
    )
