"""Select the frontier of scored designs: the Pareto front over the bill and all that the scorer evaluates."""

import math
from collections.abc import Container, Mapping

from meshlab.capacity.explore.measures import NEGLIGIBLE_DOWNTIME
from meshlab.capacity.explore.scoring.fronts import Point, Tolerance, select_front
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
