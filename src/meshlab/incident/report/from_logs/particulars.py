"""What a diagnosis has besides its overview. A command prints it with ``--verbose``, and a notebook folds it."""

from collections.abc import Iterator

from meshlab.incident.report.from_logs import content
from meshlab.incident.report.from_logs.changes import describe_changes
from meshlab.incident.report.from_logs.content import Entry, excerpt, limited
from meshlab.incident.report.from_logs.overview import Sections
from meshlab.incident.report.from_logs.summary import (
    Times,
    clock_lines,
    covered,
    lasted,
    missing,
    numbered,
    read,
)
from meshlab.incident.summary.records import Summary

MAX_ENTRIES = 12


def list_particulars(summary: Summary) -> Sections:
    """Return the reasons for each cause, every failing object, the other episodes, the clocks and the files."""
    causes = content.causes(summary)
    clocks = (*clock_lines(summary.clocks), *summary.contradictions)
    silent = [f"no logs for {', '.join(summary.silent)}"] if summary.silent else []
    sections = {
        "episode": [*content.current_episode(summary), *content.other_episodes(summary)],
        "causes": causes,
        "rejected": [Entry(cause.name) for cause in summary.selected.rejected],
        "reasons": content.actions(summary),
        "checks": [*content.coverage(summary), *content.state(summary)[1:]],
        "failing": [*_describe_failing(summary), *_describe_broken_references(summary)],
        "changes": [*describe_changes(summary), *map(Entry, summary.history_notes)],
        "findings": list(_describe_findings(summary)),
        "refuted": list(_describe_refuted(summary)),
        "unusual": [*content.messages(summary, shown=causes), *content.recent(summary, causes)],
        "routine": content.messages(summary, background=True, shown=causes),
        "members": content.members(summary),
        "clocks": list(map(Entry, clocks)),
        "read": list(map(Entry, (read(summary), covered(summary), *silent, *missing(summary)))),
    }
    return {label: limited(entries, MAX_ENTRIES) for label, entries in sections.items() if entries}


def _describe_failing(summary: Summary) -> Iterator[Entry]:
    """Yield each failing object, the lowest layer first, with its own explanation or its cause."""
    for failure in summary.failing:
        reason = f"follows from: {failure.caused_by}" if failure.caused_by else failure.explanation
        yield Entry(f"{failure.object}: {excerpt(reason, 200)}", tuple(failure.proof))


def _describe_refuted(summary: Summary) -> Iterator[Entry]:
    """Yield the findings that a replica's progress has set aside."""
    for item in summary.background:
        if item.reason == "following":
            finding = summary.findings[item.finding]
            yield Entry(excerpt(finding.text, 200), tuple(finding.proof))


def _describe_broken_references(summary: Summary) -> Iterator[Entry]:
    for reference in summary.broken_references:
        yield Entry(f"{reference.title}: {excerpt(reference.explanation, 200)}", tuple(reference.proof))


def _describe_findings(summary: Summary) -> Iterator[Entry]:
    """Yield the selected episode's findings that are not already listed as changes."""
    times = Times(summary)
    change_locations = {tuple(change.proof[:1]) for change in summary.selected.changes}
    quoted_locations = {(quote.place,) for cause in content.causes(summary) for quote in cause.quotes}
    for finding in numbered(summary).values():
        if (location := tuple(finding.proof[:1])) not in change_locations:
            time_text = ", ".join(filter(None, (times.since(finding) or "time unknown", lasted(finding))))
            length = 160 if location in quoted_locations else 400
            yield Entry(f"{time_text}: {excerpt(finding.text, length)}", location)
