"""The latency of one kind of request through a simulated scenario."""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from operator import itemgetter
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.model import Timeline, Topology
from meshlab.model.platform.chain_service import ChainService
from meshlab.simulate.latency.questions import Request, trace_request
from meshlab.simulate.latency.requests import REQUESTS
from meshlab.simulate.paths.hops import compute_percentiles
from meshlab.simulate.paths.simulated_state import SimulatedState
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions
from meshlab.simulate.requests.model import ChainRequests, find_modelled_service
from meshlab.simulate.requests.tracing import pose_question
from meshlab.simulate.run.parts import LayerResults
from meshlab.simulate.run.run import iter_replicate_layers
from meshlab.simulate.scenario.scenario import Scenario

_MIN_CHAIN_SAMPLES = 2000
"""All replicates share the samples of a chain's state, so those of one replicate must be enough for a p99."""


@dataclass(frozen=True)
class LatencyPeriod:
    """The requests that start between two times, over all replicates. A failed request counts as infinitely slow."""

    start_s: float
    end_s: float
    p50_s: float
    p95_s: float
    p99_s: float
    failing: float
    cause: str
    """The most frequent cause of failure, or an empty string."""
    load: float = 1.0
    """The factor by which a fault has changed the request rate."""


@dataclass(frozen=True)
class LatencyHistory:
    """Consecutive periods that cover a scenario, and what the estimate assumes or leaves out."""

    request: str
    periods: tuple[LatencyPeriod, ...]
    notes: tuple[str, ...]

    @property
    def failed_s(self) -> float:
        """The length of a total outage that fails as many requests, at the usual rate."""
        return sum(period.failing * period.load * (period.end_s - period.start_s) for period in self.periods)

    def list_phases(self) -> list[LatencyPeriod]:
        """Return a summary in which similar neighbours are merged, with their worst values and mean failed share.

        The replicates pass through the same events at different times, which splits each change into many periods.
        """
        phases: list[LatencyPeriod] = []
        for period in self.periods:
            if phases and _are_similar(phases[-1], period):
                phases[-1] = _merge_periods(phases[-1], period)
            else:
                phases.append(period)
        return phases


def _are_similar(a: LatencyPeriod, b: LatencyPeriod) -> bool:
    if a.cause or b.cause:
        return a.cause == b.cause and (a.failing == 1) == (b.failing == 1)
    return math.isclose(a.p99_s, b.p99_s, rel_tol=0.2) and math.isclose(a.p50_s, b.p50_s, rel_tol=0.2)


def _merge_periods(a: LatencyPeriod, b: LatencyPeriod) -> LatencyPeriod:
    weight = (b.end_s - b.start_s) / (b.end_s - a.start_s)
    return LatencyPeriod(
        a.start_s,
        b.end_s,
        p50_s=max(a.p50_s, b.p50_s),
        p95_s=max(a.p95_s, b.p95_s),
        p99_s=max(a.p99_s, b.p99_s),
        failing=a.failing + weight * (b.failing - a.failing),
        cause=a.cause,
    )


@dataclass(frozen=True, eq=False)
class _Requests:
    """The sampled seconds of the requests in one state, and the share that fails for each cause."""

    seconds: NDArray[np.float64]
    causes: Mapping[str, float]
    load: float = 1.0


_Change = tuple[float, _Requests]
"""The requests of one replicate from some time onwards."""


def trace_scenario(
    topology: Topology,
    scenario: Scenario,
    request: Request,
    options: RequestOptions,
    *,
    replicates: int,
    progress: Callable[[int, int], None] | None = None,
) -> LatencyHistory:
    """Sample a request in each state that the replicates of `simulate` pass through, and pool them by time.

    The samples are divided among the replicates. They take the paths that the simulator gives them, and use the same
    random numbers throughout, so the result changes only when the cluster does.
    """
    options = replace(options, samples=math.ceil(options.samples / replicates), actual_paths=True)
    is_chain = isinstance(request, str) and request not in REQUESTS
    service = find_modelled_service(topology, str(request)) if is_chain else None
    follower = (
        _ChainFollower(topology, service, options) if service else _HopFollower(request, options, replicates)
    )
    histories: list[list[_Change]] = []
    runs = iter_replicate_layers(topology, scenario, replicates=replicates, seed=options.seed)
    for timeline, layers in runs:
        histories.append(list(follower.iter_changes(timeline, layers, len(histories))))
        if progress:
            progress(len(histories), replicates)
    name = request if isinstance(request, str) else " to ".join(request)
    return LatencyHistory(name, tuple(_pool_replicates(histories, scenario.horizon)), tuple(follower.notes))


