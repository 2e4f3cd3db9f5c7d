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
    """Return the ranked causes for JSON, each with the samples that support and contradict it."""
    causes = [_cause(cause, found, observed, topology) for cause in found.causes if cause.fault]
    causes += [_named(cause, observed) for cause in found.named]
    causes.sort(key=lambda cause: -cause["probability"])
    best = causes[0] if causes and (found.known or found.first_named) else None
    fault, component = (FAULTS[best["kind"]], best["components"][0]) if best else (None, "")
    return {
        "causes": causes,
        "none_of_these": found.none_of_these,
        "nothing_failed": sum(cause.probability for cause in found.causes if cause.fault is None),
        "decide_by": _deciding(causes, topology) if best else [],
        "advice": [advice_for(fault, component, topology)] if fault else [],
        "quiet": found.first_deviation is None and not found.named,
    }


def _deciding(causes: Sequence[dict[str, Any]], topology: Topology) -> list[dict[str, Any]]:
    """Return commands that distinguish the top cause from a look-alike, or from the runner-up if it is uncertain."""
    best, *others = causes
    alike = [rival for rival in candidates(topology) if rival.name in best["alike"][:1]]
    rivals = [(rival.name, word_of(rival, topology), rival.components[0]) for rival in alike]
    if best["probability"] < SURE:
        rivals += [(rival["name"], rival["kind"], rival["components"][0]) for rival in others[:1]]
    best_command = command_for(FAULTS[best["kind"]], best["components"][0], topology)
    return [
        {
            "between": [best["name"], name],
            "command": "; ".join(
                dict.fromkeys((best_command, command_for(FAULTS[kind], component, topology)))
            ),
        }
        for name, kind, component in rivals
    ]


def _cause(cause: Cause, found: Explanation, observed: Timeline, topology: Topology) -> dict[str, Any]:
    """Serialize a simulated fault. If a log names its reason, that becomes the cause and the fault its effect."""
    kinds = kinds_of(cause, topology)
    explained = [deviation for deviation in found.deviations if cause.why.tells(deviation)]
    entry = {
        **cause.to_dict(),
        "kind": kinds[0],
        "kinds": kinds,
        "at": _instant(cause.fault.at if cause.fault else None, observed),
        "chain": _chain(
            cause, kinds, [deviation for deviation in explained if observed.of(deviation.component)], topology
        ),
        "for": _lines(explained),
        "against": [
            *(cited_line(location, other.text) for other in found.beside for location in other.proof[:1]),
            *_lines(deviation for deviation in found.deviations if deviation not in explained),
        ],
    }
    if cause.behind is None:
        return entry
    reason = _named(cause.behind, observed)
    first, *rest = entry["chain"]
    return entry | {
        **{key: reason[key] for key in ("kind", "name")},
        "components": list(dict.fromkeys((*reason["components"], *entry["components"]))),
        "kinds": [reason["kind"], *kinds],
        "chain": [*reason["chain"], first | {"caused_by": reason["kind"]}, *rest],
        "for": [*reason["for"], *entry["for"]],
    }


def _named(one: Named, observed: Timeline) -> dict[str, Any]:
    chain = [{"kind": one.kind, "components": list(one.components), "caused_by": None}]
    chain += [
        {"kind": kind, "components": component.split("--"), "caused_by": one.kind}
        for kind, component in one.follows
    ]
    return {
        "kind": one.kind,
        "kinds": [one.kind],
        "name": one.name,
        "components": list(one.components),
        "probability": one.probability,
        "at": _instant(one.at, observed),
        "chain": chain,
        "for": [cited_line(location, one.text) for location in one.proof[:MOST_PROOF]],
        "against": [],
        "alike": [],
    }


def _instant(time: float | None, observed: Timeline) -> str | None:
    return None if time is None or observed.epoch is None else rfc3339(observed.epoch + time)


def _chain(
    cause: Cause, kinds: Sequence[str], told: Sequence[Interval], topology: Topology
) -> list[dict[str, Any]]:
    """Return the faults and the effects of each.

    The second of two faults is assumed to follow from the first if they share a machine. An effect that neither
    explains alone is attributed to the second.
    """
    parts = cause.parts or (cause,)
    machines = [machines_of(part.fault, topology) for part in parts]
    chain: list[dict[str, Any]] = [
        {
            "kind": kind,
            "components": list(part.components),
            "caused_by": kinds[0] if index and machines[0] & machines[index] else None,
        }
        for index, (part, kind) in enumerate(zip(parts, kinds, strict=True))
    ]
    effects: dict[tuple[str, str], str] = {}
    for deviation in told:
        if deviation.component not in cause.components:
            cause_kind = next(
                (kind for part, kind in zip(parts, kinds, strict=True) if part.why.tells(deviation)),
                kinds[-1],
            )
            effects.setdefault((str(deviation.state), deviation.component), cause_kind)
    return chain + [
        {"kind": state, "components": [name], "caused_by": cause_kind}
        for (state, name), cause_kind in effects.items()
    ]


def _lines(deviations: Iterable[Interval]) -> list[dict[str, Any]]:
    """Cite the first sample of each deviation."""
    return [
        cited_line(
            location,
            f"{deviation.component} {deviation.state}" + (f": {deviation.cause}" if deviation.cause else ""),
        )
        for deviation in deviations
        for location in deviation.evidence[:1]
    ][:MOST_PROOF]
