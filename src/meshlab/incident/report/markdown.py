"""A post-mortem as Markdown."""

from collections.abc import Mapping
from functools import partial
from os.path import relpath
from pathlib import Path
from urllib.parse import quote

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.reporting.blocks import Document, Link
from meshlab.base.reporting.markdown import markdown_report
from meshlab.incident.report.blocks import SIMULATION_LABELS, SIMULATIONS, Page, define_quotes, make_anchor


def markdown(
    report: Page, figures: Mapping[str, str], file: Path, appendix_name: str, *, links: bool = True
) -> tuple[str, str]:
    """Return the two pages and their appendix as Markdown, with all text escaped and each citation linked.

    Parameters
    ----------
    figures
        The image files, by figure name.
    file, appendix_name
        Where the two pages will be, and the name of the appendix in the same folder.
    links
        False quotes the cited lines and links to those quotes, for evidence in a temporary folder.
    """
    folder = Path(relpath(report.evidence, file.parent)).as_posix() if report.evidence else "."
    quotes = {place: text for place, text in report.quotes.items() if place in SIMULATIONS or not links}
    appendix_url = quote(appendix_name)

    def cite(quotes_url: str, location: str) -> Link:
        name, _, line = location.rpartition(":")
        if links and line.isdigit():
            # Percent-encoding keeps a file name from adding a URL scheme or closing the link.
            path = name if folder == "." else f"{folder}/{name}"
            return Link(location, f"{quote(sanitize_text(path, single_line=True), safe='/._-')}#L{line}")
        url = f"{quotes_url}#{make_anchor(location)}" if location in quotes else ""
        return Link(SIMULATION_LABELS.get(location, location), url)

    subtitle = f"{report.subtitle} · ", Link("Appendix", appendix_url)
    main, rest = report.sections[: report.main_count], report.sections[report.main_count :]
    if quotes:
        rest += (define_quotes(quotes),)
    pages = Document(report.title, (subtitle,), main, partial(cite, appendix_url), quotes=report.quotes)
    back = (Link("Back to the post-mortem", quote(file.name)),)
    appendix = Document(f"Appendix: {report.title}", (back,), rest, partial(cite, ""), quotes=report.quotes)
    return markdown_report(pages, figures), markdown_report(appendix, {})
