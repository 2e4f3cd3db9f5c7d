"""Choose which clocks to trust when only their relative offsets are known."""

from collections.abc import Mapping
from typing import NamedTuple

from meshlab.incident.clocks.observations import UTC
from meshlab.incident.clocks.records import ClockKey, ClockSegment
from meshlab.incident.clocks.zones import round_to_quarter_hour

DEFAULT_CLOCK_ERROR_S = 1.0
"""The assumed error of a clock without constraints, since machines normally use NTP."""
SKEW_THRESHOLD_S = 3.0
"""A clock with a smaller apparent offset may still be correct."""
ZONE_TOLERANCE_S = 12.0
"""An offset this close to a multiple of 15 minutes may be a time zone."""


TRUE_TIME = ClockSegment(ClockKey(UTC), 0)
"""The segment that represents true time, as served by NTP."""


class ReferenceOffset(NamedTuple):
    """A relative offset that could be true time, and how unlikely the clocks' offsets would then be."""

    penalty: float
    offset: float


def rank_reference_offsets(clocks: Mapping[ClockSegment, float]) -> list[ReferenceOffset]:
    """Return the candidates for true time, likeliest first.

    The best candidate makes the most clocks correct. Ties favor clocks being behind, which happens when a
    machine is paused or boots in 1970.
    """
    candidates = {round(offset / SKEW_THRESHOLD_S): offset for offset in sorted(clocks.values())}
    if TRUE_TIME in clocks:
        candidates = {0: clocks[TRUE_TIME]}
    return sorted(
        ReferenceOffset(
            sum(_compute_skew_penalty(clock, offset - candidate) for clock, offset in clocks.items()),
            candidate,
        )
        for candidate in candidates.values()
    )


def _compute_skew_penalty(segment: ClockSegment, offset_s: float) -> float:
    """Score how unlikely a clock is to have this offset."""
    if abs(offset_s) <= DEFAULT_CLOCK_ERROR_S:
        return 0.0
    if abs(offset_s) <= SKEW_THRESHOLD_S:
        return 0.5
    if segment.clock.zone_group and abs(offset_s - round_to_quarter_hour(offset_s)) <= ZONE_TOLERANCE_S:
        return 0.2
    # A positive offset means that the clock is behind. The extra 0.02 only breaks ties.
    return 1.0 if offset_s > 0 else 1.02
