"""The status and log text of a run."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from html import escape

from meshlab.provision.notices import remaining
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.preview import seconds
from meshlab.provision.run.histories import left
from meshlab.provision.run.progress import status_label, titled
from meshlab.provision.run.status import Standing
from meshlab.provision.run.stops import critical_sequences, irreversible_steps, next_steps
from meshlab.provision.state.records import Kind, Record
from meshlab.views.panels.components.steps import label

LOG_LINES = 300
STANDS = {
    Kind.INTENT: "working",
    Kind.RESULT: "done",
    Kind.ADOPTED: "adopted",
    Kind.FAILED: "failed",
    Kind.NEEDS_YOU: "needs-you",
    Kind.REFUSED: "refused",
}
"""The state of a step after a journal record."""
OVER = ("done", "adopted")
FAILURES = {
    "failed": "Failed",
    "needs-you": "Blocked, manual action required",
    "refused": "Refused by the quorum guard",
    "check-failed": "Verification failed",
}
_HEADLINES = FAILURES | {
    "running": "Running",
    "pausing": "Pausing after the current steps",
    "paused": "Paused",
    "interrupted": "Interrupted, the runner has exited",
    "done": "Done",
    "superseded": "Superseded by another plan",
}


def status_lines(now: Standing) -> list[str]:
    """Describe a run: its state and progress, then what is running, what failed or what comes next."""
    headline = _HEADLINES[now.state]
    if now.pause_reason == "irreversible":
        headline = "Paused before an irreversible step"
    headline += f"; {now.place} steps"
    if now.state in ("running", "pausing"):
        if (left_s := left(now.plan, now.settled)) >= 1:
            headline += f", about {seconds(left_s)} left"
        titles = [now.plan[name].title for name, state in now.steps.items() if state == "working"]
        more = f" (and {len(titles) - 1} more)" if len(titles) > 1 else ""
        return [headline, f"Now: {titles[0]}{more}"] if titles else [headline]
    if now.state in FAILURES:
        return [headline, now.text, "Next step or Run all retries from here.", *now.billing_notes()]
    if not now.open:
        return [headline, *remaining(now.plan)] if now.state == "done" else [headline]
    return [
        headline,
        *next_lines(now.plan, now.settled),
        *(f"Warning: {text}" for text in now.warnings),
        *now.billing_notes(),
    ]


def next_lines(plan: Plan, settled: Collection[str]) -> list[str]:
    """Describe what the Next step button would run."""
    steps = next_steps(plan, settled)
    if not steps:
        return []
    lines = [f"Next: {steps[0].title}"]
    if steps[0].id in irreversible_steps(plan):
        lines.append("▲ This cannot be undone. Continuing confirms it.")
    return lines + [
        f"{len(steps)} steps run without a pause: {sequence.reason}."
        for sequence in critical_sequences(plan)
        if steps[0].id in sequence.steps[:-1]
    ]


def since_then(plan: Plan) -> str:
    """Explain why a cluster that was already brought up has pending changes."""
    first, *more = plan.changes
    problem = "could not be verified" if first in plan.unseen else "needs to run"
    others = f" (and {len(more)} more)" if more else ""
    return f"An earlier run completed, but “{first.title}” {problem}{others}."


def log_html(plan: Plan, records: Sequence[Record], step: str = "") -> str:
    """Render the latest journal records, newest first. The log of a single step omits its title."""
    selected = [record for record in records if step in ("", record.step)][-LOG_LINES:]
    lines = "".join(
        f"<p>{record.time - records[0].time:6.1f} s  {escape(_log_line(plan, record, not step))}</p>"
        for record in reversed(selected)
    )
    if step:  # no role: a screen reader would announce each line twice
        return f'<div class="meshlab-log">{lines}</div>'
    return f'<div class="meshlab-log" role="log">{lines or "<p>The log is empty.</p>"}</div>'


def _log_line(plan: Plan, record: Record, with_title: bool) -> str:
    step = next((step for step in plan if step.id == record.step), None)
    if step is None:
        return f"{'·':9}  {record.text or record.kind.value}"
    state = status_label(step, STANDS.get(record.kind, ""))
    redundant = record.kind is Kind.ADOPTED and record.attempt == 0  # its text only restates the label
    text = titled(step.title, "" if redundant else record.text)
    if not with_title:
        text = text.removeprefix(step.title).lstrip(": ")
    return f"{label(state) if state else '·':9}  {text}"
