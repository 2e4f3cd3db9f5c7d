"""Estimate a changed design's latency by scaling the current design's precise result."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from meshlab.planning.latency import Latency, Quantile


def scale_latency(precise: Latency, before: Latency, after: Latency) -> Latency:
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
    if replace(after, load=precise.load) == replace(before, load=precise.load):
        return replace(precise, load=after.load)
    if after.saturated or not all(
        math.isfinite(latency.p99.value) and latency.p50.value for latency in (precise, before, after)
    ):
        return after
    dominant = precise.dominant if after.dominant == before.dominant else after.dominant
    return replace(
        after,
        p50=_scale_quantile(precise.p50, before.p50, after.p50),
        p95=_scale_quantile(precise.p95, before.p95, after.p95),
        p99=_scale_quantile(precise.p99, before.p99, after.p99),
        dominant=dominant,
        method=f"{precise.method}, scaled by the relative change over {after.method}",
    )


def _scale_quantile(precise: Quantile, before: Quantile, after: Quantile) -> Quantile:
    factor = precise.value / before.value
    return replace(after, value=factor * after.value, low=factor * after.low, high=factor * after.high)
