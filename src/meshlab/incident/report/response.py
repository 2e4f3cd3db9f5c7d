"""The times to detect, respond and recover. Each is unknown unless the evidence or the statement shows it."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from meshlab.base.reporting.blocks import Table
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.impact.spans import Period
from meshlab.incident.report.facts import DETECTION, RESPONSE, WRITTEN, Milestone, ReportFacts

EARLY_WARNING_S = 600.0
"""An alert at most this long before the start is taken to be about the incident."""
_DETECTION_PATTERN = re.compile(r"(?i)\bpaged\b")
_RESPONSE_PATTERN = re.compile(r"(?i)\b(?:acknowledg\w+|acked|acks?|investigating|looking|on it)\b")
_NEGATION_PATTERN = re.compile(r"(?i)\b(?:no|not|nobody|never|without|anyone|anybody)\b|n['’]t\b")


@dataclass(frozen=True)
class Response:
    """The four moments of an incident; None where unknown.

    `began` is the start of the impact, or else of the first fault or symptom. The texts complete "from …" and "to …".
    """

    began: Milestone | None
    detected: Milestone | None
    responded: Milestone | None
    recovered: Milestone | None


def find_response(facts: ReportFacts, timeline: Sequence[Milestone]) -> Response:
    """Return the moments. A time in the statement precedes an alert or acknowledgement, and those precede a note."""
    began = facts.impact_start
    if began is None and facts.onset is not None:
        began = Milestone(facts.onset, "Onset", "the first fault or symptom")
    earliest = began.time - EARLY_WARNING_S if began else facts.clock.start
    later = [entry for entry in timeline if entry.time >= earliest]
    detected = (
        _get_stated(facts.written.detected, "the stated detection")
        or _find_first(_select(later, DETECTION), "the first alert")
        or _find_first(_search_notes(later, _DETECTION_PATTERN), "the first note of a page")
    )
    later = [entry for entry in later if detected is None or entry.time >= detected.time]
    responded = (
        _get_stated(facts.written.responded, "the stated response")
        or _find_first(_select(later, RESPONSE), "the acknowledgement")
        or _find_first(_search_notes(later, _RESPONSE_PATTERN), "the first note of a response")
    )
    return Response(began, detected, responded, facts.impact_end)


def _get_stated(time: str | None, text: str) -> Milestone | None:
    return Milestone(seconds(time), WRITTEN, text) if time else None


def _select(timeline: Sequence[Milestone], label: str) -> list[Milestone]:
    return [entry for entry in timeline if entry.label == label]


def _search_notes(timeline: Sequence[Milestone], pattern: re.Pattern[str]) -> Iterable[Milestone]:
    """Yield the notes with a clause that reports something, rather than denies it or asks for it."""
    for note in _select(timeline, WRITTEN):
        for clause in re.split(r"(?<=[;,.?]) ", note.text):
            match = pattern.search(clause)
            if match and not _NEGATION_PATTERN.search(clause, 0, match.start()) and not clause.endswith("?"):
                yield note


def _find_first(entries: Iterable[Milestone], text: str) -> Milestone | None:
    return next((entry._replace(text=text) for entry in entries), None)


def tabulate_response(response: Response, facts: ReportFacts) -> Table:
    """Return the three durations, each with the moments between which it was measured."""
    began, detected, recovered = response.began, response.detected, response.recovered
    durations = (
        ("Time to detect", began, detected, "the evidence has no alert", ()),
        ("Time to respond", detected or began, response.responded, "no response is recorded", ()),
        ("Time to recover", began, recovered, "the evidence shows no recovery", facts.assessment.pauses),
    )
    rows, evidence = [], []
    for name, start, end, missing, pauses in durations:
        if start and end:
            rows.append((name, *_describe_duration(start, end, pauses, facts)))
        else:
            rows.append((name, "unknown", "the start is unknown" if end else missing))
        evidence.append(end.evidence[:1] if start and end else ())
    return Table("", ("measure", "duration", "basis"), tuple(rows), tuple(evidence))


def _describe_duration(
    start: Milestone, end: Milestone, pauses: Sequence[Period], facts: ReportFacts
) -> tuple[str, str]:
    """Return the time between two moments without some pauses, and how it was measured."""
    basis = " to ".join(f"{one.text} ({facts.clock.format_time(one.time)})" for one in (start, end))
    paused_s = sum(last - first for first, last in pauses)
    if pauses:
        basis += (
            f", without {'pauses' if pauses[1:] else 'a pause'} of {facts.clock.format_duration(paused_s)}"
        )
    return _format_delay(end.time - start.time - paused_s, facts), basis


def _format_delay(delay_s: float, facts: ReportFacts) -> str:
    if delay_s < 0:
        return f"{_format_delay(-delay_s, facts)} early"
    return facts.clock.format_duration(delay_s)
