"""Which clocks are right, where it is only known how they stand to each other."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.clocks.observations import UTC
from meshlab.incident.clocks.zones import quarter

RIGHT_S = 1.0
"""A clock of which nothing is known is taken to be right to this: machines keep their time by NTP."""
NEARLY_S = 3.0
"""A clock that seems to be off by less may be right."""
ZONED_S = 12.0
"""An offset that is nearer to a quarter of an hour may be a zone."""

Key = tuple[str, int]
"""A clock, and by which zone its stamps are read (0: by UTC)."""
Era = tuple[Key, int]
"""A clock between two steps."""

TRUE: Era = ((UTC, 0), 0)
"""True time itself, of which NTP servers tell."""


def true_times(clocks: Mapping[Era, float]) -> list[tuple[float, float]]:
    """Gives where true time may be among clocks, the likeliest first, each behind how odd it is that others are off.

    It is where most clocks are right. Where that leaves a choice, a clock is rather behind than ahead: it stood still
    with its machine, or began in 1970.
    """
    places = {round(where / NEARLY_S): where for where in sorted(clocks.values())}
    if TRUE in clocks:
        places = {0: clocks[TRUE]}
    return sorted(
        (sum(_oddity(clock, where - place) for clock, where in clocks.items()), place)
        for place in places.values()
    )


def _oddity(clock: Era, off: float) -> float:
    """Tells how odd it is that a clock is off by so much."""
    if abs(off) <= RIGHT_S:
        return 0.0
    if abs(off) <= NEARLY_S:
        return 0.5
    (_, apart), _ = clock
    if apart and abs(off - quarter(off)) <= ZONED_S:
        return 0.2
    return 1.0 if off > 0 else 1.02
