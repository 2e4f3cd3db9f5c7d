"""Order the config changes of a bring-up in direct mode, so that running machines change one at a time."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.provision.compare import is_wait_step
from meshlab.provision.maintenance.rejoin_waits import (
    add_machine_wait,
    add_recovery_waits,
    add_workload_baseline,
)
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.systems.talos.config_drift import applies_in_place, changes_network

_SATISFIED = (Action.UNCHANGED, Action.ADOPT)
_RECOVERY_REASON = "runs if the config change has made it necessary"


@dataclass(frozen=True)
class Rollout:
    """The differences of each running machine, by name, and whether all nodes are Ready.

    If some are not, the change may be their repair. The machines then take turns without waiting for workloads, and
    workers are not rebooted.
    """

    edits: Mapping[str, Sequence[FieldDiff]]
    healthy: bool


def find_rollout(plan: Plan) -> Rollout | None:
    """Return the rollout that a compared bring-up needs; None if no config changes or the plan has one."""
    steps = [step for step in plan if step.operation == "talos.config" and step.id in plan.edits]
    if not steps or any("may_reboot" in step.settings for step in steps):
        return None
    edits = {step.settings["node"]["hostname"]: plan.edits[step.id] for step in steps}
    return Rollout(edits, plan.actions.get("kubernetes/nodes") in _SATISFIED)


def add_rollout(builder: PlanBuilder, rollout: Rollout) -> None:
    """Chain the config steps of the changed machines, control plane first, with waits for their recovery."""
    previous: tuple[str, ...] = ()
    for machine in (*builder.topology.control_plane, *builder.topology.workers):
        if (edits := rollout.edits.get(machine.name)) is None:
            continue
        step_id = f"talos/{machine.name}-config"
        interrupts = rollout.healthy and not applies_in_place(edits)
        if interrupts:
            previous = (add_workload_baseline(builder, [machine], *previous),)
        may_reboot = any(edit.reboots for edit in edits) and (
            rollout.healthy or machine.role == "control-plane"
        )
        title = f"Reconfigure {machine.name} {_describe_method(edits, may_reboot)}"
        _update_step(builder, step_id, previous, title=title, may_reboot=may_reboot)
        if interrupts:
            previous = (add_recovery_waits(builder, machine, step_id),)
        elif rollout.healthy:
            previous = (add_machine_wait(builder, machine, step_id, is_only_machine=True),)
        else:
            previous = (step_id,)
    if rollout.healthy:  # The rest of the bring-up then starts from a settled cluster.
        builder.steps = [
            replace(step, needs=(*step.needs, *previous))
            if step.id in ("talos/ready", "talos/mesh")
            else step
            for step in builder.steps
        ]


def _describe_method(edits: Sequence[FieldDiff], may_reboot: bool) -> str:
    trial = "in try mode, " if any(map(changes_network, edits)) else ""
    if may_reboot:
        return f"{trial}with a reboot"
    return (
        f"{trial}for its next reboot" if any(edit.reboots for edit in edits) else f"{trial}without a reboot"
    )


def _update_step(
    builder: PlanBuilder, step_id: str, needs: Sequence[str], *, title: str, may_reboot: bool
) -> None:
    index, step = next((index, step) for index, step in enumerate(builder.steps) if step.id == step_id)
    builder.steps[index] = replace(
        step,
        title=title,
        why="Its machine config differs from the spec and its patches. Running machines change one at a time.",
        preconditions=(),
        needs=tuple(dict.fromkeys((*step.needs, *needs))),
        settings={**step.settings, "may_reboot": may_reboot},
    )


def mark_recovery_steps(plan: Plan) -> Plan:
    """Mark the repairs after each change, such as unsealing Vault, as pending.

    They are satisfied when the plan is made, and the runner would complete such steps ahead of their turn.
    """
    changed = [step.id for step in plan if "may_reboot" in step.settings]
    recovery = {step for step_id in changed for step in plan.descendants(step_id)} & plan.ancestors(
        "talos/ready"
    )
    repairs = [
        step.id
        for step in plan
        if step.id in recovery
        and step.operation != "talos.config"
        and plan.actions.get(step.id) in _SATISFIED
        and not is_wait_step(step)
    ]
    return replace(
        plan,
        actions={**plan.actions, **dict.fromkeys(repairs, Action.CHANGE)},
        reasons={**plan.reasons, **dict.fromkeys(repairs, _RECOVERY_REASON)},
    )
