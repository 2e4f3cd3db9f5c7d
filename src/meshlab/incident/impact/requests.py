"""The requests of a service that failed, as its counters, an error ratio or probes measured them."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import groupby, pairwise
from statistics import fmean

import numpy as np

from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.impact.amounts import Amounts, UnclearSeries, convert_series, integrate_gauge
from meshlab.incident.impact.lost_traffic import estimate_lost_requests
from meshlab.incident.impact.samples import SampledSeries
from meshlab.incident.impact.selectors import SeriesKind
from meshlab.incident.impact.spans import Period, Source, Span
from meshlab.model.states import DEGRADED_SHARE, State, classify_failed_share

MAX_USUAL_SHARE = 0.05
"""A service may fail up to this share on an ordinary day. It is then degraded only from twice its usual share."""
_USUAL_SAMPLES = 5
"""So many samples show a level of errors."""
MIN_OUTAGE_PROBES = 10
"""This many consecutive failed probes are an outage, whatever surrounds them."""
STRAY_SAMPLES = 2
"""So many failed samples do not overrule a counter."""
MIN_SCATTERED_FAILURES = 3
MAX_SCATTER_PROBES = 20
"""Three shorter failures, each within this many probes of the next, are one period in which some requests failed."""
_MIN_PAUSES = 10
_MAX_PAUSE_FACTOR = 7
"""Between many scattered failures, one pause in a thousand is this many times their mean by chance."""
_UNEXPORTED_SHARE = 0.5
"""The share for a time with errors if the rate of all requests is unknown. It only makes the service degraded."""
_MIN_PART_SHARE = 0.05
"""A gap in a series with less of the traffic, such as that of the status 404, changes no share."""
_MAX_EXCESS = 1.25
"""Series that were sampled at different moments can show this many failures for each request."""
_NEARBY_STEPS = 30
"""So many steps on each side of a gap give its usual traffic."""


@dataclass(frozen=True, eq=False)
class MeasuredRequests:
    """The requests between each two `edges`, which are Unix seconds. Unknown values are NaN.

    Attributes
    ----------
    shares
        The share that failed or was lost. It is unknown in a gap, without traffic, and if only errors were exported.
    failed, total
        The counted requests. A ratio or a probe alone gives neither. Counters also give them for a gap.
    lost
        The estimated requests that never arrived; 0 where none did.
    is_gap
        Whether samples are missing.
    series
        Those that it was measured from.
    is_estimated
        Whether the numbers rest on the spec's peak rate.
    usual_share
        The share that also fails before and after the incident; 0 if it is negligible or unknown.
    has_server_errors
        Whether a proxy's counters show that most of the failures had a 5xx status.
    period
        What it was clipped to, which its `edges` may not reach.
    has_served_before
        Whether its requests were seen to succeed just before the first edge.
    probes, probed
        The probes of the service, and the periods in which they stand in for the counters.
    """

    source: Source
    edges: np.ndarray
    shares: np.ndarray
    failed: np.ndarray
    total: np.ndarray
    lost: np.ndarray
    is_gap: np.ndarray
    series: Sequence[SampledSeries]
    is_estimated: bool = False
    usual_share: float = 0.0
    has_server_errors: bool = False
    period: Period = (-math.inf, math.inf)
    has_served_before: bool = False
    probes: MeasuredRequests | None = None
    probed: tuple[Period, ...] = ()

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
    def offered(self) -> np.ndarray:
        """The requests that callers sent."""
        return np.asarray(self.total + self.lost)

    @property
    def is_observed(self) -> np.ndarray:
        return np.asarray((np.isfinite(self.shares) | np.isfinite(self.failed)) & ~self.is_gap)

    @property
    def is_probed(self) -> np.ndarray:
        """Whether the share of each step is that of probes."""
        return np.asarray(self._select(self.probed) | (self.source is Source.PROBES))

    @cached_property
    def gaps(self) -> tuple[Period, ...]:
        """The parts of its `period` that lack more than two samples."""
        bounds = np.concatenate(([self.period[0]], self.edges, [self.period[1]]))
        is_missing = np.concatenate(([False, True], ~self.is_observed, [True, False]))
        runs = bounds[np.flatnonzero(np.diff(is_missing))].reshape(-1, 2).tolist()
        return tuple((start, end) for start, end in runs if 2 * self.resolution_s < end - start < math.inf)

    @property
    def unseen_starts(self) -> set[float]:
        """The times at which failures may have been under way before the samples show them."""
        return {end for _, end in self.gaps} | (set() if self.has_served_before else {float(self.edges[0])})

    @property
    def failed_requests(self) -> float | None:
        return float(np.nansum(self.failed)) if np.isfinite(self.failed).any() else None

    @property
    def has_untimed_failures(self) -> bool:
        """Whether the counters rose across a gap by more than the usual errors."""
        return bool((self._mean_shares[self.is_gap] >= self.min_failed_share).any())

    @cached_property
    def _mean_shares(self) -> np.ndarray:
        """The `shares`, with the mean over each gap that counters span."""
        return np.where(self.is_gap, _divide(self.failed, self.total), self.shares)

    @property
    def failed_s(self) -> float | None:
        """The length of a total outage that fails the same share of the requests."""
        shares = self._mean_shares.copy()
        # A counter that restarted in a gap has seen only the end of it.
        for step in np.flatnonzero(self.is_gap & (shares > 0)):
            usual = self._estimate_rate(self.edges[step]) * self.seconds[step]
            shares[step] *= self.total[step] / np.fmax(self.total[step], usual)
        return float(np.nansum(shares * self.seconds)) if np.isfinite(shares).any() else None

    def _estimate_rate(self, time: float) -> float:
        """Return the usual requests per second around a time. Callers retry while requests fail, so that is avoided."""
        is_counted = np.isfinite(self.shares * self.total)
        is_usual = is_counted & (self.shares < self.min_failed_share)
        steps = np.flatnonzero(is_usual if is_usual.any() else is_counted)
        position = int(np.searchsorted(self.edges[steps], time))
        steps = steps[max(position - _NEARBY_STEPS, 0) : position + _NEARBY_STEPS]
        return float(np.median((self.offered / self.seconds)[steps])) if len(steps) else math.nan

    def compute_share(self, periods: Sequence[Period]) -> float | None:
        """Return the share of the requests that failed within some periods."""
        weights = self.offered if np.isfinite(self.total).any() else self.seconds
        is_inside = self._select(periods) & np.isfinite(self._mean_shares * weights)
        weight = weights[is_inside].sum()
        return float((self._mean_shares * weights)[is_inside].sum() / weight) if weight else None

    def count_successes(self, periods: Sequence[Period]) -> float | None:
        """Return how many requests were answered within some periods."""
        successes = (self.total - self.failed)[self._select(periods)]
        return float(np.nansum(successes)) if np.isfinite(successes).any() else None

    def _select(self, periods: Sequence[Period]) -> np.ndarray:
        middles = self.edges[:-1] + self.seconds / 2
        is_inside = np.zeros(len(middles), bool)
        for start, end in periods:
            is_inside[np.searchsorted(middles, start) : np.searchsorted(middles, end)] = True
        return is_inside

    def clip(self, period: Period) -> MeasuredRequests | None:
        """Return the part within a period; None if nothing is known of it."""
        edges = np.clip(self.edges, *period)
        parts = np.diff(edges) / self.seconds
        kept = parts > 0
        # What was counted across a gap can lie on either side of the period's end.
        parts[self.is_gap & (parts < 1)] = np.nan
        failed, total = ((counts * parts)[kept] for counts in (self.failed, self.total))
        if not (np.isfinite(failed) | np.isfinite(self.shares[kept])).any():
            return None
        return replace(
            self,
            edges=np.unique(edges),
            shares=self.shares[kept],
            failed=failed,
            total=total,
            lost=np.nan_to_num(self.lost * parts)[kept],
            is_gap=self.is_gap[kept],
            period=period,
            has_served_before=bool(
                (self.shares[self.edges[:-1] < period[0]][-1:] < self.min_failed_share).any()
            ),
        )

    def add_lost_traffic(self, probes: MeasuredRequests | None) -> MeasuredRequests:
        """Return it with the requests that never arrived. While `probes` succeeded, the callers merely stayed away."""
        lost = estimate_lost_requests(self.edges, np.where(self.is_gap, np.nan, self.total))
        if probes:
            for first, after in np.flatnonzero(np.diff(lost > 0, prepend=False, append=False)).reshape(-1, 2):
                if probes.compute_share([(self.edges[first], self.edges[after])]) == 0:
                    lost[first:after] = 0.0
        shares = np.where(
            lost > 0, _divide(np.nan_to_num(self.failed) + lost, self.total + lost), self.shares
        )
        return replace(self, shares=shares, lost=lost)

    def fill_gaps(self, probes: MeasuredRequests | None) -> MeasuredRequests:
        """Return it with the share of failed `probes`, at the usual traffic, wherever it has no samples."""
        if probes is None:
            return self
        filled, averaged = self, probes.average_scattered()
        for gap in replace(self, period=(float(probes.edges[0]), float(probes.edges[-1]))).gaps:
            if part := averaged.clip(gap):
                filled = filled._insert(part, self._estimate_rate(gap[0]))
        return replace(filled, probes=probes)

    def add_probed_failures(self) -> MeasuredRequests:
        """Return it with the failures of its `probes`, at the usual traffic, wherever they are twice those counted.

        A proxy cannot count the requests that never reach it, but a probe from outside fails with them. Each counted
        outage is compared by itself, and so is each time between two, so that a large failure hides no other.
        """
        if self.probes is None:
            return self
        averaged = self.probes.average_scattered()
        failures = [span for span in self.probes.list_spans() if span.fails_requests]
        result = self
        for period in self._find_undercounted(averaged):
            for span in (span.clip(period) for span in failures if span.overlaps(period)):
                if part := averaged.clip((span.start, span.end)):
                    is_reduced = self._select([(span.start, span.end)])
                    usual = replace(self, shares=np.where(is_reduced, np.nan, self.shares))
                    result = result._insert(part, usual._estimate_rate(span.start))
        return result

    def _find_undercounted(self, probes: MeasuredRequests) -> Iterator[Period]:
        """Yield its outages, and the times between them, in which probes show more than twice its failures."""
        failures = (span for span in self.list_spans() if span.fails_requests)
        bounds = list(self.period)
        for outage in group_overlapping(failures, lambda span: (span.start, span.end)):
            bounds += [outage[0].start, outage[-1].end]
        margin_s = max(STRAY_SAMPLES * probes.resolution_s, self.resolution_s)
        for period in pairwise(sorted(set(bounds))):
            counted, probed = self.clip(period), probes.clip(period)
            if not (counted and probed) or counted.failed_s is None:
                continue
            if (probed.failed_s or 0.0) - margin_s > 2 * counted.failed_s:
                yield period

    def _insert(self, probes: MeasuredRequests, per_second: float) -> MeasuredRequests:
        """Return it with probes in place of its own samples, unless its counters rose by twice what they explain."""
        edges = np.union1d(self.edges, probes.edges)
        seconds = np.diff(edges)

        def spread(amounts: np.ndarray) -> np.ndarray:
            return Amounts(self.edges, amounts, self.is_gap).resample(edges)

        shares = _look_up(probes.shares, probes.edges, edges)
        is_probed = np.isfinite(shares)
        failed, total = spread(self.failed), spread(self.total)
        total[is_probed] = np.fmax(total, per_second * seconds)[is_probed]
        estimates = (shares * total)[is_probed]
        unexplained = max(np.nansum(failed[is_probed]) - np.nansum(estimates), 0.0)
        if unexplained > np.nansum(estimates + self.min_failed_share * total[is_probed]):
            return self
        failed[is_probed] = estimates + unexplained * seconds[is_probed] / seconds[is_probed].sum()
        return replace(
            self,
            edges=edges,
            shares=np.where(is_probed, shares, _look_up(self.shares, self.edges, edges)),
            failed=failed,
            total=total,
            lost=np.nan_to_num(spread(self.lost)),
            is_gap=(_look_up(self.is_gap, self.edges, edges) != 0) & ~is_probed,
            probed=(*self.probed, (float(probes.edges[0]), float(probes.edges[-1]))),
        )

    def assume_rate(self, per_second: float) -> MeasuredRequests:
        """Return it with the spec's rate in place of a total that was not measured."""
        if not per_second or np.isfinite(self.total).any():
            return self
        total = per_second * self.seconds
        if np.isfinite(self.failed).any():
            failed = np.where(np.isnan(self.failed), self.shares * total, self.failed)
            return replace(self, failed=failed, shares=np.where(self.is_gap, np.nan, _divide(failed, total)))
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
        has_errors_only = np.isnan(self.shares) & self.is_observed & np.isnan(self.total)
        assumed = np.where(self.failed > 0, _UNEXPORTED_SHARE, 0.0)
        shares = np.where(has_errors_only, assumed, self.shares)
        states = [_classify_share(share, self.min_failed_share) for share in shares.tolist()]
        first = 0
        is_lost = (self.lost > np.nan_to_num(self.failed)).tolist()
        kinds = zip(states, is_lost, self.is_probed.tolist(), strict=True)
        for (state, is_mostly_lost, is_probed), run in groupby(kinds):
            after = first + len(list(run))
            origin = self.probes if self.probes and is_probed else self
            if state is not None:
                yield Span(
                    state,
                    float(self.edges[first]),
                    float(self.edges[after]),
                    origin.source,
                    tuple(dict.fromkeys(map(origin.series[0].cite, self.edges[[first, after]]))),
                    margin_s=origin.resolution_s / 2 if origin.source is Source.PROBES else 0.0,
                    resolution_s=origin.resolution_s,
                    has_ended=after < len(states) and bool(self.is_observed[after]),
                    fails_requests=state is not State.UP,
                    is_lost=is_mostly_lost,
                )
            first = after


