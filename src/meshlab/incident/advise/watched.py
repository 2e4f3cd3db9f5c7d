"""The causes of a recorded incident as a JSON document, with advice and commands."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from meshlab.incident.advise.actions import advice_for, command_for
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import cited_line
from meshlab.incident.rank.ranking import MOST_PROOF, SURE
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, Named
from meshlab.incident.rank.simulation.together import machines_of
from meshlab.incident.rank.watched import kinds_of, word_of
from meshlab.incident.store.events import rfc3339
from meshlab.model import Interval, Timeline, Topology


def document(found: Explanation, observed: Timeline, topology: Topology) -> dict[str, Any]:
    """Gives the causes for JSON, each with the samples that speak for it and against it."""
    causes = [_cause(one, found, observed, topology) for one in found.causes if one.fault]
    causes += [_named(one, observed) for one in found.named]
    causes.sort(key=lambda one: -one["probability"])
    best = causes[0] if causes and (found.known or found.first_named) else None
    row, where = (FAULTS[best["kind"]], best["components"][0]) if best else (None, "")
    return {
        "causes": causes,
        "none_of_these": found.none_of_these,
        "nothing_failed": sum(one.probability for one in found.causes if one.fault is None),
        "decide_by": _deciding(causes, topology) if best else [],
        "advice": [advice_for(row, where, topology)] if row else [],
        "quiet": found.first_deviation is None and not found.named,
    }


def _deciding(causes: Sequence[dict[str, Any]], topology: Topology) -> list[dict[str, Any]]:
    """Gives what to look at where the first is not sure, or looks like another: where that other would show."""
    best, *others = causes
    alike = [one for one in candidates(topology) if one.name in best["alike"][:1]]
    rivals = [(one.name, word_of(one, topology), one.components[0]) for one in alike]
    if best["probability"] < SURE:
        rivals += [(one["name"], one["kind"], one["components"][0]) for one in others[:1]]
    own = command_for(FAULTS[best["kind"]], best["components"][0], topology)
    return [
        {
            "between": [best["name"], name],
            "command": "; ".join(dict.fromkeys((own, command_for(FAULTS[kind], where, topology)))),
        }
        for name, kind, where in rivals
    ]


def _cause(cause: Cause, found: Explanation, observed: Timeline, topology: Topology) -> dict[str, Any]:
    """Gives a fault that was simulated; where a line names its reason, that is the cause, and the fault follows."""
    kinds = kinds_of(cause, topology)
    told = [one for one in found.deviations if cause.why.tells(one)]
    said = {
        **cause.to_dict(),
        "kind": kinds[0],
        "kinds": kinds,
        "at": _instant(cause.fault.at if cause.fault else None, observed),
        "chain": _chain(cause, kinds, [one for one in told if observed.of(one.component)], topology),
        "for": _lines(told),
        "against": [
            *(cited_line(place, one.text) for one in found.beside for place in one.proof[:1]),
            *_lines(one for one in found.deviations if one not in told),
        ],
    }
    if cause.behind is None:
        return said
    reason, (first, *rest) = _named(cause.behind, observed), said["chain"]
    return said | {
        **{key: reason[key] for key in ("kind", "name")},
        "components": list(dict.fromkeys((*reason["components"], *said["components"]))),
        "kinds": [reason["kind"], *kinds],
        "chain": [*reason["chain"], first | {"caused_by": reason["kind"]}, *rest],
        "for": [*reason["for"], *said["for"]],
    }


def _named(one: Named, observed: Timeline) -> dict[str, Any]:
    chain = [{"kind": one.kind, "components": list(one.components), "caused_by": None}]
    chain += [{"kind": kind, "components": of.split("--"), "caused_by": one.kind} for kind, of in one.follows]
    return {
        "kind": one.kind,
        "kinds": [one.kind],
        "name": one.name,
        "components": list(one.components),
        "probability": one.probability,
        "at": _instant(one.at, observed),
        "chain": chain,
        "for": [cited_line(place, one.text) for place in one.proof[:MOST_PROOF]],
        "against": [],
        "alike": [],
    }


def _instant(time: float | None, observed: Timeline) -> str | None:
    return None if time is None or observed.epoch is None else rfc3339(observed.epoch + time)


def _chain(
    cause: Cause, kinds: Sequence[str], told: Sequence[Interval], topology: Topology
) -> list[dict[str, Any]]:
    """Gives the faults and what followed from each.

    The second of two is taken to follow from the first where both are on one machine. What neither brings about alone
    came with the second.
    """
    parts = cause.parts or (cause,)
    on = [machines_of(one.fault, topology) for one in parts]
    chain: list[dict[str, Any]] = [
        {
            "kind": kind,
            "components": list(one.components),
            "caused_by": kinds[0] if number and on[0] & on[number] else None,
        }
        for number, (one, kind) in enumerate(zip(parts, kinds, strict=True))
    ]
    followed: dict[tuple[str, str], str] = {}
    for one in told:
        if one.component not in cause.components:
            by = next(
                (kind for part, kind in zip(parts, kinds, strict=True) if part.why.tells(one)), kinds[-1]
            )
            followed.setdefault((str(one.state), one.component), by)
    return chain + [
        {"kind": state, "components": [name], "caused_by": by} for (state, name), by in followed.items()
    ]


def _lines(deviations: Iterable[Interval]) -> list[dict[str, Any]]:
    """Gives the first samples that showed trouble, by file and line."""
    return [
        cited_line(place, f"{one.component} {one.state}" + (f": {one.cause}" if one.cause else ""))
        for one in deviations
        for place in one.evidence[:1]
    ][:MOST_PROOF]
