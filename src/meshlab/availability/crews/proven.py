"""Solve the repair-crew Markov chain, truncated to as many simultaneous failures as the accuracy requires."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.crews.kinds import Counted, Kind, counted
from meshlab.availability.crews.long_run import between_visits
from meshlab.availability.crews.mission import within
from meshlab.availability.crews.states import Chain, TooManyStates, explored
from meshlab.availability.sampling.crews import Crews, Order
from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability

    Progress = Callable[[str], None]

MOST_STATES = 1_000_000
_NARROW = 1e-9
"""The chain is extended until the interval is this narrow, relative to its upper bound."""
_ENOUGH = 0.05
"""Relative width accepted if the next larger chain has too many states. Sampling seldom does better."""
_FIRST_DEPTH = 3


@dataclass(frozen=True)
class Proven:
    """A value with rigorous lower and upper bounds."""

    low: float
    value: float
    high: float

    def within(self, share: float) -> bool:
        """Return whether the interval's width is at most this fraction of its upper bound."""
        return self.high - self.low <= share * self.high


@dataclass(frozen=True)
class Solved:
    """Steady-state and optional mission results of a chain with at most `depth` simultaneous failures."""

    states: int
    depth: int
    whole: bool
    unavailability: Proven
    outages_per_second: Proven
    mission: tuple[Proven, Proven, Proven] | None = None
    """Mean unavailability, expected number of outages, and probability of at least one outage."""


def solved(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    crews: Crews,
    *,
    end: float | None = None,
    most_states: int = MOST_STATES,
    progress: Progress | None = None,
) -> Solved:
    """Compute the unavailability of a service whose failed components wait for a repair crew.

    Times to failure are exponential. Repair times are fitted by `fit_phase_type`, which is exact for
    exponential ones. States with too many simultaneous failures are truncated, and the interval covers their
    possible effect.

    Parameters
    ----------
    end
        Also analyse a mission of this many seconds that starts with all components up.

    Raises
    ------
    TooManyStates
        The chain needs more than `most_states` states.
    ConvergenceError
        The equations did not converge, because the crews are heavily overloaded.
    """
    lumped = counted(circuit, parts, crews)
    component_count = sum(group.size for group in lumped.kinds)
    if not component_count:
        return _unchanging(lumped, end)
    if not crews.count:
        crews = replace(crews, count=component_count)
    total_failure_rate = sum(group.size * group.fails for group in lumped.kinds)
    solution = None
    first_depth = (
        _FIRST_DEPTH if math.isfinite(way_back(lumped.kinds, crews, component_count)) else component_count
    )
    for depth in _depths(first_depth, component_count):
        if progress:
            progress(f"up to {depth} components down at once")
        try:
            chain = explored(lumped.kinds, crews, depth, most_states)
        except TooManyStates:
            if solution is None or not solution.unavailability.within(_ENOUGH):
                raise
            break
        recovery_s = max(way_back(lumped.kinds, crews, depth + 1), end or 0.0)
        service_chain = _Served(chain, lumped.holds(chain.down), recovery_s, total_failure_rate)
        solution = Solved(chain.states, depth, depth == component_count, *service_chain.long_run())
        if solution.unavailability.within(_NARROW):
            break
    assert solution is not None
    return replace(solution, mission=service_chain.mission(end, progress)) if end is not None else solution


def way_back(kinds: tuple[Kind, ...], crews: Crews, down: int) -> float:
    """Return an upper bound, possibly infinite, on the mean seconds from `failed_count` failures to all up.

    Notes
    -----
    Let load be the sum of failure rate x mean repair time over all components. No crew is idle while a
    component waits, so the backlog shrinks by at least 1 - load per second on average. Clearing it takes at
    most backlog / (1 - load).
    """
    inspection_s = crews.inspection if crews.order is Order.SEARCH else 0.0
    load = sum(group.size * group.fails * (group.repair.mean + inspection_s) for group in kinds)
    longest = sorted((max(k.repair.left) + inspection_s for k in kinds for _ in k.members), reverse=True)
    return sum(longest[:down]) / (1 - load) if load < 1 else math.inf


def _unchanging(kinds: Counted, end: float | None) -> Solved:
    """Return the constant solution of a circuit in which no component can fail."""
    down = float(kinds.holds(np.zeros((1, 0), np.int64))[0])
    always = Proven(down, down, down)
    never = Proven(0.0, 0.0, 0.0)
    return Solved(1, 0, True, always, never, None if end is None else (always, never, always))


def _depths(first: int, every: int) -> Iterator[int]:
    depth = min(first, every)
    while depth < every:
        yield depth
        depth += max(1, depth // 4)
    yield every


@dataclass(frozen=True, eq=False)
class _Served:
    """A Markov chain with a mask of the states in which the service is down.

    `recovery_s` bounds the time spent after entering a truncated state. `total_failure_rate` (per second)
    bounds the outage rate during that time.
    """

    chain: Chain
    down: NDArray[np.bool_]
    back: float
    fails: float

    @property
    def breaks(self) -> NDArray[np.float64]:
        """The rate at which an outage starts in each state."""
        return np.where(self.down, 0.0, self.chain.rates @ self.down.astype(float))

    def long_run(self) -> tuple[Proven, Proven]:
        """Return the unavailability and the number of outages per second."""
        ones = np.ones(self.chain.states)
        rewards = np.stack([self.down.astype(float), self.breaks, ones, self.chain.leaving], axis=1)
        total, error = between_visits(self.chain, rewards)
        lower = np.maximum(total - error, 0.0)
        upper = total + error
        truncated_time = upper[3] * self.back if upper[3] else 0.0

        def bound_time_average(of: int, more: float) -> Proven:
            low = lower[of] / (upper[2] + truncated_time)
            high = (upper[of] + truncated_time * more) / lower[2]
            return Proven(float(low), float(total[of] / total[2]), float(high))

        return bound_time_average(0, 1.0), bound_time_average(1, self.fails)

    def mission(self, end: float, progress: Progress | None) -> tuple[Proven, Proven, Proven]:
        """Return the mean unavailability, expected outages and unreliability over the first `end` seconds."""

        def report_progress(done: float) -> None:
            if progress:
                progress(f"computing outage risk over the period: {done:.0%}")

        chain = self.chain
        up = ~self.down
        rewards = np.stack([self.down.astype(float), self.breaks, chain.leaving], axis=1)
        downtime_s, outages, p_truncated = within(chain.rates, chain.exits, rewards, end, report_progress)
        unreliability = 1.0
        if up[0]:
            until_first_outage = within(
                chain.rates[up][:, up], chain.exits[up], rewards[up], end, report_progress
            )
            unreliability = float(until_first_outage[1])
        return (
            _around(downtime_s / end, p_truncated),
            _around(outages, p_truncated * self.fails * end),
            _around(unreliability, p_truncated),
        )


def _around(value: float, more: float) -> Proven:
    """Bound a mission result, allowing for rounding and truncation."""
    return Proven(float(value * (1 - _NARROW)), float(value), float(value * (1 + _NARROW) + more))
