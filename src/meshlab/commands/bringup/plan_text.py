"""Format a provisioning plan and the status of its run, for `meshlab plan` and `meshlab apply`.

Each row is the JSON description of one step. Its ``stands`` key holds the step's state in an unfinished run.
Its ``guard`` key holds the ruling of the quorum guard, which decides whether etcd and Vault keep a majority
during the step.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import RunStatus

STORED_PLAN_NOTE = "This is that run's stored plan. `meshlab status` shows the cluster as it is now."
PREVIEW_NOTE = "Not compared with a live cluster: pass --target, or rehearse it after `meshlab emulate up`."
QUORUM_UNAFFECTED = "untouched"
COMPLETED_STATES = ("done", "adopted")  # "adopted": the step's result was already in place


def format_steps(plan: Plan, rows: Sequence[dict[str, Any]], *, show_all: bool, show_reasons: bool) -> str:
    """Return the table of a plan's steps. Completed and unchanged steps are listed only with `show_all`."""
    from meshlab.provision.plan.preview import format_estimate
    from meshlab.provision.run.stops import is_irreversible

    if not rows:
        return "nothing to do"
    changed_step_ids = {step.id for step in plan.changes}
    completed_rows = [row for row in rows if row.get("stands") in COMPLETED_STATES]
    unchanged_rows = [row for row in rows if row["step"] not in changed_step_ids and row["action"] != "check"]
    hidden_rows = [] if show_all else [row for row in rows if row in completed_rows or row in unchanged_rows]
    if not changed_step_ids and not show_all:
        return f"all {len(rows)} steps are up to date: --all shows them"
    columns = [
        "description",
        "action",
        "time",
        "USD/month",
        "risk",
        *(["why"] if show_reasons else []),
        "step",
    ]
    visible_rows: list[dict[str, Any]] = [
        row | {"irreversible": is_irreversible(plan, plan[row["step"]])}
        for row in rows
        if row not in hidden_rows
    ]
    cells = [
        [
            row["title"],
            _format_action(plan, row),
            format_estimate(row["duration_s"]) if row["step"] in changed_step_ids else "",
            _format_cost_change(row),
            _format_risks(row),
            *([_format_why(plan, row)] if show_reasons else []),
            row["step"],
        ]
        for row in visible_rows
    ]
    lines = [text_table("", columns, cells)]
    if hidden_rows:
        lines.append(f"{len(hidden_rows)} more steps are done or up to date: --all shows them")
    return "\n".join([*lines, *_format_legend(visible_rows)])


def format_run_status(status: RunStatus | None) -> list[str]:
    """Describe the unfinished run, if one exists."""
    if status is None or not status.open:
        return []
    line = status.describe()
    return [line[0].upper() + line[1:], *status.format_pause_notes()]


def format_preview_headline(plan: Plan) -> str:
    """Name an offline preview, with its duration."""
    from meshlab.provision.plan.preview import format_estimate
    from meshlab.provision.run.approval_summary import format_preview_title
    from meshlab.provision.run.timelines import estimate_remaining_s

    return f"{format_preview_title(plan)}. They take about {format_estimate(estimate_remaining_s(plan, ()))}."


def format_approval_hint(plan: Plan, command: str, has_started: bool, is_refused: bool) -> list[str]:
    """Return how to run the plan with `command`, or how to continue it."""
    from meshlab.provision.plan.data_loss import format_consent
    from meshlab.provision.state.approval import format_approval_phrase
    from meshlab.provision.systems.verify import VerifyCluster

    phrase = f"{format_approval_phrase(plan)} {format_consent(plan.last_copies)}".strip()
    approved_command = f'{command} --approve "{phrase}"'
    if is_refused:
        next_action = f"continue: {command}" if has_started else "plan again"
        override = format_approval_phrase(plan, "override")
        return [
            f"first remove the cause of the refusal, then {next_action}",
            f'to risk quorum loss instead: {approved_command} --override "{override}"',
        ]
    if has_started:
        return [f"to continue: {command}"]
    if plan.changes:
        return [f"to run it: {approved_command}"]
    if any(check.probe_placement for check in VerifyCluster.find_in(plan)):
        return [f"to verify with temporary probe pods: {approved_command}"]
    return []


def _format_action(plan: Plan, row: dict[str, Any]) -> str:
    if row.get("stands") in COMPLETED_STATES:
        return "already done"
    return "not checked" if row["step"] in plan.unlooked else str(row["action"])


def _format_why(plan: Plan, row: dict[str, Any]) -> str:
    """Return the step's purpose, after the status that makes it wait or leaves it unchecked."""
    has_status = row["step"] in plan.statuses and row.get("stands") not in COMPLETED_STATES
    return f"Status: {row['reason'].rstrip('.')}. {row['why']}" if has_status else str(row["why"])


def _format_cost_change(row: dict[str, Any]) -> str:
    if (change := row["usd_per_month_change"]) is None:
        return "unknown"
    return f"{change:+,.2f}" if change else ""


def _format_risks(row: dict[str, Any]) -> str:
    from meshlab.provision.guard.rule import format_ruling

    ruling = format_ruling(row.get("guard", {}).get("ruling", QUORUM_UNAFFECTED))
    risks = {"irreversible": row["irreversible"], f"guard: {ruling}": ruling != QUORUM_UNAFFECTED}
    return ", ".join(risk for risk, applies in risks.items() if applies)


def _format_legend(rows: Sequence[dict[str, Any]]) -> list[str]:
    """Explain the labels that appear in the risk column."""
    from meshlab.provision.guard.rule import format_ruling
    from meshlab.provision.run.approval_summary import RULING_DESCRIPTIONS

    rulings = {row.get("guard", {}).get("ruling", QUORUM_UNAFFECTED) for row in rows}
    lines = [
        f"quorum guard: {format_ruling(ruling)} - the step {RULING_DESCRIPTIONS[ruling]}"
        for ruling in RULING_DESCRIPTIONS
        if ruling in rulings
    ]
    if any(row["irreversible"] for row in rows):
        lines.insert(0, "irreversible: the step cannot be undone")
    return lines


def fill_in_commands(
    text: str, spec: Path, target: str, kubeconfig: Path | None = None, context: str | None = None
) -> str:
    """Return the text with this spec and target in each ``meshlab apply SPEC``."""
    from meshlab.model.worker_replacement import APPLY
    from meshlab.provision.request import PlanRequest

    command = PlanRequest().format_command(str(spec), target, kubeconfig=kubeconfig, context=context)
    return text.replace(APPLY, command)


@contextmanager
def exact_refusals(fill_in: Callable[[str], str]) -> Iterator[None]:
    """Pass the message of a plan that is refused through `fill_in`, a partial call of `fill_in_commands`."""
    from meshlab.provision.plan.builder import CannotPlan

    try:
        yield
    except CannotPlan as error:
        error.args = (fill_in(str(error)),)
        raise
