"""Block lag and catch-up time of blockchain nodes.

A halted network produces no blocks. No node falls behind, lagging nodes catch up with the stationary tip, and
restarting a pod does not help.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.parameters import Parameters


_NEVER_HALTED: Track[bool] = Track(False)


def count_blocks(
    start: float, end: float, role: str, parameters: Parameters, halted: Track[bool] = _NEVER_HALTED
) -> float:
    """Return the blocks produced between two times, allowing for halts. `role` names the chain, such as "solana"."""
    if end <= start:
        return 0.0
    halted_s = sum(
        max(0.0, min(until, end) - max(since, start))
        for since, until, is_halted, _ in halted.spans(end)
        if is_halted
    )
    return (end - start - halted_s) / parameters.value(f"{role}.block-time")


def compute_catch_up_time(
    lag_blocks: float,
    now: float,
    role: str,
    parameters: Parameters,
    rate: float,
    halted: Track[bool] = _NEVER_HALTED,
) -> float:
    """Return the seconds from `now` until a lagging node is within its health limit.

    The node processes `rate` blocks per second. The network produces one per block time, or none while halted.
    The lag shrinks by the difference; the result is infinite if the node never catches up.
    """
    production_rate = 1 / parameters.value(f"{role}.block-time")
    remaining_blocks = lag_blocks - parameters.value(f"{role}.health-limit")
    if remaining_blocks <= 0:
        return 0.0
    for since, until, is_halted, _ in halted.spans(FOREVER):
        if until <= now:
            continue
        start = max(since, now)
        net_rate = rate if is_halted else rate - production_rate
        if net_rate > 0 and remaining_blocks <= net_rate * (until - start):
            return start - now + remaining_blocks / net_rate
        if until < FOREVER:
            remaining_blocks -= net_rate * (until - start)
    return FOREVER
