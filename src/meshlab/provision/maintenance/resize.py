"""Change the instance types of a running cluster one machine at a time, because each change stops the instance.

Each machine gets a "turn": a sequence of steps that follows the previous machine's. The turns are added to a bring-up
(any ``meshlab apply``) whose comparison with the cluster has found other instance types than the spec's.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.live.aws.compute import get_architecture, list_instance_store_sizes
from meshlab.model import Machine, State
from meshlab.provision.maintenance.rejoin_waits import (
    add_drain_step,
    add_recovery_waits,
    add_workload_baseline,
    explain_skipped_drain,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Action, Plan, sort_topologically
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.systems.aws.calls import translate_aws_errors
from meshlab.provision.systems.aws.instances import (
    CLUSTER_RUNS_STEP_ID,
    Ec2Instance,
    InstanceType,
)
from meshlab.provision.systems.aws.launch_template import TYPE_FIELD
from meshlab.provision.systems.chains.operations import WaitForChainRpc
from meshlab.provision.systems.kubernetes.draining import UncordonNode
from meshlab.provision.systems.kubernetes.readiness import MachineReady, WorkloadsRecovered
from meshlab.provision.systems.kubernetes.restarts import ComponentsRestarted

RESIZE_DURATION = StepDuration(150.0, 0.4, 5.0)
_VAULT_STEP_ID = "vault/voters"
_RECOVERY_OPERATIONS = (MachineReady, ComponentsRestarted, WorkloadsRecovered, UncordonNode)


@dataclass(frozen=True)
class Resize:
    """The current type of each running instance that gets another, and whether Vault must be repaired first."""

    current_types: Mapping[str, str]
    repairs_vault: bool


def find_resize(plan: Plan) -> Resize | None:
    """Return the type changes of a compared bring-up that need turns. A stopped instance needs none."""
    current_types = {}
    for step in plan:
        current = {edit.path: edit.current for edit in plan.edits.get(step.id, ())}
        if step.runs(Ec2Instance) and TYPE_FIELD in current and "state" not in current:
            current_types[step.declaration.machine] = current[TYPE_FIELD]
    repairs_vault = plan.actions.get(_VAULT_STEP_ID, Action.UNCHANGED) is not Action.UNCHANGED
    return Resize(current_types, repairs_vault) if current_types else None


def add_resize_turns(
    builder: PlanBuilder, observed: ObservedState, resize: Resize | None, drain: bool | None
) -> None:
    """Give each instance a turn, control plane first: drain it, change its type, and wait until it has recovered.

    The turns follow those of config changes. They precede the changes to workloads, which may need the new size.

    Raises
    ------
    CannotPlan
        A change would erase data, or the installed Talos could not boot on the new type.
    """
    if resize is None or CLUSTER_RUNS_STEP_ID not in builder.completed_steps:
        return
    topology = builder.topology
    machines = [
        node for node in (*topology.control_plane, *topology.workers) if node.name in resize.current_types
    ]
    previous = ["aws/running", "kubernetes/api-servers"]
    if resize.repairs_vault:
        previous.append(_VAULT_STEP_ID)
    previous += [step.id for step in builder.steps if step.runs(*_RECOVERY_OPERATIONS)]
    workload_steps = _find_later_steps(builder, previous)
    for machine in machines:
        turn = replace(builder, steps=[])  # A separate builder, because its step ids may be taken.
        launch = next(step for step in builder.steps if step.id == f"aws/{machine.name}")
        _add_turn(turn, observed, machine, launch, resize=resize, drain=drain)
        first, *others = _with_unused_ids(turn.steps, builder)
        # The instance's own step must now leave the type to the turn.
        instance = replace(Ec2Instance.from_step(launch), keeps_type=True)
        builder.steps[builder.steps.index(launch)] = launch.with_operation(instance)
        builder.steps += [replace(first, needs=tuple(previous)), *others]
        previous = [others[-1].id]
    builder.steps = [
        replace(step, needs=(*step.needs, *previous)) if step.id in workload_steps else step
        for step in builder.steps
    ]


def _find_later_steps(builder: PlanBuilder, prerequisites: Sequence[str]) -> frozenset[str]:
    """Return the steps that use the Kubernetes API, except the `prerequisites` and what they depend on."""
    steps = sort_topologically(tuple(builder.steps))
    draft = Plan(
        name="",
        purpose="bring-up",
        cluster=builder.topology.name,
        target=builder.target.name,
        mode=builder.mode,
        steps=steps,
    )
    return draft.descendants("kubernetes/api").difference(prerequisites, *map(draft.ancestors, prerequisites))


def _add_turn(
    builder: PlanBuilder,
    observed: ObservedState,
    machine: Machine,
    launch: Step,
    resize: Resize,
    drain: bool | None,
) -> None:
    cautions = _check_change(builder, observed, machine, resize.current_types[machine.name])
    last_step = add_workload_baseline(builder, [machine])
    if skipped_drain := explain_skipped_drain(observed, machine, drain):
        cautions.append(skipped_drain)
    else:
        last_step = add_drain_step(builder, machine, last_step)
    last_step = builder.add(
        f"aws/resize-{machine.name}",
        InstanceType.for_instance(Ec2Instance.from_step(launch)),
        title=f"Restart {machine.name} as {machine.instance_type}",
        why="EC2 changes the type only of a stopped instance. Running machines change one at a time.",
        duration=RESIZE_DURATION,
        needs=[last_step],
        natural_key=f"tag meshlab:part={machine.name}",
        preconditions=("etcd and Vault keep quorum without this node",),
        effects=(Effect(machine.name, during=State.DOWN),),
        caution="; ".join(cautions),
    )
    is_only_machine = len(resize.current_types) == 1
    add_recovery_waits(
        builder, machine, last_step, is_only_machine=is_only_machine, drained=not skipped_drain
    )


def _check_change(builder: PlanBuilder, observed: ObservedState, machine: Machine, current: str) -> list[str]:
    """Return what a machine loses when it stops. Raise `CannotPlan` if its type cannot be changed in place."""
    aws = observed.context.connections.aws
    with translate_aws_errors(f"reading the instance types of {machine.name}"):
        old_architecture = get_architecture(aws, current)
        new_architecture = get_architecture(aws, machine.instance_type)
        has_instance_store = bool(list_instance_store_sizes(aws, current))
    refusal = f"{machine.name} cannot change from {current} to {machine.instance_type}"
    if old_architecture != new_architecture:
        raise CannotPlan(
            f"{refusal}: its disk holds Talos for {old_architecture}, so choose a type of that kind"
        )
    has_data_disks = any(not disk.system for disk in machine.disks)
    at_risk = [
        workload.name
        for workload in builder.topology.workloads
        if machine.name in workload.machines
        and workload.volumes
        and (has_data_disks or workload.is_blockchain)
    ]
    if has_instance_store and at_risk:
        raise CannotPlan(
            f"{refusal}: stopping it erases its instance store, with the data of {', '.join(at_risk)}. Restore its"
            " `instance-type`, add a machine of the new type, move the replicas there, and `--retire` the old one"
        )
    cautions = [f"stopping {machine.name} erases its instance store"] if has_instance_store else []
    if machine.public_address and not machine.elastic_ip:
        cautions.append(f"{machine.name} gets another public IP, because it has no Elastic IP")
    return cautions


def _with_unused_ids(steps: Sequence[Step], builder: PlanBuilder) -> list[Step]:
    """Rename the steps whose ids are taken, by the same machine's config change, and update the references."""
    taken = {step.id for step in builder.steps}
    renamed = {step.id: f"{step.id}-resize" for step in steps if step.id in taken}
    renamed_steps = []
    for step in steps:
        operation = step.read_operation()
        if isinstance(operation, WorkloadsRecovered | WaitForChainRpc) and operation.baseline_step in renamed:
            step = step.with_operation(replace(operation, baseline_step=renamed[operation.baseline_step]))
        needs = tuple(renamed.get(need, need) for need in step.needs)
        renamed_steps.append(replace(step, id=renamed.get(step.id, step.id), needs=needs))
    return renamed_steps
