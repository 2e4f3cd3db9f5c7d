"""The timeline of an incident, and the choice of its entries for the two pages."""

import re
from collections.abc import Iterator, Sequence
from itertools import chain, pairwise, zip_longest
from typing import NamedTuple

from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.record import Incident
from meshlab.incident.report.chat import to_plain_message
from meshlab.incident.report.facts import (
    DETECTION,
    GAP,
    IMPACT,
    RECOVERY,
    REPLICA,
    STATED,
    WRITTEN,
    Milestone,
    ReportFacts,
)
from meshlab.incident.report.from_logs.summary import CONTEXT_S, list_confirmed, seconds
from meshlab.incident.report.response import Response, find_response
from meshlab.incident.report.team_clock import TeamClock
from meshlab.incident.summary.written import ChosenEvent

MIN_ENTRIES, MAX_ENTRIES = 7, 12
"""Without the author's choice, minor entries fill the timeline up to the first number, and major ones to the second."""
MAX_NOTES = 8
"""More notes than this are a chat, from which only the author can choose well."""
MAX_EARLIER_CHANGES = 2
MAX_RELAPSES = 2
"""So many recoveries that did not last are listed with the next onset, in addition to `MAX_ENTRIES`."""
MIN_RANGE_S = 10.0
SAME_EVENT_S = 60.0
"""More evidence can change the clock corrections, and with them the time of an entry that was chosen or removed."""
_SUBJECT_PATTERN = re.compile(
    r"(?P<before>(?:the alert \S+ for |the outage of |requests to )?)(?P<subject>\S+)"
    r"(?P<after> (?:became unavailable|fired|was resolved|ended|began to fail|began to recover|succeeded again))"
)


class IncidentTimeline(NamedTuple):
    """All `entries` in time order, and those `chosen` for the two pages, the most important first.

    `unmatched` are the author's choices that match no entry.
    """

    entries: list[Milestone]
    chosen: list[Milestone]
    unmatched: list[str]
    response: Response


def build_timeline(facts: ReportFacts) -> IncidentTimeline:
    """Return the timeline with the author's edits. Nothing takes the place of a removed entry."""
    entries = _list_entries(facts)
    response = find_response(facts, sorted(entries, key=lambda entry: entry.time))
    chosen: list[Milestone] = []
    unmatched = []
    for choice in facts.written.timeline:
        matches = _match_choice(choice, entries)
        if not matches:
            unmatched.append(choice.text or facts.clock.format_time(seconds(choice.at)))
        chosen += matches
    chosen.sort(key=lambda entry: entry.time)
    entries = sorted(
        dict.fromkeys((*entries, *chosen)), key=lambda entry: (entry.time, entry.label != STATED)
    )
    # If the pages cannot hold all that the author chose, the end is kept.
    ranked = [*chosen[-1:], *chosen] if chosen else _choose_entries(entries, response, facts)
    kept = [entry for entry in entries if not _is_removed(entry, entries, facts)]
    return IncidentTimeline(
        kept, [entry for entry in dict.fromkeys(ranked) if entry in kept], unmatched, response
    )


def _list_entries(facts: ReportFacts) -> list[Milestone]:
    entries = [*_list_chosen_evidence(facts), *facts.milestones]
    if facts.onset is not None and facts.incident.timeline.epoch is not None:
        entries += _list_changes(facts.incident, facts.onset)
        if all(entry.label != DETECTION for entry in entries):
            entries += _find_first_response(facts.incident, facts.onset)
    # A line that the operator chose is not listed again as a finding.
    cited = {entry.evidence[0] for entry in entries if entry.label == "Evidence"}
    entries = [entry for entry in entries if entry.label != "Finding" or cited.isdisjoint(entry.evidence[:1])]
    entries = _merge_simultaneous(entries, facts)
    if facts.onset is not None and all(abs(entry.time - facts.onset) >= 1 for entry in entries):
        entries.append(Milestone(facts.onset, "Onset", "the first symptom"))
    listed = {(entry.time, entry.text) for entry in entries}
    added = ((seconds(event.at), event.text) for event in facts.written.added_events)
    entries += [Milestone(time, WRITTEN, text) for time, text in added if (time, text) not in listed]
    plain = (
        entry._replace(text=to_plain_message(entry.text), stored_text=entry.text)
        if entry.label == WRITTEN
        else entry
        for entry in entries
    )
    return [entry for entry in plain if entry.text]


def _match_choice(choice: ChosenEvent, entries: Sequence[Milestone]) -> list[Milestone]:
    """Return the entries of a minute, or the first with some words. A time with other words is a new entry."""
    at, words = seconds(choice.at), choice.text.casefold()
    if not words:
        return [entry for entry in entries if 0 <= entry.time - at < (1 if at % 60 else 60)]
    matches = [entry for entry in entries if words in entry.text.casefold()]
    if not choice.at:
        return sorted(matches, key=lambda entry: entry.time)[:1]
    near = sorted(
        (entry for entry in matches if abs(entry.time - at) < SAME_EVENT_S),
        key=lambda entry: abs(entry.time - at),
    )
    return near[:1] or [Milestone(at, WRITTEN, choice.text)]


