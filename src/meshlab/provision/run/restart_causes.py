"""Find why an update restarts something, other than an edit of the spec.

The plan of the last finished run has what meshlab wanted then. If meshlab still wants the same, the cluster has moved
away from it. If it wants something else, an input has changed: the spec, a file, or meshlab itself.

A step's `goal` describes what it wants. A "bring-up" is any ``meshlab apply``, as opposed to an upgrade, for example.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from meshlab.base.messages.sanitize import join_truncated
from meshlab.provision.plan.changes import iter_interruptions
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.instances import InstanceType
from meshlab.provision.systems.omni.reconfiguring import ReconfigureMachine
from meshlab.provision.systems.vault.rollout import ReplaceStoppedVaultPod, UpdateVaultPod
from meshlab.provision.systems.vault.steps import STATEFUL_SET_STEP

CauseKind = Literal["release", "file", "drift", "unfinished-run", "operation"]
_MAX_NAMES = 4
_EXPLANATIONS: dict[CauseKind, str] = {
    "release": "a new meshlab release. This is {release}, and the last apply used {earlier_release}",
    "file": "a file that the spec or the target names has changed since the last apply",
    "drift": "drift. The cluster no longer has the settings of the last apply",
    "unfinished-run": "a later run did not finish, and left other settings than the last apply",
    "operation": "an upgrade, a retirement or an edited file has changed the settings since the last apply",
}


@dataclass(frozen=True)
class RestartCause:
    """One cause, and the pods or machines that it restarts."""

    kind: CauseKind
    components: tuple[str, ...]
    explanation: str

    def __str__(self) -> str:
        return f"Reason for {join_truncated(self.components, _MAX_NAMES)}: {self.explanation}."


def find_restart_causes(
    plan: Plan, applied: Sequence[Plan], *, has_spec_edits: bool, has_unfinished_run: bool
) -> tuple[RestartCause, ...]:
    """Return the causes that the edits of the spec do not explain.

    `applied` has the plans of the finished runs since the last full one, oldest first.
    """
    components: dict[CauseKind, list[str]] = {}
    earlier_releases: dict[CauseKind, str] = {}
    for step in plan.changes:
        restarted = _list_restarted(plan, step)
        if not restarted:
            continue
        source = _find_source(plan, step)
        earlier = _find_last_plan_with(source, applied)
        if earlier is None:
            continue
        kind = _classify(source, plan, earlier)
        if kind == "drift" and has_unfinished_run:
            kind = "unfinished-run"
        if kind == "file" and has_spec_edits:  # The edits explain the new goal.
            continue
        if kind == "file" and applied[-1].purpose != "bring-up":
            kind = "operation"
        components.setdefault(kind, []).extend(restarted)
        earlier_releases[kind] = earlier.release
    causes = []
    for kind, names in components.items():
        explanation = _EXPLANATIONS[kind].format(
            release=plan.release, earlier_release=earlier_releases[kind] or "0.6.0 or earlier"
        )
        if kind == "release" and has_spec_edits:
            explanation = f"the edits, or {explanation}"
        causes.append(RestartCause(kind, tuple(dict.fromkeys(names)), explanation))
    return tuple(causes)


def _list_restarted(plan: Plan, step: Step) -> list[str]:
    """Return what the differences of a step restart. Vault's pods restart in later steps, without differences."""
    edits = plan.edits.get(step.id, ())
    if not edits:
        return []
    if names := [change.component for change in iter_interruptions(plan, step)]:
        return names
    if any(edit.path.startswith("spec.template") for edit in edits):
        return list(step.declaration.changes)
    return []


def _find_source(plan: Plan, step: Step) -> Step:
    """Return the step whose settings a turn of a rollout carries out. Any other step is its own source."""
    sources = {
        InstanceType.name: f"aws/{step.declaration.machine}",
        ReconfigureMachine.name: "omni/cluster",
        UpdateVaultPod.name: STATEFUL_SET_STEP,
        ReplaceStoppedVaultPod.name: STATEFUL_SET_STEP,
    }
    return plan[sources.get(step.operation, step.id)]


def _find_last_plan_with(step: Step, applied: Sequence[Plan]) -> Plan | None:
    """Return the last bring-up that had this step. For a new step, the last of all."""
    bring_ups = [plan for plan in applied if plan.purpose == "bring-up"]
    with_step = [plan for plan in bring_ups if any(other.id == step.id for other in plan)]
    return next(reversed(with_step or bring_ups), None)


def _classify(step: Step, plan: Plan, earlier: Plan) -> CauseKind:
    is_same_release = earlier.release == plan.release
    earlier_step = next((other for other in earlier if other.id == step.id), None)
    is_same_goal = earlier_step is not None and earlier_step.goal == step.goal
    # Another release may generate another machine config from the same goal.
    if is_same_goal and (is_same_release or step.goal.is_complete):
        return "drift"
    return "file" if is_same_release else "release"
