"""Estimate a changed design's latency by scaling the current design's precise result."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meshlab.planning.latency import Latency, Quantile


def held_against(plan: Latency, before: Latency, now: Latency) -> Latency:
    """Scale the precise latency by the relative effect of a change.

    Parameters
    ----------
    precise
        The current design, at the plan's sample count.
    before, after
        The current and the changed design, on the same small set of samples.

    Notes
    -----
    A small sample alone would shift values that the change does not affect. For example, if half of an API
    server's clients are near and half are far, the median jumps between the two groups. Paired samples isolate
    the effect of the change.

    A ratio is used because path latency scales with distance and must not become negative. If the ratio is
    undefined (no route, or a saturated stage), `after` is returned unchanged.
    """
    if replace(now, load=plan.load) == replace(before, load=plan.load):
        return replace(plan, load=now.load)
    if now.saturated or not all(
        math.isfinite(latency.p99.value) and latency.p50.value for latency in (plan, before, now)
    ):
        return now
    dominant = plan.dominant if now.dominant == before.dominant else now.dominant
    return replace(
        now,
        p50=_times(plan.p50, before.p50, now.p50),
        p95=_times(plan.p95, before.p95, now.p95),
        p99=_times(plan.p99, before.p99, now.p99),
        dominant=dominant,
        method=f"{plan.method}, scaled by the relative change over {now.method}",
    )


def _times(plan: Quantile, before: Quantile, now: Quantile) -> Quantile:
    factor = plan.value / before.value
    return replace(now, value=factor * now.value, low=factor * now.low, high=factor * now.high)
