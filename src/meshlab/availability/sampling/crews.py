"""The repair policy: how many crews repair failed components, and in which order.

Both the exact Markov chain solver and the Monte Carlo sampler use it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from meshlab.model.errors import InputError


class RepairOrder(Enum):
    """How a free crew selects the next component. Repairs are never preempted."""

    FIRST_COME = "first come"
    """The component that has waited longest."""
    RANDOM = "random"
    """A waiting component chosen uniformly at random."""
    PRIORITY = "priority"
    """The component with the lowest rank in `Crews.ranks`. Ties are broken at random."""
    SEARCH = "search"
    """Free crews inspect all locations with a failure at once, and repair where an inspection finishes first."""


@dataclass(frozen=True)
class Crews:
    """The number of repair crews and their policy. A count of 0 means unlimited crews.

    Parameters
    ----------
    inspection
        Mean seconds of an exponential inspection before each repair, which occupies a crew. Under
        `RepairOrder.SEARCH` it is instead the time to search one location.
    ranks
        Priorities for `RepairOrder.PRIORITY`, lowest first. Unlisted components come last.
    places
        Locations for `RepairOrder.SEARCH`. Each unlisted component has a separate location.
    """

    count: int = 0
    order: RepairOrder = RepairOrder.FIRST_COME
    inspection: float = 0.0
    ranks: Mapping[str, int] = field(default_factory=dict)
    places: Mapping[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.count < 0 or self.inspection < 0:
            raise InputError.single("crews", "negative repair crew count or inspection time", "use 0 or more")
        if self.order is RepairOrder.SEARCH and not (self.count and self.inspection):
            raise InputError.single(
                "crews", "repair order 'search' needs a crew count and an inspection time", "set both above 0"
            )

    def rank(self, part: str) -> int:
        """Return the component's rank, which is 0 unless repairs are prioritised."""
        if self.order is not RepairOrder.PRIORITY:
            return 0
        return self.ranks.get(part, max(self.ranks.values(), default=0) + 1)

    def place(self, part: str) -> str:
        """Return the component's location, which is empty unless crews search for failures."""
        return self.places.get(part, part) if self.order is RepairOrder.SEARCH else ""
