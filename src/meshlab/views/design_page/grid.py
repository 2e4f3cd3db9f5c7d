"""Precomputed what-if results for every slider position of the design page."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any

from meshlab.model import Topology
from meshlab.planning.progress import Progress
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT
from meshlab.planning.whatif import Change, WhatIfEvaluator
from meshlab.views.whatif_tables import render_sections

SECONDS_PER_MONTH = 31_557_600.0 / 12
SLIDER_VALUES: dict[str, tuple[float, ...]] = {
    "growth": (0.5, 1, 1.5, 2, 3, 5),
    "months": (12, 24, 36, 60),
    "load": (0, 200, 500, 1000),
    "distance": (1, 2, 5),
    "workers": (0, 1, 2),
}
"""The values of each slider, including the baseline value.

``growth`` multiplies growth rates, ``months`` is the horizon, ``load`` is in requests per second, ``distance``
multiplies inter-site latency, and ``workers`` counts extra workers.
"""
BASELINE = {"growth": 1, "months": 24, "load": 0, "distance": 1, "workers": 0}
SLIDERS_BY_SECTION: dict[str, tuple[str, ...]] = {
    "room": ("workers", "growth", "months"),
    "requests": ("workers", "distance", "load"),
    "downtime": ("workers",),
    "cost": ("workers",),
}
"""The sliders that affect each section (``room`` is the capacity section). Only their combinations are computed."""


def compute_grid(
    topology: Topology,
    *,
    seed: int = 0,
    samples: int = DEFAULT_SAMPLE_COUNT,
    progress: Progress | None = None,
) -> dict[str, Any]:
    """Return each section's HTML keyed by slider indices: ``{"room": {"0,1,1": "<table…"}}``.

    Parameters
    ----------
    samples, seed
        Monte Carlo settings, as in the capacity plan. The same seed produces identical results.
    progress
        Called before each grid point with the completed count, the total and the section name.
    """
    evaluate = WhatIfEvaluator(topology, seed=seed, samples=samples)
    baseline = evaluate(Change(), BASELINE["months"] * SECONDS_PER_MONTH)
    points = list(_iter_grid_points())
    tables: dict[str, dict[str, str]] = {name: {} for name in SLIDERS_BY_SECTION}
    for completed_count, (name, indices) in enumerate(points):
        if progress:
            progress(completed_count, len(points), "capacity" if name == "room" else name)
        values = BASELINE | {axis: SLIDER_VALUES[axis][index] for axis, index in indices.items()}
        change = Change(values["growth"], values["load"], values["distance"], int(values["workers"]))
        result = evaluate(change, values["months"] * SECONDS_PER_MONTH)
        tables[name][",".join(str(indices[axis]) for axis in SLIDERS_BY_SECTION[name])] = render_sections(
            result, baseline
        )[name]
    if progress:
        progress(len(points), len(points), "")
    return tables


def _iter_grid_points() -> Iterator[tuple[str, dict[str, int]]]:
    for name, axes in SLIDERS_BY_SECTION.items():
        for indices in product(*(range(len(SLIDER_VALUES[axis])) for axis in axes)):
            yield name, dict(zip(axes, indices, strict=True))