def _look_up(values: np.ndarray, edges: np.ndarray, finer_edges: np.ndarray) -> np.ndarray:
    """Return the value of the step in which each finer step lies; NaN outside the edges."""
    return np.concatenate(([np.nan], values, [np.nan]))[np.searchsorted(edges, finer_edges[:-1], "right")]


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


def measure_counts(
    failed: Sequence[SampledSeries], total: Sequence[SampledSeries], kind: SeriesKind | None = None
) -> MeasuredRequests:
    """Return the requests that counters or rates show. One of the two groups may be empty.

    Raises
    ------
    UnclearSeries
        Their kind is unknown, or more requests failed than there were.
    """
    amounts = convert_series((*failed, *total), kind)
    edges = _join_edges(list(amounts.values()))
    failed_counts, total_counts = (_add([amounts[one] for one in group], edges) for group in (failed, total))
    is_gap = _find_gaps([amounts[one] for one in failed], edges)
    is_gap |= _find_gaps([amounts[one] for one in total], edges, total_counts)
    if {one.file for one in failed}.isdisjoint(one.file for one in total):
        is_gap |= _find_unexported_end(failed_counts, total_counts)
    # A series of errors often exists only while there are some.
    failed_counts[np.isnan(failed_counts) & np.isfinite(total_counts) & ~is_gap] = 0.0
    if np.nansum(failed_counts[np.isfinite(total_counts)]) > _MAX_EXCESS * np.nansum(total_counts):
        message = f"{failed[0].name[:60]} has more requests than {total[0].name[:60]}"
        raise UnclearSeries.single(
            "requests", message, "`total` must include the failed requests, in one unit"
        )
    shares = np.where(is_gap, np.nan, _divide(failed_counts, total_counts))
    return MeasuredRequests(
        Source.REQUESTS,
        edges,
        shares,
        failed=failed_counts,
        total=total_counts,
        lost=np.zeros(len(shares)),
        is_gap=is_gap,
        series=(*failed, *total),
        usual_share=_find_usual_share(shares),
    )


