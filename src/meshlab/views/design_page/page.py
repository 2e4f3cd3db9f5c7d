"""Rendering of the design page, with its controls and data, as a single HTML file."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.planning.progress import Progress
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT
from meshlab.reporting.html import render
from meshlab.views.design_page.failure_model import export_failure_model
from meshlab.views.design_page.grid import BASELINE, SLIDER_VALUES, SLIDERS_BY_SECTION, compute_grid

_SLIDER_LABELS = {
    "growth": "data growth multiplier",
    "months": "planning horizon (months)",
    "workers": "extra workers",
    "load": "load (requests/s per request type)",
    "distance": "inter-site latency multiplier",
}
_SECTION_HEADINGS = {"downtime": "Availability", "room": "Capacity", "requests": "Latency", "cost": "Cost"}


def site_page(
    topology: Topology,
    design: str,
    *,
    seed: int = 0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    progress: Progress | None = None,
) -> str:
    """Return a self-contained design page that makes no network requests.

    `design` is the file name to display. The keyword arguments are passed to `compute_grid`.
    """
    data = {
        "breaking": export_failure_model(topology),
        "axes": SLIDER_VALUES,
        "asItIs": {name: SLIDER_VALUES[name].index(value) for name, value in BASELINE.items()},
        "depends": SLIDERS_BY_SECTION,
        "grid": compute_grid(topology, seed=seed, samples=samples, progress=progress),
    }
    title = f"{topology.name}: {len(topology.machines)} machines"
    return render(
        "views/design_page/page.html",
        title=title,
        design=design,
        data=data,
        sliders=_SLIDER_LABELS,
        answers=_SECTION_HEADINGS,
    )
