"""Notes on values that the spec does not state and that were assumed, during an import or for an offer."""

from meshlab.model import Topology
from meshlab.review.interface import is_specified, join_names

_MAX_LISTED_NAMES = 3


def describe_assumed_fields(topology: Topology, description: str, *fields: str) -> tuple[str, ...]:
    """Return one note naming the components for which any of `fields` was assumed, or an empty tuple."""
    components = [
        component.name
        for component in topology
        if not all(is_specified(component, field) for field in fields)
    ]
    if not components:
        return ()
    remainder = [f"{len(components) - _MAX_LISTED_NAMES} more"] if len(components) > _MAX_LISTED_NAMES else []
    return (
        f"{description} of {join_names([*components[:_MAX_LISTED_NAMES], *remainder])}: "
        "not in the design, so assumed; see `gaps`",
    )
