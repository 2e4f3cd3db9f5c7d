"""Build the post-mortem report of any incident: two pages, an appendix, and the text of every citation."""

from dataclasses import dataclass, replace

from meshlab.base.reporting.blocks import Section, Sentence
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.report.actions import Action
from meshlab.incident.report.blocks import Page, anonymize_accounts
from meshlab.incident.report.facts import WRITTEN, ReportFacts
from meshlab.incident.report.main_pages import build_main_pages
from meshlab.incident.report.page_limit import LINE_WIDTH, estimate_lines
from meshlab.incident.report.quotes import read_quotes
from meshlab.incident.report.timeline import IncidentTimeline, build_timeline
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import Topology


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
    appendix = (Section("About the evidence", (about,), anchor="about"), *pages.continuations, *facts.details)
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
