"""The requests of a service that failed, as its counters, an error ratio or probes measured them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import groupby, pairwise
from statistics import fmean

import numpy as np

from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.impact.samples import Amounts, SampledSeries, differentiate_counters, integrate_gauge
from meshlab.incident.impact.spans import Period, Source, Span
from meshlab.model.states import DEGRADED_SHARE, State, classify_failed_share

MAX_USUAL_SHARE = 0.05
"""A service may fail up to this share on an ordinary day. It is then degraded only from twice its usual share."""
_USUAL_SAMPLES = 5
"""So many samples show a level of errors."""
MIN_OUTAGE_PROBES = 10
"""This many consecutive failed probes are an outage, whatever surrounds them."""
MIN_SCATTERED_FAILURES = 3
MAX_SCATTER_PROBES = 20
"""Three shorter failures, each within this many probes of the next, are one period in which some requests failed."""
_MIN_PAUSES = 10
_MAX_PAUSE_FACTOR = 7
"""Between many scattered failures, one pause in a thousand is this many times their mean by chance."""
_UNEXPORTED_SHARE = 0.5
"""The share for a time with errors if the rate of all requests is unknown. It only makes the service degraded."""


@dataclass(frozen=True, eq=False)
class MeasuredRequests:
    """The requests between each two `edges`, which are Unix seconds. Unknown values are NaN.

    Attributes
    ----------
    shares
        The share that failed. It is unknown in a gap, without traffic, and if only errors were exported.
    failed, total
        The numbers of requests. A ratio or a probe alone gives neither.
    series
        Those that it was measured from.
    is_estimated
        Whether the numbers rest on the spec's peak rate.
    usual_share
        The share that also fails before and after the incident; 0 if it is negligible or unknown.
    lacks_server_errors
        Whether a proxy's counters show that most of the failures had no 5xx status.
    """

    source: Source
    edges: np.ndarray
    shares: np.ndarray
    failed: np.ndarray
    total: np.ndarray
    series: Sequence[SampledSeries]
    is_estimated: bool = False
    usual_share: float = 0.0
    lacks_server_errors: bool = False

    @cached_property
    def resolution_s(self) -> float:
        return max(series.step_s for series in self.series)

    @property
    def min_failed_share(self) -> float:
        """The share from which the service is degraded."""
        return max(DEGRADED_SHARE, 2 * self.usual_share)

    @property
    def proof(self) -> tuple[str, ...]:
        """The line of the first failures, or else of the first sample."""
        return (self.series[0].cite(self.edges[np.argmax(self.shares >= self.min_failed_share)]),)

    @property
    def seconds(self) -> np.ndarray:
        return np.diff(self.edges)

    @property
    def is_observed(self) -> np.ndarray:
        return np.asarray(np.isfinite(self.shares) | np.isfinite(self.failed))

    @property
    def observed_s(self) -> float:
        return float(self.seconds[self.is_observed].sum())

    @property
    def failed_requests(self) -> float | None:
        return float(np.nansum(self.failed)) if np.isfinite(self.failed).any() else None

    @property
    def failed_s(self) -> float | None:
        """The length of a total outage that fails the same share of the requests."""
        return float(np.nansum(self.shares * self.seconds)) if np.isfinite(self.shares).any() else None

    def compute_share(self, periods: Sequence[Period]) -> float | None:
        """Return the share of the requests that failed within some periods."""
        middles = self.edges[:-1] + self.seconds / 2
        is_inside = np.zeros(len(middles), bool)
        for start, end in periods:
            is_inside[np.searchsorted(middles, start) : np.searchsorted(middles, end)] = True
        weights = self.total if np.isfinite(self.total).any() else self.seconds
        is_inside &= np.isfinite(self.shares * weights)
        weight = weights[is_inside].sum()
        return float((self.shares * weights)[is_inside].sum() / weight) if weight else None

    def clip(self, period: Period) -> MeasuredRequests | None:
        """Return the part within a period; None if nothing was observed in it."""
        edges = np.clip(self.edges, *period)
        parts = np.diff(edges) / self.seconds
        kept = parts > 0
        if not (kept & self.is_observed).any():
            return None
        failed, total = ((counts * parts)[kept] for counts in (self.failed, self.total))
        return replace(self, edges=np.unique(edges), shares=self.shares[kept], failed=failed, total=total)

    def assume_rate(self, per_second: float) -> MeasuredRequests:
        """Return it with the spec's rate in place of a total that was not measured."""
        if not per_second or np.isfinite(self.total).any():
            return self
        total = per_second * self.seconds
        if np.isfinite(self.failed).any():
            return replace(self, shares=np.minimum(self.failed / total, 1.0))
        return replace(self, failed=self.shares * total, total=total, is_estimated=True)

    def list_spans(self) -> list[Span]:
        """Return the states of the service."""
        spans = list(self._iter_runs())
        return _join_scattered(spans) if self.source is Source.PROBES else spans

    def average_scattered(self) -> MeasuredRequests:
        """Return it with the mean of each period in which probes failed now and then, for a plot."""
        shares, failed = self.shares.copy(), self.failed.copy()
        for span in self.list_spans() if self.source is Source.PROBES else ():
            if span.state is State.DEGRADED:
                steps = slice(*np.searchsorted(self.edges, (span.start, span.end)))
                shares[steps] = self.compute_share([(span.start, span.end)])
                failed[steps] = shares[steps] * self.total[steps]
        return replace(self, shares=shares, failed=failed)

    def _iter_runs(self) -> Iterator[Span]:
        has_errors_only = np.isnan(self.shares) & np.isfinite(self.failed) & np.isnan(self.total)
        assumed = np.where(self.failed > 0, _UNEXPORTED_SHARE, 0.0)
        shares = np.where(has_errors_only, assumed, self.shares)
        states = [_classify_share(share, self.min_failed_share) for share in shares.tolist()]
        first = 0
        for state, run in groupby(states):
            after = first + len(list(run))
            if state is not None:
                yield Span(
                    state,
                    float(self.edges[first]),
                    float(self.edges[after]),
                    self.source,
                    tuple(dict.fromkeys(map(self.series[0].cite, self.edges[[first, after]]))),
                    margin_s=self.resolution_s / 2 if self.source is Source.PROBES else 0.0,
                    resolution_s=self.resolution_s,
                    has_ended=after < len(states),
                    fails_requests=state is not State.UP,
                )
            first = after


