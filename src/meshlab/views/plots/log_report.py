"""Render the report of imported logs with its figures."""

from __future__ import annotations

from pathlib import Path

from meshlab.incident.rank.scenario import modelled
from meshlab.incident.record import Incident
from meshlab.incident.report.from_logs.page import log_report
from meshlab.incident.report.from_logs.simulated import NotSimulated, Simulated, episode_of, worst_states
from meshlab.incident.report.from_logs.summary import Summary
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import lines
from meshlab.incident.report.markdown import markdown
from meshlab.views.log_viewer.viewer import load_viewer_script, render_log_viewer
from meshlab.views.plots.lanes import render_swimlanes


def render_log_report(
    folder: Path,
    summary: Summary,
    at: Path,
    simulation: Simulated | NotSimulated | None = None,
    *,
    links: bool = True,
) -> tuple[str, str]:
    """Return the report as self-contained HTML, and as Markdown with links relative to the folder `at`."""
    incident = Incident.load(folder)
    records = lines(folder)
    page = log_report(incident, summary, simulation)
    figures: dict[str, bytes | str] = {
        "lanes": render_swimlanes(page.lanes),
        "lines": render_log_viewer(records) if records else "",
    }
    if modelled(incident):  # its topology was given, or derived from the evidence
        from meshlab.views.state_badges import render_png
        from meshlab.views.topology.plot import plot_topology

        states = worst_states(episode_of(incident, summary))
        figures["topology"] = render_png(plot_topology(incident.topology, timeline_state=states))
    return html(page, figures, load_viewer_script() if records else ""), markdown(page, at=at, links=links)