class _HopFollower:
    """Traces any request at time 0, and again whenever something that the previous trace depended on changes."""

    def __init__(self, request: Request, options: RequestOptions, replicates: int) -> None:
        self._request = request
        self._options = options
        self._replicates = replicates
        self.notes: dict[str, None] = {}

    def iter_changes(self, timeline: Timeline, layers: LayerResults, replicate: int) -> Iterator[_Change]:
        options = replace(self._options, seed=self._options.seed * self._replicates + replicate)
        memo: dict[Hashable, Any] = {}
        time_s = 0.0
        while time_s < layers.horizon:
            state = SimulatedState(timeline, layers, time_s, memo)
            trace = trace_request(self._request, state, options)
            self.notes |= dict.fromkeys(trace.list_notes())
            causes = {cause: count / options.samples for cause, count in trace.causes.items()}
            yield time_s, _Requests(trace.sum_hops(), causes)
            time_s = state.valid_until_s


class _ChainFollower:
    """Reads the requests to a chain from its model. A state that recurs, in any replicate, is sampled once."""

    def __init__(self, topology: Topology, service: ChainService, options: RequestOptions) -> None:
        healthy = SettledState(topology)
        self._question = pose_question(topology, service, options)
        self._chain = ChainRequests(healthy, service, self._question.demand)
        self._count = max(options.samples, _MIN_CHAIN_SAMPLES)
        self._seed = options.seed
        self._states: dict[Hashable, _Requests] = {}
        self.notes = dict.fromkeys(trace_request(service.main.name, healthy, options).list_notes())

    def iter_changes(self, timeline: Timeline, layers: LayerResults, replicate: int) -> Iterator[_Change]:
        chain = self._chain
        for step in chain.follow(timeline):
            weights = self._question.get_weights(step)
            key = (chain.list_outcomes(step), weights, step.routing.load)
            if key not in self._states:
                seconds = chain.sample_seconds(step, weights, self._count, self._seed)
                self._states[key] = _Requests(seconds, chain.count_failures(step, weights), step.routing.load)
            yield step.start_s, self._states[key]


def _pool_replicates(histories: Sequence[Sequence[_Change]], horizon_s: float) -> list[LatencyPeriod]:
    """Return a period for each time at which the requests of all replicates together change."""
    changes = [
        (time_s, replicate, item) for replicate, history in enumerate(histories) for time_s, item in history
    ]
    changes.sort(key=itemgetter(0))
    periods: list[LatencyPeriod] = []
    current: dict[int, _Requests] = {}
    pools: dict[Hashable, LatencyPeriod] = {}
    for time_s, simultaneous in groupby(changes, key=itemgetter(0)):
        current |= {replicate: requests for _, replicate, requests in simultaneous}
        key = frozenset(Counter(current.values()).items())
        if key not in pools:
            pools[key] = _summarize_pool(list(current.values()), horizon_s)
        period = replace(pools[key], start_s=time_s)
        if periods and replace(periods[-1], start_s=time_s) == period:  # the figures are the same
            continue
        if periods:
            periods[-1] = replace(periods[-1], end_s=time_s)
        periods.append(period)
    return periods


def _summarize_pool(pool: Sequence[_Requests], horizon_s: float) -> LatencyPeriod:
    seconds = np.concatenate([requests.seconds for requests in pool])
    p50_s, p95_s, p99_s = (quantile.value for quantile in compute_percentiles(seconds))
    causes: dict[str, float] = defaultdict(float)
    for requests in pool:
        for cause, share in requests.causes.items():
            causes[cause] += share / len(pool)
    main_cause = max(causes, key=causes.__getitem__, default="")
    failing = min(round(sum(causes.values()), 12), 1.0)
    return LatencyPeriod(
        0.0,
        horizon_s,
        p50_s=p50_s,
        p95_s=p95_s,
        p99_s=p99_s,
        failing=failing,
        cause=main_cause,
        load=pool[0].load,
    )
