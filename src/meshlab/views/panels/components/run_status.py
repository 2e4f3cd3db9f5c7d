"""Format the status line and the log of a provisioning run for the bring-up panel."""

from collections.abc import Collection, Sequence
from html import escape

from meshlab.provision.notices import describe_remaining_resources
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.plan.preview import format_estimate, format_irreversible_warning
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.billing import Billing
from meshlab.provision.run.progress import format_step_status, prefix_title
from meshlab.provision.run.status import STATE_BY_KIND, RunStatus
from meshlab.provision.run.stops import find_critical_sequences, irreversible_steps, next_steps
from meshlab.provision.run.timelines import estimate_remaining_s
from meshlab.provision.state.backups import describe_outdated_backup
from meshlab.provision.state.records import Record, RecordKind
from meshlab.views.panels.components.panel import render_collapsed
from meshlab.views.panels.components.steps import format_step_state
from meshlab.views.state_badges import render_status

MAX_LOG_LINES = 300
FAILURE_HEADLINES = {
    "failed": "Failed",
    "needs-you": "Blocked, manual action required",
    "refused": "Refused by the quorum guard",
    "check-failed": "Verification failed",
}
_HEADLINES = FAILURE_HEADLINES | {
    "running": "Running",
    "pausing": "Pausing after the current steps",
    "paused": "Paused",
    "interrupted": "Interrupted, the runner has exited",
    "done": "Done",
    "superseded": "Superseded by another plan",
}


def describe_status(status: RunStatus) -> list[str]:
    """Describe a run: its state and progress, then what is running, what failed or what comes next."""
    headline = _HEADLINES[status.state]
    if status.pause_reason == "irreversible":
        headline = "Paused before an irreversible step"
    if status.remote_runner and status.open:
        headline += f" on the computer of {status.remote_runner}"
    headline += f"; {status.progress_label} steps"
    if status.state in ("running", "pausing"):
        if (remaining_s := estimate_remaining_s(status.plan, status.completed_steps)) >= 1:
            headline += f", about {format_estimate(remaining_s)} left"
        titles = status.activities
        suffix = f" (and {len(titles) - 1} more)" if len(titles) > 1 else ""
        return [headline, f"Now: {titles[0]}{suffix}"] if titles else [headline]
    if status.state in FAILURE_HEADLINES:
        hints = ("Next step or Run all retries from here.", status.rollback_hint)
        return [headline, status.text, *filter(None, hints)]
    if status.state == "done":
        reminder = describe_outdated_backup(status.workspace) if status.workspace else ""
        return [headline, *describe_remaining_resources(status.plan), *filter(None, [reminder])]
    if not status.open:
        return [headline]
    return [
        headline,
        *(f"Stopped during: {activity}" for activity in status.activities[:1]),
        *describe_next_step(status.plan, status.completed_steps),
        *(f"Warning: {text}" for text in status.warnings),
    ]


def get_idle_billing(status: RunStatus | None) -> Billing | None:
    """Return what is billed while an unfinished run is stopped; None at other times."""
    if status is None or status.state in ("running", "pausing"):
        return None
    return status.billing if status.open or status.state in FAILURE_HEADLINES else None


def render_run_status(
    status: RunStatus | None, lines: Sequence[str], warnings: Sequence[str], *, is_error: bool
) -> str:
    """Render the status box. An error, or a pause before an irreversible step, is an alert."""
    text = "<br>".join(escape(line) for line in lines if line)
    if billing := get_idle_billing(status):
        text += render_billing(billing)
    text += render_collapsed(f"Preflight warnings ({len(warnings)})", warnings)
    is_warning = status is not None and status.pause_reason == "irreversible"
    return render_status(text, is_error=is_error, is_warning=is_warning)


def render_billing(billing: Billing) -> str:
    """Render the monthly rate as one line, which expands to the resources and how to stop the charges."""
    if not billing.charges:
        return f"<div>{escape(billing.lines()[0])}</div>"
    subject = "Real AWS would bill" if billing.emulated else "AWS is billing"
    qualifier = "at least" if any(charge.unpriced for charge in billing.charges) else "about"
    return render_collapsed(
        f"{subject} {qualifier} {billing.usd_per_month:,.0f} USD per month", billing.lines()
    )


def list_unchanged_steps(plan: Plan) -> set[str]:
    """Return the steps whose result was in place when the plan was made. A run only confirms that."""
    return {step for step, action in plan.actions.items() if action in (Action.UNCHANGED, Action.ADOPT)}


def describe_next_step(plan: Plan, completed_steps: Collection[str]) -> list[str]:
    """Describe what the Next step button would run. It passes over the steps that are unchanged."""
    steps = next_steps(plan, {*completed_steps, *list_unchanged_steps(plan)})
    if not steps:
        return []
    lines = [f"Next: {steps[0].title}"]
    if steps[0].id in irreversible_steps(plan):
        is_reached = steps[0] in next_steps(plan, completed_steps)
        advice = "Continuing confirms it." if is_reached else "The run pauses before it."
        lines.append(f"▲ {format_irreversible_warning(plan, steps[0])} {advice}")
    return lines + [
        f"{len(steps)} steps run without a pause: {sequence.reason}."
        for sequence in find_critical_sequences(plan)
        if steps[0].id in sequence.steps[:-1]
    ]


def describe_drift(plan: Plan, spec_edits: SpecEdits) -> list[str]:
    """Explain why an apply has pending changes although the spec has no edits; return nothing for any other plan."""
    is_deliberate = plan.purpose != "bring-up" or spec_edits.changes or spec_edits.has_unfinished_run
    if plan.empty or spec_edits.since is None or is_deliberate:
        return []
    first_step, *other_steps = plan.changes
    problem = "could not be verified" if first_step in plan.unreachable_steps else "needs to run"
    suffix = f" (and {len(other_steps)} more)" if other_steps else ""
    return [f"An earlier run completed, but “{first_step.title}” {problem}{suffix}."]


def render_log(plan: Plan, records: Sequence[Record], step: str = "") -> str:
    """Render the latest journal records, newest first. The log of a single step omits its title."""
    selected = [record for record in records if step in ("", record.step)][-MAX_LOG_LINES:]
    lines = "".join(
        f"<p>{record.time - records[0].time:6.1f} s  {escape(_format_log_line(plan, record, not step))}</p>"
        for record in reversed(selected)
    )
    if step:  # no role: a screen reader would announce each line twice
        return f'<div class="meshlab-log">{lines}</div>'
    return f'<div class="meshlab-log" role="log">{lines or "<p>The log is empty.</p>"}</div>'


def _format_log_line(plan: Plan, record: Record, with_title: bool) -> str:
    step = next((step for step in plan if step.id == record.step), None)
    if step is None:
        return f"{'·':9}  {record.text or record.kind.value}"
    state = format_step_status(step, STATE_BY_KIND.get(record.kind, ""))
    redundant = record.kind is RecordKind.ADOPTED and record.attempt == 0  # its text only restates the label
    text = prefix_title(step.title, "" if redundant else record.text)
    if not with_title:
        text = text.removeprefix(step.title).lstrip(": ")
    return f"{format_step_state(state) if state else '·':9}  {text}"
