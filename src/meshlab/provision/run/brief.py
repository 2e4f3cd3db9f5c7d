"""A plan in a few lines, as it is shown above the question whether to run it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from meshlab.provision.guard.rule import Verdict, ruling_label
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import money, seconds
from meshlab.provision.plan.step import Step
from meshlab.provision.run.histories import left

FEW = 20
"""So many changes are named one by one."""
GUARD_WORDS = {
    "not-founded": "affects a voter of a Raft group that is not bootstrapped yet",
    "safe": "takes a voter out of service, but keeps quorum",
    "declared": "removes voters of a Raft group that this plan destroys",
    "refused": "must not run now: it would endanger a quorum",
}
"""What the guard's rulings mean; a step that touches no voter has none."""


def brief(plan: Plan, verdicts: Mapping[str, Verdict] | None = None) -> str:
    """Gives what changes by system, what cannot be undone, what it costs, and where the guard objects."""
    lines = [f"{plan.name} on {plan.target}: {counted(plan)}; about {seconds(left(plan, ()))}{_money(plan)}"]
    by_system: dict[str, list[Step]] = {}
    for step in plan.changes:
        by_system.setdefault(step.system, []).append(step)
    wide = max(map(len, by_system), default=0)
    for system, steps in by_system.items():
        lines.append(f"  {system:{wide}}  {_actions(plan, steps)}{_dollars(steps)}")
        if len(plan.changes) <= FEW or steps[0].operation == "strongbox.adopt":
            lines += [f"  {'':{wide}}    {step.title}" for step in steps]
    final = [step for step in plan.changes if step.irreversible]
    if final:
        lines.append("irreversible, run only once per cluster:")
        lines += [f"  {step.title} ({step.id})" for step in final]
    if plan.purpose == "destroy":
        lines.append("irreversible: deleted resources and their data cannot be recovered")
    return "\n".join([*lines, *objections(verdicts or {}), *cautions(plan)])


def cautions(plan: Plan) -> list[str]:
    """Gives what can still go wrong while the plan runs, and for how long, where its steps know."""
    told = [*plan.changes, *(step for step in plan if step.intent == "check")]
    return [f"caution: {step.caution}" for step in told if step.caution]


def counted(plan: Plan) -> str:
    """Gives how many steps change something, and how many may: those that could not be looked at."""
    may = [*plan.unseen, *(step for step in plan.changes if step.id in plan.unlooked)]
    sure = len(plan.changes) - len(may)
    changes = f"{sure} change{'' if sure == 1 else 's'} in {len(plan)} steps"
    return changes + (f", {len(may)} more that cannot be checked yet" if may else "")


def objections(verdicts: Mapping[str, Verdict]) -> list[str]:
    """Gives what the guard says of the steps that touch a voter; what it refuses one by one."""
    rulings = Counter(verdict.ruling for verdict in verdicts.values() if verdict.ruling in GUARD_WORDS)
    lines = [
        f"the quorum guard rates {count} step{'' if count == 1 else 's'} {ruling_label(ruling)}:"
        f" each {GUARD_WORDS[ruling]}"
        for ruling, count in sorted(rulings.items())
    ]
    refused = [verdict for verdict in verdicts.values() if verdict.ruling == "refused"]
    return [*lines, *(f"  {verdict.step}: {verdict.text}" for verdict in refused), *nearest(verdicts)]


def nearest(verdicts: Mapping[str, Verdict]) -> list[str]:
    """Gives, by raft group, the step that the guard lets pass and that comes nearest to losing its quorum."""
    worst: dict[str, tuple[float, str, str]] = {}
    for verdict in verdicts.values():
        for margin in verdict.margins if verdict.ruling == "safe" else ():
            found = (margin.risk, verdict.step, str(margin))
            worst[margin.group] = max(worst.get(margin.group, found), found)
    return [f"  {step}: {text}" for _, step, text in worst.values()]


def _actions(plan: Plan, steps: list[Step]) -> str:
    if not plan.actions:
        return f"{len(steps)} not compared yet"
    words = Counter(_action(plan, step) for step in steps)
    return ", ".join(f"{count} {word}" for word, count in sorted(words.items()))


def _action(plan: Plan, step: Step) -> str:
    action = plan.actions[step.id]
    if step.id in plan.unlooked or action is Action.UNREACHABLE:
        return "not checked"
    return str(action)


def _dollars(steps: list[Step]) -> str:
    cost = sum(-s.cost.monthly if s.intent == "remove" else s.cost.monthly for s in steps)
    unpriced = dict.fromkeys(s.cost.missing for s in steps if s.cost.missing)
    return f", {money(cost, unpriced)}" if cost or unpriced else ""


def _money(plan: Plan) -> str:
    priced = plan.monthly_cost or plan.unpriced
    return f"; {money(plan.monthly_cost, plan.unpriced)}" if priced else ""
