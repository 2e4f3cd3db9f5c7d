"""The diagnosis of imported logs as HTML for a notebook."""

from __future__ import annotations

from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.content import Entry, limited
from meshlab.incident.report.from_logs.summary import Summary
from meshlab.reporting.html import render


def render_diagnosis(summary: Summary) -> str:
    """Return the state at capture and the selected episode, with the content of the triage screen."""
    causes = limited(content.causes(summary), 3, ".causes()")
    others = len(summary["episodes"]) - 1
    more = [Entry(f"{others} more in .episodes(); choose one with .select()")] if others > 0 else []
    parts = {
        "State": limited(content.state(summary), 4, ".state()"),
        "Coverage": limited(content.coverage(summary), 4, ".report()"),
        "Episode": [*content.current_episode(summary), *more],
        "Causes": causes,
        "Unusual": limited(content.messages(summary, shown=causes), 3, ".anomalies()"),
        "Changed": limited(content.changes(summary), 3, ".changes()"),
        "Next steps": content.actions(summary),
    }
    return render("views/diagnosis.html", headline=summary["headline"], parts=parts)
