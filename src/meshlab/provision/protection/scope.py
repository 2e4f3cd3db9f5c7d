"""Find the steps of a plan that the application guard checks."""

from dataclasses import dataclass

from meshlab.provision.drain_preview import DrainAction
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step


@dataclass(frozen=True)
class GuardedStep:
    """The first step that takes `machines` down after the step `baseline` has recorded their workloads."""

    step: Step
    machines: tuple[str, ...]
    action: DrainAction
    baseline: str


def find_guarded_steps(plan: Plan) -> dict[str, GuardedStep]:
    """Return the guarded steps by id. Plans of earlier releases have none: their policies lack the permissions."""
    guarded = {}
    baseline_by_machine: dict[str, str] = {}
    for planned_step in plan:
        declaration = planned_step.declaration
        baseline_by_machine |= dict.fromkeys(declaration.baseline_machines, planned_step.id)
        step = plan.resolve_effects(planned_step)
        machines = tuple(
            effect.component
            for effect in step.effects
            if effect.disturbs and not step.only and effect.component in baseline_by_machine
        )
        if machines:
            baselines = [baseline_by_machine.pop(machine) for machine in machines]
            drains = declaration.disruption.drains
            guarded[step.id] = GuardedStep(step, machines, "drain" if drains else "reboot", baselines[0])
    return guarded
