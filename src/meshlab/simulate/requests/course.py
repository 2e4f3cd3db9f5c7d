"""The requests to each chain through the replicates of a simulation.

A replicate is one random run of the scenario. `ChainRequests.follow` divides it into periods, in each of which the
request rate and the failed share are constant.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from statistics import median_high
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.states import State, classify_failed_share
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.objectives import summarize_services
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.model import ChainRequests, Demand, list_modelled_services

if TYPE_CHECKING:
    from meshlab.model import Timeline, Topology
    from meshlab.simulate.requests.periods import Period
    from meshlab.simulate.run.prediction import Prediction

_GRID_STEPS = 200
"""Rows are also added at this many equal steps, so that a line plot of them has the right shape."""
_NEGLIGIBLE_SHARE = 1e-5
"""Up to this share, only the odd request times out."""
_SAME_AS_DOWNTIME = 1.05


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
    added_s
        The part of `failed_s` that the scenario adds to the requests that fail in any case.
    failing_s
        The time in which the chain is degraded or down, and fails more requests than usual.
    peak_share
        The highest share of the requests that fails.
    recovered_s
        The time from which requests succeed again: 0 if they always did, and infinite if they do not by the horizon.
    is_cut_short
        More requests than usual still fail at the horizon, so `added_s` is a lower bound.
    has_collapsed
        The overload goes on, although the replicas could serve the load if their queues were empty.
    states
        The states of the chain, by the share of its requests that fails.
    """

    failed_s: float
    added_s: float
    failing_s: float
    peak_share: float
    recovered_s: float
    is_cut_short: bool
    has_collapsed: bool
    states: Sequence[Interval]


class RequestCourse:
    """The requests to one Service in each replicate. `healthy` is the cluster without failures."""

    def __init__(self, healthy: SettledState, chain: ChainRequests, prediction: Prediction) -> None:
        self.chain = chain
        self._healthy = healthy
        self._prediction = prediction

    @cached_property
    def runs(self) -> list[RunSummary]:
        return [self._summarize_run(timeline) for timeline in self._prediction.timelines]

    def _classify(self, period: Period) -> State:
        return classify_failed_share(self.chain.compute_failed_fraction(period))

    def _is_failing(self, period: Period) -> bool:
        return self._classify(period) is not State.UP

    @cached_property
    def usual_share(self) -> float:
        """The share of the requests that fails while nothing has failed, unless it is negligible."""
        share = self.chain.compute_failed_fraction(self.chain.usual)
        return share if share > _NEGLIGIBLE_SHARE else 0.0

    def _summarize_run(self, timeline: Timeline) -> RunSummary:
        chain = self.chain
        periods = chain.follow(timeline)
        last = periods[-1]
        shares = [(period, chain.compute_failed_fraction(period)) for period in periods]
        failing = [
            (period, share) for period, share in shares if classify_failed_share(share) is not State.UP
        ]
        recovered_s = failing[-1][0].end_s if failing else 0.0
        # A queue that still grows at the horizon may not yet fail anything.
        is_too_small = self._is_failing(chain.settle_routing(last.routing))
        has_collapsed = False
        if is_too_small or self._is_failing(last):
            recovered_s = math.inf
            is_lasting = math.isinf(last.step.seconds)
            can_persist = is_lasting or self._is_failing(chain.settle_routing(last.routing, overloaded=True))
            has_collapsed = can_persist and not is_too_small
        noticeable_share = self.usual_share + _NEGLIGIBLE_SHARE
        return RunSummary(
            failed_s=sum(p.seconds * p.routing.load * share for p, share in shares),
            added_s=sum(
                p.seconds * max(p.routing.load * share - self.usual_share, 0.0) for p, share in shares
            ),
            failing_s=sum(p.seconds for p, share in failing if share > noticeable_share),
            peak_share=max(share for _, share in shares),
            recovered_s=recovered_s,
            is_cut_short=math.isinf(recovered_s) and shares[-1][1] > noticeable_share,
            has_collapsed=has_collapsed,
            states=self._list_states(timeline, periods),
        )

    def _list_states(self, timeline: Timeline, periods: Sequence[Period]) -> list[Interval]:
        """Return `RunSummary.states`. An outage of the replicas keeps its own state and cause, such as `syncing`."""
        of_replicas = timeline.get_intervals(self.chain.name)
        replica_starts = [interval.start for interval in of_replicas]
        starts = [period.start_s for period in periods]
        builder = IntervalBuilder(self.chain.name)
        for time_s in sorted({*starts, *replica_starts}):
            period = periods[bisect_right(starts, time_s) - 1]
            replicas = of_replicas[bisect_right(replica_starts, time_s) - 1]
            state = self._classify(period)
            if not (state.serving or replicas.state.serving):
                builder.set_state(time_s, replicas.state, replicas.cause)
            elif state is not State.UP:
                builder.set_state(time_s, state, self.chain.find_main_cause(period))
            else:
                builder.set_state(time_s, state, replicas.cause)
        return builder.build(timeline.horizon)

    @cached_property
    def failed_seconds(self) -> list[float]:
        """`RunSummary.failed_s` of each replicate."""
        return [run.failed_s for run in self.runs]

    @property
    def recovers(self) -> bool:
        """Whether requests succeed again before the horizon, in every replicate."""
        return all(math.isfinite(run.recovered_s) for run in self.runs)

    @property
    def fails_without_fault(self) -> bool:
        """Whether the chain is degraded or down even while nothing has failed."""
        return self._is_failing(self.chain.usual)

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
    def median_run(self) -> RunSummary:
        """The replicate with the median number of failed requests."""
        return self.runs[self._median_replicate]

    @property
    def median_added_requests(self) -> float:
        """The failed requests that the scenario adds; NaN if the request rate is unknown."""
        return self.median_run.added_s * (self.chain.rate or math.nan)

    @property
    def adds_failures(self) -> bool:
        """Whether the median run fails noticeably more requests than fail in any case."""
        run = self.median_run
        return bool(run.failing_s) or run.added_s > _NEGLIGIBLE_SHARE * self._prediction.horizon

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
            or self.median_failed_s > _NEGLIGIBLE_SHARE * self._prediction.horizon
        )

    @property
    def needs_restore(self) -> bool:
        """Whether requests of the median run succeed again only after an operator has restored a snapshot."""
        return any(
            event.kind == "snapshot-restore"
            and event.component in self.chain.service.workload_names
            and event.time < self.median_run.recovered_s
            for event in self._prediction.timelines[self._median_replicate].events
        )

    def exceeds_downtime(self, prediction: Prediction) -> bool:
        """Return whether clearly more requests fail than the chain's downtime in a prediction explains."""
        return self.median_failed_s > _SAME_AS_DOWNTIME * prediction.services[self.chain.name].p95

    def describe_failed(self) -> str:
        """Return the median number of failed requests or, if the rate is unknown, the time that brings as many."""
        if self.chain.rate:
            return f"{round_requests(self.median_failed_requests):,.0f}"
        return f"{humanize_duration(self.median_failed_s)} of traffic"

    def list_loads(self, timeline: Timeline) -> list[Interval]:
        """Return the times of one replicate in which requests fail or queue up. Each `cause` says how many."""
        chain = self.chain
        loads = []
        for period in chain.follow(timeline):
            requests = f"{period.routing.rate:,.0f} requests/s" if chain.rate else "requests"
            if failed := chain.compute_failed_fraction(period):
                text = f"{format_failed_share(failed)} of {requests} fail"
            elif period.step.overloaded:
                text = f"{requests} queue up"
            else:
                continue
            loads.append(Interval(chain.name, self._classify(period), period.start_s, period.end_s, text))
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
        latency = chain.measure_latency(period)
        return RequestRow(
            time_s=period.start_s,
            service=chain.name,
            offered_per_s=rate,
            served_per_s=rate * (1 - failed),
            failed_fraction=failed,
            p50_ms=1000 * latency.p50_s,
            p99_ms=1000 * latency.p99_s,
            failed_per_s=rate * failed,
            duration_s=0.0,
            cause=chain.find_main_cause(period),
        )


