"""Solve the Markov chain of a service whose failed components wait for a repair crew.

The chain omits states with more than `depth` simultaneous failures, and the depth grows until the error bounds
are narrow enough. The service is given as a circuit, which is its fault tree in compiled form.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.crews.lumping import ComponentGroup, LumpedCircuit, lump_components
from meshlab.availability.crews.mission import accumulate_rewards
from meshlab.availability.crews.states import MarkovChain, TooManyStates, build_chain
from meshlab.availability.crews.steady_state import compute_cycle_rewards
from meshlab.availability.sampling.crews import Crews, RepairOrder
from meshlab.availability.trees.circuit import Circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability

    Progress = Callable[[str], None]

MAX_STATES = 1_000_000
_TARGET_WIDTH = 1e-9
"""The chain is extended until the interval is this narrow, relative to its upper bound."""
_ACCEPTABLE_WIDTH = 0.05
"""Relative width accepted if the next larger chain has too many states. Sampling seldom does better."""
_FIRST_DEPTH = 3


@dataclass(frozen=True)
class BoundedValue:
    """A value with rigorous lower and upper bounds."""

    low: float
    value: float
    high: float

    def is_within(self, relative_width: float) -> bool:
        """Return whether the interval's width is at most this fraction of its upper bound."""
        return self.high - self.low <= relative_width * self.high


@dataclass(frozen=True)
class ChainSolution:
    """Steady-state and optional mission results of a chain with at most `depth` simultaneous failures."""

    states: int
    depth: int
    is_complete: bool
    """Whether `depth` covers all components, so that no state was omitted."""
    unavailability: BoundedValue
    outages_per_second: BoundedValue
    mission: tuple[BoundedValue, BoundedValue, BoundedValue] | None = None
    """Mean unavailability, expected number of outages, and probability of at least one outage."""


