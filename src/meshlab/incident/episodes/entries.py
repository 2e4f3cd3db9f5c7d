"""The entries of an incident's timeline that are no findings: alerts, and the team's notes."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.incident.detect.alerts import AlertPeriod
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.store.documents import NOTES_FORMAT
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.ingest import IngestResult
from meshlab.incident.store.notes import read_notes
from meshlab.incident.summary.evidence import TimelineEntry, UnreadFile
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError


def add_entries(summary: Summary, ingested: IngestResult, alerts: Sequence[AlertPeriod]) -> Summary:
    """Return the summary with its timeline entries. A file with notes that cannot be dated is listed as unread."""
    entries, unread = list(_iter_alert_entries(alerts)), list(summary.unread)
    near = seconds(summary.selected.start or summary.start) or None
    seen: set[tuple[float, str]] = set()  # A later version of a timeline or a chat repeats the earlier one.
    for source in ingested.sources:
        if source.name not in ingested.tallies or NOTES_FORMAT not in ingested.tallies[source.name].formats:
            continue
        try:
            notes = read_notes(source.path, near=near, zone=ingested.zones.find(source.name))
        except InputError as error:
            problem = error.problems[0]
            unread.append(UnreadFile(source.name, f"gave no notes (line {problem.line}: {problem.message})"))
            continue
        notes = [one for one in notes if (one.time, one.text) not in seen]
        seen.update((one.time, one.text) for one in notes)
        entries += [_make_entry(one.time, "note", one.text, f"{source.name}:{one.line}") for one in notes]
    entries.sort(key=lambda entry: seconds(entry.at))
    return replace(summary, timeline_entries=tuple(entries), unread=tuple(unread))


def _iter_alert_entries(alerts: Sequence[AlertPeriod]) -> Iterator[TimelineEntry]:
    for one in alerts:
        yield _make_entry(one.fired_at, "alert", one.describe("fired"), one.rows[0].evidence)
        if one.has_ended:
            yield _make_entry(one.end, "resolved", one.describe("was resolved"), one.rows[-1].cite_sample(-1))


def _make_entry(time: float, kind: str, text: str, place: str) -> TimelineEntry:
    return TimelineEntry(format_rfc3339(time), kind, sanitize_text(text, single_line=True), (place,))
