"""Notes on values that the spec does not state and that were assumed during import."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.review.interface import names, stated

_FEW = 3


def assumed(topology: Topology, what: str, *fields: str) -> tuple[str, ...]:
    """Return one note naming the components for which any of `fields` was assumed, or an empty tuple."""
    components = [
        component.name for component in topology if not all(stated(component, field) for field in fields)
    ]
    if not components:
        return ()
    remainder = [f"{len(components) - _FEW} more"] if len(components) > _FEW else []
    return (f"{what} of {names([*components[:_FEW], *remainder])}: not in the design, assumed during import",)
