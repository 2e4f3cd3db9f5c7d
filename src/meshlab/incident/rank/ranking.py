"""Which fault most likely caused an incident, of those that its evidence names.

Each finding that tells of a fault is a hypothesis: it came first, and the others followed from it or have nothing to do
with it. A sign that follows from the cause is expected; one that does not came by itself, which is the rarer the longer
it lasted. Beside them stand "none of these" and "nothing failed". How often a line names the cause, and how often signs
come by themselves, are estimates: they were held against public incidents (`make field`), not fitted.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.incident.catalogue.interface import SIGN, Fault
from meshlab.incident.catalogue.vault import FAULTS as VAULT
from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding
from meshlab.incident.detect.vault.pods import pod
from meshlab.incident.rank.consequences import fault_of, followed
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row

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

    finding: Finding
    fault: Fault
    probability: float
    explains: tuple[Finding, ...]
    leaves: tuple[Finding, ...]

    @property
    def name(self) -> str:
        return self.fault.name.format(" and ".join(self.finding.component.split("--")))


@dataclass(frozen=True)
class Ranking:
    """Causes, the likeliest first, and what else it may have been."""

    causes: tuple[Cause, ...]
    none_of_these: float
    nothing_failed: float
    quiet: bool


def rank(found: Sequence[Finding], evidence: Evidence, *, complaints: bool = False) -> Ranking:
    """Ranks the faults that findings tell of; `complaints` says whether there are errors on which no finding rests."""
    signs = [one for one in found if one.component != LANE and (one.state or fault_of(one))]
    if not signs:
        nothing = _nothing_failed(found, complaints)
        return Ranking((), 1 - nothing, nothing, quiet=True)
    follows = followed(signs, evidence)
    alone = [math.log(_by_itself(one)) for one in signs]  # the product of hundreds is no number any more
    by_chance = sum(alone)
    scores = {
        number: math.log(fault.told)
        + (by_chance - alone[number])
        + sum(math.log(SHOWS) - alone[other] for other in follows[number])
        for number, one in enumerate(signs)
        if (fault := fault_of(one))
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
        if (fault := fault_of(signs[number]))
    ]
    causes.sort(key=lambda one: (-one.probability, one.finding.start, one.finding.component))
    return Ranking(
        tuple(causes), math.exp(other - best) / total, math.exp(nothing - best) / total, quiet=False
    )


def _nothing_failed(found: Sequence[Finding], complaints: bool) -> float:
    """Gives how likely it is that nothing failed, where no fact tells of a fault.

    Errors that no rule knows speak against it; that all that looks bad is known to be harmless speaks for it. Without
    either nobody knows.
    """
    if complaints:
        return 1 - EXPLAINED
    return EXPLAINED if any(one.kind in HARMLESS for one in found) else 0.5


def _by_itself(sign: Finding) -> float:
    """Gives how often a sign comes without the cause: what lasts, or is not over, seldom does.

    A fault of its own may last as long as it likes: two faults in one night explain each its own signs. So may
    a time of which nothing is known.
    """
    fault = fault_of(sign)
    if sign.start == UNKNOWN or sign.kind == "observation-gap" or (fault and fault.told > SIGN):
        return BY_ITSELF
    lasted = sum(sign.end) / 2 - sum(sign.start) / 2 if sign.end else math.inf
    return BY_ITSELF / (1 + min(max(lasted, 0.0) / SHORT_S, 3.0))


def document(ranking: Ranking, evidence: Evidence) -> dict[str, Any]:
    """Gives a ranking for JSON, each cause with the lines that speak for it and against it."""
    rows = {row.evidence: row for row in reversed(evidence.rows)}
    causes = ranking.causes
    best = causes[0] if causes else None
    close = len(causes) > 1 and best is not None and best.probability < SURE
    return {
        "causes": [_cause(one, causes, rows, evidence) for one in causes],
        "none_of_these": ranking.none_of_these,
        "nothing_failed": ranking.nothing_failed,
        "decide_by": [
            {
                "between": [one.name for one in causes[:2]],
                "command": causes[0].fault.look.format(_where(causes[0], evidence)),
            }
        ]
        if close
        else [],
        "advice": [best.fault.advice.of(_where(best, evidence))] if best else [],
        "quiet": ranking.quiet,
    }


def _where(cause: Cause, evidence: Evidence) -> str:
    """Gives what commands call the broken part: a server of Vault by its pod, where that is known."""
    component = cause.finding.component
    return (cause.fault in VAULT.values() and pod(evidence, component)) or component.split("--")[0]


def _cause(
    cause: Cause, causes: Sequence[Cause], rows: Mapping[str, Row], evidence: Evidence
) -> dict[str, Any]:
    one = cause.finding
    chain = [{"kind": one.kind, "components": one.component.split("--"), "caused_by": None}]
    chain += [
        {"kind": sign.kind, "components": sign.component.split("--"), "caused_by": one.kind}
        for sign in cause.explains
    ]
    pods = [pod(evidence, one.component)] if cause.fault in VAULT.values() else []
    return {
        "kind": one.kind,
        "name": cause.name,
        "components": [*one.component.split("--"), *filter(None, pods)],
        "probability": cause.probability,
        "at": rfc3339(sum(one.start) / 2) if one.start != UNKNOWN else None,
        "text": one.text,
        "chain": chain,
        "for": _lines((place for sign in (one, *cause.explains) for place in sign.proof), rows),
        "against": _lines((place for sign in cause.leaves for place in sign.proof[:1]), rows),
        "alike": [
            other.name
            for other in causes
            if other is not cause and abs(other.probability - cause.probability) < 0.1 * cause.probability
        ],
    }


def _lines(places: Any, rows: Mapping[str, Row]) -> list[dict[str, Any]]:
    """Gives lines that prove something, by file and number."""
    found = []
    for place in list(dict.fromkeys(places))[:MOST_PROOF]:
        row = rows.get(place)
        found.append(
            {
                "file": row.source if row else place.rpartition(":")[0],
                "line": row.line or None if row else None,
                "text": row.text if row else "",
            }
        )
    return found
