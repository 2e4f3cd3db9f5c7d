"""Build the post-mortem report of any incident: two pages, an appendix, and the text of every citation."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from meshlab.base.reporting.blocks import Section, Sentence
from meshlab.incident.collect.files.store import INDEX_FILE, SOURCES, find_changed_copies
from meshlab.incident.parse.blocks import read_blocks
from meshlab.incident.report.actions import Action
from meshlab.incident.report.blocks import Page, anonymize_accounts
from meshlab.incident.report.facts import WRITTEN, ReportFacts
from meshlab.incident.report.log_lines import remove_colours
from meshlab.incident.report.main_pages import build_main_pages
from meshlab.incident.report.page_limit import LINE_WIDTH, estimate_lines
from meshlab.incident.report.timeline import IncidentTimeline, build_timeline
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import ENTRIES_FILE
from meshlab.model import Topology

CHANGED = "(this file was deleted or changed after it was imported)"
MAX_QUOTE_LENGTH = 1_200
"""The characters quoted of each record."""


@dataclass(frozen=True)
class Report(Page):
    """A report as data, with the facts that it was built from."""

    facts: ReportFacts
    timeline: IncidentTimeline

    @property
    def topology(self) -> Topology:
        return self.facts.incident.topology

    @property
    def actions(self) -> tuple[Action, ...]:
        return self.facts.actions


def build_report(facts: ReportFacts) -> Report:
    """Return the two pages followed by the appendix, whose sections without content are left out."""
    incident = facts.incident
    timeline = build_timeline(facts)
    title = facts.written.title or facts.headline
    owner = f"Owner: {facts.written.owner}" if facts.written.owner else ""
    subtitle = " · ".join(filter(None, (f"Post-mortem of {facts.name}", _describe_period(facts), owner)))
    heading_lines = 1.5 * estimate_lines(title, width=LINE_WIDTH / 1.8) + estimate_lines(subtitle)
    pages = build_main_pages(facts, timeline, heading_lines)
    about = Sentence(f"{facts.subtitle}. Times are in UTC, unless a table names another zone.")
    appendix = (
        Section("About the evidence", (about,), anchor="about"),
        *pages.continuations,
        *facts.details,
    )
    all_sections = (*pages.sections, *(section for section in appendix if section.blocks))
    report = Report(title, subtitle, all_sections, facts, timeline, main_count=len(pages.sections))
    report = replace(anonymize_accounts(report, incident.rows), title=title)
    # The timeline has the words of a note, without the markup of its source.
    notes = {place for entry in timeline.entries if entry.label == WRITTEN for place in entry.evidence}
    cited = set(report.list_citations()) - notes
    quotes = {name: text for name, text in facts.simulations.items() if name in cited}
    # One line holds every series of a Prometheus response, so quote what was found in it.
    for place in cited & {row.evidence for row in incident.rows if _is_in_response(row)}:
        if texts := [finding.text for finding in incident.findings if place in finding.proof]:
            quotes[place] = "\n".join(texts)
    if incident.folder is None:
        return replace(report, quotes=quotes)
    sources = incident.folder / SOURCES
    return replace(report, quotes=read_quotes(incident.folder, sources, cited) | quotes, evidence=sources)


def _is_in_response(row: EvidenceRow) -> bool:
    return "series" in row.keys and "sample_lines" not in row.keys


def _describe_period(facts: ReportFacts) -> str:
    clock = facts.clock
    if not clock.start:  # The evidence has no dates.
        return ""
    times = " to ".join(dict.fromkeys(map(clock.format_time, (clock.start, clock.end))))
    return f"{clock.format_date(clock.start)}, {times} {clock.zone_name}"


def read_quotes(folder: Path, sources: Path, locations: Iterable[str]) -> dict[str, str]:
    """Return the text at each ``file:line``: the whole record that starts there, or else the line.

    Parameters
    ----------
    folder, sources
        The incident folder, and its folder of copies. A copy that was modified is not quoted.
    """
    numbers_by_file: dict[str, set[int]] = defaultdict(set)
    for location in locations:
        name, _, line = location.rpartition(":")
        if line.isdecimal():
            numbers_by_file[name].add(int(line))
    records = _locate_records(folder / ENTRIES_FILE, numbers_by_file)
    quotes: dict[str, str] = {}
    changed_files = find_changed_copies(folder) if (folder / INDEX_FILE).exists() else []
    for name, numbers in sorted(numbers_by_file.items()):
        path = sources / name
        if name in changed_files:
            quotes |= {f"{name}:{number}": CHANGED for number in numbers}
            continue
        if not _is_inside(path, sources):
            continue
        with path.open("rb") as file:
            spans = {number: records[name, number] for number in numbers if (name, number) in records}
            wanted = sorted(numbers - spans.keys())
            for block in read_blocks(file) if wanted else ():
                for row in (number - block.number for number in wanted):
                    if 0 <= row < block.count:
                        spans[block.number + row] = block.decode_line(row)[2:]
                if block.number + block.count > wanted[-1]:
                    break
            for number, (offset, length) in spans.items():
                file.seek(offset)
                text = file.read(min(length, 4 * MAX_QUOTE_LENGTH)).decode("utf-8", "replace")
                quotes[f"{name}:{number}"] = _truncate(text)
    return quotes


def _locate_records(
    path: Path, numbers_by_file: Mapping[str, Collection[int]]
) -> dict[tuple[str, int], tuple[int, int]]:
    """Return the offset and length of the records that start at some lines, preferring a classified record."""
    import pyarrow as pa
    import pyarrow.parquet as parquet

    columns = ["file", "line", "offset", "length", "kind"]
    wanted = [
        ("file", "in", set(numbers_by_file)),
        ("line", "in", {number for numbers in numbers_by_file.values() for number in numbers}),
    ]
    try:
        rows = (
            parquet.read_table(path, columns=columns, filters=wanted).to_pylist() if numbers_by_file else []
        )
    except OSError, pa.ArrowException:  # Without the index, single lines are quoted.
        return {}
    rows.sort(key=lambda row: (not row["kind"], row["offset"]), reverse=True)
    return {(row["file"], row["line"]): (row["offset"], row["length"]) for row in rows}


def _truncate(text: str) -> str:
    text = remove_colours(text).strip()
    return text if len(text) <= MAX_QUOTE_LENGTH else f"{text[:MAX_QUOTE_LENGTH]} …"


def _is_inside(path: Path, folder: Path) -> bool:
    """Return whether a path is a file in the folder. A damaged incident can name any path."""
    try:
        return path.is_file() and path.resolve().is_relative_to(folder.resolve())
    except OSError, ValueError:
        return False
