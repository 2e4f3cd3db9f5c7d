"""The `incident explain` command: rank the causes of a recording or of imported logs, and write the report."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.incidents.evidence import At, Episode, episode_at, selection_time, temporary_folder
from meshlab.commands.incidents.recording import Counting, found
from meshlab.commands.output import Json, Seed, answer, ready, say, topology_of, working, write
from meshlab.model import InputError

if TYPE_CHECKING:
    from meshlab.incident.record import Incident
    from meshlab.incident.report.from_logs.summary import Summary


def explain(
    folder: Annotated[
        Path,
        typer.Argument(
            metavar="FOLDER", help="incident directory from `observe` or `ingest`, or a saved snapshot"
        ),
    ],
    report: Annotated[
        Path | None, typer.Option("--report", help="write an HTML report and a Markdown copy")
    ] = None,
    seed: Seed = 0,
    every: Annotated[bool, typer.Option("--all", help="list all candidate causes")] = False,
    spec: Annotated[
        Path | None, typer.Option("--spec", help="cluster spec, if the directory contains only probe samples")
    ] = None,
    at: At = "",
    episode: Episode = None,
    as_json: Json = False,
) -> None:
    """Rank the likely causes of an incident. Example: `meshlab incident incident --report report.html`

    Recordings are compared with simulations. Imported logs are ranked by their messages, and the report simulates the
    top cause.
    """
    from zipfile import is_zipfile

    from meshlab.incident.pipeline import gather, gathered_in, read_incident
    from meshlab.incident.post_mortem import post_mortem
    from meshlab.incident.record import ABOUT, SAMPLES, begin

    ready(report)
    if folder.is_file() and (folder.suffix == ".zip" or is_zipfile(folder)):
        time = selection_time(at, episode)
        with temporary_folder() as store:
            gathered = gather([folder], store, topology=topology_of(spec) if spec else None, name=folder.name)
            summary = episode_at(gathered.known, time, episode)
            _explain_logs(gathered.incident, summary, report, seed, as_json, links=False)
        return
    if spec and not (folder / ABOUT).exists() and (folder / SAMPLES).exists():
        begin(folder, topology_of(spec), folder.name, {})
    incident = read_incident(folder)
    if not incident.samples:
        if spec:
            say("--spec is ignored here; pass it when importing: meshlab incident ingest PATH… --spec SPEC")
        log_summary = gathered_in(folder)
        assert log_summary is not None
        summary = episode_at(log_summary, selection_time(at, episode), episode)
        _explain_logs(incident, summary, report, seed, as_json)
        return
    if at or episode:
        raise InputError.single(
            "--at, --episode", "a recording is analysed as a whole", "use `meshlab triage FOLDER --at TIME`"
        )
    with Counting("candidates") as progress:
        result = post_mortem(incident, seed=seed, progress=progress)
    if report:
        from meshlab.incident.report.markdown import markdown
        from meshlab.views.plots.report_figures import report_figures, report_page

        with working("writing the report"):
            page = report_page(result.report, report_figures(result.report))
        _write(report, page, markdown(result.report, at=report.parent))
    answer(result.to_dict(), as_json, "" if as_json else found(result, every))


def _explain_logs(
    incident: Incident, known: Summary, report: Path | None, seed: int, as_json: bool, *, links: bool = True
) -> None:
    """Print the diagnosis of imported logs, and write their report. `links` needs evidence that stays on disk."""
    from meshlab.commands.incidents.screen import show
    from meshlab.incident.report.from_logs.impact import impacts
    from meshlab.incident.report.from_logs.simulated import episode_of, simulated

    extra_keys = {}
    if report or as_json:
        with working("simulating the most likely cause"):
            simulation = simulated(incident, known, seed)
        extra_keys = {
            "impact": {impact.service: impact.to_dict() for impact in impacts(episode_of(incident, known))},
            "simulation": simulation.to_dict(),
        }
    if report:
        from meshlab.views.plots.log_report import render_log_report

        assert incident.folder is not None
        _write(report, *render_log_report(incident.folder, known, report.parent, simulation, links=links))
    show(known, as_json, **extra_keys)


def _write(file: Path, html: str, markdown: str) -> None:
    """Write the HTML report, and a Markdown copy next to it."""
    write(file, html)
    write(file.with_suffix(".md"), markdown)
    say(f"wrote {file} and {file.with_suffix('.md')}")