def measure_shares(
    ratios: Sequence[SampledSeries],
    total: Sequence[SampledSeries],
    kind: SeriesKind | None = None,
    *,
    is_success: bool,
) -> MeasuredRequests:
    """Return the requests that the mean of some ratios shows. Those that are only 0 or 1 are probes."""
    # Level counters would mean that there were no requests to take a share of.
    is_level = not any(np.ptp(series.values) for series in total)
    total_parts = list(convert_series(total, kind or (SeriesKind.RATE if is_level else None)).values())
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
        lost=np.zeros(len(shares)),
        is_gap=np.isnan(shares),
        series=ratios,
        usual_share=_find_usual_share(shares),
    )


def _divide(failed: np.ndarray, total: np.ndarray) -> np.ndarray:
    """Return the failed shares; NaN without traffic."""
    return np.asarray(np.minimum(failed / np.where(total > 0, total, np.nan), 1.0))


def _find_gaps(parts: Sequence[Amounts], edges: np.ndarray, total: np.ndarray | None = None) -> np.ndarray:
    """Return whether a part lacks samples in each step. With `total`, one that has little of it does not count."""
    is_gap = np.zeros(len(edges) - 1, bool)
    for part in parts:
        if total is None or np.nansum(part.amounts) >= _MIN_PART_SHARE * np.nansum(total):
            is_gap |= part.find_gaps(edges)
    return is_gap


def _find_unexported_end(failed: np.ndarray, total: np.ndarray) -> np.ndarray:
    """Return whether each step follows an export of errors that ends while requests fail."""
    exported = np.flatnonzero(np.isfinite(failed))
    if not len(exported) or not failed[exported[-1]] >= DEGRADED_SHARE * total[exported[-1]] > 0:
        return np.zeros(len(failed), bool)
    return np.asarray(np.arange(len(failed)) > exported[-1])


def _join_edges(parts: Sequence[Amounts]) -> np.ndarray:
    return np.unique(np.concatenate([part.edges for part in parts]).round(3))


def _add(parts: Sequence[Amounts], edges: np.ndarray) -> np.ndarray:
    """Return the sum between the edges; NaN where no part has a value."""
    total = np.full(len(edges) - 1, np.nan)
    for part in parts:
        amounts = part.resample(edges)
        total = np.where(np.isnan(total), amounts, total + np.nan_to_num(amounts))
    return total
