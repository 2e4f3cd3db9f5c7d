"""Select Pareto fronts: of any points, and of scored designs over the bill and all that the scorer evaluates."""

import math
from collections.abc import Container, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from meshlab.capacity.explore.measures import NEGLIGIBLE_DOWNTIME
from meshlab.capacity.explore.scoring.scores import ScoredDesign, rate_groups

USD_TOLERANCE = 0.002
"""A smaller share of the bill does not justify a change."""
NEGLIGIBLE_SHARE = 0.002
"""Failed requests or a p99 that differ by a smaller share count as equal."""
FRONTIER_TOLERANCE = 0.02


def select_frontier[Key](
    designs: Mapping[Key, ScoredDesign], eligible: Container[Key], chosen: Key | None, today: ScoredDesign
) -> dict[Key, ScoredDesign]:
    """Return the `chosen` design and those that none beats, cheapest first.

    Of nearly equal designs, the one with the fewest changes stays. A dearer one must be materially better.
    A design that is not `eligible`, or survives smaller losses than today's, beats none that lacks this flaw.
    """

    def to_point(key: Key) -> Point:
        design = designs[key]
        groups = rate_groups(score.year.p99_by_group for score in design.chains.values())
        flaws = (key not in eligible, not design.keeps_levels, not design.may_have_n_plus_one)
        downtimes = (max(share, NEGLIGIBLE_DOWNTIME) for share in design.downtimes.values())
        # A request type counts as a group of users does, which also keeps sampling noise from counting.
        p99s = {
            kind: design.latencies[kind].p99.value if kind in design.latencies else math.inf
            for kind in today.latencies
        }
        failed = max(design.failed_fraction, NEGLIGIBLE_DOWNTIME)
        return Point(
            design.usd_per_month, (failed, design.p99_s, *groups, *downtimes, *rate_groups([p99s]), *flaws)
        )

    keys = [key for key, design in designs.items() if design.keeps_promise] or list(designs)
    points = {key: to_point(key) for key in keys}
    # Of two points within its tolerance, `select_front` keeps the earlier one.
    keys.sort(key=lambda key: (key != chosen, len(designs[key].changes)))
    tolerance = Tolerance(USD_TOLERANCE * today.usd_per_month, NEGLIGIBLE_SHARE)
    keys = [keys[i] for i in select_front([points[key] for key in keys], tolerance)]
    keys.sort(key=lambda key: (key != chosen, round(points[key].usd), points[key].values))
    tolerance = Tolerance(usd=1.0, share=FRONTIER_TOLERANCE)
    keys = [keys[i] for i in select_front([points[key] for key in keys], tolerance)]
    # N+1 capacity, which is the last value, keeps a design on the frontier only where it is required.
    without_n_plus_one = [Point(points[key].usd, points[key].values[:-1]) for key in keys]
    keys = [keys[i] for i in select_front(without_n_plus_one, Tolerance())]
    if chosen is not None and chosen not in keys:
        keys.append(chosen)
    return {key: designs[key] for key in sorted(keys, key=lambda key: points[key].usd)}


class Point(NamedTuple):
    """A price and the `values` to minimise. `usd` omits the fixed costs of the `sites`, which chains can share.

    It also omits `moving_usd`, the price of the move per month of the horizon, which a budget does not limit.
    """

    usd: float
    values: tuple[float, ...]
    sites: frozenset[str] = frozenset()
    moving_usd: float = 0.0


class Tolerance(NamedTuple):
    """The differences that do not count: `usd` per month, and a `share` of each other value."""

    usd: float = 0.0
    share: float = 0.0


def select_front(
    points: Sequence[Point], tolerance: Tolerance, site_costs: Mapping[str, float] | None = None
) -> list[int]:
    """Return the indices of some points, such that each other point is matched by one of them within the tolerance.

    Of two points that match each other, the earlier one stays. A point leaves only for one that is at least as good in
    every respect, so the tolerance does not add up. A point matches another only if it does so even after paying for
    the sites that the other does not use: no other chain may be there to share them. It must match both with and
    without the price of moving.
    """
    if not points:
        return []
    site_costs = site_costs or {}
    usd = np.array([point.usd for point in points])
    values = np.array([point.values for point in points])
    is_used = np.array([[site in point.sites for site in site_costs] for point in points], bool)
    moving_usd = [point.moving_usd for point in points]
    fixed = np.column_stack([np.where(is_used, list(site_costs.values()), 0.0), moving_usd])
    kept = np.zeros(0, int)
    for index in range(len(points)):
        extra = fixed[kept] - fixed[index]  # by site, and for the move: positive if a kept point pays more
        is_as_cheap = usd[kept] + extra.clip(min=0).sum(axis=1) <= usd[index] + tolerance.usd
        is_as_good = (values[kept] <= values[index] * (1 + tolerance.share)).all(axis=1)
        if (is_as_cheap & is_as_good).any():
            continue
        # The new point stays, and displaces the kept ones that it beats without any tolerance.
        is_dearer = usd[index] - extra.clip(max=0).sum(axis=1) <= usd[kept]
        is_worse = (values[index] <= values[kept]).all(axis=1)
        kept = np.append(kept[~(is_dearer & is_worse)], index)
    return [int(index) for index in kept]
