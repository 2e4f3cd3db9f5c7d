"""Format a plan and the status of its run for the terminal."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import table
from meshlab.provision.notices import left_out as left_out
from meshlab.provision.notices import passed_over as passed_over
from meshlab.provision.notices import unseen as unseen

if TYPE_CHECKING:
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.status import Standing

UNTOUCHED = "untouched"
SETTLED = ("done", "adopted")
MOST_OF_A_DIFF = 12


def steps(made: Plan, rows: Sequence[dict[str, Any]], *, every: bool, why: bool) -> str:
    """Return the table of a plan's steps. Completed and unchanged steps are listed only with `show_all`."""
    from meshlab.provision.plan.preview import seconds

    if not rows:
        return "nothing to do"
    changing = {step.id for step in made.changes}
    done = [row for row in rows if row.get("stands") in SETTLED]
    idle = [row for row in rows if row["step"] not in changing and row["action"] != "check"]
    hidden = [] if every else [row for row in rows if row in done or row in idle]
    if not changing and not every:
        return f"all {len(rows)} steps are up to date: --all shows them"
    columns = ["description", "action", "time", "USD/month", "risk", *(["why"] if why else []), "step"]
    visible = [row for row in rows if row not in hidden]
    cells = [
        [
            row["title"],
            _will(made, row),
            seconds(row["duration_s"]) if row["step"] in changing else "",
            _dollars(row),
            _mind(row),
            *([row["why"]] if why else []),
            row["step"],
        ]
        for row in visible
    ]
    lines = [table("plan", columns, cells)]
    if hidden:
        lines.append(f"{len(hidden)} more steps are done or up to date: --all shows them")
    return "\n".join([*lines, *_explained(visible)])


def diffs(made: Plan, rows: Sequence[dict[str, Any]], *, every: bool) -> list[str]:
    """Return a unified diff for each step that changes an existing resource, truncated unless `show_all` is set."""
    from meshlab.provision.plan.preview import diff

    lines = []
    for row in rows:
        diff_lines = [] if row.get("stands") in SETTLED else diff(made, made[row["step"]])
        omitted = 0 if every else max(0, len(diff_lines) - MOST_OF_A_DIFF)
        lines += diff_lines[: len(diff_lines) - omitted]
        lines += [f"  and {omitted} more lines: --all shows them"] if omitted else []
    return lines


def standing(now: Standing | None, plan: Plan | None = None) -> list[str]:
    """Describe the unfinished run, if one exists and it belongs to `plan`."""
    if now is None or not now.open or (plan is not None and now.plan.run != plan.run):
        return []
    line = now.sentence()
    return [line[0].upper() + line[1:], *now.pause_notes()]


def _will(made: Plan, row: dict[str, Any]) -> str:
    if row.get("stands") in SETTLED:
        return "already done"
    return "not checked" if row["step"] in made.unlooked else str(row["action"])


def _dollars(row: dict[str, Any]) -> str:
    if row["usd_per_month"] is None:
        return "unknown"
    sign = -1 if row["action"] == "delete" else 1
    return f"{sign * row['usd_per_month']:+,.2f}" if row["usd_per_month"] else ""


def _mind(row: dict[str, Any]) -> str:
    from meshlab.provision.guard.rule import ruling_label

    ruling = ruling_label(row.get("guard", {}).get("ruling", UNTOUCHED))
    risks = {"irreversible": row["irreversible"], f"guard: {ruling}": ruling != UNTOUCHED}
    return ", ".join(risk for risk, applies in risks.items() if applies)


def _explained(rows: Sequence[dict[str, Any]]) -> list[str]:
    """Explain the labels that appear in the risk column."""
    from meshlab.provision.guard.rule import ruling_label
    from meshlab.provision.run.brief import GUARD_WORDS

    rulings = {row.get("guard", {}).get("ruling", UNTOUCHED) for row in rows}
    lines = [
        f"quorum guard: {ruling_label(ruling)} - the step {GUARD_WORDS[ruling]}"
        for ruling in GUARD_WORDS
        if ruling in rulings
    ]
    if any(row["irreversible"] for row in rows):
        lines.insert(0, "irreversible: cannot be undone, and is never retried without checking its result")
    return lines
