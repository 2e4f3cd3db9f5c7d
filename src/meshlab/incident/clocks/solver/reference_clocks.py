"""Choose which clocks to trust when only their relative offsets are known."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.clocks.observations import UTC
from meshlab.incident.clocks.zones import quarter

RIGHT_S = 1.0
"""The assumed error of a clock without constraints, since machines normally use NTP."""
NEARLY_S = 3.0
"""A clock with a smaller apparent offset may still be correct."""
ZONED_S = 12.0
"""An offset this close to a multiple of 15 minutes may be a time zone."""

Key = tuple[str, int]
"""A clock's name and zone group. Group 0 means the zone is known."""
Era = tuple[Key, int]
"""A clock between two steps."""

TRUE: Era = ((UTC, 0), 0)
"""The era that represents true time, as served by NTP."""


def true_times(clocks: Mapping[Era, float]) -> list[tuple[float, float]]:
    """Return (penalty, relative offset) candidates for true time, likeliest first.

    The best candidate makes the most clocks correct. Ties favor clocks being behind, which happens when a
    machine is paused or boots in 1970.
    """
    candidates = {round(offset / NEARLY_S): offset for offset in sorted(clocks.values())}
    if TRUE in clocks:
        candidates = {0: clocks[TRUE]}
    return sorted(
        (sum(_oddity(clock, offset - candidate) for clock, offset in clocks.items()), candidate)
        for candidate in candidates.values()
    )


def _oddity(clock: Era, off: float) -> float:
    """Score how unlikely a clock is to have this offset."""
    if abs(off) <= RIGHT_S:
        return 0.0
    if abs(off) <= NEARLY_S:
        return 0.5
    (_, zone_group), _ = clock
    if zone_group and abs(off - quarter(off)) <= ZONED_S:
        return 0.2
    return 1.0 if off > 0 else 1.02
