"""Flag machines with generic names, such as "GPU Node", that imported diagrams may show twice.

The flag is a gap: a note on the machine that asks the user to check an assumption.
"""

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
    earlier_machines: dict[str, PartialComponent] = {}
    for drawing in drawings:
        machines = drawing.find_all(Machine)
        matches = match_machines(tuple(earlier_machines.values()), machines)
        matched_earlier_names = {first.name for first, _ in matches}
        matched_names = {second.name for _, second in matches}
        unmatched_earlier = [
            machine for machine in earlier_machines.values() if machine.name not in matched_earlier_names
        ]
        new_machines = [machine for machine in machines if machine.name not in matched_names]
        neighbours = _find_similar_neighbours(drawing)
        flagged: dict[str, PartialComponent] = {}
        for machine in new_machines:
            if not parse_unnumbered_name(machine.name):
                continue
            compatible = (candidate for candidate in unmatched_earlier if are_compatible(candidate, machine))
            if other := neighbours.get(machine.name) or next(compatible, None):
                flagged[machine.name] = _flag_duplicate(machine, other)
        parts = (
            flagged.get(machine.name, machine) if machine.kind is Machine else machine
            for machine in drawing.components
        )
        yield replace(drawing, components=tuple(parts))
        earlier_machines |= {machine.name: machine for machine in new_machines}


def _find_similar_neighbours(drawing: PartialSpec) -> dict[str, PartialComponent]:
    """Map each machine name to a connected machine whose name is its suffix."""
    machines = {machine.name: machine for machine in drawing.find_all(Machine)}
    return {
        name: machines[other]
        for edge in drawing.drawn
        for name, other in ((edge.source, edge.target), (edge.target, edge.source))
        if other in machines and name.endswith(f"-{other}")
    }


def _flag_duplicate(machine: PartialComponent, other: PartialComponent) -> PartialComponent:
    gap = f"machines: possible duplicate of {other.location}; assuming a separate machine (exclude it with `--as`)"
    return machine.with_gaps(gap)