def _find_usual_share(shares: np.ndarray) -> float:
    """Return the lower of the levels at the two ends of a series, if it is small and the errors rose far above it.

    Without such a rise, the export may lie wholly within the incident.
    """
    known = shares[np.isfinite(shares)]
    if len(known) < 3 * _USUAL_SAMPLES:
        return 0.0
    count = max(_USUAL_SAMPLES, len(known) // 20)
    usual = float(min(np.median(known[:count]), np.median(known[-count:])))
    has_risen = (known >= 4 * usual).sum() >= _USUAL_SAMPLES
    return usual if has_risen and DEGRADED_SHARE / 2 < usual <= MAX_USUAL_SHARE else 0.0


def _classify_share(share: float, min_failed_share: float) -> State | None:
    if share >= min_failed_share:
        return classify_failed_share(share)
    return State.UP if share >= 0 else None


def _join_scattered(spans: Sequence[Span]) -> list[Span]:
    """Return the states in which probes that fail now and then are one degraded period, not many short outages."""
    step_s = max((span.resolution_s for span in spans), default=0.0)
    short = [span for span in spans if span.fails_requests and span.length_s < MIN_OUTAGE_PROBES * step_s]
    max_pause_s = MAX_SCATTER_PROBES * step_s
    pauses_s = [later.start - earlier.end for earlier, later in pairwise(short)]
    pauses_s = [pause_s for pause_s in pauses_s if pause_s <= max_pause_s]
    if len(pauses_s) >= _MIN_PAUSES:
        max_pause_s = max(max_pause_s, _MAX_PAUSE_FACTOR * fmean(pauses_s))
    result = list(spans)
    for group in group_overlapping(short, lambda span: (span.start, span.end + max_pause_s)):
        if len(group) >= MIN_SCATTERED_FAILURES:
            first, last = group[0], group[-1]
            joined = set(group)
            result = [span for span in result if span not in joined]
            # It is more severe than the successes in between, so `merge_spans` prefers it.
            proof = (first.proof[0], last.proof[-1])
            result.append(replace(last, state=State.DEGRADED, start=first.start, proof=proof, margin_s=0.0))
    return result


def measure_counts(failed: Sequence[SampledSeries], total: Sequence[SampledSeries]) -> MeasuredRequests:
    """Return the requests that counters or rates show. One of the two groups may be empty.

    A counter of errors is mostly flat, so it counts as cumulative if the total does.
    """
    everything = (*failed, *total)
    start = min(series.times[0] for series in everything)
    is_total_cumulative = any(series.is_cumulative for series in total)
    if total:
        is_failed_cumulative = is_total_cumulative and not any(series.is_named_as_rate for series in failed)
    else:
        is_failed_cumulative = all(_never_falls(series) and not series.is_named_as_rate for series in failed)
    failed_parts = _convert(failed, is_failed_cumulative, start)
    total_parts = _convert(total, is_total_cumulative, start)
    edges = _join_edges((*failed_parts, *total_parts))
    failed_counts, total_counts = _add(failed_parts, edges), _add(total_parts, edges)
    # A series of errors often exists only while there are some.
    failed_counts[np.isnan(failed_counts) & np.isfinite(total_counts)] = 0.0
    shares = np.minimum(failed_counts / np.where(total_counts > 0, total_counts, np.nan), 1.0)
    return MeasuredRequests(
        Source.REQUESTS,
        edges,
        shares,
        failed=failed_counts,
        total=total_counts,
        series=everything,
        usual_share=_find_usual_share(shares),
    )


def measure_shares(
    ratios: Sequence[SampledSeries], total: Sequence[SampledSeries], *, is_success: bool
) -> MeasuredRequests:
    """Return the requests that the mean of some ratios shows. Those that are only 0 or 1 are probes."""
    start = min((series.times[0] for series in total), default=0.0)
    total_parts = _convert(total, any(series.is_cumulative for series in total), start)
    ratio_parts = list(map(integrate_gauge, ratios))
    edges = _join_edges((*ratio_parts, *total_parts))
    counts = sum(np.isfinite(part.resample(edges)).astype(int) for part in ratio_parts)
    means = np.round(_add(ratio_parts, edges) / np.diff(edges) / np.maximum(counts, 1), 9)
    shares = 1 - means if is_success else means
    total_counts = _add(total_parts, edges)
    is_probed = all(np.isin(series.values, (0, 1)).all() for series in ratios)
    source = Source.PROBES if is_probed else Source.REQUESTS
    return MeasuredRequests(
        source,
        edges,
        shares,
        failed=shares * total_counts,
        total=total_counts,
        series=ratios,
        usual_share=_find_usual_share(shares),
    )


def _never_falls(series: SampledSeries) -> bool:
    return bool((np.diff(series.values) >= 0).all()) or series.is_cumulative


def _convert(group: Sequence[SampledSeries], is_cumulative: bool, start: float) -> list[Amounts]:
    return differentiate_counters(group, start) if is_cumulative else list(map(integrate_gauge, group))


def _join_edges(parts: Sequence[Amounts]) -> np.ndarray:
    return np.unique(np.concatenate([part.edges for part in parts]).round(3))


def _add(parts: Sequence[Amounts], edges: np.ndarray) -> np.ndarray:
    """Return the sum between the edges; NaN where no part has a value."""
    total = np.full(len(edges) - 1, np.nan)
    for part in parts:
        amounts = part.resample(edges)
        total = np.where(np.isnan(total), amounts, total + np.nan_to_num(amounts))
    return total
