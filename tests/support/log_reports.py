"""Build the report of imported logs, as the API and the command line do."""

from __future__ import annotations

from pathlib import Path

from meshlab.base.reporting.blocks import Block
from meshlab.incident.record import Incident
from meshlab.incident.report.blocks import Page
from meshlab.incident.report.document import Report, build_report
from meshlab.incident.report.episode.facts import collect_facts
from meshlab.incident.report.markdown import markdown
from meshlab.incident.summary.records import Summary


def build_log_report(incident: Incident, summary: Summary) -> Report:
    return build_report(collect_facts(incident, summary))


def render_markdown(report: Page, folder: Path = Path()) -> str:
    """Return the two pages and their appendix, as they are written to a folder."""
    return "".join(markdown(report, {}, folder / "report.md", "report-appendix.md"))


def get_blocks(report: Report, anchor: str) -> tuple[Block, ...]:
    (section,) = (section for section in report.sections if section.anchor == anchor)
    return section.blocks
