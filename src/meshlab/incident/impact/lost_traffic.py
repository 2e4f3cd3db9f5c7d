"""Estimate the requests that never reached a proxy, from a sudden drop in those that it counted."""

import numpy as np

from meshlab.model.states import DOWN_SHARE

MAX_REMAINING_SHARE = 0.5
"""Traffic is lost while less than this share of its level arrives."""
LEVEL_S = 1800.0
"""The time before a drop that gives its level. The daily rhythm does not halve the traffic in this time."""
MIN_STEPS = 2
"""A restart of the proxy cuts the count of one step."""
MIN_LOST_REQUESTS = 100.0
MAX_DROPS = 3
"""Traffic that drops more often comes in batches."""
_LEVEL_STEPS = 5


def estimate_lost_requests(edges: np.ndarray, counted: np.ndarray) -> np.ndarray:
    """Return the requests that are missing between each two edges. `counted` is NaN where it is unknown.

    The end of a surge is a drop too. So the traffic must fall below half of its level at the start of the series, and
    it must either return or cease almost wholly.
    """
    lost = np.zeros(len(counted))
    known = np.flatnonzero(np.isfinite(counted))
    if len(known) <= _LEVEL_STEPS:
        return lost
    starts, seconds = edges[known], np.diff(edges)[known]
    rates = counted[known] / seconds
    initial = float(np.median(rates[:_LEVEL_STEPS]))
    after = drop_count = 0
    for first in np.flatnonzero(rates < MAX_REMAINING_SHARE * initial).tolist():
        since = max(int(np.searchsorted(starts, starts[first] - LEVEL_S)), after)
        if first - since < _LEVEL_STEPS:
            continue
        level = float(np.median(rates[since:first]))
        limit = MAX_REMAINING_SHARE * min(level, initial)
        is_steady = np.quantile(rates[since:first], 0.1) >= limit
        if rates[first] >= limit or not is_steady:
            continue
        returns = np.flatnonzero(rates[first:] >= limit)
        after = first + int(returns[0]) if len(returns) else len(rates)
        if len(returns):
            level = min(level, float(rates[after : after + _LEVEL_STEPS].max()))
        elif np.median(rates[first:]) > (1 - DOWN_SHARE) * min(level, initial):
            break
        missing = (level - rates[first:after]) * seconds[first:after]
        if len(missing) >= MIN_STEPS and missing.sum() >= MIN_LOST_REQUESTS:
            lost[known[first:after]] = missing
            drop_count += 1
    return lost if drop_count <= MAX_DROPS else np.zeros(len(counted))
