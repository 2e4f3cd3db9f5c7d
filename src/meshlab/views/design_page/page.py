"""Rendering of the design page, with its controls and data, as a single HTML file."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.planning.progress import Progress
from meshlab.planning.sampling import WORLDS
from meshlab.reporting.html import render
from meshlab.views.design_page.breaking import breaking
from meshlab.views.design_page.grid import AS_IT_IS, AXES, DEPENDS, grid

_TURNED = {
    "growth": "data growth multiplier",
    "months": "planning horizon (months)",
    "workers": "extra workers",
    "load": "load (requests/s per request type)",
    "distance": "inter-site latency multiplier",
}
_ANSWERS = {"downtime": "Availability", "room": "Capacity", "requests": "Latency", "cost": "Cost"}


def site_page(
    topology: Topology, design: str, *, seed: int = 0, worlds: int = WORLDS, progress: Progress | None = None
) -> str:
    """Return a self-contained design page that makes no network requests.

    `design` is the file name to display. The keyword arguments are passed to `compute_grid`.
    """
    data = {
        "breaking": breaking(topology),
        "axes": AXES,
        "asItIs": {name: AXES[name].index(value) for name, value in AS_IT_IS.items()},
        "depends": DEPENDS,
        "grid": grid(topology, seed=seed, worlds=worlds, progress=progress),
    }
    title = f"{topology.name}: {len(topology.machines)} machines"
    return render(
        "views/design_page/page.html",
        title=title,
        design=design,
        data=data,
        sliders=_TURNED,
        answers=_ANSWERS,
    )
