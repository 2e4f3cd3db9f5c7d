"""Rank the findings of a recording, each as its own hypothesis, for `combined` to merge with the simulations.

A symptom that follows from the cause is expected. One that does not is a coincidence, and the longer it lasted,
the less likely that is. The priors are estimates. Saved logs are ranked per episode by `hypotheses`.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from meshlab.incident.catalogue.interface import SYMPTOM_PRIOR, FaultDefinition
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.episodes.consequences import Consequences

HARMLESS_KINDS = ("probe", "false-alarm")
"""The kinds of findings which show that an apparent fault is harmless."""
CONSEQUENCE_PROBABILITY = 0.8
"""The probability that a fault has each of its consequences, if the evidence has such a finding at all."""
COINCIDENCE_PROBABILITY = 0.1
"""The probability that a symptom of half a minute occurs in an unrelated incident."""
SHORT_S = 30.0
OTHER, QUIET = 0.05, 0.01
"""The priors of a fault that no line reports, and of no fault."""
CONSISTENT_PROBABILITY = 0.8
"""The probability of no fault if all errors are known to be harmless, and of a fault if none is."""
MOST_PROOF = 4
SURE = 0.9
"""A less probable cause is compared with the next one."""


@dataclass(frozen=True)
class Cause:
    """A fault that may have caused the incident.

    Parameters
    ----------
    probability
        Together with those of the other causes, of an unknown cause and of no fault, it sums to one.
    explains, leaves
        The findings that follow from it, and the symptoms that do not.
    """

    finding: IncidentFinding
    fault: FaultDefinition
    probability: float
    explains: tuple[IncidentFinding, ...]
    leaves: tuple[IncidentFinding, ...]


@dataclass(frozen=True)
class Ranking:
    """The causes, most likely first, and the probabilities of an unknown cause and of no fault."""

    causes: tuple[Cause, ...]
    none_of_these: float
    nothing_failed: float
    quiet: bool


def rank(findings: Sequence[IncidentFinding], evidence: Evidence, *, complaints: bool = False) -> Ranking:
    """Rank the faults among the findings. `complaints` is whether there are errors that belong to no finding."""
    symptoms = [
        item
        for item in findings
        if item.component != CHANGES_COMPONENT and (item.state or get_fault_definition(item))
    ]
    if not symptoms:
        nothing = nothing_failed(findings, complaints)
        return Ranking((), 1 - nothing, nothing, quiet=True)
    follows = list(map(Consequences(symptoms, evidence).reached, range(len(symptoms))))
    alone = [
        math.log(_estimate_coincidence(item)) for item in symptoms
    ]  # A product of hundreds would underflow.
    by_chance = sum(alone)
    scores = {
        number: math.log(fault.prior)
        + (by_chance - alone[number])
        + sum(math.log(CONSEQUENCE_PROBABILITY) - alone[other] for other in follows[number])
        for number, item in enumerate(symptoms)
        if (fault := get_fault_definition(item))
    }
    nothing = math.log(QUIET) + by_chance
    other = math.log(OTHER) + by_chance - min(alone)
    best = max((other, *scores.values()))
    total = sum(math.exp(score - best) for score in (*scores.values(), nothing, other))
    causes = [
        Cause(
            symptoms[number],
            fault,
            math.exp(score - best) / total,
            tuple(symptoms[other] for other in sorted(follows[number])),
            tuple(
                item
                for other, item in enumerate(symptoms)
                if other != number and other not in follows[number]
            ),
        )
        for number, score in scores.items()
        if (fault := get_fault_definition(symptoms[number]))
    ]
    causes.sort(key=lambda item: (-item.probability, item.finding.start, item.finding.component))
    return Ranking(
        tuple(causes), math.exp(other - best) / total, math.exp(nothing - best) / total, quiet=False
    )


def nothing_failed(findings: Sequence[IncidentFinding], complaints: bool, healthy: bool = False) -> float:
    """Return the probability that nothing failed, given that no finding shows a fault.

    Unexplained errors (`complaints`) lower it. Passing status checks or findings of harmless noise raise it.
    """
    if complaints:
        return 1 - CONSISTENT_PROBABILITY
    return (
        CONSISTENT_PROBABILITY
        if healthy or any(finding.kind in HARMLESS_KINDS for finding in findings)
        else 0.5
    )


def _estimate_coincidence(symptom: IncidentFinding) -> float:
    """Return the probability of a symptom without the cause, which is lower if it is long or ongoing.

    The duration does not count if it is unknown, or for a fault of its own, which is a separate incident.
    """
    fault = get_fault_definition(symptom)
    if (
        symptom.start == UNKNOWN_TIME
        or symptom.kind == "observation-gap"
        or (fault and fault.prior > SYMPTOM_PRIOR)
    ):
        return COINCIDENCE_PROBABILITY
    duration_s = sum(symptom.end) / 2 - sum(symptom.start) / 2 if symptom.end else math.inf
    return COINCIDENCE_PROBABILITY / (1 + min(max(duration_s, 0.0) / SHORT_S, 3.0))
