"""Render the diagnosis as HTML for a notebook.

The evidence can contain several episodes, which are separate periods of symptoms. One is shown at a time.
"""

from base64 import b64encode

from meshlab.base.reporting.html import render
from meshlab.incident.parse.shifts import describe_shift
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.overview import build_overview
from meshlab.incident.report.from_logs.particulars import list_particulars
from meshlab.incident.summary.records import Summary


def render_diagnosis(summary: Summary) -> str:
    """Return the overview that triage prints, and the particulars in a fold. The warnings are left to the notes."""
    overview = {label: entries for label, entries in build_overview(summary).items() if label != "warning"}
    return render(
        "views/diagnosis.html",
        headline=summary.headline,
        parts=overview,
        folded=list_particulars(summary),
        plot=_render_plot(summary),
    )


def _render_plot(summary: Summary) -> dict[str, str]:
    """Return the PNG and the alternative text of the series that changed, if any did."""
    if not (shifts := content.shifts(summary)):
        return {}
    from meshlab.views.images import render_png
    from meshlab.views.plots.shifts import plot_shifts

    return {
        "png": b64encode(render_png(plot_shifts(shifts))).decode(),
        "text": "; ".join(map(describe_shift, shifts)),
    }
