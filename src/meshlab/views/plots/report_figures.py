"""Rendering and export of a post-mortem report with its figures."""

from collections.abc import Mapping
from pathlib import Path

from meshlab.incident.rank.scenario import has_topology
from meshlab.incident.report.blocks import Page
from meshlab.incident.report.document import Report
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import lines
from meshlab.incident.report.main_pages import OVERVIEW
from meshlab.incident.report.markdown import markdown
from meshlab.incident.store.store import ENTRIES_FILE
from meshlab.views.images import render_png
from meshlab.views.log_viewer.viewer import load_viewer_script, render_log_viewer
from meshlab.views.plots.failed_requests import has_failed_requests, plot_failed_requests
from meshlab.views.plots.incident_overview import plot_overview
from meshlab.views.plots.lag import plot_lags
from meshlab.views.plots.replay import plot_replay_diagrams, plot_replay_states
from meshlab.views.plots.shifts import plot_shifts
from meshlab.views.plots.timeline_rows import render_timeline_rows
from meshlab.views.topology.plot import plot_topology

PRINT_WIDTH_INCHES = 8.5
"""Text in wider figures is too small to read in print."""
_PREVIEW_STYLE = (
    "<style>.meshlab-post-mortem { max-width: 56rem; }"
    " .meshlab-post-mortem table { margin-left: 0; table-layout: auto; }"
    " .meshlab-post-mortem :is(th, td) { text-align: left; max-width: none; }"
    " .meshlab-post-mortem figure { margin: 0; } .meshlab-post-mortem .ev { font-size: .8em; }</style>"
)


def render_report_figures(report: Report) -> dict[str, bytes]:
    """Return the report's figures as PNGs, by name."""
    images = render_overview(report) | _render_cluster(report)
    if report.facts.shifts:
        images["series"] = render_png(plot_shifts(report.facts.shifts), dpi=110)
    if report.facts.replicas:
        images["lag"] = render_png(plot_lags(report.facts.replicas), dpi=110)
    return images


def render_overview(report: Report) -> dict[str, bytes]:
    """Return the one figure of the two pages; nothing if the incident has no dated event."""
    figure = plot_overview(report.facts, report.timeline.response)
    return {OVERVIEW: render_png(figure, dpi=150)} if figure else {}


def _render_cluster(report: Report) -> dict[str, bytes]:
    """Return the figures of the replay, or else the diagram if the topology was given or could be derived."""
    if comparison := report.facts.comparison:
        states = comparison.observed, comparison.predicted
        figures = {
            "replay": plot_replay_states(report.topology, *states, inches=PRINT_WIDTH_INCHES),
            "diagrams": plot_replay_diagrams(report.topology, comparison),
        }
        if has_failed_requests(comparison.impact, comparison):
            figures["requests"] = plot_failed_requests(comparison.impact, comparison)
        return {name: render_png(figure) for name, figure in figures.items()}
    if not has_topology(report.facts.incident):
        return {}
    return {"topology": render_png(plot_topology(report.topology, timeline_state=report.facts.worst_states))}


def render_report_page(report: Page, images: Mapping[str, bytes]) -> str:
    """Return the report as HTML, including the log viewer if the log store exists."""
    folder = report.evidence.parent if report.evidence else None
    log_data = lines(folder) if folder and (folder / ENTRIES_FILE).exists() else {}
    figures: dict[str, bytes | str] = {**images, "lines": render_log_viewer(log_data) if log_data else ""}
    if isinstance(report, Report) and report.facts.timeline_rows:
        figures["findings"] = render_timeline_rows(report.facts.timeline_rows)
    return html(report, figures, load_viewer_script() if log_data else "")


def render_markdown_files(
    report: Report, file: Path, images: Mapping[str, bytes], *, links: bool = True
) -> dict[Path, str | bytes]:
    """Return the two pages for a Markdown `file`, and their figure and appendix for files beside it."""
    appendix_file, figure_file = _name_companion(file, "appendix.md"), _name_companion(file, "figure.png")
    image = images.get(OVERVIEW)
    figures = {OVERVIEW: f"./{figure_file.name}"} if image else {}
    pages, appendix = markdown(report, figures, file, appendix_file.name, links=links)
    return {file: pages, appendix_file: appendix, **({figure_file: image} if image else {})}


def render_report_files(report: Report, file: Path, *, links: bool = True) -> dict[Path, str | bytes]:
    """Return the files of a report in HTML, and of a copy in Markdown."""
    images = render_report_figures(report)
    return {
        file: render_report_page(report, images),
        **render_markdown_files(report, file.with_suffix(".md"), images, links=links),
    }


def render_preview(report: Report, images: Mapping[str, bytes]) -> str:
    """Return the two pages as an HTML fragment for a notebook, which styles it."""
    page = Page(
        report.title, report.subtitle, report.sections[: report.main_count], main_count=report.main_count
    )
    text = html(page, images)
    content = text[text.index("<h1>") : text.rindex("</main>")]
    return f'<div class="meshlab-post-mortem tex2jax_ignore mathjax_ignore">{_PREVIEW_STYLE}{content}</div>'


def _name_companion(file: Path, ending: str) -> Path:
    return file.with_name(f"{file.stem}-{ending}")
