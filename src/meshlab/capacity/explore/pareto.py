"""Find the Pareto front of a set of designs: those that no other design beats without being worse in some respect."""

from __future__ import annotations

import math
from collections.abc import Sequence

from meshlab.capacity.explore.measures import DesignMetrics

Objectives = tuple[float, ...]
"""Values to minimise: downtimes, p99 latencies, negated months until exhaustion, and cost."""


def compute_objectives(design_metrics: Sequence[DesignMetrics], services: Sequence[str]) -> list[Objectives]:
    """Return each design's objectives, all of which are minimised.

    Notes
    -----
    Every service counts, so that a change is visible even if it leaves the worst service unaffected.

    Sampled values are rounded: p99 to two significant digits, months to a tenth and cost to a dollar. This
    prevents sampling noise from keeping a design on the front, and keeps dominance transitive. Downtimes are
    exact, and are rounded to nine digits only to remove floating-point error.
    """
    objectives = []
    for metrics in design_metrics:
        downtimes = [_round_significant(metrics.downtime[name].point, 9) for name in services]
        latencies = [_round_significant(metrics.latency[kind].p99, 2) for kind in sorted(metrics.latency)]
        # The cap replaces infinity (never), which would make relative gains undefined.
        months_left = round(min(metrics.exhaustion_quantile(0.5), 1e9), 1)
        objectives.append((*downtimes, *latencies, -months_left, float(round(metrics.cost_mid))))
    return objectives


def dominates(first: Objectives, second: Objectives) -> bool:
    """Return whether `first` is better in at least one objective and worse in none."""
    return all(a <= b for a, b in zip(first, second, strict=True)) and first != second


def find_dominators(points: Sequence[Objectives]) -> list[int | None]:
    """Return, for each design, the index of a design on the front that dominates it, or None if there is none.

    The dominator with the largest sum of relative gains is chosen; ties go to the first.
    """
    import numpy as np

    table = np.array(points, dtype=float)
    dominators: list[int | None] = []
    for position, point in enumerate(table):
        dominating_indices = np.flatnonzero((table <= point).all(axis=1) & (table < point).any(axis=1))
        dominators.append(_pick_largest_gain(table, position, dominating_indices.tolist()))
    front = {position for position, dominator in enumerate(dominators) if dominator is None}
    for position, dominator in enumerate(dominators):
        if dominator is not None and dominator not in front:
            candidates = [index for index in sorted(front) if dominates(points[index], points[position])]
            dominators[position] = _pick_largest_gain(table, position, candidates)
    return dominators


def _pick_largest_gain(table: object, position: int, candidates: list[int]) -> int | None:
    import numpy as np

    if not candidates:
        return None
    points = np.asarray(table)
    point = points[position]
    scale = np.where(point != 0, np.abs(point), 1.0)
    gains = ((point - points[candidates]) / scale).sum(axis=1)
    return candidates[int(gains.argmax())]


def _round_significant(value: float, digits: int) -> float:
    if value == 0 or not math.isfinite(value):
        return value
    return round(value, digits - 1 - math.floor(math.log10(abs(value))))
