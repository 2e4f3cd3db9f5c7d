"""A standalone HTML page that replays an incident and compares predicted with observed states."""

import base64

import matplotlib

from meshlab.base.reporting.html import render
from meshlab.model import State
from meshlab.views.images import render_svg
from meshlab.views.panels.components.timeline_image import TimelineImage
from meshlab.views.panels.incident import TIMELINE_ALT_TEXT, IncidentPanel
from meshlab.views.topology.plot import plot_topology

MAX_FRAMES = 120
"""State changes after this many frames are omitted."""


def render_incident_page(panel: IncidentPanel, title: str, summary: str = "") -> str:
    """Return a self-contained incident page that makes no network requests.

    `panel` supplies the observed and predicted timelines. `summary` describes the incident in a sentence or two.
    """
    times = [0.0, *(time for _, time in panel.list_state_changes())][:MAX_FRAMES]
    diagram_urls, diagram_indices = _render_diagrams(panel, times)
    timeline_image = TimelineImage(panel.plot_states(), TIMELINE_ALT_TEXT)
    frames = {
        "times": times,
        "words": [panel.describe(time) for time in times],
        "tables": [panel.table(time) for time in times],
        "maps": diagram_urls,
        "map": diagram_indices,
        "plot": {
            "start": timeline_image.start,
            "end": timeline_image.end,
            "left": timeline_image.left,
            "width": timeline_image.width,
        },
    }
    return render(
        "views/incident_page.html",
        title=title,
        summary=summary,
        frames=frames,
        plot=timeline_image,
        first=panel.find_worst_time(),
        horizon=panel.observed.horizon,
    )


def _render_diagrams(panel: IncidentPanel, times: list[float]) -> tuple[list[str], list[int]]:
    """Return the distinct topology diagrams as data URLs, and the index of the diagram for each time."""
    url_by_states: dict[tuple[tuple[str, State], ...], str] = {}
    index_by_url: dict[str, int] = {}
    diagram_indices = []
    for time in times:
        states = tuple(panel.get_observed_states(time).items())
        if states not in url_by_states:  # each diagram takes about 0.2 s to draw
            with matplotlib.rc_context({"svg.fonttype": "none"}):  # a third of the size
                svg = render_svg(plot_topology(panel.topology, timeline_state=dict(states)))
            url_by_states[states] = f"data:image/svg+xml;base64,{base64.b64encode(svg).decode()}"
        diagram_indices.append(index_by_url.setdefault(url_by_states[states], len(index_by_url)))
    return list(index_by_url), diagram_indices
