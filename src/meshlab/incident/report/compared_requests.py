"""Compare the failed requests of a replay with the measured ones.

Both sides are reduced to "failed seconds": the failed share of the requests, summed over time. So a match does not
depend on whether the day's traffic was the spec's peak. The sums must stay close throughout, which tests the size
and the time of the failures at once. Times without a measurement count on neither side.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from meshlab.base.units import humanize_duration
from meshlab.incident.impact.requests import MeasuredRequests
from meshlab.incident.impact.service import format_requests
from meshlab.incident.impact.spans import Source
from meshlab.model.states import DEGRADED_SHARE
from meshlab.simulate.requests.course import RequestCourse, RequestRow

TOLERANCE_SHARE = 0.25
"""By how much the failed seconds may differ. The request model is no more exact."""
MAX_FAILOVER_S = 60.0
"""A chain that stays up and fails more seconds of its traffic than this does not merely fail over."""
_PROBE_DEVIATIONS = 2.0
"""Probes are a sample of the requests, so their failures may be this many standard deviations off."""


@dataclass(frozen=True, eq=False)
class ComparedRequests:
    """The requests to one chain in the replay and in the evidence. `zero` is the replay's start in Unix seconds."""

    course: RequestCourse
    measured: MeasuredRequests | None
    zero: float

    @cached_property
    def rows(self) -> list[RequestRow]:
        """The median replicate, as `Simulation.requests` has it."""
        return list(self.course.iter_rows())

    @property
    def is_comparable(self) -> bool:
        return self.measured is not None and self.measured.failed_s is not None

    @property
    def has_failures(self) -> bool:
        return bool(self.course.median_failed_s or (self.is_comparable and self.observed_s.any()))

    @cached_property
    def observed_s(self) -> np.ndarray:
        """The failed seconds of each measured step, without the errors that are normal."""
        assert self.measured is not None
        shares = np.nan_to_num(self.measured.shares)
        return np.asarray(
            np.where(shares >= self.measured.min_failed_share, shares, 0.0) * self.measured.seconds
        )

    @cached_property
    def predicted_s(self) -> np.ndarray:
        """The same in the replay."""
        assert self.measured is not None
        failed = [row.duration_s * row.failed_fraction for row in self.rows]
        starts = [self.zero + row.time_s for row in self.rows]
        steps = np.diff(np.interp(self.measured.edges, starts, np.cumsum([0.0, *failed[:-1]])))
        is_counted = np.isfinite(self.measured.shares) & (steps >= DEGRADED_SHARE * self.measured.seconds)
        return np.where(is_counted, steps, 0.0)

    @cached_property
    def tolerance_s(self) -> float:
        """The tolerated share, one sample at the worst time, and the chance in the replay and in any probes."""
        assert self.measured is not None
        step_s = self.measured.resolution_s
        total_s = float(max(self.observed_s.sum(), self.predicted_s.sum()))
        worst_share = float((np.maximum(self.observed_s, self.predicted_s) / self.measured.seconds).max())
        low, high = np.quantile(self.course.failed_seconds, [0.25, 0.75])
        chance_s = min(float(high - low), TOLERANCE_SHARE * total_s)
        if self.measured.source is Source.PROBES:
            shares = self.predicted_s / self.measured.seconds
            variance = float((self.predicted_s * (1 - shares)).sum()) * step_s
            chance_s += _PROBE_DEVIATIONS * math.sqrt(max(variance, 0.0))
        return TOLERANCE_SHARE * total_s + worst_share * step_s + chance_s

    @property
    def matches(self) -> bool:
        return bool(np.abs(np.cumsum(self.observed_s - self.predicted_s)).max() <= self.tolerance_s)

    @property
    def surplus_s(self) -> float:
        """By how many failed seconds the replay exceeds the evidence."""
        return float(self.predicted_s.sum() - self.observed_s.sum())

    def describe(self) -> str:
        """Return the failed requests on both sides."""
        assert self.measured is not None
        name, is_counted = self.course.chain.name, bool(np.isfinite(self.measured.total).any())
        if is_counted and self.course.chain.rate and self.measured.failed_requests is not None:
            observed = f"{format_requests(self.measured.failed_requests)} requests to {name} failed"
            predicted = self.course.describe_failed()
        else:
            observed = f"{name} failed {humanize_duration(round(self.observed_s.sum()))} of traffic"
            predicted = humanize_duration(round(self.predicted_s.sum()))
        is_shifted = not self.matches and abs(self.surplus_s) <= self.tolerance_s
        return f"{observed} ({predicted} in the replay{', at another time' * is_shifted})"

    def describe_missing_load(self) -> str:
        """Return how a stated rise of the load contradicts the counters; empty if it does not.

        The rise may be relative to the spec's peak or to the day's traffic. Retries can only add to what is counted.
        """
        measured, rate = self.measured, self.course.chain.rate
        if measured is None or measured.is_estimated or not rate:
            return ""
        starts = [self.zero + row.time_s for row in self.rows]
        rows = np.searchsorted(starts, measured.edges[:-1] + measured.seconds / 2, "right") - 1
        factors = np.array([row.offered_per_s for row in self.rows])[rows.clip(min=0)] / rate
        counted = measured.total / measured.seconds
        is_raised, is_usual = np.isfinite(counted) & (factors > 1), np.isfinite(counted) & (factors == 1)
        if not (is_raised.any() and is_usual.any()):
            return ""
        observed = float(np.median(counted[is_raised]))
        expected = float(np.median(factors[is_raised])) * min(rate, float(np.median(counted[is_usual])))
        if observed >= (1 - TOLERANCE_SHARE) * expected:
            return ""
        return f"{expected:,.0f} requests/s to {self.course.chain.name}, where {observed:,.0f} were counted"

    def iter_notes(self) -> Iterator[str]:
        """Yield what an overload assumes, and why numbers of requests can differ although their shares agree."""
        measured, chain = self.measured, self.course.chain
        if self.course.has_backlog():
            yield from chain.describe_assumed_overload()
        if measured is None or measured.is_estimated or not np.isfinite(measured.total).any():
            return
        usual = float(np.nanmedian(measured.total / measured.seconds))
        offered = [row.offered_per_s for row in self.rows]
        if not chain.rate:
            yield f"{chain.name} got about {usual:,.0f} requests/s; the spec states no requests-per-second."
        elif not (1 - TOLERANCE_SHARE) * min(offered) <= usual <= (1 + TOLERANCE_SHARE) * max(offered):
            yield f"{chain.name} got about {usual:,.0f} requests/s; the replay uses the spec's {chain.rate:,.0f}."
