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
from meshlab.views.log_viewer.closer import closer, script
from meshlab.views.plots.lanes import lanes_drawn


def render_log_report(
    folder: Path,
    known: Summary,
    at: Path,
    played: Simulated | NotSimulated | None = None,
    *,
    links: bool = True,
) -> tuple[str, str]:
    """Return the report as self-contained HTML, and as Markdown with links relative to the folder `at`."""
    incident = Incident.load(folder)
    records = lines(folder)
    page = log_report(incident, known, played)
    figures: dict[str, bytes | str] = {
        "lanes": lanes_drawn(page.lanes),
        "lines": closer(records) if records else "",
    }
    if modelled(incident):
        from meshlab.views.state_badges import png
        from meshlab.views.topology.plot import plot_topology

        states = worst_states(episode_of(incident, known))
        figures["topology"] = png(plot_topology(incident.topology, timeline_state=states))
    return html(page, figures, script() if records else ""), markdown(page, at=at, links=links)
