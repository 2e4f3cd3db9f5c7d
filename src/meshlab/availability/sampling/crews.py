"""Who mends what, and in which order: the rule that the exact chain and the sampled histories share."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum

from meshlab.model.errors import InputError


class Order(Enum):
    """Whom a free crew goes to. Nobody leaves a repair that has begun."""

    FIRST_COME = "first come"
    """The part that has waited longest."""
    RANDOM = "random"
    """Any part that waits, each as likely as the other."""
    PRIORITY = "priority"
    """One of the least rank (`Crews.ranks`), among equals any."""
    SEARCH = "search"
    """Free crews inspect all places where something waits at once, and mend where an inspection ends first."""


@dataclass(frozen=True)
class Crews:
    """How many repairs go on at once, and how a crew chooses; 0 crews are as many as are needed.

    Parameters
    ----------
    inspection
        Mean seconds of a stage before each repair, exponential. A crew is busy with it, except under
        `Order.SEARCH`, where it is what the search of one place takes.
    ranks
        For `Order.PRIORITY`: the lowest is mended first; a part that is not named comes last.
    places
        For `Order.SEARCH`: where a part stands. A part that is not named stands at a place of its own.
    """

    count: int = 0
    order: Order = Order.FIRST_COME
    inspection: float = 0.0
    ranks: Mapping[str, int] = field(default_factory=dict)
    places: Mapping[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.count < 0 or self.inspection < 0:
            raise InputError.single("crews", "negative repair crew count or inspection time", "use 0 or more")
        if self.order is Order.SEARCH and not (self.count and self.inspection):
            raise InputError.single(
                "crews", "repair order 'search' needs a crew count and an inspection time", "set both above 0"
            )

    def rank(self, part: str) -> int:
        """Gives the part's rank: 0 unless ranks count."""
        if self.order is not Order.PRIORITY:
            return 0
        return self.ranks.get(part, max(self.ranks.values(), default=0) + 1)

    def place(self, part: str) -> str:
        return self.places.get(part, part) if self.order is Order.SEARCH else ""
