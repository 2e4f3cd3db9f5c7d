"""A plan as something a person can read aloud: one line per step, and the whole story of one step."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Literal

from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step

if TYPE_CHECKING:
    from collections.abc import Mapping

    import pandas as pd

IRREVERSIBLE = "This step cannot be undone."


def preview(plan: Plan, step: Step | str, *, irreversible: bool = False) -> str:
    """Describe one step: its purpose, action, preconditions, effects, duration and cost.

    `irreversible` adds the warning to a step that is not flagged itself, such as a deletion.
    """
    found = plan[step] if isinstance(step, str) else step
    lines = [f"{found.title}  [{found.id}]", found.why]
    action = plan.actions.get(found.id)
    if action:
        reason = plan.reasons.get(found.id, "")
        lines.append(f"Action: {action}" + (f" ({reason})" if reason else ""))
    lines += diff(plan, found)
    if irreversible or found.irreversible:
        lines.append(f"Irreversible: {IRREVERSIBLE}")
    if found.natural_key:
        lines.append(f"Identified by: {found.natural_key}")
    if found.needs:
        lines.append("Depends on: " + ", ".join(found.needs))
    lines += [f"Precondition: {text}" for text in found.preconditions]
    lines += [f"Effect: {text}" for text in effects(plan.effective(found))]
    if found.caution:
        lines.append(f"Caution: {found.caution}")
    lines.append(f"Duration: {duration(found)}")
    if found.cost.monthly or found.cost.missing:
        lines.append(f"Cost: {cost(found)}")
    return "\n".join(lines)


def diff(plan: Plan, step: Step) -> list[str]:
    """Gives what a step changes on a thing that is there, as the lines of a unified diff; none where there is none."""
    lines = [line for edit in plan.edits.get(step.id, ()) for line in edit.lines()]
    return [f"--- {step.id} (current)", f"+++ {step.id} (planned)", *lines] if lines else []


def cost(step: Step) -> str:
    """Gives what a step costs a month, and where that is known from, or why it is not."""
    if step.cost.missing:
        return money(step.cost.monthly, (step.cost.missing,), sign="")
    return f"{step.cost.monthly:.2f} USD per month ({step.cost.source})" if step.cost.monthly else "none"


def money(monthly: float, unpriced: Iterable[str], sign: Literal["+", ""] = "+") -> str:
    """Gives a sum a month; where something in it has no price that is said, and the sum is a least one."""
    missing = "; ".join(unpriced)
    amount = f"{monthly:{sign},.2f} USD per month"
    if not missing:
        return amount
    return f"{'at least ' if monthly >= 0 else 'more than '}{amount}; price unknown: {missing}"


def effects(step: Step) -> list[str]:
    """Gives a step's effects on the model, in words."""
    said = ["one at a time, in an order that meshlab does not control:"] if step.until else []
    who = {"": "", "etcd": "etcd on ", "hashicorp": "Vault on "}[step.only]
    for effect in step.effects:
        if effect.during and effect.after:
            said.append(f"{who}{effect.component} is {effect.during} during the step, then {effect.after}")
        elif effect.during:
            said.append(f"{who}{effect.component} is {effect.during} during the step, then recovers")
        elif effect.after:
            said.append(f"{who}{effect.component} is {effect.after} afterwards")
    return said


def duration(step: Step) -> str:
    """Gives how long a step takes: the median and the span that nine of ten keep."""
    middle, low, high = (step.duration.quantile(p) for p in (0.5, 0.05, 0.95))
    return f"about {seconds(middle)}" if high - low < 0.2 * middle else f"{seconds(low)} to {seconds(high)}"


def seconds(value: float) -> str:
    """Gives a duration for people: 0.4 s, 70 s, 4 min."""
    if value < 10:
        return f"{value:.1f} s"
    return f"{value:.0f} s" if value < 120 else f"{value / 60:.0f} min"


def rows(
    plan: Plan,
    verdicts: Mapping[str, Mapping[str, str]] | None = None,
    stands: Mapping[str, str] | None = None,
) -> list[dict[str, Any]]:
    """Gives one row per step: for tables, panels and ``--json``; with the guard's verdict where it was asked, and
    where the step `stands` in the plan's run where that was begun."""
    given = verdicts or {}
    return [
        {
            "step": step.id,
            "title": step.title,
            "system": step.system,
            "action": str(plan.actions.get(step.id, "")),
            "reason": plan.reasons.get(step.id, ""),
            "why": step.why,
            "duration_s": round(step.duration.mean, 2),
            "usd_per_month": None if step.cost.missing else round(step.cost.monthly, 2),
            "irreversible": step.irreversible,
            "needs": list(step.needs),
        }
        | ({"edits": [edit.to_dict() for edit in plan.edits[step.id]]} if step.id in plan.edits else {})
        | ({"stands": stands[step.id]} if stands else {})
        | ({"guard": dict(given[step.id])} if step.id in given else {})
        for step in plan
    ]


def table(plan: Plan) -> pd.DataFrame:
    """Gives the plan as a table, one row per step."""
    import pandas as pd

    return pd.DataFrame(rows(plan)).set_index("step")


def summary(plan: Plan) -> str:
    """Gives one sentence: what changes and what it costs."""
    if not plan.actions:
        return f"{len(plan)} steps, not compared with the live systems yet."
    if plan.empty and "wait" not in plan.actions.values():
        return "Nothing to do: the cluster already matches the plan."
    counts: dict[str, int] = {}
    for step, action in plan.actions.items():
        word = "not checked" if step in plan.unlooked else str(action)
        counts[word] = counts.get(word, 0) + 1
    said = ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))
    more = (
        f", and up to {plan.unseen_cost:,.2f} for resources that could not be checked"
        if plan.unseen_cost
        else ""
    )
    return f"{len(plan)} steps: {said}; {money(plan.monthly_cost, plan.unpriced)}{more}."
