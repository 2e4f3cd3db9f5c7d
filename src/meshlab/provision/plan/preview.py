"""Format plans and steps as text and tables."""

from collections.abc import Iterable, Mapping
from typing import Any, Literal

from meshlab.base.units import humanize_duration
from meshlab.live.talos.setting_effects import EFFECT_DESCRIPTIONS
from meshlab.provision.plan.changes import RESTARTING_EFFECTS, list_lost, sort_edits
from meshlab.provision.plan.destruction import LASTING_LOSSES
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step

IRREVERSIBLE_WARNING = "This step cannot be undone."


def preview(plan: Plan, step: Step | str, *, irreversible: bool = False) -> str:
    """Describe one step: its purpose, action, preconditions, effects, duration and cost.

    `irreversible` adds the warning to a step that is not flagged itself, such as a deletion.
    """
    selected = plan[step] if isinstance(step, str) else step
    lines = [f"{selected.title}  [{selected.id}]", selected.why]
    action = plan.actions.get(selected.id)
    if action:
        reason = plan.reasons.get(selected.id, "")
        lines.append(f"Action: {action}" + (f" ({reason})" if reason else ""))
    lines += format_diff(plan, selected)
    if irreversible or selected.irreversible:
        lines.append(f"Irreversible: {format_irreversible_warning(plan, selected)}")
    if selected.natural_key:
        lines.append(f"Identified by: {selected.natural_key}")
    if selected.needs:
        lines.append("Depends on: " + ", ".join(selected.needs))
    lines += [f"Precondition: {text}" for text in selected.preconditions]
    lines += [f"Effect: {text}" for text in describe_effects(plan.resolve_effects(selected))]
    lines += [f"Data lost: {loss}" for loss in plan.losses if loss.step == selected.id]
    if selected.caution:
        lines.append(f"Caution: {selected.caution}")
    lines.append(f"Duration: {format_step_duration(selected)}")
    if (cost := format_step_cost(selected, plan)) != "none":
        lines.append(f"Cost: {cost}")
    return "\n".join(lines)


def format_irreversible_warning(plan: Plan, step: Step) -> str:
    """Return the warning before a step that cannot be undone, with what is lost."""
    deletions = [other for other in plan.changes if other.intent == "remove"]
    # A destroy asks only before its first deletion.
    speaks_for_destroy = plan.purpose == "destroy" and step in deletions[:1]
    steps = deletions if speaks_for_destroy else [step]
    if lost := [name for other in steps for name in list_lost(plan, other)]:
        subject = "It erases" if len(steps) == 1 else "The destroy erases"
        return f"{IRREVERSIBLE_WARNING} {subject} {', '.join(lost)}."
    return f"{IRREVERSIBLE_WARNING} {_describe_unlisted_loss(step)}"


def _describe_unlisted_loss(step: Step) -> str:
    """Say what is lost in an irreversible step that lists no data to erase."""
    declared = step.declaration
    if declared.destroys is not None and declared.destroys in LASTING_LOSSES:
        unnamed = f"the machine at {declared.address}" if declared.address else "its machines"
        return LASTING_LOSSES[declared.destroys].format(", ".join(declared.machines) or unnamed)
    if step.intent == "remove":
        return f"It deletes {', '.join(declared.deletes) or step.natural_key or step.id}."
    if declared.creates:
        return f"It creates {', '.join(declared.creates)} once, and erases no data."
    return "It runs only once, and erases no data."


def format_diff(plan: Plan, step: Step) -> list[str]:
    """Return a step's changes to an existing resource as unified diff lines, the most important first."""
    lines = [line for edit in sort_edits(plan, step) for line in edit.lines()]
    header = [f"--- {step.id} (current)", f"+++ {step.id} (planned)"]
    return [*header, *lines, *format_config_effects(plan, step)] if lines else []


def format_config_effects(plan: Plan, step: Step) -> list[str]:
    """Return comments on how a step's changes to a machine config take effect."""
    edits = plan.edits.get(step.id, ())
    if all(edit.reboots is None for edit in edits):
        return []
    effects = set()
    for edit in edits:
        # The config of a machine that is being added restarts nothing. `interrupts` is None if that is unknown.
        interrupts_nothing = edit.interrupts == ()
        if not (interrupts_nothing and edit.effect in RESTARTING_EFFECTS):
            effects.add(edit.effect)
    reboots = step.declaration.disruption.reboots or any(edit.reboots for edit in edits)
    texts = [text for effect, text in EFFECT_DESCRIPTIONS.items() if effect in effects]
    if len(texts) > 1:  # Each is about other settings, and they would seem to contradict each other.
        first, *others = texts
        texts = [f"one setting {first}", *(f"another setting {text}" for text in others)]
    return [
        *(f"# {text}" for text in texts),
        "# needs a reboot" if reboots else "# needs no reboot",
    ]


