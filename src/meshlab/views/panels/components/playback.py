"""The speed at which a timeline is played. An election of one second and an outage of hours must both be visible."""

import math
from collections.abc import Sequence
from itertools import accumulate, pairwise

from meshlab.model import Interval, State

_MIN_PERIOD_S = 0.7
_MAX_TOTAL_S = 60.0


def map_playback_times(intervals: Sequence[Interval], horizon: float) -> list[tuple[float, float]]:
    """Return (time in the timeline, time in the playback) in seconds, for both ends and every change of state.

    A period in which everything is up gets the minimum. Any other gets one more second for each factor of ten in
    its length.
    """
    boundaries = {time for interval in intervals for time in (interval.start, interval.end)}
    times = sorted({0.0, horizon, *(time for time in boundaries if 0 < time < horizon)})
    unhealthy = {(interval.start, interval.end) for interval in intervals if interval.state is not State.UP}
    lengths = []
    for start, end in pairwise(times):
        is_unhealthy = any(since <= start < until for since, until in unhealthy)
        lengths.append(_MIN_PERIOD_S + (math.log10(1 + end - start) if is_unhealthy else 0.0))
    scale = _MAX_TOTAL_S / max(_MAX_TOTAL_S, sum(lengths))
    positions = accumulate((scale * length for length in lengths), initial=0.0)
    return list(zip(times, positions, strict=True))
