"""How an incident went, from trigger to recovery, as far as saved lines tell; where they do not, that is said."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.episodes.consequences import SLACK_S
from meshlab.incident.rank.scenario import modelled
from meshlab.incident.record import Incident
from meshlab.incident.report.from_logs.impact import Impact
from meshlab.incident.report.from_logs.simulated import changed_since, episode_of, trigger
from meshlab.incident.report.from_logs.summary import Summary, Times, brief
from meshlab.incident.store.events import format_rfc3339
from meshlab.model.units import humanize_duration
from meshlab.reporting.blocks import Section, Statement

MOST = 3
"""Statements under one word."""
MOST_LINKS = 6


def course(incident: Incident, known: Summary, hit: Sequence[Impact]) -> Section:
    """Trigger, chain, detection, response and recovery, and what went well, badly and luckily."""
    times = Times(known)
    first = trigger(incident, known)
    incident = episode_of(incident, known)
    blocks = []
    later: list[IncidentFinding] = []
    if first is not None:
        cause = known["ranking"]["causes"][0]
        later = _followed(incident, first, cause)
        when = times.since(first.to_dict()) or "time unknown"
        label = "Symptom (trigger unknown)" if cause.get("role") == "symptom" else "Most likely trigger"
        blocks = [
            Statement(f"{label}: {first.text} ({when}).", first.proof[:2]),
            _chain(first, later),
            _detection(incident, first),
            *_response(incident, first),
        ]
    return Section("Sequence of events", (*blocks, *_recovery(hit, times), *_lessons(incident, later, hit)))


def _followed(incident: Incident, first: IncidentFinding, cause: Summary) -> list[IncidentFinding]:
    """Gives the facts that the ranking takes to follow from a cause, in their order; of like ones the first."""
    links = {(one["kind"], "--".join(one["components"])) for one in cause["chain"][1:]}
    found: dict[tuple[str, str], IncidentFinding] = {}
    for one in incident.findings:
        if one != first and (one.kind, one.component) in links and one.start[1] >= first.start[0] - SLACK_S:
            found.setdefault((one.kind, one.component), one)
    return list(found.values())


def _after(first: IncidentFinding, time: float) -> str:
    return humanize_duration(round(abs(time - sum(first.start) / 2)))


def _chain(first: IncidentFinding, later: Sequence[IncidentFinding]) -> Statement:
    if not later:
        return Statement("Chain: no other finding follows from it.")
    shown = (first, *later[:MOST_LINKS])
    more = len(later) - MOST_LINKS
    said = f"Chain: {brief(first.text)} → {'; '.join(brief(one.text) for one in shown[1:])}"
    said += f"; and {more} more." if more > 0 else "."
    return Statement(said, tuple(dict.fromkeys(line for one in shown for line in one.proof[:1])))


def _detection(incident: Incident, first: IncidentFinding) -> Statement:
    since = [
        row
        for row in incident.rows
        if row.dated and first.start != UNKNOWN_TIME and row.t_hi >= first.start[0]
    ]
    if alert := next((row for row in since if row.keys.get("alert")), None):
        said = f"the first alert, {alert.keys['alert']}, fired {_after(first, alert.time)} later"
        return Statement(f"Detection: {said}.", (alert.evidence,))
    if typed := next((row for row in since if row.kind == "command"), None):
        said = f"no alert was logged; an operator ran a command {_after(first, typed.time)} later"
        return Statement(f"Detection: {said}.", (typed.evidence,))
    return Statement("Detection: the logs contain no alert or operator command.")


def _response(incident: Incident, first: IncidentFinding) -> list[Statement]:
    return [
        Statement(
            f"Response: a change was made {_after(first, sum(one.start) / 2)} later: {one.text}.",
            one.proof[:2],
        )
        for one in changed_since(incident, first)[:MOST]
    ] or [Statement("Response: no later change was logged.")]


def _recovery(hit: Sequence[Impact], times: Times) -> list[Statement]:
    found = []
    for one in (one for one in hit if one.spells and not one.through):
        if one.goes_on:
            found.append(Statement(f"Recovery: none was logged for {one.service}.", one.proof[:1]))
        else:
            last = max(one.spells, key=lambda spell: spell.last)
            at = times(format_rfc3339(sum(last.last) / 2))
            found.append(
                Statement(f"Recovery: the last outage of {one.service} ended at {at}.", last.proof[-1:])
            )
    return found


def _lessons(
    incident: Incident, later: Sequence[IncidentFinding], hit: Sequence[Impact]
) -> Iterator[Statement]:
    """Yield what went well, what went badly and any near miss, where the logs show one."""
    if won := next((one for one in later if one.kind == "election" and one.end), None):
        yield Statement(f"What went well: {won.component} elected a new leader.", won.proof[:2])
    if worst := next((one for one in hit if one.spells), None):
        yield Statement(f"What went badly: {worst.service} {worst.text}.", worst.proof)
    groups = incident.topology.raft_groups if modelled(incident) else ()
    tight = any(one.engine == "etcd" and len(one.voters) - one.quorum == 1 for one in groups)
    lost = next((one for one in later if (one.kind, one.fault, one.end) == ("peer-lost", "", None)), None)
    elected = next((one for one in later if (one.kind, one.component) == ("election", "etcd")), None)
    if tight and lost and elected and elected.start[1] >= lost.start[0]:
        text = "Near miss: after losing one member, etcd needed every remaining voter to elect a leader."
        yield Statement(text, (*lost.proof[:1], *elected.proof[:1]))
