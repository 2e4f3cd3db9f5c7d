"""Flag machines with generic names, such as "GPU Node", that may have been drawn twice."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.importers.diagrams.names import unnumbered
from meshlab.importers.partial_spec import Part, Stated, fits, same_machines
from meshlab.model.components import Machine


def with_doubles_doubted(drawings: Sequence[Stated]) -> Iterator[Stated]:
    """Add a gap to each unnumbered machine that may duplicate another.

    The other machine either appears only in an earlier diagram, or has a similar name and is joined by an
    arrow. The latter is common when a diagram shows both the physical network and the overlay.
    """
    earlier: dict[str, Part] = {}
    for drawing in drawings:
        machines = drawing.of(Machine)
        matches = same_machines(tuple(earlier.values()), machines)
        shown = {first.name for first, _ in matches}
        known = {second.name for _, second in matches}
        absent = [part for part in earlier.values() if part.name not in shown]
        new = [part for part in machines if part.name not in known]
        namesakes = _namesakes(drawing)
        flagged: dict[str, Part] = {}
        for part in new:
            if not unnumbered(part.name):
                continue
            compatible = (candidate for candidate in absent if fits(candidate, part))
            if other := namesakes.get(part.name) or next(compatible, None):
                flagged[part.name] = _doubted(part, other)
        parts = (flagged.get(part.name, part) if part.kind is Machine else part for part in drawing.parts)
        yield replace(drawing, parts=tuple(parts))
        earlier |= {part.name: part for part in new}


def _namesakes(drawing: Stated) -> dict[str, Part]:
    """Map each machine name to a connected machine whose name is its suffix."""
    machines = {part.name: part for part in drawing.of(Machine)}
    return {
        name: machines[other]
        for edge in drawing.drawn
        for name, other in ((edge.source, edge.target), (edge.target, edge.source))
        if other in machines and name.endswith(f"-{other}")
    }


def _doubted(part: Part, other: Part) -> Part:
    gap = (
        f"machines: possible duplicate of {other.where}; assuming a separate machine (exclude it with `--as`)"
    )
    return replace(part, doubts=(*part.doubts, gap))
