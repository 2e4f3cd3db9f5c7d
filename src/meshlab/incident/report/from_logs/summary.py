"""Accessors and one-line descriptions for a `Summary`.

Times are UTC, corrected for clock offsets.
"""

import re
from collections.abc import Iterator, Sequence

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import (
    format_count,
    format_duration_range,
    get_first_clause,
    join_names,
    shorten_text,
)
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.episodes.scope import CONTEXT_S as CONTEXT_S
from meshlab.incident.episodes.scope import in_scope
from meshlab.incident.episodes.scope import period as period
from meshlab.incident.episodes.scope import seconds as seconds
from meshlab.incident.parse.parsers.fallback import extract_message
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.summary.causes import Cause, Ranking
from meshlab.incident.summary.evidence import Clock
from meshlab.incident.summary.records import Summary

MIN_PROBABILITY = 0.02
STATUS = {True: "resolved", False: "ongoing", None: "outcome unknown"}
"""By the value of ``resolved``."""
CONFIRMED = "confirmed"
"""The ``confidence`` of a cause that the operator confirmed or wrote."""
ASSUMED_FAULT = "the advice and replay assume"
"""Precedes the ranked cause that meshlab linked to the operator's words."""
_MAX_ERROR_LENGTH = 80
_MIN_OFFSET_S = 1.5
_ZONE_STEP_S = 1800.0
_IMPRECISE_S = 30.0


class Times:
    """Formats timestamps, omitting the date if all evidence is from one day."""

    def __init__(self, summary: Summary) -> None:
        days = {(timestamp or "")[:10] for timestamp in (_find_start(summary), summary.end)}
        self.day = days.pop() if len(days) == 1 else ""

    def __call__(self, timestamp: str | None) -> str:
        """Return a timestamp to the second, or an empty string for None."""
        text = (timestamp or "")[:19].replace("T", " ")
        return text[11:] if self.day and text.startswith(self.day) else text

    def since(self, finding: IncidentFinding) -> str:
        """Return when a finding began, with the uncertainty if that is large."""
        if finding.began is None:
            return ""
        error = seconds(finding.began) - finding.start[0]
        return self(finding.began) + (
            f" ±{humanize_duration(round(error))}" if 2 * error > _IMPRECISE_S else ""
        )

    def of(self, row: EvidenceRow) -> str:
        """Return the time of a row, or an empty string if it has none."""
        return self(format_rfc3339(row.time)) if row.dated else ""


def numbers(summary: Summary) -> dict[int, int]:
    """Map each finding's index to the number that users see: symptoms first, then changes."""
    found = summary.findings
    order = sorted(range(len(found)), key=lambda index: found[index].component == CHANGES_COMPONENT)
    return {index: number for number, index in enumerate(order, 1)}


def numbered(summary: Summary) -> dict[int, IncidentFinding]:
    """Return the findings that are `in_scope`, by number."""
    scope = set(in_scope(summary))
    return {number: summary.findings[index] for index, number in numbers(summary).items() if index in scope}


def lasted(finding: IncidentFinding) -> str:
    """Return the duration of a finding, or an empty string if it is instantaneous or undated."""
    if finding.began is None:
        return ""
    if finding.ended is None:
        return "no end logged"
    length = seconds(finding.ended) - seconds(finding.began)
    return humanize_duration(round(length, 1)) if length >= 0.05 else ""


def _find_start(summary: Summary) -> str:
    """Return when the evidence begins, leaving out object timestamps long before the logs and the episodes."""
    start = summary.start or ""
    if not start or not summary.logs_from:
        return start
    onsets = (episode.start for episode in summary.episodes if episode.start)
    first = min([summary.logs_from, *onsets])
    return first if seconds(start) + CONTEXT_S < seconds(first) <= seconds(summary.end) else start


def covered(summary: Summary) -> str:
    """Return the period that the evidence covers."""
    if not summary.start or not summary.end:
        return "no usable timestamps"
    start = _find_start(summary)
    length = humanize_duration(seconds(summary.end) - seconds(start))
    if summary.cut:
        length += "; limited to the requested period"
    return f"{start[:10]} {start[11:19]} to {Times(summary)(summary.end)} UTC ({length})"


def read(summary: Summary) -> str:
    """Return the number of files and lines, and their formats."""
    files = summary.files
    lines = sum(file.lines - file.blank for file in files)
    formats = join_names(sorted({name for file in files for name in file.formats}))
    counts = f"{format_count(len(files), 'file')}, {format_count(lines, 'line')}"
    return f"{counts} ({formats})" if formats else counts


