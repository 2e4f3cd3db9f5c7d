"""Exact availability of every service: its probability, its minimal cut sets, importance, and what is not known."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.availability.diagrams.compiled import Compiled, Limits, compiled
from meshlab.availability.diagrams.minimal import RankedCutSet, minimal_cut_sets
from meshlab.availability.exact.evaluate import probabilities
from meshlab.availability.exact.importance import Importance, importances
from meshlab.availability.exact.mission import Mission, mission, outages_per_second
from meshlab.availability.exact.structure import structure
from meshlab.availability.trees.formula import Formula, events, failure, single_points
from meshlab.availability.trees.rates import SAMPLES, SEED, Rates, rates, sampled, steady
from meshlab.model import Topology, UnknownComponent
from meshlab.model.serving import NO_SERVICES

if TYPE_CHECKING:
    from numpy.typing import NDArray

MINUTES_PER_YEAR = 525_960.0
_SECONDS_PER_YEAR = 60 * MINUTES_PER_YEAR


@dataclass(frozen=True)
class ServiceAvailability:
    """Exact steady-state unavailability of one service, with the 90 % interval that uncertain rates give it.

    `unrated` names the machines, zones, sites, links and Omni that the service depends on and that have no failure
    rate in the spec. They are treated as never failing, so the unavailability is then a lower bound.
    `single_points_of_failure` names every component whose failure alone takes the service down.
    """

    service: str
    unavailability: float
    interval: tuple[float, float]
    cut_set_count: int
    cut_sets: tuple[RankedCutSet, ...]
    importance: tuple[Importance, ...]
    outages_per_year: float
    mission: Mission | None = None
    unrated: tuple[str, ...] = ()
    single_points_of_failure: tuple[str, ...] = ()

    @property
    def unknown(self) -> bool:
        """Whether the unavailability is zero only because failure rates are missing."""
        return bool(self.unrated) and not self.unavailability

    @property
    def downtime_minutes_per_year(self) -> float:
        return self.unavailability * MINUTES_PER_YEAR

    @property
    def nines(self) -> float:
        """Availability in nines: 3 is 99.9 %. Infinite if the service never fails."""
        return abs(math.log10(self.unavailability)) if self.unavailability else math.inf

    def to_dict(self) -> dict[str, Any]:
        document: dict[str, Any] = {
            "unavailability": self.unavailability,
            "interval": list(self.interval),
            "downtime_min_per_year": self.downtime_minutes_per_year,
            "minimal_cut_sets": {
                "count": self.cut_set_count,
                "top": [{"events": list(c.events), "probability": c.probability} for c in self.cut_sets],
            },
            "importance": [i.to_dict() for i in self.importance],
            "unrated": list(self.unrated),
            "single_points_of_failure": list(self.single_points_of_failure),
        }
        if self.mission:
            document["mission"] = self.mission.to_dict()
        return document


def availability(
    topology: Topology,
    service: str | None = None,
    top: int = 10,
    mission_seconds: float | None = None,
    samples: int = SAMPLES,
    seed: int = SEED,
) -> dict[str, ServiceAvailability]:
    """Compute the exact availability of every service, or of one, from failure rates and repair times.

    Components fail and are repaired independently; a shared dependency (zone, site, link, group, software) is a
    component of its own. Recovery times such as elections and restarts are excluded: use the simulator for those.
    The interval spans the 5th to 95th percentile when each uncertain rate is sampled from its own interval.

    Parameters
    ----------
    top
        How many minimal cut sets to list, the most probable first; they are all counted.
    mission_seconds
        Also analyse a period of this many seconds that starts with every component healthy.

    Raises
    ------
    UnknownComponent
        The service is unknown.
    """
    formulas = structure(topology)
    if service is not None and service not in formulas:
        raise UnknownComponent(service, formulas, "service")
    names = [service] if service else [name for name in topology.service_names if name in formulas]
    known = rates(topology)
    draws = sampled(topology, samples, seed)
    return {
        name: _exact(topology, name, formulas[name], known, draws, top, mission_seconds) for name in names
    }


def availability_notes(answers: Mapping[str, ServiceAvailability]) -> tuple[str, ...]:
    """Return the caveats to show with the result of `availability`: no services, missing rates, no network path.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> availability_notes(availability(reference()))
    ()
    """
    if not answers:
        return (NO_SERVICES,)
    notes = []
    if unrated := list(dict.fromkeys(name for one in answers.values() for name in one.unrated)):
        affected = [name for name, one in answers.items() if one.unrated]
        notes.append(
            f"No failure rate for {_listed(unrated)}. Components without a rate are treated as never failing, so "
            f"the downtime of {_listed(affected)} is a lower bound. Set `fails` and `repair` in the spec, "
            "for example `fails: 0.5/y` and `repair: 30m`."
        )
    if perfect := [name for name, one in answers.items() if not one.unavailability and not one.unrated]:
        notes.append(
            f"No downtime for {_listed(perfect)}: the spec sets failure rates or repair times to zero."
        )
    if never := [name for name, one in answers.items() if one.unavailability == 1]:
        notes.append(
            f"Unavailable even with no failures: {_listed(never)}. Check the links, NAT and MTU between the "
            "machines; see `meshlab review`."
        )
    return tuple(notes)


def _listed(names: list[str], most: int = 8) -> str:
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


@lru_cache(maxsize=256)
def service_diagrams(formula: Formula) -> Compiled:
    """Gives "the service is down" compiled; kept, since rates change more often than structures do."""
    return compiled(failure(formula), Limits())


def _exact(
    topology: Topology,
    name: str,
    formula: Formula,
    known: dict[str, Rates],
    draws: dict[str, NDArray[np.float64]],
    top: int,
    seconds: float | None,
) -> ServiceAvailability:
    diagrams = service_diagrams(formula)
    down = steady(known)
    total, importance = importances(diagrams, down)
    cuts = minimal_cut_sets(diagrams)
    low, high = _interval(diagrams, draws, total)
    return ServiceAvailability(
        service=name,
        unavailability=total,
        interval=(low, high),
        cut_set_count=cuts.count(),
        cut_sets=tuple(islice(cuts.most_probable_first(down), top)),
        importance=importance,
        outages_per_year=outages_per_second(diagrams, known) * _SECONDS_PER_YEAR,
        mission=mission(diagrams, known, seconds) if seconds is not None else None,
        unrated=tuple(e for e in events(formula) if e not in topology or topology[e].reliability is None),
        single_points_of_failure=tuple(sorted(single_points(formula), key=lambda e: (-down.get(e, 0.0), e))),
    )


def _interval(diagrams: Compiled, draws: dict[str, NDArray[np.float64]], total: float) -> tuple[float, float]:
    samples = next(iter(draws.values())).size if draws else 1
    q = np.array([draws.get(name, np.zeros(samples)) for name in diagrams.events]).reshape(-1, samples)
    low, high = np.quantile(probabilities(diagrams, q), [0.05, 0.95])
    return min(float(low), total), max(float(high), total)
