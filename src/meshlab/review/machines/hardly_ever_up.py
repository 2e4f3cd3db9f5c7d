"""Reliabilities by which a part is down for most of its life, or for years at a time."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.review.interface import Finding

SOURCES = ("https://sre.google/sre-book/availability-table/",)
REPAIR_S = 2 * 31_557_600.0
DOWN = 0.5


def look(topology: Topology) -> Iterator[Finding]:
    for component in topology:
        if component.reliability is None:
            continue
        down = component.reliability.unavailability
        repair = component.reliability.repair.mean
        if down <= DOWN and repair <= REPAIR_S:
            continue
        yield Finding(
            "hardly-ever-up",
            "warning",
            (component.name,),
            f"the spec implies that {component.name} is down {down:.0%} of the time, {duration(repair)} per failure",
            "A wrong unit in `fails` or `repair` invalidates availability figures, forecasts and advice.",
            f"{component.name}: fails {component.reliability.rate * 31_557_600:.3g}/y, repair {duration(repair)}",
            "Check the units of `fails` (failure rate) and `repair` (time to recover) in the spec.",
        )
