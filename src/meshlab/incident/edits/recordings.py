"""Make the explanation of a recording follow its edited ranking, so that the right fault is replayed."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from meshlab.incident.edits.model import NO_FAULT
from meshlab.incident.rank.fault_ids import find_candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, LoggedCause
from meshlab.incident.rank.simulation.reasons import Reasons
from meshlab.incident.report.from_logs.content import citation
from meshlab.incident.report.from_logs.summary import list_confirmed
from meshlab.model import Topology


def edit_explanation(explanation: Explanation, ranking: Mapping[str, Any], topology: Topology) -> Explanation:
    """Return the explanation without the rejected causes, and led by the confirmed one.

    If the simulator has no fault for the confirmed cause, the scenario without a fault leads the simulated ones.
    """
    names = {cause.get("automatic_name") or cause["name"] for cause in ranking["causes"]}
    simulated = [cause for cause in explanation.causes if cause.fault is None or _get_name(cause) in names]
    logged = [cause for cause in explanation.logged_causes if cause.name in names]
    remaining = replace(
        explanation,
        causes=tuple(simulated),
        logged_causes=tuple(logged),
        none_of_these=ranking["none_of_these"],
    )
    if not (confirmed := list_confirmed(ranking)):
        return remaining
    first = confirmed[0]
    no_fault = next(cause for cause in simulated if cause.fault is None)
    matches = (cause for cause in simulated if _get_name(cause) == first["automatic_name"])
    leader = next(matches, None) or _create_simulated_cause(first, explanation, topology)
    if first["kind"] == NO_FAULT:
        leader = no_fault
    other_simulated = (
        replace(cause, probability=0.0) for cause in simulated if cause is not (leader or no_fault)
    )
    other_logged = [
        replace(cause, probability=0.0) for cause in logged if cause.name != first["automatic_name"]
    ]
    if leader:
        causes = (replace(leader, probability=1.0, alike=()), *other_simulated)
        return replace(remaining, causes=causes, logged_causes=tuple(other_logged))
    proof = tuple(map(citation, first["for"]))
    stated = LoggedCause(
        first["kind"], first["name"], tuple(first["components"]), first["name"], proof, None, 1.0
    )
    causes = (replace(no_fault, probability=0.0), *other_simulated)
    return replace(remaining, causes=causes, logged_causes=(stated, *other_logged))


def _get_name(cause: Cause) -> str:
    """Return a cause's name in the ranking, which is that of its logged reason if it has one."""
    return (cause.logged_cause or cause).name


def _create_simulated_cause(
    stated: Mapping[str, Any], explanation: Explanation, topology: Topology
) -> Cause | None:
    """Return the simulator's fault for a cause that the ranking merged with another or ruled out."""
    matches = find_candidates(stated.get("fault", stated["kind"]), stated["components"], topology)
    if len(matches) != 1:
        return None
    (candidate,) = matches
    twin = next((cause for cause in explanation.causes if candidate.name in cause.alike), None)
    model = twin or explanation.best
    at_s = model.fault.at if model.fault else explanation.first_deviation or 0.0
    lasts_s = (twin.fault.lasts if twin and twin.fault else 0.0) or math.inf
    scenario = candidate.scenario(at_s, lasts_s, model.scenario.horizon, model.scenario.initial)
    return Cause(
        candidate.name,
        scenario.faults[0],
        scenario,
        probability=1.0,
        score=twin.score if twin else 0.0,
        rate_per_year=candidate.rate_per_year,
        source=candidate.source,
        why=twin.why if twin else Reasons((), (), ()),
        components=candidate.components,
        fault_ids=(candidate.fault_id,),
    )