def clock_lines(clocks: Sequence[Clock], options: str = "--zone and --year") -> Iterator[str]:
    """Describe each clock that was wrong, was stepped or could not be aligned; `options` resolve the last case."""
    for clock in clocks:
        low, high = clock.offset_s
        if None in (low, high) and "unknown date" in clock.why:
            yield f"{clock.clock}: its lines have no date; save the log with `kubectl logs --timestamps`"
        elif low is None or high is None:
            yield f"{clock.clock}: timestamps could not be converted to UTC; try {options}"
        elif low > _MIN_OFFSET_S or high < -_MIN_OFFSET_S:
            yield f"{clock.clock} is {offset(clock)}"
        for step in clock.steps:
            by = sum(filter(None, step.by_s)) / 2 if None not in step.by_s else 0.0
            amount = (
                f" {'forward' if by > 0 else 'back'} by {humanize_duration(abs(round(by, 1)))}" if by else ""
            )
            at = f" at {step.at[:19].replace('T', ' ')}" if step.at else ""
            yield f"{clock.clock} was set{amount}{at}"


def list_zone_warnings(summary: Summary, option: str = "--zone ") -> list[str]:
    """Return the warnings about clocks, and one if tables were read as UTC although the statement is in local time."""
    warnings = list(summary.clock_warnings)
    zone = summary.selected.statement.utc_offset if summary.selected.statement else "+00:00"
    exports = {file.path for file in summary.files if "csv" in file.formats}
    names = [
        clock.clock
        for clock in summary.clocks
        if clock.clock in exports and clock.how == "assumed"
        if not any(warning.startswith(clock.clock) for warning in warnings)
    ]
    if not names or not re.fullmatch(r"[+-](?!00:00)\d\d:\d\d", zone):
        return warnings
    text = f"Read as UTC, for lack of a time zone: {join_names(names)}."
    return [*warnings, f"{text} If that is wrong, pass {option}'{zone}'."]


def offset(clock: Clock) -> str:
    """Describe a clock's offset. A multiple of half an hour is taken to be an unstated time zone."""
    low, high = clock.offset_s
    if low is None or high is None:
        return "unknown"
    if low <= 0 <= high:
        return f"accurate to {humanize_duration(max(-low, high))}"
    direction = "behind" if low > 0 else "ahead of"
    smallest, largest = sorted((abs(low), abs(high)))
    zone = round((smallest + largest) / 2 / _ZONE_STEP_S) * _ZONE_STEP_S
    if zone and smallest - _MIN_OFFSET_S <= zone <= largest + _MIN_OFFSET_S and largest - smallest < 60:
        return f"in local time, {humanize_duration(zone)} {direction} UTC"
    return f"{format_duration_range(smallest, largest)} {direction.split()[0]}"


def brief(text: str) -> str:
    """Return the first clause of a finding's text, without parentheses."""
    return get_first_clause(re.sub(r" \([^()]*\)", "", text))


def format_error_suffix(cause: Cause) -> str:
    """Return the message of a cause whose name says only that an error repeats; else an empty string."""
    if cause.fault != "errors-repeat" or not cause.quote:
        return ""
    return f': "{shorten_text(extract_message(cause.quote.text), _MAX_ERROR_LENGTH)}"'


def cause_line(cause: Cause, *, first: bool = False) -> str:
    """Return a cause's name and confidence. If a symptom ranks `first`, its cause is unknown."""
    if cause.confidence == CONFIRMED:
        return f"{cause.name} (stated by the operator)"
    role = f"symptom{' (cause unknown)' * first}: " if cause.role == "symptom" else ""
    return f"{role}{cause.name}" + (f" ({cause.confidence} confidence)" if cause.confidence else "")


def list_confirmed(ranking: Ranking) -> list[Cause]:
    """Return the causes that the operator confirmed or wrote. They lead the ranking."""
    return [cause for cause in ranking.causes if cause.confidence == CONFIRMED]


def missing(known: Summary) -> Iterator[str]:
    """Describe the files that could not be read or were only partly parsed."""
    yield from (f"{file.path} {file.why}" for file in known.unread)
    for file in known.files:
        for error, count in file.parser_errors.items():
            yield f"{file.path}: {format_count(count, 'parser exception')} ({error})"
    for file in sorted(known.files, key=lambda file: -file.not_understood):
        if file.not_understood:
            yield f"{file.path}: {file.not_understood:,} of {file.lines - file.blank:,} lines unparsed"
