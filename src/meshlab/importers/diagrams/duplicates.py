"""Flag machines with generic names, such as "GPU Node", that may have been drawn twice."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.importers.diagrams.names import parse_unnumbered_name
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, are_compatible, match_machines
from meshlab.model.components import Machine


def flag_possible_duplicates(drawings: Sequence[PartialSpec]) -> Iterator[PartialSpec]:
    """Add a gap to each unnumbered machine that may duplicate another.

    The other machine either appears only in an earlier diagram, or has a similar name and is joined by an
    arrow. The latter is common when a diagram shows both the physical network and the overlay.
    """
    earlier: dict[str, PartialComponent] = {}
    for drawing in drawings:
        machines = drawing.find_all(Machine)
        matches = match_machines(tuple(earlier.values()), machines)
        shown = {first.name for first, _ in matches}
        known = {second.name for _, second in matches}
        absent = [part for part in earlier.values() if part.name not in shown]
        new = [part for part in machines if part.name not in known]
        namesakes = _namesakes(drawing)
        flagged: dict[str, PartialComponent] = {}
        for part in new:
            if not parse_unnumbered_name(part.name):
                continue
            compatible = (candidate for candidate in absent if are_compatible(candidate, part))
            if other := namesakes.get(part.name) or next(compatible, None):
                flagged[part.name] = _flag_duplicate(part, other)
        parts = (flagged.get(part.name, part) if part.kind is Machine else part for part in drawing.parts)
        yield replace(drawing, parts=tuple(parts))
        earlier |= {part.name: part for part in new}


def _namesakes(drawing: PartialSpec) -> dict[str, PartialComponent]:
    """Map each machine name to a connected machine whose name is its suffix."""
    machines = {part.name: part for part in drawing.find_all(Machine)}
    return {
        name: machines[other]
        for edge in drawing.drawn
        for name, other in ((edge.source, edge.target), (edge.target, edge.source))
        if other in machines and name.endswith(f"-{other}")
    }


def _flag_duplicate(part: PartialComponent, other: PartialComponent) -> PartialComponent:
    gap = (
        f"machines: possible duplicate of {other.where}; assuming a separate machine (exclude it with `--as`)"
    )
    return replace(part, doubts=(*part.doubts, gap))
