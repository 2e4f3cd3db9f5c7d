"""The sections of the appendix that every kind of evidence has."""

from __future__ import annotations

from meshlab.base.reporting.blocks import Section
from meshlab.incident.report import savings
from meshlab.incident.report.blocks import build_table
from meshlab.incident.report.facts import ReportFacts
from meshlab.incident.report.lines import EVERY_LINE
from meshlab.incident.report.logs import fold_bursts
from meshlab.incident.store.store import ENTRIES_FILE

AUTOMATIC = frozenset({"election", "restart", "eviction", "unseal", "leader-transfer", "membership"})
"""The kinds of events that the cluster causes by itself."""


def list_counterfactual_sections(facts: ReportFacts) -> list[Section]:
    if facts.counterfactuals is None:
        return []
    return [savings.build_section(facts.counterfactuals, facts.counterfactual_notes)]


def list_log_sections(facts: ReportFacts) -> list[Section]:
    """Return the log explorer, if the logs are stored, and the table of classified records."""
    folder = facts.incident.folder
    explorer = (EVERY_LINE,) if folder and (folder / ENTRIES_FILE).exists() else ()
    rows = (
        (
            facts.format_time(burst.first.time),
            burst.first.component,
            burst.first.kind,
            burst.text,
            burst.evidence,
        )
        for burst in fold_bursts(facts.log_rows)
    )
    caption = "Repeats of a message share a row; the log explorer has single lines."
    table = build_table(caption, ("time", "component", "kind", "message"), rows, "rows.jsonl")
    return [
        Section("Log explorer", explorer, anchor="explorer"),
        Section("Log events", table, folded=True, anchor="events"),
    ]
