"""The pictures of a report, and the report written with them to a folder."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from io import BytesIO
from pathlib import Path

from meshlab.incident.report.document import Report
from meshlab.incident.report.formatting import through_the_cluster
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import lines
from meshlab.incident.report.markdown import markdown
from meshlab.incident.report.sections import AUTOMATIC
from meshlab.incident.store.store import FILE
from meshlab.model import State, Timeline
from meshlab.views.log_viewer.closer import closer, script
from meshlab.views.plots.outages import plot_comparison
from meshlab.views.plots.timeline import default_lanes, plot_timeline

ON_PAPER = 8.5
"""Inches: a wider picture has letters that nobody reads when it is printed."""


@dataclass(frozen=True)
class Written:
    """The files of a written report."""

    html: Path
    markdown: Path
    timeline: Path
    outages: Path


def report_figures(report: Report, dpi: int = 140) -> dict[str, bytes]:
    """Gives the report's pictures as PNG, by the names that the report calls them by."""
    end = report.observed.horizon
    predicted = report.predicted.clipped(end)
    indirect = through_the_cluster(report.observed, report.topology)
    timeline = plot_timeline(
        predicted,
        # Each warning in a log is an event too, and would get the mark of an election.
        replace(
            report.observed, events=tuple(one for one in report.observed.events if one.kind in AUTOMATIC)
        ),
        components=_lanes(report, predicted),
        title="Predicted and observed component states",
        zoom=True,
        remarks=dict.fromkeys(indirect, "unreachable only\nvia the cluster"),
        inches=ON_PAPER,
    )
    outages = plot_comparison(report.outages)
    pictures = {}
    for name, figure in (("timeline", timeline), ("outages", outages)):
        out = BytesIO()
        figure.savefig(out, format="png", dpi=dpi, metadata={"Software": None})
        pictures[name] = out.getvalue()
    return pictures


def _lanes(report: Report, predicted: Timeline) -> list[str]:
    """Gives the services, and of all that was watched what either history has in trouble: they fit one page."""
    both = (predicted, report.observed)
    troubled = {one.component for history in both for one in history.intervals if one.state is not State.UP}
    return [
        name
        for name in default_lanes(both, report.topology)
        if name in report.topology.service_names or (name in troubled and report.observed.of(name))
    ]


def report_page(report: Report, pictures: Mapping[str, bytes]) -> str:
    """Gives the report as one HTML page, with every line of its evidence to zoom into where that is kept."""
    folder = report.evidence.parent if report.evidence else None
    said = lines(folder) if folder and (folder / FILE).exists() else {}
    return html(report, {**pictures, "lines": closer(said) if said else ""}, script() if said else "")


def write_report(report: Report, folder: Path) -> Written:
    """Writes report.html (self-contained), report.md and its two pictures to a folder."""
    folder.mkdir(parents=True, exist_ok=True)
    pictures = report_figures(report)
    written = Written(
        folder / "report.html", folder / "report.md", folder / "timeline.png", folder / "outages.png"
    )
    written.timeline.write_bytes(pictures["timeline"])
    written.outages.write_bytes(pictures["outages"])
    written.html.write_text(report_page(report, pictures), encoding="utf-8")
    names = {"timeline": written.timeline.name, "outages": written.outages.name}
    written.markdown.write_text(markdown(report, names, folder), encoding="utf-8")
    return written
