"""Compare the failed requests of a replay with the measured ones.

Both sides are reduced to "failed seconds": the failed share of the requests, summed over time. The sums must stay
close throughout, which tests the size and the time of the failures at once. Times without a measurement count on
neither side.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np

from meshlab.base.units import humanize_duration
from meshlab.incident.impact.requests import MeasuredRequests
from meshlab.incident.impact.service import Impact, format_requests
from meshlab.incident.impact.spans import Period
from meshlab.incident.report.runs import count_unserved
from meshlab.model.states import DEGRADED_SHARE
from meshlab.simulate.requests.course import RequestCourse, RequestRow

TOLERANCE_SHARE = 0.25
"""By how much the failed seconds may differ. The request model is no more exact."""
MAX_FAILOVER_S = 60.0
"""A chain that stays up and fails more seconds of its traffic than this does not merely fail over."""
_PROBE_DEVIATIONS = 2.0
"""Probes are a sample of the requests, so their failures may be this many standard deviations off."""


def mark_stale_steps(impact: Impact, measured: MeasuredRequests) -> np.ndarray:
    """Return whether the answers in each measured step were stale."""
    middles = measured.edges[:-1] + measured.seconds / 2
    is_stale = np.zeros(len(middles), bool)
    for span in (span for span in impact.spans if span.is_stale):
        is_stale |= (span.start <= middles) & (middles < span.end)
    return is_stale


def remove_halted_spans(impact: Impact, halts: Iterable[Period]) -> Impact:
    """Return an impact without the stale answers while its network is halted. The replay lets those succeed."""
    spans = impact.spans
    for start, end in halts:
        parts = [span for span in spans if not span.is_stale]
        for span in (span for span in spans if span.is_stale):
            sides = replace(span, end=min(span.end, start)), replace(span, start=max(span.start, end))
            parts += [side for side in sides if side.end - side.start > span.resolution_s]
        spans = tuple(sorted(parts, key=lambda span: span.start))
    return replace(impact, spans=spans)


@dataclass(frozen=True, eq=False)
class ComparedRequests:
    """The requests to one chain in the replay and in the evidence. `zero` is the replay's start in Unix seconds."""

    course: RequestCourse
    impact: Impact
    zero: float

    @property
    def measured(self) -> MeasuredRequests | None:
        return self.impact.requests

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
        """The failed seconds of each measured step, without the errors that are normal. A stale answer failed."""
        assert self.measured is not None
        is_stale = mark_stale_steps(self.impact, self.measured) & np.isfinite(self.measured.shares)
        shares = np.where(is_stale, 1.0, np.nan_to_num(self.measured.shares))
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
        probes = self.measured.probes or self.measured
        shares = self.predicted_s / self.measured.seconds
        variance = (
            float((self.predicted_s * (1 - shares))[self.measured.is_probed].sum()) * probes.resolution_s
        )
        chance_s += _PROBE_DEVIATIONS * math.sqrt(max(variance, 0.0))
        return TOLERANCE_SHARE * total_s + worst_share * step_s + chance_s

    @property
    def matches(self) -> bool:
        return bool(np.abs(np.cumsum(self.observed_s - self.predicted_s)).max() <= self.tolerance_s)

    def suggest_shedding(self) -> list[str]:
        """Return the input to correct if an overload fails too many requests in the replay."""
        chain = self.course.chain
        is_too_bad = self.is_comparable and (self.predicted_s - self.observed_s).sum() > self.tolerance_s
        if not (is_too_bad and self.course.has_backlog()):
            return []
        return [
            f"In the replay, the overload of {chain.name} queues up. If the excess was rejected at once, as with the"
            f" status 429, state that limit in the spec of {chain.name}: `proxy: {{max-in-flight: N}}`."
            " Otherwise check its `max-requests-per-second`."
        ]

    def describe(self) -> str:
        """Return the failed requests on both sides."""
        assert self.measured is not None
        observed_s, predicted_s = float(self.observed_s.sum()), float(self.predicted_s.sum())
        unserved = count_unserved(self.impact)
        if self.course.chain.rate and unserved is not None:
            observed = f"{format_requests(unserved.failed)} requests"
            if unserved.lost:
                observed += f" and lost about {format_requests(unserved.lost)}"
            if unserved.stale:
                observed += f" and gave {format_requests(unserved.stale)} stale answers"
            predicted = self.course.describe_failed()
        else:
            observed = f"{humanize_duration(round(observed_s))} of its traffic"
            predicted = humanize_duration(round(predicted_s))
        is_shifted = not self.matches and abs(predicted_s - observed_s) <= self.tolerance_s
        when = " at another time" if is_shifted else ""
        return (
            f"{self.course.chain.name} failed {observed} in the evidence, and {predicted}{when} in the replay"
        )
