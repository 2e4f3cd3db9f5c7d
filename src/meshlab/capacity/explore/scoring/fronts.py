"""Select a Pareto front: the designs for which no other is as cheap and as good, within a tolerance."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import numpy as np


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
