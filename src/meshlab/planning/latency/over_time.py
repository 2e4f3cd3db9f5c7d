"""The latency of one kind of request through a simulated scenario."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import groupby
from typing import TYPE_CHECKING

from meshlab.planning.latency.hops import compute_percentiles
from meshlab.planning.latency.questions import Request, trace_request
from meshlab.planning.latency.simulated_state import SimulatedState
from meshlab.simulate.run.run import iter_replicate_layers

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model import Timeline, Topology
    from meshlab.planning.latency.trace import RequestOptions, RequestTrace
    from meshlab.simulate import Scenario
    from meshlab.simulate.run.parts import LayerResults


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


@dataclass(frozen=True)
class LatencyHistory:
    """Consecutive periods that cover a scenario, and what the estimate assumes or leaves out."""

    request: str
    periods: tuple[LatencyPeriod, ...]
    notes: tuple[str, ...]

    @property
    def failed_s(self) -> float:
        """The length of a total outage that fails as many requests."""
        return sum(period.failing * (period.end_s - period.start_s) for period in self.periods)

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
    percentiles = max(a.p50_s, b.p50_s), max(a.p95_s, b.p95_s), max(a.p99_s, b.p99_s)
    return LatencyPeriod(
        a.start_s, b.end_s, *percentiles, a.failing + weight * (b.failing - a.failing), a.cause
    )


@dataclass(frozen=True)
class _StateChange:
    """The samples of one replicate from some time onwards."""

    time_s: float
    replicate: int
    seconds: NDArray[np.float64]
    causes: Counter[str]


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
    changes = []
    notes: dict[str, None] = {}
    name = ""
    runs = iter_replicate_layers(topology, scenario, replicates=replicates, seed=options.seed)
    for replicate, (timeline, layers) in enumerate(runs):
        replicate_options = replace(
            options,
            samples=math.ceil(options.samples / replicates),
            seed=options.seed * replicates + replicate,
            actual_paths=True,
        )
        for time_s, trace in _iter_traces(timeline, layers, request, replicate_options):
            changes.append(_StateChange(time_s, replicate, trace.sum_hops(), trace.causes))
            notes |= dict.fromkeys(trace.list_notes())
            name = trace.request
        if progress:
            progress(replicate + 1, replicates)
    return LatencyHistory(name, tuple(_pool_replicates(changes, scenario.horizon)), tuple(notes))


def _iter_traces(
    timeline: Timeline, layers: LayerResults, request: Request, options: RequestOptions
) -> Iterator[tuple[float, RequestTrace]]:
    """Yield a trace at time 0, and whenever something that the previous trace depended on changes."""
    time_s = 0.0
    while time_s < layers.horizon:
        state = SimulatedState(timeline, layers, time_s)
        yield time_s, trace_request(request, state, options)
        time_s = state.valid_until_s


def _pool_replicates(changes: list[_StateChange], horizon_s: float) -> list[LatencyPeriod]:
    import numpy as np

    periods: list[LatencyPeriod] = []
    current: dict[int, _StateChange] = {}
    changes = sorted(changes, key=lambda change: change.time_s)
    for time_s, simultaneous in groupby(changes, key=lambda change: change.time_s):
        current |= {change.replicate: change for change in simultaneous}
        seconds = np.concatenate([change.seconds for change in current.values()])
        p50_s, p95_s, p99_s = (quantile.value for quantile in compute_percentiles(seconds))
        causes = sum((change.causes for change in current.values()), Counter[str]())
        cause = causes.most_common(1)[0][0] if causes else ""
        period = LatencyPeriod(time_s, horizon_s, p50_s, p95_s, p99_s, float(np.isinf(seconds).mean()), cause)
        if periods and replace(periods[-1], start_s=time_s) == period:
            continue
        if periods:
            periods[-1] = replace(periods[-1], end_s=time_s)
        periods.append(period)
    return periods