def round_requests(count: float) -> float:
    """Round a predicted number of requests to three significant digits."""
    return float(f"{count:.3g}")


def list_failing(courses: Iterable[RequestCourse]) -> list[RequestCourse]:
    """Return the courses that fail requests in the median run, worst first."""
    failing = (course for course in courses if course.fails_requests)
    return sorted(failing, key=lambda course: -course.median_failed_s)


def apply_requests(prediction: Prediction, courses: Iterable[RequestCourse]) -> Prediction:
    """Return the prediction in which each chain has the states that its users see, in place of its replicas' states.

    Its timelines are for display. A course must follow those of the prediction that it was made from.
    """
    by_workload = {name: course for course in courses for name in course.chain.service.workload_names}
    if not by_workload:
        return prediction
    timelines = []
    for number, timeline in enumerate(prediction.timelines):
        intervals: list[Interval] = []
        for name in timeline.components:
            if course := by_workload.get(name):
                intervals += [replace(state, component=name) for state in course.runs[number].states]
            else:
                intervals += timeline.get_intervals(name)
        timelines.append(replace(timeline, intervals=tuple(intervals)))
    statistics = summarize_services(timelines, prediction.horizon, by_workload)
    return replace(prediction, timelines=tuple(timelines), services=prediction.services | statistics)


def follow_requests(topology: Topology, prediction: Prediction) -> dict[str, RequestCourse]:
    """Return the course of each chain's requests, by the name of its main workload. It is computed on first use."""
    services = list_modelled_services(topology)
    if not services:
        return {}
    healthy = SettledState(topology)
    return {s.main.name: RequestCourse(healthy, ChainRequests(healthy, s), prediction) for s in services}
