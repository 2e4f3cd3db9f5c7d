"""A service whose failed parts wait for crews: exact wherever the chain is small enough, sampled otherwise."""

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
"""Drawn where the chain is too large and nobody said how many."""


@dataclass(frozen=True)
class InMission:
    """From all well on: the share of the time down, how often the service breaks, the chance that it does at all."""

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
    """A service with so many crews; `why` says what made the answer exact or sampled.

    Intervals of an exact answer are proven, those of a sampled one are 95 %. A sampled answer is either of the long
    run or of the mission.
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
    """Gives how available a service is whose failed parts wait for a crew, in the long run and over a mission.

    The crews mend the circuit's parts and nothing else.

    Parameters
    ----------
    end
        Seconds of a mission that begins with all well.
    most_states
        Of the Markov chain; where it needs more, histories are sampled.
    sampling
        How, as `sample_mission` takes it (`samples`, `half_width`, `seed`, `workers`, `scheduler`).
    """
    try:
        return _exact(
            crews, solved(circuit, parts, crews, end=end, most_states=most_states, progress=progress), end
        )
    except (TooManyStates, NotSolved) as error:
        why = str(error)
    if sampling.get("samples") is None and sampling.get("half_width") is None:
        sampling["samples"] = HISTORIES
    if end is not None:
        found = sample_mission(circuit, parts, end=end, crews=crews, **sampling)
        return Repaired(crews, "sampled", why, None, _in_mission(found))
    begin = _settled(circuit, parts, crews)
    found = sample_mission(circuit, parts, begin=begin, end=3 * begin, crews=crews, **sampling)
    return Repaired(crews, "sampled", why, _sampled(found.unavailability, found.interval), None)


def _settled(circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews) -> float:
    """Gives seconds after which it hardly matters that all was well at first."""
    kinds = counted(circuit, parts, crews).kinds
    back = way_back(kinds, crews, sum(kind.size for kind in kinds))
    return 10 * (back if math.isfinite(back) else max(1 / kind.fails for kind in kinds))


def _exact(crews: Crews, found: Solved, end: float | None) -> Repaired:
    why = f"{found.states:,} states"
    if not found.whole:
        why += f", up to {found.depth} components down at once"
    mission = None
    if end is not None and found.mission is not None:
        down, outages, chance = found.mission
        mission = InMission(end, _proven(down), outages.value, _proven(chance))
    return Repaired(crews, "exact", why, _proven(found.unavailability), mission)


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
