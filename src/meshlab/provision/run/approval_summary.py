"""The short summary of a plan that is shown before the approval prompt."""

from collections import Counter
from collections.abc import Collection, Mapping

from meshlab.base.messages.sanitize import format_count
from meshlab.model import Topology
from meshlab.provision.guard.rule import GuardVerdict
from meshlab.provision.plan.data_loss import format_data_losses
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import format_estimate
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.change_summary import format_plan_changes, list_writes
from meshlab.provision.run.stops import is_irreversible
from meshlab.provision.run.timelines import estimate_remaining_s
from meshlab.provision.systems.chains.resync import describe_resyncs
from meshlab.provision.systems.workloads import get_server, is_workloads_plan

RULING_DESCRIPTIONS = {
    "not-founded": "runs before a Raft group such as etcd first starts, so it has no quorum to endanger",
    "safe": "affects a voter, but causes no loss of quorum",
    "declared": "removes voters of a Raft group that this plan destroys",
    "refused": "must not run now: it would endanger a quorum",
}
"""The meaning of each guard ruling, except for steps that affect no voter."""


def format_approval_summary(
    plan: Plan,
    verdicts: Mapping[str, GuardVerdict] | None = None,
    spec_edits: SpecEdits = SpecEdits(),
    *,
    show_all: bool = False,
    completed_steps: Collection[str] = (),
) -> str:
    """Return `format_changes`, the guard's verdicts and the cautions."""
    changes = format_changes(plan, spec_edits, show_all=show_all, completed_steps=completed_steps)
    return "\n".join([*changes, *format_verdicts(verdicts or {}), *format_cautions(plan)])


def format_changes(
    plan: Plan,
    spec_edits: SpecEdits = SpecEdits(),
    *,
    show_all: bool = False,
    completed_steps: Collection[str] = (),
) -> list[str]:
    """Return the plan in one sentence, what its unfinished steps do, and every step that cannot be undone."""
    duration = format_estimate(estimate_remaining_s(plan, ()))
    place = get_server(plan) or plan.target
    lines = [
        f"{plan.title} on {place}: {format_change_count(plan)}; about {duration}",
        *format_plan_changes(plan, spec_edits, show_all=show_all, completed_steps=completed_steps),
    ]
    if plan.purpose == "destroy":
        lines.append("Irreversible: deleted resources and their data cannot be recovered.")
    elif irreversible := [step for step in plan.changes if is_irreversible(plan, step)]:
        titles = "; ".join(f"{step.title} ({step.id})" for step in irreversible)
        lines.append(f"Irreversible: {titles}.")
    return lines


def describe_duration(plan: Plan, topology: Topology) -> str:
    """Say how long the steps take. A replica on a replaced machine syncs for longer than its steps' estimate."""
    text = f"Takes about {format_estimate(estimate_remaining_s(plan, ()))}"
    if plan.target == "embedded" and plan.actions:
        text += " on the emulator"
    if describe_resyncs(plan, topology):
        text += ". The redundancy is back only after the resync"
    return f"{text}."


def format_preview_title(plan: Plan) -> str:
    """Name a plan that was not compared with a live cluster. Which of its steps change something is unknown."""
    purpose = plan.name[0].lower() + plan.name[1:]
    if not is_workloads_plan(plan):
        purpose += " through Omni" if plan.mode == "omni" else " in direct mode"
    return f"The plan to {purpose} has {len(plan)} steps, and this offline preview runs none of them"


def format_cautions(plan: Plan) -> list[str]:
    """Return the caution of each change or check, the data that the plan destroys, and who gets the cluster's keys."""
    steps = [*plan.changes, *(step for step in plan if step.intent == "check")]
    cautions = dict.fromkeys(step.caution for step in steps if step.caution)
    lines = []
    for caution in cautions:
        is_part_of_another = any(other.endswith(f". {caution}") for other in cautions)
        if not is_part_of_another:
            lines.append(f"caution: {caution}")
    return lines + format_data_losses(plan.losses) + format_hardware(plan)


def format_hardware(plan: Plan) -> list[str]:
    """Return each machine on premises that the plan installs, and each data disk that it lets Talos format."""
    lines = []
    if plan.key_recipients:
        lines.append("These machines get the cluster's keys. Compare each with its console:")
        lines += [f"  {recipient.describe(plan.mode)}" for recipient in plan.key_recipients]
    if any(plan.formattable_disks.values()):
        lines.append("Talos may format these disks, even with whole-disk NTFS or mdraid:")
        lines += [f"  {name}: {', '.join(disks)}" for name, disks in plan.formattable_disks.items() if disks]
    return lines


def format_change_count(plan: Plan) -> str:
    """Describe the number of known changes and of steps that could not be checked."""
    unchecked = [*plan.unreachable_steps, *(step for step in plan.changes if step.id in plan.unlooked)]
    confirmed = sum(step not in unchecked for step in list_writes(plan))
    changes = f"{format_count(confirmed, 'change')} in {format_count(len(plan), 'step')}"
    return changes + (f", {len(unchecked)} more that cannot be checked yet" if unchecked else "")


def format_verdicts(verdicts: Mapping[str, GuardVerdict]) -> list[str]:
    """Count the guard's rulings on steps that affect a voter, and list each refusal."""
    rulings = Counter(
        verdict.ruling for verdict in verdicts.values() if verdict.ruling in RULING_DESCRIPTIONS
    )
    lines = [
        f"quorum guard: {'1 step' if count == 1 else f'each of {count} steps'} {RULING_DESCRIPTIONS[ruling]}"
        for ruling, count in sorted(rulings.items())
    ]
    refused = [verdict for verdict in verdicts.values() if verdict.ruling == "refused"]
    return [
        *lines,
        *(f"  {verdict.step}: {verdict.text}" for verdict in refused),
        *format_riskiest_steps(verdicts),
    ]


def format_riskiest_steps(verdicts: Mapping[str, GuardVerdict]) -> list[str]:
    """Describe, for each Raft group, the allowed step with the highest risk of quorum loss."""
    worst: dict[str, tuple[float, str, str]] = {}  # The risk, step id and description, by group.
    for verdict in verdicts.values():
        if verdict.ruling != "safe":
            continue
        for margin in verdict.margins:
            candidate = (margin.risk, verdict.step, str(margin))
            worst[margin.group] = max(worst.get(margin.group, candidate), candidate)
    return [f"  {step}: {text}" for _, step, text in worst.values()]
