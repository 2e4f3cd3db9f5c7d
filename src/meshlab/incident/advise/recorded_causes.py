"""Serialize the ranked causes of a recorded incident as JSON, with advice and commands.

A cause is either a fault whose simulation matches the recording, or a fault that a log line names. A deviation
is a recorded interval in which a component was unhealthy.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from meshlab.incident.advise.actions import build_fault_advice, build_fault_check_command
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import serialize_citation
from meshlab.incident.rank.fault_ids import get_fault_id, list_fault_ids
from meshlab.incident.rank.ranking import MOST_PROOF, SURE
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, LoggedCause
from meshlab.incident.rank.simulation.pairs import get_fault_machines
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import Interval, Timeline, Topology


def serialize_explanation(explanation: Explanation, observed: Timeline, topology: Topology) -> dict[str, Any]:
    """Return the ranked causes for JSON, each with the samples that support and contradict it."""
    causes = [
        _serialize_simulated_cause(cause, explanation, observed, topology)
        for cause in explanation.causes
        if cause.fault
    ]
    causes += [_serialize_logged_cause(cause, observed) for cause in explanation.logged_causes]
    causes.sort(key=lambda cause: -cause["probability"])
    best = causes[0] if causes and (explanation.known or explanation.leading_logged_cause) else None
    fault, component = (FAULTS[best["kind"]], best["components"][0]) if best else (None, "")
    return {
        "causes": causes,
        "none_of_these": explanation.none_of_these,
        "nothing_failed": sum(cause.probability for cause in explanation.causes if cause.fault is None),
        "decide_by": _suggest_deciding_checks(causes, topology) if best else [],
        "advice": [build_fault_advice(fault, component, topology)] if fault else [],
        "quiet": explanation.first_deviation is None and not explanation.logged_causes,
    }


def _suggest_deciding_checks(causes: Sequence[dict[str, Any]], topology: Topology) -> list[dict[str, Any]]:
    """Return commands that distinguish the top cause from a look-alike, or from the runner-up if it is uncertain."""
    best, *others = causes
    alike = [rival for rival in candidates(topology) if rival.name in best["alike"][:1]]
    rivals = [(rival.name, get_fault_id(rival, topology), rival.components[0]) for rival in alike]
    if best["probability"] < SURE:
        rivals += [(rival["name"], rival["kind"], rival["components"][0]) for rival in others[:1]]
    best_command = build_fault_check_command(FAULTS[best["kind"]], best["components"][0], topology)
    return [
        {
            "between": [best["name"], name],
            "command": "; ".join(
                dict.fromkeys((best_command, build_fault_check_command(FAULTS[kind], component, topology)))
            ),
        }
        for name, kind, component in rivals
    ]


def _serialize_simulated_cause(
    cause: Cause, explanation: Explanation, observed: Timeline, topology: Topology
) -> dict[str, Any]:
    """Serialize a simulated fault. If a log names its reason, that becomes the cause and the fault its effect."""
    kinds = list_fault_ids(cause, topology)
    explained_deviations = [
        deviation for deviation in explanation.deviations if cause.why.accounts_for(deviation)
    ]
    entry = {
        **cause.to_dict(),
        "kind": kinds[0],
        "kinds": kinds,
        "at": _format_timestamp(cause.fault.at if cause.fault else None, observed),
        "chain": _build_causal_chain(
            cause,
            kinds,
            [deviation for deviation in explained_deviations if observed.get_intervals(deviation.component)],
            topology,
        ),
        "for": _cite_deviations(explained_deviations),
        "against": [
            *(
                serialize_citation(location, other.text)
                for other in explanation.unexplained_findings
                for location in other.proof[:1]
            ),
            *_cite_deviations(
                deviation for deviation in explanation.deviations if deviation not in explained_deviations
            ),
        ],
    }
    if cause.logged_cause is None:
        return entry
    reason = _serialize_logged_cause(cause.logged_cause, observed)
    root_link, *other_links = entry["chain"]
    return entry | {
        **{key: reason[key] for key in ("kind", "name")},
        "components": list(dict.fromkeys((*reason["components"], *entry["components"]))),
        "kinds": [reason["kind"], *kinds],
        "chain": [*reason["chain"], root_link | {"caused_by": reason["kind"]}, *other_links],
        "for": [*reason["for"], *entry["for"]],
    }


def _serialize_logged_cause(cause: LoggedCause, observed: Timeline) -> dict[str, Any]:
    chain = [{"kind": cause.kind, "components": list(cause.components), "caused_by": None}]
    chain += [
        {"kind": kind, "components": component.split("--"), "caused_by": cause.kind}
        for kind, component in cause.follows
    ]
    return {
        "kind": cause.kind,
        "kinds": [cause.kind],
        "name": cause.name,
        "components": list(cause.components),
        "probability": cause.probability,
        "at": _format_timestamp(cause.at, observed),
        "chain": chain,
        "for": [serialize_citation(location, cause.text) for location in cause.proof[:MOST_PROOF]],
        "against": [],
        "alike": [],
    }


def _format_timestamp(time: float | None, observed: Timeline) -> str | None:
    return None if time is None or observed.epoch is None else format_rfc3339(observed.epoch + time)


def _build_causal_chain(
    cause: Cause, kinds: Sequence[str], explained: Sequence[Interval], topology: Topology
) -> list[dict[str, Any]]:
    """Return the faults and the effects of each.

    The second of two faults is assumed to follow from the first if they share a machine. An effect that neither
    explains alone is attributed to the second.
    """
    single_causes = cause.parts or (cause,)
    machines = [get_fault_machines(single_cause.fault, topology) for single_cause in single_causes]
    chain: list[dict[str, Any]] = [
        {
            "kind": kind,
            "components": list(single_cause.components),
            "caused_by": kinds[0] if index and machines[0] & machines[index] else None,
        }
        for index, (single_cause, kind) in enumerate(zip(single_causes, kinds, strict=True))
    ]
    effects: dict[tuple[str, str], str] = {}
    for deviation in explained:
        if deviation.component not in cause.components:
            cause_kind = next(
                (
                    kind
                    for single_cause, kind in zip(single_causes, kinds, strict=True)
                    if single_cause.why.accounts_for(deviation)
                ),
                kinds[-1],
            )
            effects.setdefault((str(deviation.state), deviation.component), cause_kind)
    return chain + [
        {"kind": state, "components": [name], "caused_by": cause_kind}
        for (state, name), cause_kind in effects.items()
    ]


def _cite_deviations(deviations: Iterable[Interval]) -> list[dict[str, Any]]:
    """Cite the first sample of each deviation."""
    return [
        serialize_citation(
            location,
            f"{deviation.component} {deviation.state}" + (f": {deviation.cause}" if deviation.cause else ""),
        )
        for deviation in deviations
        for location in deviation.evidence[:1]
    ][:MOST_PROOF]
