"""Availability with limited repair crews: solved exactly if the chain is small enough, otherwise sampled."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from meshlab.availability.crews.kinds import counted
from meshlab.availability.crews.long_run import NotSolved
from meshlab.availability.crews.proven import MOST_STATES, Proven, Solved, solved, way_back
from meshlab.availability.crews.states import TooManyStates
from meshlab.availability.sampling import sample_mission
from meshlab.availability.sampling.crews import Crews
from meshlab.availability.trees.circuit import Circuit
from meshlab.model import Estimate

if TYPE_CHECKING:
    from meshlab.availability.sampling import MissionSampled
    from meshlab.model import Reliability

HISTORIES = 1 << 14
"""Number of histories to sample if the chain is too large."""


@dataclass(frozen=True)
class InMission:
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
class Repaired:
    """The availability of a service with limited repair crews.

    Exact results have rigorous bounds. Sampled results have 95 % confidence intervals, and cover either the
    steady state or the mission. `why` explains the choice of method.
    """

    crews: Crews
    method: Literal["exact", "sampled"]
    why: str
    unavailability: Estimate | None
    mission: InMission | None

    def to_dict(self) -> dict[str, Any]:
        steady = self.unavailability
        return {
            "count": self.crews.count,
            "order": self.crews.order.value,
            "method": self.method,
            "why": self.why,
            "unavailability": steady.mid if steady else None,
            "interval": [steady.low, steady.high] if steady else None,
            "mission": self.mission.to_dict() if self.mission else None,
        }


def repaired(
    circuit: Circuit,
    parts: Mapping[str, Reliability],
    crews: Crews,
    *,
    end: float | None = None,
    most_states: int = MOST_STATES,
    progress: Callable[[str], None] | None = None,
    **sampling: Any,
) -> Repaired:
    """Compute steady-state and mission availability when failed components wait for a repair crew.

    The crews repair only the components of this circuit.

    Parameters
    ----------
    end
        Length in seconds of a mission that starts with all components up.
    most_states
        Sample histories instead if the Markov chain needs more states than this.
    sampling
        Options for `sample_mission`: `samples`, `half_width`, `seed`, `workers` and `scheduler`.
    """
    try:
        return _exact(
            crews, solved(circuit, parts, crews, end=end, most_states=most_states, progress=progress), end
        )
    except (TooManyStates, NotSolved) as error:
        reason = str(error)
    if sampling.get("samples") is None and sampling.get("half_width") is None:
        sampling["samples"] = HISTORIES
    if end is not None:
        result = sample_mission(circuit, parts, end=end, crews=crews, **sampling)
        return Repaired(crews, "sampled", reason, None, _in_mission(result))
    begin = _settled(circuit, parts, crews)
    result = sample_mission(circuit, parts, begin=begin, end=3 * begin, crews=crews, **sampling)
    return Repaired(crews, "sampled", reason, _sampled(result.unavailability, result.interval), None)


def _settled(circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews) -> float:
    """Return the time after which the initial all-up state has a negligible effect."""
    groups = counted(circuit, parts, crews).kinds
    recovery_s = way_back(groups, crews, sum(group.size for group in groups))
    return 10 * (recovery_s if math.isfinite(recovery_s) else max(1 / group.fails for group in groups))


def _exact(crews: Crews, found: Solved, end: float | None) -> Repaired:
    reason = f"{found.states:,} states"
    if not found.whole:
        reason += f", up to {found.depth} components down at once"
    mission = None
    if end is not None and found.mission is not None:
        down, outages, unreliability = found.mission
        mission = InMission(end, _proven(down), outages.value, _proven(unreliability))
    return Repaired(crews, "exact", reason, _proven(found.unavailability), mission)


def _proven(one: Proven) -> Estimate:
    return Estimate(one.low, one.value, one.high, 1.0, "proven")


def _sampled(value: float, interval: tuple[float, float]) -> Estimate:
    return Estimate(interval[0], value, interval[1], 0.95, "sampled")


def _in_mission(found: MissionSampled) -> InMission:
    return InMission(
        found.end,
        _sampled(found.unavailability, found.interval),
        found.outages,
        _sampled(found.unreliability, found.unreliability_interval),
    )
