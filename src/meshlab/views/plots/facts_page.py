"""The page of an incident that was read from files: its facts, its lanes, and all its lines to look at closely."""

from __future__ import annotations

from pathlib import Path

from meshlab.incident.record import Incident
from meshlab.incident.report.files.facts import facts_page
from meshlab.incident.report.files.known import Known
from meshlab.incident.report.files.simulated import NotSimulated, Simulated
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import lines
from meshlab.incident.report.markdown import markdown
from meshlab.views.lines.closer import closer, script
from meshlab.views.plots.lanes import lanes_drawn


def facts_written(
    folder: Path, known: Known, at: Path, played: Simulated | NotSimulated | None = None
) -> tuple[str, str]:
    """Gives it as HTML that needs nothing else, and as Markdown whose links lead on from the folder `at`."""
    page, said = facts_page(Incident.load(folder), known, played), lines(folder)
    figures = {"lanes": lanes_drawn(page.lanes), "lines": closer(said) if said else ""}
    return html(page, figures, script() if said else ""), markdown(page, at=at)
