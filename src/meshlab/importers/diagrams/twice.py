"""Machines that may be drawn twice: a box that is called "GPU Node" does not say which one it is."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.importers.diagrams.names import unnumbered
from meshlab.importers.partial_spec import Part, Stated, fits, same_machines
from meshlab.model.components import Machine


def with_doubles_doubted(drawings: Sequence[Stated]) -> Iterator[Stated]:
    """Gives the drawings with a doubt at each machine without a name of its own that may be an earlier one.

    Such a one is in an earlier drawing, and not in this one; or in this one, called alike and at the other end of an
    arrow, as where the network below and the overlay above both show it.
    """
    earlier: dict[str, Part] = {}
    for drawing in drawings:
        machines = drawing.of(Machine)
        again = same_machines(tuple(earlier.values()), machines)
        shown = {first.name for first, _ in again}
        known = {second.name for _, second in again}
        absent = [part for part in earlier.values() if part.name not in shown]
        new = [part for part in machines if part.name not in known]
        namesakes = _namesakes(drawing)
        doubted = {
            part.name: _doubted(part, other)
            for part in new
            if unnumbered(part.name)
            and (other := namesakes.get(part.name) or next((one for one in absent if fits(one, part)), None))
        }
        parts = (doubted.get(part.name, part) if part.kind is Machine else part for part in drawing.parts)
        yield replace(drawing, parts=tuple(parts))
        earlier |= {part.name: part for part in new}


def _namesakes(drawing: Stated) -> dict[str, Part]:
    """For each name, the machine at the other end of an arrow whose name it ends with."""
    machines = {part.name: part for part in drawing.of(Machine)}
    return {
        name: machines[other]
        for edge in drawing.drawn
        for name, other in ((edge.source, edge.target), (edge.target, edge.source))
        if other in machines and name.endswith(f"-{other}")
    }


def _doubted(part: Part, other: Part) -> Part:
    doubt = (
        f"machines: possible duplicate of {other.where}; assuming a separate machine (exclude it with `--as`)"
    )
    return replace(part, doubts=(*part.doubts, doubt))
