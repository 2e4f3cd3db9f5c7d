"""A plan's changes in a notebook: the edits as a table, their effects, and the folded differences of resources."""

from collections.abc import Sequence
from html import escape

from meshlab.base.messages.sanitize import cut_at_difference, sanitize_text
from meshlab.base.reporting.html import html_table
from meshlab.provision.plan.changes import Change
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.change_summary import format_plan_changes
from meshlab.views.tables import Prose

_MAX_VALUE_CHARS = 100
_WHOLE_COMPONENT = {"add": "(added)", "remove": "(removed)"}


def render_changes(plan: Plan, spec_edits: SpecEdits, notes: Sequence[str] = ()) -> str:
    """Return what a plan changes, followed by the `notes`. Only the fold has the fields and ids of resources."""
    html = ""
    if spec_edits.changes:
        headings = ("component", "field", "before", "after")
        rows = map(_format_edit, spec_edits.changes)
        html += html_table("dataframe", "Edits of the spec", headings, rows, live=False)
    summary = [*format_plan_changes(plan, spec_edits, with_fields=False), *notes]
    html += Prose(map(sanitize_text, summary))._repr_html_()
    text = escape("\n".join(map(sanitize_text, format_plan_changes(plan, spec_edits))))
    style = "white-space: pre-wrap; overflow-wrap: anywhere; font: 12px/1.35 monospace"
    html += f'<details><summary>Changes by resource</summary><pre style="{style}">{text}</pre></details>'
    return f'<div class="meshlab-changes">{html}</div>'


def _format_edit(edit: Change) -> list[str]:
    values = cut_at_difference([edit.before, edit.after], _MAX_VALUE_CHARS)
    field = edit.field or _WHOLE_COMPONENT[edit.action]
    if edit.before == edit.after:
        field += " (its hidden content changes)"
    return [sanitize_text(cell, single_line=True) for cell in (edit.component, field, *values)]