def solve_crew_chain(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    crews: Crews,
    *,
    end: float | None = None,
    max_states: int = MAX_STATES,
    progress: Progress | None = None,
) -> ChainSolution:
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
        The chain needs more than `max_states` states.
    ConvergenceError
        The equations did not converge, because the crews are heavily overloaded.
    """
    lumped = lump_components(circuit, parts, crews)
    component_count = sum(group.size for group in lumped.groups)
    if not component_count:
        return _solve_without_failures(lumped, end)
    # A count of 0 means unlimited crews.
    if not crews.count:
        crews = replace(crews, count=component_count)
    total_failure_rate = sum(group.size * group.failure_rate for group in lumped.groups)
    solution = None
    first_depth = (
        _FIRST_DEPTH
        if math.isfinite(bound_recovery_time(lumped.groups, crews, component_count))
        else component_count
    )
    for depth in _iter_depths(first_depth, component_count):
        if progress:
            progress(f"up to {depth} components down at once")
        try:
            chain = build_chain(lumped.groups, crews, depth, max_states)
        except TooManyStates:
            if solution is None or not solution.unavailability.is_within(_ACCEPTABLE_WIDTH):
                raise
            break
        recovery_s = max(bound_recovery_time(lumped.groups, crews, depth + 1), end or 0.0)
        service_chain = _ServiceChain(
            chain, lumped.evaluate(chain.failed_counts), recovery_s, total_failure_rate
        )
        solution = ChainSolution(
            chain.states, depth, depth == component_count, *service_chain.solve_steady_state()
        )
        if solution.unavailability.is_within(_TARGET_WIDTH):
            break
    assert solution is not None
    return (
        replace(solution, mission=service_chain.solve_mission(end, progress)) if end is not None else solution
    )


def bound_recovery_time(groups: tuple[ComponentGroup, ...], crews: Crews, failed_count: int) -> float:
    """Return an upper bound, possibly infinite, on the mean seconds from `failed_count` failures to all up.

    Notes
    -----
    Let load be the sum of failure rate x mean repair time over all components. No crew is idle while a
    component waits, so the backlog shrinks by at least 1 - load per second on average. Clearing it takes at
    most backlog / (1 - load).
    """
    inspection_s = crews.inspection if crews.order is RepairOrder.SEARCH else 0.0
    load = sum(group.size * group.failure_rate * (group.repair.mean + inspection_s) for group in groups)
    descending_repair_times_s = sorted(
        (max(group.repair.mean_remaining_s) + inspection_s for group in groups for _ in group.members),
        reverse=True,
    )
    return sum(descending_repair_times_s[:failed_count]) / (1 - load) if load < 1 else math.inf


def _solve_without_failures(lumped: LumpedCircuit, end: float | None) -> ChainSolution:
    """Return the constant solution of a circuit in which no component can fail."""
    unavailability = float(lumped.evaluate(np.zeros((1, 0), np.int64))[0])
    exact_unavailability = BoundedValue(unavailability, unavailability, unavailability)
    exact_zero = BoundedValue(0.0, 0.0, 0.0)
    return ChainSolution(
        1,
        0,
        True,
        exact_unavailability,
        exact_zero,
        None if end is None else (exact_unavailability, exact_zero, exact_unavailability),
    )


def _iter_depths(first_depth: int, component_count: int) -> Iterator[int]:
    depth = min(first_depth, component_count)
    while depth < component_count:
        yield depth
        depth += max(1, depth // 4)
    yield component_count


@dataclass(frozen=True, eq=False)
class _ServiceChain:
    """A Markov chain with a mask of the states in which the service is down.

    `recovery_s` bounds the time spent after entering a truncated state. `total_failure_rate` (per second)
    bounds the outage rate during that time.
    """

    chain: MarkovChain
    is_down: NDArray[np.bool_]
    recovery_s: float
    total_failure_rate: float

    @property
    def outage_rates(self) -> NDArray[np.float64]:
        """The rate at which an outage starts in each state."""
        return np.where(self.is_down, 0.0, self.chain.rates @ self.is_down.astype(float))

    def solve_steady_state(self) -> tuple[BoundedValue, BoundedValue]:
        """Return the unavailability and the number of outages per second."""
        ones = np.ones(self.chain.states)
        rewards = np.stack(
            [self.is_down.astype(float), self.outage_rates, ones, self.chain.truncation_rates], axis=1
        )
        total, error = compute_cycle_rewards(self.chain, rewards)
        lower = np.maximum(total - error, 0.0)
        upper = total + error
        # Reward columns: 0 downtime, 1 outages, 2 cycle length, 3 entries into truncated states.
        truncated_time = upper[3] * self.recovery_s if upper[3] else 0.0

        def bound_time_average(column: int, max_reward: float) -> BoundedValue:
            low = lower[column] / (upper[2] + truncated_time)
            high = (upper[column] + truncated_time * max_reward) / lower[2]
            return BoundedValue(float(low), float(total[column] / total[2]), float(high))

        return bound_time_average(0, 1.0), bound_time_average(1, self.total_failure_rate)

    def solve_mission(
        self, end: float, progress: Progress | None
    ) -> tuple[BoundedValue, BoundedValue, BoundedValue]:
        """Return the mean unavailability, expected outages and unreliability over the first `end` seconds."""

        def report_progress(fraction_done: float) -> None:
            if progress:
                progress(f"computing outage risk over the period: {fraction_done:.0%}")

        chain = self.chain
        is_up = ~self.is_down
        rewards = np.stack([self.is_down.astype(float), self.outage_rates, chain.truncation_rates], axis=1)
        downtime_s, outages, p_truncated = accumulate_rewards(
            chain.rates, chain.exit_rates, rewards, end, report_progress
        )
        unreliability = 1.0
        if is_up[0]:
            until_first_outage = accumulate_rewards(
                chain.rates[is_up][:, is_up], chain.exit_rates[is_up], rewards[is_up], end, report_progress
            )
            unreliability = float(until_first_outage[1])
        return (
            _add_error_bounds(downtime_s / end, p_truncated),
            _add_error_bounds(outages, p_truncated * self.total_failure_rate * end),
            _add_error_bounds(unreliability, p_truncated),
        )


def _add_error_bounds(value: float, truncation_error: float) -> BoundedValue:
    """Bound a mission result, allowing for rounding and truncation."""
    return BoundedValue(
        float(value * (1 - _TARGET_WIDTH)),
        float(value),
        float(value * (1 + _TARGET_WIDTH) + truncation_error),
    )
