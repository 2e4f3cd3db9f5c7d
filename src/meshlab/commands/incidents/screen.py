"""Render the whole diagnosis for the terminal, as `meshlab triage --verbose` prints it.

It shows the cluster's state when the logs were captured, the likely causes with their log lines, and the next
steps. A "finding" is one detected symptom or change, and an "episode" is a period of related findings.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from textwrap import wrap
from typing import Any

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.commands.incidents.overview import render_overview
from meshlab.commands.incidents.replicas import (
    describe_log,
    describe_replicas,
    describe_services,
    summarize_services,
)
from meshlab.commands.output import print_result
from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.changes import describe_changes, describe_trigger
from meshlab.incident.report.from_logs.content import Entry, excerpt, limited
from meshlab.incident.report.from_logs.summary import (
    STATUS,
    Summary,
    Times,
    clock_lines,
    covered,
    lasted,
    missing,
    numbered,
    read,
    selected,
)
from meshlab.views.terminal import format_for_terminal, get_terminal_width

MAX_ENTRIES_PER_LABEL = 12
LABEL_WIDTH = 12


def print_triage(
    summary: Summary, as_json: bool, verbose: bool = False, *, reserved_lines: int = 0, **extra_keys: Any
) -> None:
    """Print the overview, the whole diagnosis, or the JSON document extended with `extra_keys`."""
    if as_json:
        print_result(build_document(summary) | extra_keys, as_json, "")
    elif verbose:
        print(render_screen(summary))
    else:
        print(render_overview(summary, reserved_lines))


def build_document(summary: Summary) -> dict[str, Any]:
    """Return the summary with the selected episode's ranking at its top level."""
    parts = {name: part for name, part in summary.items() if name != "ranking"}
    return {**parts, **summary["ranking"], "chain_services": summarize_services(summary)}


def render_screen(summary: Summary) -> str:
    """Return the screen, ready to print: wrapped, and without control characters."""
    causes = limited(content.causes(summary), 3)
    unusual_messages = limited(content.messages(summary, shown=causes), 4)
    recent_messages = limited(content.recent(summary, [*causes, *unusual_messages]), 3)
    background_messages = content.messages(summary, background=True, shown=[*causes, *recent_messages])
    clock_notes = [
        *summary.get("clock_warnings", ()),
        *clock_lines(summary["clocks"]),
        *summary.get("contradictions", ()),
    ]
    paragraphs = [
        {
            "state": limited(content.state(summary), 3),
            "coverage": limited(content.coverage(summary), 3),
            "replicas": describe_replicas(summary),
            "impact": list(describe_services(summary)),
            "episode": [*content.current_episode(summary), *_describe_other_episodes(summary)],
        },
        {"causes": causes, "trigger": describe_trigger(summary)},
        {"logs": [entry for digest in summary.get("failing_logs", ()) for entry in describe_log(digest)]},
        {
            "failing": limited(list(_describe_failing(summary)), MAX_ENTRIES_PER_LABEL),
            "unused": limited(list(_describe_broken_references(summary)), 4),
        },
        {
            "unusual": unusual_messages,
            "changed": [
                *limited(describe_changes(summary), 8),
                *map(Entry, summary.get("history_notes", ())),
            ],
            "recent": recent_messages,
        },
        {"next steps": content.actions(summary)},
        {"episodes": limited(content.other_episodes(summary), 4)},
        {
            "findings": limited(list(_describe_findings(summary)), 8),
            "refuted": limited(list(_describe_refuted(summary)), 4),
            "background": limited(background_messages, 3 if causes else 6),
        },
        {
            "members": limited(content.members(summary), MAX_ENTRIES_PER_LABEL),
            "read": [Entry(read(summary)), Entry(covered(summary))],
            "clocks": limited([Entry(text) for text in clock_notes], 4),
            "no logs for": [Entry(", ".join(summary["silent"]))] if summary["silent"] else [],
            "missing": limited([Entry(text) for text in missing(summary)], 4),
        },
    ]
    blocks = []
    for paragraph in paragraphs:
        lines = []
        for label, entries in paragraph.items():
            lines += _render_entries(label, entries)
        blocks.append("\n".join(lines))
    return "\n\n".join(filter(None, [format_for_terminal(summary["headline"]), *blocks]))


def render_labelled(label: str, texts: Iterable[str]) -> list[str]:
    """Wrap texts into lines, with a label in the left margin."""
    return _render_entries(label, limited([Entry(text) for text in texts], MAX_ENTRIES_PER_LABEL))


def _render_entries(label: str, entries: Sequence[Entry]) -> list[str]:
    """Only prose is wrapped, so that quotes can be searched for and commands pasted."""
    text_width = max(get_terminal_width() - LABEL_WIDTH, LABEL_WIDTH)
    lines = []
    for entry in entries:
        text = sanitize_text(entry.text + "".join(f" [{location}]" for location in entry.evidence[:1]))
        lines += wrap(
            text, text_width, subsequent_indent="  ", break_on_hyphens=False, break_long_words=False
        )
        lines += [f"  | {quote.text}  [{quote.place}]" for quote in entry.quotes]
        lines += [f"    {command}" for command in entry.commands]
    return [
        f"{'' if number else label:{LABEL_WIDTH}}{sanitize_text(line, single_line=True)}"
        for number, line in enumerate(lines)
    ]


def _describe_failing(summary: Summary) -> Iterator[Entry]:
    """Yield each failing object, the lowest layer first, with its own explanation or its cause."""
    for failure in summary.get("failing", ()):
        reason = f"follows from: {failure['caused_by']}" if failure["caused_by"] else failure["explanation"]
        yield Entry(f"{failure['object']}: {excerpt(reason, 200)}", tuple(failure["proof"]))


def _describe_refuted(summary: Summary) -> Iterator[Entry]:
    """Yield the findings that a replica's progress has set aside."""
    for item in summary.get("background", ()):
        if item["reason"] == "following":
            finding = summary["findings"][item["finding"]]
            yield Entry(excerpt(finding["text"], 200), tuple(finding["proof"]))


def _describe_broken_references(summary: Summary) -> Iterator[Entry]:
    for reference in summary.get("broken_references", ()):
        yield Entry(
            f"{reference['title']}: {excerpt(reference['explanation'], 200)}", tuple(reference["proof"])
        )


def _describe_other_episodes(summary: Summary) -> Iterator[Entry]:
    resolution_states = [
        episode["resolved"]
        for index, episode in enumerate(summary["episodes"])
        if index != summary["episode"]
    ]
    if resolution_states:
        counts = ", ".join(
            f"{resolution_states.count(key)} {label}"
            for key, label in STATUS.items()
            if key in resolution_states
        )
        yield Entry(f"other episodes: {counts}; select one with --episode N or --at TIME")


def _describe_findings(summary: Summary) -> Iterator[Entry]:
    """Yield the selected episode's findings that are not already listed as changes."""
    times = Times(summary)
    change_locations = {tuple(change["proof"][:1]) for change in selected(summary).get("changes", ())}
    quoted_locations = {(quote.place,) for cause in content.causes(summary) for quote in cause.quotes}
    for finding in numbered(summary).values():
        if (location := tuple(finding["proof"][:1])) not in change_locations:
            time_text = ", ".join(filter(None, (times.since(finding) or "time unknown", lasted(finding))))
            yield Entry(
                f"{time_text}: {excerpt(finding['text'], 160 if location in quoted_locations else 400)}",
                location,
            )
