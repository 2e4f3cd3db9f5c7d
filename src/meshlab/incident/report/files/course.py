"""How an incident went, from trigger to recovery, as far as saved lines tell; where they do not, that is said."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.interface import UNKNOWN, Finding
from meshlab.incident.rank.consequences import SLACK_S
from meshlab.incident.rank.scenario import designed
from meshlab.incident.record import Incident
from meshlab.incident.report.files.impact import Impact
from meshlab.incident.report.files.known import Known, Times, brief
from meshlab.incident.report.files.simulated import changed_since, trigger
from meshlab.incident.report.words import percent
from meshlab.incident.store.events import rfc3339
from meshlab.model.units import duration
from meshlab.reporting.blocks import Section, Statement

MOST = 3
"""Statements under one word."""
MOST_LINKS = 6
BEFORE_S = 3600.0
"""A change that is older is not named beside the trigger."""


def course(incident: Incident, known: Known, hit: Sequence[Impact]) -> Section:
    """Trigger, chain, detection, response and recovery, and what went well, badly and luckily."""
    times, first = Times(known), trigger(incident, known)
    if first is None:
        told = [
            Statement("Trigger: not known; no cause is likelier than all else together."),
            Statement("Chain, detection and response: not known, as they count from the trigger."),
        ]
        later: list[Finding] = []
    else:
        cause = known["ranking"]["causes"][0]
        later, when = _followed(incident, first, cause), times.since(first.to_dict()) or "time not known"
        told = [
            Statement(
                f"Trigger, most likely ({percent(cause['probability'])}), {when}: {first.text}.",
                first.proof[:2],
            ),
            *_changed_before(incident, first),
            _chain(first, later),
            _detection(incident, first),
            *_response(incident, first),
        ]
    return Section(
        "How it went",
        (*told, *_recovery(hit, times), _well(later), _badly(hit), _luckily(incident, later)),
    )


def _followed(incident: Incident, first: Finding, cause: Known) -> list[Finding]:
    """Gives the facts that the ranking takes to follow from a cause, in their order; of like ones the first."""
    links = {(one["kind"], "--".join(one["components"])) for one in cause["chain"][1:]}
    found: dict[tuple[str, str], Finding] = {}
    for one in incident.findings:
        if one != first and (one.kind, one.component) in links and one.start[1] >= first.start[0] - SLACK_S:
            found.setdefault((one.kind, one.component), one)
    return list(found.values())


def _after(first: Finding, time: float) -> str:
    return duration(round(abs(time - sum(first.start) / 2)))


def _changed_before(incident: Incident, first: Finding) -> Iterator[Statement]:
    changes = [one for one in incident.findings if one.component == LANE]
    for one in [one for one in changes if 0 < first.start[0] - one.start[1] < BEFORE_S][-1:]:
        said = f"The last change before it, {_after(first, sum(one.start) / 2)} earlier: {one.text}."
        yield Statement(f"{said} That it contributed is not proven.", one.proof[:2])


def _chain(first: Finding, later: Sequence[Finding]) -> Statement:
    if not later:
        return Statement("Chain: no other fact was found to follow from it.")
    shown, more = (first, *later[:MOST_LINKS]), len(later) - MOST_LINKS
    said = f"Chain: {brief(first.text)} → {'; '.join(brief(one.text) for one in shown[1:])}"
    said += f"; and {more} more." if more > 0 else "."
    return Statement(said, tuple(dict.fromkeys(line for one in shown for line in one.proof[:1])))


def _detection(incident: Incident, first: Finding) -> Statement:
    since = [
        row for row in incident.rows if row.dated and first.start != UNKNOWN and row.t_hi >= first.start[0]
    ]
    if alert := next((row for row in since if row.keys.get("alert")), None):
        said = f"the first alert, {alert.keys['alert']}, is of {_after(first, alert.time)} later"
        return Statement(f"Detection: {said}.", (alert.evidence,))
    if typed := next((row for row in since if row.kind == "command"), None):
        said = f"no line tells of an alert; somebody typed a command {_after(first, typed.time)} later"
        return Statement(f"Detection: {said}.", (typed.evidence,))
    return Statement("Detection: no line tells when an alert fired or somebody noticed.")


def _response(incident: Incident, first: Finding) -> list[Statement]:
    return [
        Statement(
            f"Response: something was changed {_after(first, sum(one.start) / 2)} later: {one.text}.",
            one.proof[:2],
        )
        for one in changed_since(incident, first)[:MOST]
    ] or [Statement("Response: no line with a time tells of a change after it.")]


def _recovery(hit: Sequence[Impact], times: Times) -> list[Statement]:
    found = []
    for one in (one for one in hit if one.spells and not one.through):
        if one.goes_on:
            found.append(Statement(f"Recovery: no line shows {one.service} serving again.", one.proof[:1]))
        else:
            last = max(one.spells, key=lambda spell: spell.last)
            at = times(rfc3339(sum(last.last) / 2))
            found.append(
                Statement(f"Recovery: the last outage of {one.service} ended at {at}.", last.proof[-1:])
            )
    return found or [Statement("Recovery: no line shows a service going away or coming back.")]


def _well(later: Sequence[Finding]) -> Statement:
    elected = next((one for one in later if one.kind == "election" and one.end), None)
    if elected is None:
        return Statement("What went well: the lines do not tell.")
    return Statement(f"What went well: {elected.component} found a leader again.", elected.proof[:2])


def _badly(hit: Sequence[Impact]) -> Statement:
    worst = next((one for one in hit if one.spells), None)
    if worst is None:
        return Statement("What went badly: the lines prove no outage, and rule none out.")
    return Statement(f"What went badly: {worst.service} {worst.told}.", worst.proof)


def _luckily(incident: Incident, later: Sequence[Finding]) -> Statement:
    """An election that took every voter that was left proves that they were there; their silence would not."""
    groups = incident.topology.raft_groups if designed(incident) else ()
    tight = any(one.engine == "etcd" and len(one.voters) - one.quorum == 1 for one in groups)
    lost = next((one for one in later if (one.kind, one.fault, one.end) == ("peer-lost", "", None)), None)
    elected = next((one for one in later if (one.kind, one.component) == ("election", "etcd")), None)
    if tight and lost and elected and elected.start[1] >= lost.start[0]:
        said = "Luckily the other voters of etcd were there: with one lost, its election needed them all."
        return Statement(said, (*lost.proof[:1], *elected.proof[:1]))
    return Statement("Where there was luck: the lines do not tell.")
