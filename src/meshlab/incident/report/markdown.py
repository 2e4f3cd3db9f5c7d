"""A post-mortem as Markdown."""

from __future__ import annotations

from collections.abc import Mapping
from os.path import relpath
from pathlib import Path
from urllib.parse import quote

from meshlab.incident.report.blocks import SIMULATIONS, Page
from meshlab.model.messages.sanitize import sanitize_text
from meshlab.reporting.blocks import Document, Heading, Link, Section, Sentence
from meshlab.reporting.markdown import markdown_report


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
        False cites ``file:line`` as plain text, for evidence in a temporary folder.
    """
    folder = Path(relpath(report.evidence, at)).as_posix() if report.evidence and at else "."

    def cite(location: str) -> Link:
        name, _, line = location.rpartition(":")
        if links and line.isdigit():
            # Percent-encoding keeps a file name from adding a URL scheme or closing the link.
            path = name if folder == "." else f"{folder}/{name}"
            return Link(location, f"{quote(sanitize_text(path, single_line=True), safe='/._-')}#L{line}")
        return Link(location, f"#{location}" if location in SIMULATIONS else "")

    sections = report.sections
    quotes = report.quotes
    cited: list[Heading | Sentence] = []
    for name in filter(quotes.get, SIMULATIONS):
        cited += [Heading(name), Sentence(quotes[name])]
    if cited:
        sections += (Section("Cited simulations", tuple(cited)),)
    document = Document(report.title, (report.subtitle,), sections, cite, quotes=quotes)
    return markdown_report(document, figures or {})
