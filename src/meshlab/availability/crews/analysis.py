"""Service availability when failed components must wait for one of a limited number of repair crews.

The Markov chain is solved exactly if it is small enough, and sampled otherwise. The service is given as a
circuit, which is its fault tree in compiled form. A mission is a finite period that starts with all components
up.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from meshlab.availability.crews.lumping import lump_components
from meshlab.availability.crews.solver import (
    MAX_STATES,
    BoundedValue,
    ChainSolution,
    bound_recovery_time,
    solve_crew_chain,
)
from meshlab.availability.crews.states import TooManyStates
from meshlab.availability.crews.steady_state import ConvergenceError
from meshlab.availability.sampling import sample_mission
from meshlab.availability.sampling.crews import Crews
from meshlab.availability.trees.circuit import Circuit
from meshlab.keywords import accepts_keywords
from meshlab.model import Estimate

if TYPE_CHECKING:
    from meshlab.availability.sampling import MissionEstimate
    from meshlab.model import Reliability

DEFAULT_HISTORIES = 1 << 14
"""Number of simulated failure histories to sample if the Markov chain is too large to solve."""


@dataclass(frozen=True)
class CrewMission:
    """Mean unavailability, expected outages and outage probability of a mission that starts with all components up."""

    seconds: float
    unavailability: Estimate
    outages: float
    unreliability: Estimate

    def to_dict(self) -> dict[str, Any]:
        return {
            "seconds": self.seconds,
            "unavailability": self.unavailability.mid,
            "interval": [self.unavailability.low, self.unavailability.high],
            "expected_outages": self.outages,
            "unreliability": self.unreliability.mid,
            "unreliability_interval": [self.unreliability.low, self.unreliability.high],
        }


@dataclass(frozen=True)
class CrewAvailability:
    """The availability of a service with limited repair crews.

    Exact results have rigorous bounds. Sampled results have 95 % confidence intervals, and cover either the
    steady state or the mission. `method_reason` explains the choice of method.
    """

    crews: Crews
    method: Literal["exact", "sampled"]
    method_reason: str
    unavailability: Estimate | None
    """The steady-state value. None if a mission was sampled instead."""
    mission: CrewMission | None

    def to_dict(self) -> dict[str, Any]:
        steady_state = self.unavailability
        return {
            "count": self.crews.count,
            "order": self.crews.order.value,
            "method": self.method,
            "why": self.method_reason,
            "unavailability": steady_state.mid if steady_state else None,
            "interval": [steady_state.low, steady_state.high] if steady_state else None,
            "mission": self.mission.to_dict() if self.mission else None,
        }


@accepts_keywords(("samples", "half_width", "seed", "workers", "scheduler"))
def availability_with_crews(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    crews: Crews,
    *,
    end: float | None = None,
    max_states: int = MAX_STATES,
    progress: Callable[[str], None] | None = None,
    **sampling: Any,
) -> CrewAvailability:
    """Compute steady-state and mission availability when failed components wait for a repair crew.

    The crews repair only the components of this circuit.

    Parameters
    ----------
    end
        Length in seconds of a mission that starts with all components up.
    max_states
        Sample histories instead if the Markov chain needs more states than this.
    sampling
        Options for `sample_mission`: `samples`, `half_width`, `seed`, `workers` and `scheduler`.
    """
    try:
        return _to_exact_result(
            crews,
            solve_crew_chain(circuit, parts, crews, end=end, max_states=max_states, progress=progress),
            end,
        )
    except (TooManyStates, ConvergenceError) as error:
        reason = str(error)
    if sampling.get("samples") is None and sampling.get("half_width") is None:
        sampling["samples"] = DEFAULT_HISTORIES
    if end is not None:
        result = sample_mission(circuit, parts, end=end, crews=crews, **sampling)
        return CrewAvailability(crews, "sampled", reason, None, _to_crew_mission(result))
    warmup_s = _estimate_warmup_s(circuit, parts, crews)
    result = sample_mission(circuit, parts, begin=warmup_s, end=3 * warmup_s, crews=crews, **sampling)
    return CrewAvailability(
        crews, "sampled", reason, _to_sampled_estimate(result.unavailability, result.interval), None
    )


def _estimate_warmup_s(circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews) -> float:
    """Return the time after which the initial all-up state has a negligible effect."""
    groups = lump_components(circuit, parts, crews).groups
    recovery_s = bound_recovery_time(groups, crews, sum(group.size for group in groups))
    return 10 * (recovery_s if math.isfinite(recovery_s) else max(1 / group.failure_rate for group in groups))


def _to_exact_result(crews: Crews, result: ChainSolution, end: float | None) -> CrewAvailability:
    reason = f"{result.states:,} states"
    if not result.is_complete:
        reason += f", up to {result.depth} components down at once"
    mission = None
    if end is not None and result.mission is not None:
        unavailability, outages, unreliability = result.mission
        mission = CrewMission(
            end, _to_proven_estimate(unavailability), outages.value, _to_proven_estimate(unreliability)
        )
    return CrewAvailability(crews, "exact", reason, _to_proven_estimate(result.unavailability), mission)


def _to_proven_estimate(bounded: BoundedValue) -> Estimate:
    return Estimate(bounded.low, bounded.value, bounded.high, 1.0, "proven")


def _to_sampled_estimate(value: float, interval: tuple[float, float]) -> Estimate:
    return Estimate(interval[0], value, interval[1], 0.95, "sampled")


def _to_crew_mission(result: MissionEstimate) -> CrewMission:
    return CrewMission(
        result.end,
        _to_sampled_estimate(result.unavailability, result.interval),
        result.outages,
        _to_sampled_estimate(result.unreliability, result.unreliability_interval),
    )
