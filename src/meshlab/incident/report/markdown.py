"""A post-mortem as Markdown."""

from __future__ import annotations

from collections.abc import Mapping
from os.path import relpath
from pathlib import Path
from urllib.parse import quote

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.reporting.blocks import Document, Link
from meshlab.base.reporting.markdown import markdown_report
from meshlab.incident.report.blocks import SIMULATION_LABELS, SIMULATIONS, Page, define_quotes, make_anchor


def markdown(
    report: Page, figures: Mapping[str, str] | None = None, at: Path | None = None, *, links: bool = True
) -> str:
    """Return the report as Markdown, with all text escaped and each citation linked to its line.

    Parameters
    ----------
    figures
        The image files, by figure name.
    at
        The folder of the Markdown file, to which links are relative. By default, that of the evidence.
    links
        False quotes the cited lines and links to those quotes, for evidence in a temporary folder.
    """
    folder = Path(relpath(report.evidence, at)).as_posix() if report.evidence and at else "."
    quotes = {place: text for place, text in report.quotes.items() if place in SIMULATIONS or not links}

    def cite(location: str) -> Link:
        name, _, line = location.rpartition(":")
        if links and line.isdigit():
            # Percent-encoding keeps a file name from adding a URL scheme or closing the link.
            path = name if folder == "." else f"{folder}/{name}"
            return Link(location, f"{quote(sanitize_text(path, single_line=True), safe='/._-')}#L{line}")
        url = f"{report.quotes_url}#{make_anchor(location)}" if location in quotes else ""
        return Link(SIMULATION_LABELS.get(location, location), url)

    sections = report.sections
    if quotes and not report.quotes_url:
        sections += (define_quotes(quotes),)
    document = Document(report.title, report.list_subtitles(), sections, cite, quotes=report.quotes)
    return markdown_report(document, figures or {})
