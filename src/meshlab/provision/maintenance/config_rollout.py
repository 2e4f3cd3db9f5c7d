"""Order the config changes of a bring-up in direct mode, so that running machines change one at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.model import Machine
from meshlab.provision.compare import is_wait_step
from meshlab.provision.maintenance.rejoin_waits import (
    add_drain_step,
    add_machine_wait,
    add_recovery_waits,
    add_uncordon_step,
    add_workload_baseline,
    explain_skipped_drain,
)
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.talos.config_drift import applies_in_place, changes_network, needs_boot_test
from meshlab.provision.systems.talos.volume_changes import list_impossible
from meshlab.provision.systems.verify import VERIFY_STEP_ID

RESTART_DURATION = StepDuration(60.0, 0.4, 4.0)
_RESTART_EFFECTS = (SettingEffect.RESTARTS, SettingEffect.RESTARTS_KUBELET, SettingEffect.UNKNOWN)
_SATISFIED = (Action.UNCHANGED, Action.ADOPT)
_RECOVERY_REASON = "runs if the config change has made it necessary"


@dataclass(frozen=True)
class Rollout:
    """The differences of each running machine, by name, and whether all nodes are Ready.

    If some are not, the change may be their repair. The machines then take turns without waiting for workloads, and
    a worker is rebooted only to test a change before it reaches others.
    """

    edits: Mapping[str, Sequence[FieldDiff]]
    healthy: bool
    installations: frozenset[str] = frozenset()
    """The config steps of the machines that are not configured yet."""
    unchecked: frozenset[str] = frozenset()
    """The config steps of the machines that did not answer, and so have no turn."""


def find_rollout(plan: Plan) -> Rollout | None:
    """Return the rollout that a compared bring-up needs; None if no config changes or the plan has one.

    Raises
    ------
    CannotPlan
        A machine could not boot or mount a volume with its new config, in either mode.
    """
    if problems := list_impossible([edit for edits in plan.edits.values() for edit in edits]):
        others = f" ({len(problems) - 1} more; `meshlab drift` lists them)" if problems[1:] else ""
        raise CannotPlan(f"{problems[0]}{others}")
    steps = [step for step in plan if step.operation == "talos.config" and step.id in plan.edits]
    unchecked = frozenset(
        step.id
        for step in plan.unreachable_steps
        if step.operation == "talos.config" and (steps or step.settings["node"].get("patches"))
    )
    if not (steps or unchecked) or any(step.settings.keys() & {"may_reboot", "unchecked"} for step in plan):
        return None
    edits = {step.settings["node"]["hostname"]: plan.edits[step.id] for step in steps}
    installations = frozenset(
        step.id
        for step in plan
        if step.operation == "talos.config" and plan.actions[step.id] is Action.CREATE
    )
    return Rollout(edits, plan.actions.get("kubernetes/nodes") in _SATISFIED, installations, unchecked)


def add_rollout(
    builder: PlanBuilder, observed: ObservedState, rollout: Rollout | None, drain: bool | None = None
) -> None:
    """Chain the config steps of the changed machines, control plane first, with waits for their recovery.

    A node that a failed rollout has left cordoned is uncordoned, also if no config changes.
    """
    if rollout:
        _add_turns(builder, observed, rollout, drain)
        builder.steps = [
            replace(step, settings={**step.settings, "unchecked": True})
            if step.id in rollout.unchecked & builder.completed_steps
            else step
            for step in builder.steps
        ]
    cordoned = set()
    for record in observed.context.ownership.current_rows:
        if record.run.startswith("bring-up") and record.kind is RecordKind.INTENT:
            cordoned.add(record.step)
        elif record.step.startswith("kubernetes/uncordon-") and record.kind in COMPLETION_KINDS:
            cordoned.discard(record.step.replace("uncordon", "drain", 1))
    cordoned -= {step.id for step in builder.steps}
    for machine in builder.topology.machines:
        if f"kubernetes/drain-{machine.name}" in cordoned:
            add_uncordon_step(builder, machine, f"talos/{machine.name}-config")


def _select_reboots(machines: Sequence[Machine], rollout: Rollout) -> set[str]:
    """Return the machines that need a reboot, and the first to get each setting that only a boot can test."""
    selected = set()
    tested: set[str] = set()
    for machine in machines:
        edits = rollout.edits[machine.name]
        paths = {edit.path for edit in edits if needs_boot_test(edit)}
        if rollout.healthy or machine.role == "control-plane":
            reboots = bool(paths - tested) or any(edit.reboots for edit in edits)
        else:
            reboots = bool(paths - tested) and machine is not machines[-1]
        if reboots:
            selected.add(machine.name)
            tested |= paths
    return selected


def _add_turns(builder: PlanBuilder, observed: ObservedState, rollout: Rollout, drain: bool | None) -> None:
    topology = builder.topology
    machines = [node for node in (*topology.control_plane, *topology.workers) if node.name in rollout.edits]
    reboots = _select_reboots(machines, rollout)
    interrupted = reboots | {name for name, edits in rollout.edits.items() if not applies_in_place(edits)}
    previous = _add_waits_for_earlier_turns(builder, observed, rollout)
    for machine in machines:
        edits = rollout.edits[machine.name]
        last_step = f"talos/{machine.name}-config"
        may_reboot = machine.name in reboots
        caution = explain_skipped_drain(observed, machine, drain) if may_reboot else ""
        drained = may_reboot and not caution
        awaits_workloads = drained or (rollout.healthy and machine.name in interrupted)
        if awaits_workloads:
            previous = (add_workload_baseline(builder, [machine], *previous),)
        if drained:
            previous = (add_drain_step(builder, machine, *previous),)
        title = f"Reconfigure {machine.name} {_describe_method(edits, may_reboot)}"
        _update_step(builder, last_step, previous, title=title, may_reboot=may_reboot, caution=caution)
        if any(edit.effect in _RESTART_EFFECTS for edit in edits):
            kubelet = not may_reboot and any("kubelet" in edit.path.lower() for edit in edits)
            last_step = _add_restart_wait(builder, machine, last_step, kubelet=kubelet)
        if awaits_workloads:
            last_step = add_recovery_waits(
                builder, machine, last_step, is_only_machine=len(interrupted) == 1, drained=drained
            )
        elif rollout.healthy or may_reboot:
            last_step = add_machine_wait(
                builder, machine, last_step, is_only_machine=True, kubernetes=rollout.healthy
            )
        previous = (last_step,)
    if rollout.healthy:  # The rest of the bring-up then starts from a settled cluster.
        builder.steps = [
            replace(step, needs=(*step.needs, *previous))
            if step.id in ("talos/ready", "talos/mesh")
            else step
            for step in builder.steps
        ]


def _add_waits_for_earlier_turns(
    builder: PlanBuilder, observed: ObservedState, rollout: Rollout
) -> tuple[str, ...]:
    """Wait for the machines that took their turn in a failed run, and have not been seen to recover.

    Their config no longer differs, so planning again would otherwise pass the same mistake on to the next machine.
    """
    unfinished = set()
    for record in observed.context.ownership.current_rows:
        if record.kind in COMPLETION_KINDS:
            unfinished.discard(record.step)
        elif record.kind is RecordKind.INTENT and record.run.startswith("bring-up"):
            unfinished.add(record.step)
    waits = []
    for machine in builder.topology.machines:
        config_step = f"talos/{machine.name}-config"
        if (
            machine.name in rollout.edits
            or config_step not in builder.completed_steps - rollout.installations
        ):
            continue
        if f"talos/components-{machine.name}" in unfinished:
            waits.append(_add_restart_wait(builder, machine, kubelet=True))
        if unfinished & {config_step, f"talos/ready-{machine.name}"}:
            waits.append(add_machine_wait(builder, machine, is_only_machine=True, kubernetes=False))
    return tuple(waits)


def _add_restart_wait(builder: PlanBuilder, machine: Machine, *prerequisites: str, kubelet: bool) -> str:
    return builder.add(
        f"talos/components-{machine.name}",
        "talos.components",
        f"Wait for the restarted components of {machine.name}",
        "The old instances stay ready until the kubelet notices the change. If a new one fails, the rollout stops.",
        RESTART_DURATION,
        *prerequisites,
        intent="check",
        settings={"address": machine.address, "kubelet": kubelet},
    )


def _describe_method(edits: Sequence[FieldDiff], may_reboot: bool) -> str:
    trial = "in try mode, " if any(map(changes_network, edits)) else ""
    if may_reboot:
        purpose = "" if any(edit.reboots for edit in edits) else ", to test that it boots"
        return f"{trial}with a reboot{purpose}"
    return f"{trial}for its next reboot" if any(map(needs_boot_test, edits)) else f"{trial}without a reboot"


def _update_step(
    builder: PlanBuilder, step_id: str, needs: Sequence[str], *, title: str, may_reboot: bool, caution: str
) -> None:
    index, step = next((index, step) for index, step in enumerate(builder.steps) if step.id == step_id)
    builder.steps[index] = replace(
        step,
        title=title,
        caution=caution,
        why="Its machine config differs from the spec and its patches. Running machines change one at a time.",
        preconditions=(),
        needs=tuple(dict.fromkeys((*step.needs, *needs))),
        settings={**step.settings, "may_reboot": may_reboot},
    )


def mark_recovery_steps(plan: Plan) -> Plan:
    """Mark the repairs after each change, such as unsealing Vault, as pending, and make verification wait for them.

    They are satisfied when the plan is made, and the runner would complete such steps ahead of their turn.
    """
    changed = [step.id for step in plan if "may_reboot" in step.settings]
    if not changed:
        return plan
    after_changes = {step for step_id in changed for step in plan.descendants(step_id)}
    last_waits = [step.id for step in plan if step.operation == "kubernetes.recovered"]
    recovery = after_changes & {step for wait in last_waits for step in plan.ancestors(wait)}
    recovery |= {step.id for step in plan if step.operation == "kubernetes.drain"}
    repairs = [
        step.id
        for step in plan
        if step.id in recovery
        and step.operation != "talos.config"
        and plan.actions.get(step.id) in _SATISFIED
        and not is_wait_step(step)
    ]
    # Verification's other dependencies are mostly satisfied too, so they do not hold it back.
    awaited = [*changed, *(step.id for step in plan if step.intent == "check" and step.id != VERIFY_STEP_ID)]
    return replace(
        plan,
        steps=tuple(
            replace(step, needs=tuple(dict.fromkeys((*step.needs, *awaited))))
            if step.id == VERIFY_STEP_ID
            else step
            for step in plan
        ),
        actions={**plan.actions, **dict.fromkeys(repairs, Action.CHANGE)},
        reasons={**plan.reasons, **dict.fromkeys(repairs, _RECOVERY_REASON)},
    )
