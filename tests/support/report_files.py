"""Write the report of a post-mortem to a folder."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from meshlab.base.folders import write_document
from meshlab.incident.report.document import Report
from meshlab.views.plots.report_figures import render_report_files


class ReportFiles(NamedTuple):
    html: Path
    markdown: Path


def write_report(report: Report, folder: Path) -> ReportFiles:
    """Write report.html and report.md, with their appendices and figures."""
    files = ReportFiles(folder / "report.html", folder / "report.md")
    write_document(render_report_files(report, files.html))
    return files
