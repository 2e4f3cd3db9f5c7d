"""A post-mortem as HTML: citations link to an appendix that quotes the log lines."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.incident.report.blocks import Page
from meshlab.reporting.blocks import Definitions, Document, Link, Section
from meshlab.reporting.html import html_report


def html(report: Page, figures: Mapping[str, bytes | str], script: str = "") -> str:
    """Return the report as a self-contained page. See `html_report` for `figures` and `script`."""
    # Folded sections go last: they print expanded and can fill many pages.
    sections = sorted(report.sections, key=lambda section: section.folded)
    quotes = report.quotes
    if quotes:
        entries = tuple(
            (_anchor(location), location, quotes[location]) for location in sorted(quotes, key=_order)
        )
        sections.append(Section("Cited evidence", (Definitions(entries),), anchor="evidence"))

    def cite(location: str) -> Link:
        return Link(location, f"#{_anchor(location)}" if location in quotes else "")

    document = Document(report.title, (report.subtitle,), tuple(sections), cite, quotes=quotes)
    return html_report(document, figures, "post-mortem", script)


def _order(location: str) -> tuple[str, int]:
    name, _, line = location.rpartition(":")
    return name, int(line) if line.isdigit() else 0


def _anchor(location: str) -> str:
    return "e-" + "".join(c if c.isascii() and c.isalnum() else f"-{ord(c):x}-" for c in location)
