"""What a result rests on that the design does not say: an import assumed it, and a person is to know."""

from __future__ import annotations

from meshlab.model import Topology
from meshlab.review.interface import names, stated

_FEW = 3


def assumed(topology: Topology, what: str, *fields: str) -> tuple[str, ...]:
    """Gives a sentence with the parts of which one of the fields was assumed; none where the design says them all."""
    parts = [part.name for part in topology if not all(stated(part, field) for field in fields)]
    if not parts:
        return ()
    more = [f"{len(parts) - _FEW} more"] if len(parts) > _FEW else []
    return (f"{what} of {names([*parts[:_FEW], *more])}: not in the design, assumed during import",)
