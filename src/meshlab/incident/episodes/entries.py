"""The entries of an incident's timeline that are no findings: alerts, and the team's notes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.incident.detect.alerts import AlertPeriod
from meshlab.incident.episodes.scope import Summary, seconds, selected
from meshlab.incident.store.documents import NOTES_FORMAT
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.ingest import IngestResult
from meshlab.incident.store.notes import read_notes
from meshlab.model import InputError

Entry = dict[str, Any]


def collect_entries(
    ingested: IngestResult, alerts: Sequence[AlertPeriod], summary: Summary
) -> dict[str, list[Entry]]:
    """Return the summary's ``timeline_entries``, and its ``unread`` files with the notes that cannot be dated.

    An entry has ``at``, ``text``, ``proof`` and a ``kind``: ``alert``, ``resolved`` or ``note``.
    """
    entries, unread = list(_iter_alert_entries(alerts)), list(summary["unread"])
    near = seconds(selected(summary).get("from") or summary["from"]) or None
    seen: set[tuple[float, str]] = set()  # A later version of a timeline or a chat repeats the earlier one.
    for source in ingested.sources:
        if source.name not in ingested.tallies or NOTES_FORMAT not in ingested.tallies[source.name].formats:
            continue
        try:
            notes = read_notes(source.path, near=near, zone=ingested.zones.find(source.name))
        except InputError as error:
            problem = error.problems[0]
            unread.append(
                {"path": source.name, "why": f"gave no notes (line {problem.line}: {problem.message})"}
            )
            continue
        notes = [one for one in notes if (one.time, one.text) not in seen]
        seen.update((one.time, one.text) for one in notes)
        entries += [_make_entry(one.time, "note", one.text, f"{source.name}:{one.line}") for one in notes]
    return {"timeline_entries": sorted(entries, key=lambda entry: seconds(entry["at"])), "unread": unread}


def _iter_alert_entries(alerts: Sequence[AlertPeriod]) -> Iterator[Entry]:
    for one in alerts:
        yield _make_entry(one.fired_at, "alert", one.describe("fired"), one.rows[0].evidence)
        if one.has_ended:
            yield _make_entry(one.end, "resolved", one.describe("was resolved"), one.rows[-1].cite_sample(-1))


def _make_entry(time: float, kind: str, text: str, place: str) -> Entry:
    return {
        "at": format_rfc3339(time),
        "kind": kind,
        "text": sanitize_text(text, single_line=True),
        "proof": [place],
    }
