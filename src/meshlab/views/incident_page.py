"""An incident as one page without a kernel: slider, predicted above observed, map and states of each moment."""

from __future__ import annotations

import base64
from pathlib import Path

from meshlab.model import State
from meshlab.reporting.html import render
from meshlab.views.panels.components.lanes import Lanes
from meshlab.views.panels.incident import LANES, IncidentPanel
from meshlab.views.state_badges import svg

MOST = 120
"""Moments at which something changes that are told apart; a longer incident keeps its first ones."""


def incident_page(panel: IncidentPanel, title: str, said: str = "") -> str:
    """Gives an incident's page, which needs nothing else and asks nobody for anything.

    Parameters
    ----------
    panel
        The incident, with what was predicted for its cause.
    said
        What happened and why, in a sentence or two.
    """
    times = [0.0, *(time for _, time in panel.moments())][:MOST]
    maps, which = _maps(panel, times)
    lanes = Lanes(panel.lanes(), LANES)
    frames = {
        "times": times,
        "words": [panel.words(time) for time in times],
        "tables": [panel.table(time) for time in times],
        "maps": maps,
        "map": which,
        "lanes": {"start": lanes.start, "end": lanes.end, "left": lanes.left, "width": lanes.width},
    }
    slider = {"first": panel.worst(), "horizon": panel.observed.horizon}
    return render("views/incident_page.html", title=title, summary=said, frames=frames, lanes=lanes, **slider)


def write_page(panel: IncidentPanel, path: Path, title: str, said: str = "") -> Path:
    """Writes an incident's page to a file and gives the file back; texts as in `incident_page`."""
    path.write_text(incident_page(panel, title, said), encoding="utf-8")
    return path


def _maps(panel: IncidentPanel, times: list[float]) -> tuple[list[str], list[int]]:
    """The maps that differ, as addresses of pictures, and which of them belongs to each moment."""
    import matplotlib

    drawn: dict[tuple[tuple[str, State], ...], str] = {}
    found: dict[str, int] = {}
    which = []
    for time in times:
        states = tuple(panel.seen(time).items())
        if states not in drawn:  # drawing one takes a fifth of a second
            with matplotlib.rc_context({"svg.fonttype": "none"}):  # a third of the size
                picture = base64.b64encode(svg(panel.map(time))).decode("ascii")
            drawn[states] = f"data:image/svg+xml;base64,{picture}"
        which.append(found.setdefault(drawn[states], len(found)))
    return list(found), which
