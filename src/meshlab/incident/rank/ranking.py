"""Rank the findings of a watched incident, each as its own hypothesis, for `joined` to combine with simulations.

A symptom that follows from the cause is expected. One that does not is a coincidence, and the longer it lasted, the
less likely that is. The priors are estimates. Saved logs are ranked per episode by `hypotheses`.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from meshlab.incident.catalogue.interface import SYMPTOM_PRIOR, FaultDefinition
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.episodes.consequences import Consequences

HARMLESS = ("probe", "false-alarm")
"""Kinds of findings that say that something only looks like a fault."""
SHOWS = 0.8
"""How often a fault shows each of its consequences, where the evidence has a finding of that kind at all."""
BY_ITSELF = 0.1
"""How often a sign of half a minute stands in an incident that it has nothing to do with."""
SHORT_S = 30.0
OTHER, QUIET = 0.05, 0.01
"""Before any evidence: that the cause is a fault that no line names, and that nothing failed."""
EXPLAINED = 0.8
"""That nothing failed, where all that looks bad is known to be harmless; that something did, where none of it is."""
MOST_PROOF = 4
SURE = 0.9
"""A cause with less is held against the next one."""


@dataclass(frozen=True)
class Cause:
    """A fault that may have caused the incident.

    Parameters
    ----------
    probability
        Of all causes, "none of these" and "nothing failed" together, which add up to one.
    explains, leaves
        Findings that follow from it, and signs that do not.
    """

    finding: IncidentFinding
    fault: FaultDefinition
    probability: float
    explains: tuple[IncidentFinding, ...]
    leaves: tuple[IncidentFinding, ...]


@dataclass(frozen=True)
class Ranking:
    """Causes, the likeliest first, and what else it may have been."""

    causes: tuple[Cause, ...]
    none_of_these: float
    nothing_failed: float
    quiet: bool


def rank(found: Sequence[IncidentFinding], evidence: Evidence, *, complaints: bool = False) -> Ranking:
    """Ranks the faults that findings tell of; `complaints` says whether there are errors on which no finding rests."""
    signs = [
        one
        for one in found
        if one.component != CHANGES_COMPONENT and (one.state or get_fault_definition(one))
    ]
    if not signs:
        nothing = nothing_failed(found, complaints)
        return Ranking((), 1 - nothing, nothing, quiet=True)
    follows = list(map(Consequences(signs, evidence).reached, range(len(signs))))
    alone = [math.log(_by_itself(one)) for one in signs]  # the product of hundreds is no number any more
    by_chance = sum(alone)
    scores = {
        number: math.log(fault.prior)
        + (by_chance - alone[number])
        + sum(math.log(SHOWS) - alone[other] for other in follows[number])
        for number, one in enumerate(signs)
        if (fault := get_fault_definition(one))
    }
    nothing = math.log(QUIET) + by_chance
    other = math.log(OTHER) + by_chance - min(alone)
    best = max((other, *scores.values()))
    total = sum(math.exp(score - best) for score in (*scores.values(), nothing, other))
    causes = [
        Cause(
            signs[number],
            fault,
            math.exp(score - best) / total,
            tuple(signs[other] for other in sorted(follows[number])),
            tuple(one for other, one in enumerate(signs) if other != number and other not in follows[number]),
        )
        for number, score in scores.items()
        if (fault := get_fault_definition(signs[number]))
    ]
    causes.sort(key=lambda one: (-one.probability, one.finding.start, one.finding.component))
    return Ranking(
        tuple(causes), math.exp(other - best) / total, math.exp(nothing - best) / total, quiet=False
    )


def nothing_failed(found: Sequence[IncidentFinding], complaints: bool, healthy: bool = False) -> float:
    """Return the probability that nothing failed, given that no finding shows a fault.

    Unexplained errors (`complaints`) lower it. Passing status checks or findings of harmless noise raise it.
    """
    if complaints:
        return 1 - EXPLAINED
    return EXPLAINED if healthy or any(one.kind in HARMLESS for one in found) else 0.5


def _by_itself(sign: IncidentFinding) -> float:
    """Gives how often a sign comes without the cause: what lasts, or is not over, seldom does.

    A fault of its own may last as long as it likes: two faults in one night explain each its own signs. So may
    a time of which nothing is known.
    """
    fault = get_fault_definition(sign)
    if (
        sign.start == UNKNOWN_TIME
        or sign.kind == "observation-gap"
        or (fault and fault.prior > SYMPTOM_PRIOR)
    ):
        return BY_ITSELF
    lasted = sum(sign.end) / 2 - sum(sign.start) / 2 if sign.end else math.inf
    return BY_ITSELF / (1 + min(max(lasted, 0.0) / SHORT_S, 3.0))
