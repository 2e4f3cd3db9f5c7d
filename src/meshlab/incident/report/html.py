"""A post-mortem as HTML: one file, whose citations link to the quoted log lines in its appendix."""

from collections.abc import Mapping

from meshlab.base.reporting.blocks import Document, Link
from meshlab.base.reporting.html import html_report
from meshlab.incident.report.blocks import SIMULATION_LABELS, Page, define_quotes, make_anchor


def html(report: Page, figures: Mapping[str, bytes | str], script: str = "") -> str:
    """Return the report as a self-contained page. See `html_report` for `figures` and `script`."""
    # Folded sections go last: they print expanded and can fill many pages.
    sections = sorted(report.sections, key=lambda section: section.folded)
    quotes = report.quotes
    if quotes:
        sections.append(define_quotes(quotes))

    def cite(location: str) -> Link:
        url = f"#{make_anchor(location)}" if location in quotes else ""
        return Link(SIMULATION_LABELS.get(location, location), url)

    document = Document(
        report.title, (report.subtitle,), tuple(sections), cite, quotes=quotes, main_count=report.main_count
    )
    return html_report(document, figures, "post-mortem", script)