def _choose_entries(entries: Sequence[Milestone], response: Response, facts: ReportFacts) -> list[Milestone]:
    """Return the entries that tell the story, the most important first."""
    by_label = group_by(entries, lambda entry: entry.label)
    moments = {
        (moment.time, moment.label, moment.evidence)
        for moment in (response.detected, response.responded)
        if moment
    }
    origins = [entry for label in ("Cause", "Trigger", "Onset") for entry in by_label[label][:1]]
    turns = pairwise(entry for entry in entries if entry.label in (IMPACT, RECOVERY))
    relapses = [pair for pair in turns if (pair[0].label, pair[1].label) == (RECOVERY, IMPACT)][:MAX_RELAPSES]
    major = [
        *(by_label[IMPACT] or by_label[REPLICA])[:1],
        *(by_label[GAP] or by_label[RECOVERY] or by_label[REPLICA])[-1:],
        *chain.from_iterable(relapses),
        *(by_label[STATED][:MIN_ENTRIES] or origins),
        *(entry for entry in entries if (entry.time, entry.label, entry.evidence) in moments),
        *by_label[STATED][-1:],
    ]
    notes = by_label.pop(WRITTEN, [])
    own, imported = (
        [note for note in notes if bool(note.evidence) == is_cited] for is_cited in (False, True)
    )
    major += [note for group in (own, imported) if len(group) <= MAX_NOTES for note in group]
    major = list(dict.fromkeys([*major, *by_label[STATED], *by_label[IMPACT], *by_label[RECOVERY]]))[
        : MAX_ENTRIES + 2 * len(relapses)
    ]
    by_label.pop("Alert", None)  # That an alert was resolved adds little to the recovery.
    by_label[DETECTION] = by_label[DETECTION][:1]
    # Once the faults are stated, only the lines that the team cited are known to be related.
    labels = ("Evidence",) if by_label[STATED] else tuple(by_label)
    # Each label gets one entry before any gets a second, so that many symptoms cannot hide a change.
    minor = filter(None, chain.from_iterable(zip_longest(*(by_label[label] for label in labels))))
    related = (entry for entry in minor if entry.time >= facts.earliest)
    return list(dict.fromkeys([*major, *related]))[: max(len(major), MIN_ENTRIES)]


def _merge_simultaneous(milestones: Sequence[Milestone], facts: ReportFacts) -> list[Milestone]:
    """Return the milestones with one entry for an alert or outage that several services had at the same time."""
    removed = {event.text for event in facts.written.removed_events}

    def get_key(milestone: Milestone) -> object:
        match = _SUBJECT_PATTERN.fullmatch(milestone.text)
        if not match or milestone.text in removed or milestone.label == WRITTEN:
            return id(milestone)
        return int(milestone.time), milestone.label, match["before"], match["after"]

    merged = []
    for first, *others in group_by(milestones, get_key).values():
        matches = [match for entry in (first, *others) if (match := _SUBJECT_PATTERN.fullmatch(entry.text))]
        if others:
            subjects = join_names(dict.fromkeys(match["subject"] for match in matches))
            merged.append(first._replace(text=f"{matches[0]['before']}{subjects}{matches[0]['after']}"))
        else:
            merged.append(first)
    return merged


def _is_removed(milestone: Milestone, milestones: Sequence[Milestone], facts: ReportFacts) -> bool:
    """Of the entries that have the text of a removed one, only the nearest in time is meant."""
    for event in facts.written.removed_events:
        if event.text == milestone.key:
            at = seconds(event.at)
            distances_s = [abs(other.time - at) for other in milestones if other.key == milestone.key]
            if abs(milestone.time - at) <= min(SAME_EVENT_S, *distances_s):
                return True
    return False


def format_time_range(milestone: Milestone, clock: TeamClock) -> str:
    """Return the time of an entry, or its earliest and latest time if they are far apart."""
    times = [milestone.time - milestone.earlier_s, milestone.time + milestone.later_s]
    # A sampling interval does not matter in an incident of hours.
    if times[1] - times[0] < (MIN_RANGE_S if clock.has_seconds else 12 * MIN_RANGE_S):
        times = [milestone.time]
    return " to ".join(clock.format_time(time, is_exact=True) for time in times)


def list_dated_changes(findings: Sequence[IncidentFinding]) -> list[tuple[float, IncidentFinding]]:
    """Return the time and finding of each logged change."""
    return [
        (sum(finding.start) / 2, finding)
        for finding in findings
        if finding.component == CHANGES_COMPONENT and finding.start != UNKNOWN_TIME
    ]


def _list_chosen_evidence(facts: ReportFacts) -> Iterator[Milestone]:
    for cause in list_confirmed(facts.ranking):
        for line in cause.supporting if cause.evidence_chosen else ():
            if line.at:
                yield Milestone(seconds(line.at), "Evidence", line.text, (line.location,))


def _list_changes(incident: Incident, onset: float) -> list[Milestone]:
    """Return the last changes before the first symptom, and all those after it."""
    earlier, later = [], []
    for time, change in sorted(list_dated_changes(incident.findings), key=lambda pair: abs(pair[0] - onset)):
        margin_s = time - change.start[0]
        if change.start[0] > onset:
            later.append(Milestone(time, "Later change", change.text, change.proof[:1], margin_s, margin_s))
        elif change.start[1] >= onset - CONTEXT_S:
            earlier.append(Milestone(time, "Change", change.text, change.proof[:1], margin_s, margin_s))
    return [*earlier[:MAX_EARLIER_CHANGES], *later]


def _find_first_response(incident: Incident, onset: float) -> list[Milestone]:
    """Return the first alert after the first symptom, or else the first command that an operator ran."""
    later = [
        row for row in incident.rows if row.dated and onset <= row.t_hi and row.time <= onset + 24 * CONTEXT_S
    ]
    if alert := next((row for row in later if row.keys.get("alert")), None):
        return [Milestone(alert.time, DETECTION, f"the alert {alert.keys['alert']} fired", (alert.evidence,))]
    if command := next((row for row in later if row.kind == "command"), None):
        return [Milestone(command.time, "Command", "an operator ran a command", (command.evidence,))]
    return []