def format_step_cost(step: Step, plan: Plan | None = None) -> str:
    """Describe a step's monthly cost with its source, or the reason that it is unknown.

    If the `plan` changes an existing resource, this is the difference.
    """
    cost = plan.get_cost_change(step) if plan and step.id in plan.edits else step.cost
    sign: Literal["+", ""] = "" if cost is step.cost else "+"
    if cost.missing:
        return format_monthly_cost(cost.monthly, (cost.missing,), sign)
    return f"{cost.monthly:{sign}.2f} USD per month ({cost.source})" if cost.monthly else "none"


def format_monthly_cost(monthly: float, unpriced: Iterable[str], sign: Literal["+", ""] = "+") -> str:
    """Format a monthly amount. With `unpriced` items, present it as a bound and list them."""
    missing = "; ".join(unpriced)
    amount = f"{monthly:{sign},.2f} USD per month"
    if not missing:
        return amount
    return f"{'at least ' if monthly >= 0 else 'more than '}{amount}; price unknown: {missing}"


def describe_effects(step: Step) -> list[str]:
    """Describe a step's effect on each component. `step.only` limits it to one Raft engine on that component."""
    lines = ["one at a time, in an order that meshlab does not control:"] if step.until else []
    prefix = {"": "", "etcd": "etcd on ", "hashicorp": "Vault on "}[step.only]
    for effect in step.effects:
        if effect.during and effect.after:
            lines.append(
                f"{prefix}{effect.component} is {effect.during} during the step, then {effect.after}"
            )
        elif effect.during:
            lines.append(f"{prefix}{effect.component} is {effect.during} during the step, then recovers")
        elif effect.after:
            lines.append(f"{prefix}{effect.component} is {effect.after} afterwards")
    return lines


def format_step_duration(step: Step) -> str:
    """Format a step's p5 to p95 duration, or its median if that range is narrow."""
    median, low, high = (step.duration.quantile(p) for p in (0.5, 0.05, 0.95))
    if high - low < 0.2 * median:
        return f"about {format_estimate(median)}"
    return f"{format_estimate(low)} to {format_estimate(high)}"


def format_estimate(seconds: float) -> str:
    """Format an estimated duration, rounded to a tenth of a second, a second or a minute."""
    if seconds < 10:
        step_s = 0.1
    elif seconds < 120:
        step_s = 1
    else:
        step_s = 60
    return humanize_duration(round(seconds / step_s) * step_s)


def build_step_rows(
    plan: Plan,
    verdicts: Mapping[str, Mapping[str, str]] | None = None,
    states: Mapping[str, str] | None = None,
) -> list[dict[str, Any]]:
    """Return one row per step for tables, panels and ``--json``, with its verdict and run state if supplied."""
    verdict_by_step = verdicts or {}
    rows = []
    for step in plan:
        change = plan.get_cost_change(step)
        row: dict[str, Any] = {
            "step": step.id,
            "title": step.title,
            "system": step.system,
            "action": str(plan.actions.get(step.id, "")),
            "reason": plan.reasons.get(step.id, ""),
            "why": step.why,
            "duration_s": round(step.duration.mean, 2),
            "usd_per_month": None if step.cost.missing else round(step.cost.monthly, 2),
            "usd_per_month_change": None if change.missing else round(change.monthly, 2),
            "irreversible": step.irreversible,
            "needs": list(step.needs),
        }
        if step.id in plan.edits:
            row["edits"] = [edit.to_dict() for edit in plan.edits[step.id]]
        if states:
            row["stands"] = states[step.id]  # the JSON key for the step's state in the run
        if step.id in verdict_by_step:
            row["guard"] = dict(verdict_by_step[step.id])
        rows.append(row)
    return rows


def summarize_plan(plan: Plan, *, has_user_steps: bool = False) -> str:
    """Summarize a plan's changes and cost in one sentence."""
    if not plan.actions:
        return f"{len(plan)} steps, not compared with the live systems yet."
    if plan.empty and "wait" not in plan.actions.values():
        if plan.unchecked:
            return "Nothing to do in what could be checked."
        if has_user_steps:
            return "A plain apply changes nothing, but the cluster does not match the spec yet."
        return "Nothing to do: the cluster already matches the plan."
    counts: dict[str, int] = {}
    for step, action in plan.actions.items():
        label = "not checked" if step in plan.unlooked else str(action)
        counts[label] = counts.get(label, 0) + 1
    breakdown = ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))
    return f"{len(plan)} steps: {breakdown}; {format_plan_cost(plan)}."


def format_plan_cost(plan: Plan) -> str:
    """Describe the change in monthly cost, and what unchecked resources may add to it."""
    cost = format_monthly_cost(plan.monthly_cost, plan.unpriced)
    if plan.unreachable_cost:
        return f"{cost}, and up to {plan.unreachable_cost:,.2f} for resources that could not be checked"
    return cost
