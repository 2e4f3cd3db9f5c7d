"""The requests to each chain through the replicates of a simulation.

A replicate is one random run of the scenario. `ChainRequests.follow` divides it into periods, in each of which the
request rate and the failed share are constant.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from statistics import median_high
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model import Interval, State
from meshlab.model.units import humanize_duration
from meshlab.planning.latency.chains.model import ChainRequests, Demand, list_modelled_services
from meshlab.planning.latency.hops import compute_percentiles, format_failed_share
from meshlab.planning.latency.state import SettledState

if TYPE_CHECKING:
    from meshlab.model import Timeline, Topology
    from meshlab.planning.latency.chains.periods import Period
    from meshlab.simulate import Prediction, ServiceOutlook

_SAMPLES = 4000
_GRID_STEPS = 200
"""Rows are also added at this many equal steps, so that a line plot of them has the right shape."""
NOTICEABLE_SHARE = 0.01
"""A chain has recovered once it fails no more than its usual share of the requests, plus this."""
NEGLIGIBLE_SHARE = 1e-5
"""Up to this share, only the odd request times out."""
_INTERMITTENT_SHARE = 0.1
"""Failures that fill less of the time until the recovery are reported by their own length."""
_MAX_USUAL_SHARE = 0.05
"""A chain that always fails more than this never counts as recovered."""


class RequestRow(NamedTuple):
    """The requests that start from `time_s` on, for `duration_s`. The rates are NaN if the spec has none."""

    time_s: float
    service: str
    offered_per_s: float
    served_per_s: float
    failed_fraction: float
    p50_ms: float
    p99_ms: float
    failed_per_s: float
    duration_s: float
    cause: str


class RunSummary(NamedTuple):
    """The requests of one replicate.

    Attributes
    ----------
    failed_s
        The length of a total outage that fails as many requests, at the peak rate.
    unready_s
        For how long probes have removed every replica.
    recovered_s
        The time from which requests succeed again: 0 if they always did, and infinite if they do not by the horizon.
    has_collapsed
        The overload goes on, although the replicas could serve the load if their queues were empty.
    failing_s
        The time from the first failed request to the recovery, if there is one.
    failing_total_s
        The part of that time in which requests fail.
    trickle_s
        The time in which too few requests fail to delay the recovery; 0 unless they are most of those that fail.
    ends_unready
        At the horizon, probes still remove every replica for a part of the time.
    """

    failed_s: float
    unready_s: float
    recovered_s: float
    has_collapsed: bool
    failing_s: float = 0.0
    failing_total_s: float = 0.0
    trickle_s: float = 0.0
    ends_unready: bool = False


class RequestCourse:
    """The requests to one Service in each replicate. `healthy` is the cluster without failures."""

    def __init__(self, healthy: SettledState, chain: ChainRequests, prediction: Prediction) -> None:
        self.chain = chain
        self._healthy = healthy
        self._prediction = prediction

    @cached_property
    def runs(self) -> list[RunSummary]:
        return [self._summarize_run(self.chain.follow(timeline)) for timeline in self._prediction.timelines]

    @cached_property
    def _tolerated_share(self) -> float:
        return min(self.chain.compute_failed_fraction(self.chain.usual), _MAX_USUAL_SHARE) + NOTICEABLE_SHARE

    def _is_failing(self, period: Period) -> bool:
        return self.chain.compute_failed_fraction(period) > self._tolerated_share

    def _sum_failed_s(self, periods: Sequence[Period]) -> float:
        return sum(p.seconds * p.routing.load * self.chain.compute_failed_fraction(p) for p in periods)

    def _measure_trickle(self, periods: Sequence[Period]) -> float:
        """Return `RunSummary.trickle_s`."""
        usual_share = self.chain.compute_failed_fraction(self.chain.usual) + NEGLIGIBLE_SHARE
        raised = [period for period in periods if self.chain.compute_failed_fraction(period) > usual_share]
        trickling = [period for period in raised if not self._is_failing(period)]
        is_most = self._sum_failed_s(trickling) > self._sum_failed_s(raised) / 2
        return sum(period.seconds for period in trickling) if is_most else 0.0

    def _summarize_run(self, periods: Sequence[Period]) -> RunSummary:
        chain, last = self.chain, periods[-1]
        failed_s = self._sum_failed_s(periods)
        unready_s = sum(period.seconds * period.step.unready for period in periods)
        # A queue that still grows at the horizon may not yet fail anything.
        is_too_small = self._is_failing(chain.settle_routing(last.routing))
        if not (is_too_small or self._is_failing(last)):
            failing = [period for period in periods if period.seconds and self._is_failing(period)]
            start_s, end_s = (failing[0].start_s, failing[-1].end_s) if failing else (0.0, 0.0)
            return RunSummary(
                failed_s,
                unready_s,
                recovered_s=end_s,
                has_collapsed=False,
                failing_s=end_s - start_s,
                failing_total_s=sum(period.seconds for period in failing),
                trickle_s=self._measure_trickle(periods),
            )
        is_lasting = math.isinf(last.step.seconds)
        can_persist = is_lasting or self._is_failing(chain.settle_routing(last.routing, overloaded=True))
        return RunSummary(
            failed_s,
            unready_s,
            recovered_s=math.inf,
            has_collapsed=can_persist and not is_too_small,
            ends_unready=last.step.unready > 0,
        )

    @cached_property
    def failed_seconds(self) -> list[float]:
        """`RunSummary.failed_s` of each replicate."""
        return [run.failed_s for run in self.runs]

    @property
    def recovers(self) -> bool:
        """Whether requests succeed again before the horizon, in every replicate."""
        return all(math.isfinite(run.recovered_s) for run in self.runs)

    @property
    def median_recovered_s(self) -> float:
        return median_high(run.recovered_s for run in self.runs)

    @cached_property
    def without_proxy(self) -> RequestCourse | None:
        """The same replicates if callers reached the replicas directly; None if they do."""
        if not self.chain.callers.proxy:
            return None
        chain = ChainRequests(self._healthy, self.chain.service, Demand(without_proxy=True))
        return RequestCourse(self._healthy, chain, self._prediction)

    @property
    def median_saved_requests(self) -> float:
        """How many more requests fail without the proxy. NaN without a proxy, or if the request rate is unknown."""
        if not self.without_proxy:
            return math.nan
        return self.without_proxy.median_failed_requests - self.median_failed_requests

    def add_unready_time(self, outlook: ServiceOutlook) -> ServiceOutlook:
        """Return the downtime of the Service, including the time in which probes have removed every replica."""
        import numpy as np

        if not (self.chain.probes and self.chain.rate and any(run.unready_s for run in self.runs)):
            return outlook
        pairs = zip(self._prediction.timelines, self.runs, strict=True)
        downtimes = [timeline.downtime(self.chain.name) + run.unready_s for timeline, run in pairs]
        p05, p50, p95 = np.quantile(downtimes, [0.05, 0.5, 0.95]).tolist()
        mean = sum(downtimes) / len(downtimes)
        ends_ready = sum(not run.ends_unready for run in self.runs) / len(self.runs)
        return replace(
            outlook,
            mean=mean,
            p05=p05,
            p50=p50,
            p95=p95,
            availability=1 - mean / self._prediction.horizon,
            recovered=min(outlook.recovered, ends_ready),
        )

    @cached_property
    def _median_replicate(self) -> int:
        """The replicate with the median number of failed requests; the typical one among equals."""
        failed = self.failed_seconds
        median = median_high(failed)
        typical = self._prediction.timelines.index(self._prediction.typical())
        return typical if failed[typical] == median else failed.index(median)

    @property
    def median_failed_s(self) -> float:
        return median_high(self.failed_seconds)

    @property
    def median_failed_requests(self) -> float:
        """NaN if some fail, but the request rate is unknown."""
        seconds = self.median_failed_s
        return seconds * (self.chain.rate or math.nan) if seconds else seconds

    @property
    def fails_requests(self) -> bool:
        """Whether the median run fails more than the odd request that times out in any case."""
        return (
            bool(self.median_recovered_s)
            or self.median_failed_s > NEGLIGIBLE_SHARE * self._prediction.horizon
        )

    def describe_without_proxy(self) -> str:
        """Return what would happen without the chain's proxy, in brackets; empty if it has none."""
        if not (direct := self.without_proxy):
            return ""
        is_rescued = self.recovers and not direct.recovers
        return f" (without the proxy: {direct.describe_failed()}{', and no recovery' if is_rescued else ''})"

    def _find_manual_step(self) -> str:
        """Return what an operator does in the median run before requests succeed again; empty if nothing."""
        replicate = self._median_replicate
        for event in self._prediction.timelines[replicate].events:
            is_restore = (
                event.kind == "snapshot-restore" and event.component in self.chain.service.workload_names
            )
            if is_restore and event.time < self.runs[replicate].recovered_s:
                return event.text
        return ""

    def describe_failed(self) -> str:
        """Return the median number of failed requests or, if the rate is unknown, the time that brings as many."""
        if self.chain.rate:
            return f"{round_requests(self.median_failed_requests):,.0f}"
        return f"{humanize_duration(self.median_failed_s)} of traffic"

    def describe_recovery(self) -> str:
        """Return whether the chain recovers by itself and when, as the end of a sentence about it."""
        stuck = [run for run in self.runs if math.isinf(run.recovered_s)]
        if not stuck:
            failing_s = median_high(run.failing_s for run in self.runs)
            total_s = median_high(run.failing_total_s for run in self.runs)
            if total_s < _INTERMITTENT_SHARE * failing_s:
                total, period = humanize_duration(total_s), humanize_duration(failing_s)
                return f"fails requests for {total} in total, spread over {period}"
            if manual_step := self._find_manual_step():
                return f"recovers after {humanize_duration(failing_s)}, but not by itself ({manual_step})"
            if trickle_s := median_high(run.trickle_s for run in self.runs):
                period, trickle = humanize_duration(failing_s), humanize_duration(trickle_s)
                return f"mostly recovers by itself after {period}, but fails a few requests for {trickle}"
            return f"recovers by itself after {humanize_duration(failing_s)}"
        runs = "" if len(stuck) == len(self.runs) else f" in {len(stuck)} of {len(self.runs)} runs"
        if any(run.has_collapsed for run in stuck):
            feedback = "retries" if self.chain.callers.retries else "its readiness probes"
            return f"does not recover by itself{runs}, because {feedback} keep it overloaded"
        return f"has not recovered after {humanize_duration(self._prediction.horizon)}{runs}"

    def list_loads(self, timeline: Timeline) -> list[Interval]:
        """Return the times of one replicate in which requests fail or queue up. Each `cause` says how many."""
        chain = self.chain
        loads = []
        for period in chain.follow(timeline):
            requests = f"{period.routing.rate:,.0f} requests/s" if chain.rate else "requests"
            if failed := chain.compute_failed_fraction(period):
                state, text = State.DOWN, f"{format_failed_share(failed)} of {requests} fail"
            elif period.step.overloaded:
                state, text = State.DEGRADED, f"{requests} queue up"
            else:
                continue
            loads.append(Interval(chain.name, state, period.start_s, period.end_s, text))
        return loads

    def has_backlog(self) -> bool:
        """Return whether a queue is overloaded at some time of the median replicate."""
        periods = self.chain.follow(self._prediction.timelines[self._median_replicate])
        return any(period.step.overloaded for period in periods)

    def find_main_cause(self) -> str:
        """Return why most of the failed requests of the median replicate fail; empty if none does."""
        seconds: dict[str, float] = {}
        for period in self.chain.follow(self._prediction.timelines[self._median_replicate]):
            for cause, share in self.chain.count_failures(period).items():
                seconds[cause] = seconds.get(cause, 0.0) + share * period.seconds * period.routing.load
        return max(seconds, key=seconds.__getitem__, default="")

    def iter_rows(self, timeline: Timeline | None = None) -> Iterator[RequestRow]:
        """Yield the rows of one replicate, by default the median one. The last row marks the horizon."""
        timeline = timeline or self._prediction.timelines[self._median_replicate]
        rows = [self._summarize(period) for period in self.chain.follow(timeline)]
        starts = [row.time_s for row in rows]
        times = sorted({*starts, *(timeline.horizon * step / _GRID_STEPS for step in range(_GRID_STEPS + 1))})
        for time_s, end_s in zip(times, (*times[1:], times[-1]), strict=True):
            yield rows[bisect_right(starts, time_s) - 1]._replace(time_s=time_s, duration_s=end_s - time_s)

    def _summarize(self, period: Period) -> RequestRow:
        chain = self.chain
        rate = period.routing.rate or math.nan
        failed = chain.compute_failed_fraction(period)
        p50, _, p99 = compute_percentiles(chain.sample_seconds(period, period.routing.weights, _SAMPLES))
        return RequestRow(
            time_s=period.start_s,
            service=chain.name,
            offered_per_s=rate,
            served_per_s=rate * (1 - failed),
            failed_fraction=failed,
            p50_ms=1000 * p50.value,
            p99_ms=1000 * p99.value,
            failed_per_s=rate * failed,
            duration_s=0.0,
            cause=chain.find_main_cause(period),
        )


def round_requests(count: float) -> float:
    """Round a predicted number of requests to three significant digits."""
    return float(f"{count:.3g}")


def follow_requests(topology: Topology, prediction: Prediction) -> dict[str, RequestCourse]:
    """Return the course of each chain's requests, by the name of its main workload. It is computed on first use."""
    services = list_modelled_services(topology)
    if not services:
        return {}
    healthy = SettledState(topology)
    return {s.main.name: RequestCourse(healthy, ChainRequests(healthy, s), prediction) for s in services}
