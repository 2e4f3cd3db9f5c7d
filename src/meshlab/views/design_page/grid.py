"""The answers of the what-if models at the points of a grid, each written once where it is the same."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any

from meshlab.model import Topology
from meshlab.planning.progress import Progress
from meshlab.planning.sampling import WORLDS
from meshlab.planning.whatif import Change, Quick
from meshlab.views.whatif_tables import sections

MONTH = 31_557_600.0 / 12
AXES: dict[str, tuple[float, ...]] = {
    "growth": (0.5, 1, 1.5, 2, 3, 5),
    "months": (12, 24, 36, 60),
    "load": (0, 200, 500, 1000),
    "distance": (1, 2, 5),
    "workers": (0, 1, 2),
}
"""The points of each number that can be turned; the design as it is lies on one of them."""
AS_IT_IS = {"growth": 1, "months": 24, "load": 0, "distance": 1, "workers": 0}
DEPENDS: dict[str, tuple[str, ...]] = {
    "room": ("workers", "growth", "months"),
    "requests": ("workers", "distance", "load"),
    "downtime": ("workers",),
    "cost": ("workers",),
}
"""What each answer depends on: all others of its points are the same."""


def grid(
    topology: Topology, *, seed: int = 0, worlds: int = WORLDS, progress: Progress | None = None
) -> dict[str, Any]:
    """Gives each answer's HTML by the places of what it depends on: ``{"room": {"0,1,1": "<table…"}}``.

    Parameters
    ----------
    worlds, seed
        As in the capacity plan: the same seed gives the same bits.
    progress
        Called before each point with how many are done, how many there are, and which comes next.
    """
    quick = Quick(topology, seed=seed, worlds=worlds)
    base = quick(Change(), AS_IT_IS["months"] * MONTH)
    points = list(_points())
    found: dict[str, dict[str, str]] = {name: {} for name in DEPENDS}
    for done, (name, places) in enumerate(points):
        if progress:
            progress(done, len(points), "capacity" if name == "room" else name)
        at = AS_IT_IS | {axis: AXES[axis][place] for axis, place in places.items()}
        change = Change(at["growth"], at["load"], at["distance"], int(at["workers"]))
        answer = quick(change, at["months"] * MONTH)
        found[name][",".join(str(places[axis]) for axis in DEPENDS[name])] = sections(answer, base)[name]
    if progress:
        progress(len(points), len(points), "")
    return found


def _points() -> Iterator[tuple[str, dict[str, int]]]:
    for name, axes in DEPENDS.items():
        for places in product(*(range(len(AXES[axis])) for axis in axes)):
            yield name, dict(zip(axes, places, strict=True))
