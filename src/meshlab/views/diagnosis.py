"""Render the diagnosis of imported logs as HTML for a notebook.

The logs can contain several episodes, which are separate periods of symptoms. One is shown at a time.
"""

from __future__ import annotations

from base64 import b64encode

from meshlab.base.reporting.html import render
from meshlab.incident.parse.shifts import describe_shift
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.changes import describe_changes, describe_trigger
from meshlab.incident.report.from_logs.client_failures import describe_client_failures
from meshlab.incident.report.from_logs.content import Entry, limited
from meshlab.incident.report.from_logs.summary import Summary, selected


def render_diagnosis(summary: Summary) -> str:
    """Return the state at capture and the selected episode, with the content of the triage screen."""
    causes = limited(content.causes(summary), 3, ".causes()")
    other_episode_count = len(summary["episodes"]) - 1
    more_episodes_note = (
        [Entry(f"{other_episode_count} more in .episodes(); choose one with .select()")]
        if other_episode_count > 0
        else []
    )
    sections = {
        "State": limited(content.state(summary), 4, ".state()"),
        "Coverage": limited(content.coverage(summary), 4, ".report()"),
        "Episode": [*content.current_episode(summary), *more_episodes_note],
        "Causes": causes,
        "Trigger": describe_trigger(summary),
        "Rejected": [Entry(cause["name"]) for cause in selected(summary).get("rejected", ())],
        "Impact": limited(describe_client_failures(summary), 3, ".outages()"),
        "Unusual": limited(content.messages(summary, shown=causes), 3, ".anomalies()"),
        "Changed": limited(describe_changes(summary), 3, ".changes()"),
        "Next steps": content.actions(summary),
    }
    # The headline names the episode and its first cause. What failed, and what changed before it, stay in view.
    folded = {label: sections.pop(label) for label in ("Episode", "Unusual")}
    folded["Other causes"] = causes[1:]
    sections["Causes"] = causes[:1]
    return render(
        "views/diagnosis.html",
        headline=summary["headline"],
        parts=sections,
        folded={label: entries for label, entries in folded.items() if entries},
        plot=_render_plot(summary),
    )


def _render_plot(summary: Summary) -> dict[str, str]:
    """Return the PNG and the alternative text of the series that changed, if any did."""
    if not (shifts := content.shifts(summary)):
        return {}
    from meshlab.views.plots.shifts import plot_shifts
    from meshlab.views.state_badges import render_png

    return {
        "png": b64encode(render_png(plot_shifts(shifts))).decode(),
        "text": "; ".join(map(describe_shift, shifts)),
    }
