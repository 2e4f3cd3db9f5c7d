"""The `incident explain` command: rank the causes of a recording or of imported logs, and write the report."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.folders import recover_folder, write_document
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.commands.incidents.evidence import (
    At,
    Episode,
    Verbose,
    open_masked,
    parse_selection_time,
    select_episode,
    temporary_folder,
)
from meshlab.commands.output import (
    Json,
    Overwrite,
    Seed,
    ensure_writable,
    load_topology,
    print_notice,
    show_activity,
)

if TYPE_CHECKING:
    from meshlab.incident.record import Incident
    from meshlab.incident.report.document import Report
    from meshlab.incident.report.episode.replay import CauseSimulation, NotSimulated
    from meshlab.incident.report.from_logs.summary import Summary


def explain(
    folder: Annotated[
        Path,
        typer.Argument(
            metavar="FOLDER", help="incident directory from `observe` or `ingest`, a snapshot or a statement"
        ),
    ],
    report: Annotated[
        Path | None, typer.Option("--report", help="write two pages and an appendix, in HTML and Markdown")
    ] = None,
    seed: Seed = 0,
    every: Annotated[bool, typer.Option("--all", help="list all candidate causes")] = False,
    spec: Annotated[
        Path | None, typer.Option("--spec", help="cluster spec, for a statement or for only probe samples")
    ] = None,
    at: At = "",
    episode: Episode = None,
    verbose: Verbose = False,
    as_json: Json = False,
    designs: Annotated[
        list[Path] | None,
        typer.Option(
            "--design", metavar="SPEC", help="also replay and price this design in the report (repeatable)"
        ),
    ] = None,
    overwrite: Overwrite = False,
) -> None:
    """Rank the likely causes of an incident. Example: `meshlab incident incident --report report.html`

    The report replays the faults that `incident edit` states, or else the top cause. `incident cause` corrects it.
    """
    from zipfile import is_zipfile

    from meshlab.incident.edits.statement import is_statement
    from meshlab.incident.loading import apply_changed_zones
    from meshlab.incident.pipeline import analyse_files, load_summary, read_incident
    from meshlab.incident.record import HEADER_FILE, SAMPLES_FILE, begin_recording

    ensure_writable(report)
    recover_folder(folder)
    if folder.is_file() and (folder.suffix == ".zip" or is_zipfile(folder) or is_statement(folder)):
        time = parse_selection_time(at, episode)
        with temporary_folder() as store:
            analysis = analyse_files(
                [folder], store, topology=load_topology(spec) if spec else None, name=folder.name
            )
            summary = select_episode(analysis.summary, time, episode)
            _explain_logs(
                analysis.incident,
                summary,
                report,
                seed=seed,
                as_json=as_json,
                verbose=verbose,
                designs=designs,
                overwrite=overwrite,
                links=False,
            )
        return
    if spec and not (folder / HEADER_FILE).exists() and (folder / SAMPLES_FILE).exists():
        begin_recording(folder, load_topology(spec), folder.name, {})
    with open_masked(folder) as masked:
        links = masked == folder
        apply_changed_zones(masked, overwrite=overwrite)
        incident = read_incident(masked, overwrite=overwrite)
        if spec and not incident.samples:
            print_notice(
                "--spec is ignored here; pass it when importing: meshlab incident ingest PATH… --spec SPEC"
            )
        log_summary = load_summary(masked)
        assert log_summary is not None
        summary = select_episode(log_summary, parse_selection_time(at, episode), episode)
        _explain_logs(
            incident,
            summary,
            report,
            seed=seed,
            as_json=as_json,
            verbose=verbose or every,
            designs=designs,
            overwrite=overwrite,
            links=links,
        )


def _explain_logs(
    incident: Incident,
    summary: Summary,
    report: Path | None,
    *,
    seed: int,
    as_json: bool,
    verbose: bool,
    designs: Sequence[Path] | None,
    overwrite: bool,
    links: bool = True,
) -> None:
    """Print the diagnosis of imported logs, and write their report.

    With `links`, the report links to the evidence files, which must then stay on disk.
    """
    from meshlab.commands.incidents.screen import print_triage, render_labelled
    from meshlab.incident.episodes.scope import selected
    from meshlab.incident.impact.assessment import add_stated_requests, assess_impact
    from meshlab.incident.report.episode.replay import simulate_cause

    extra_keys: dict[str, Any] = {}
    is_stated = "statement" in selected(summary)
    if report or as_json or is_stated:
        with show_activity("replaying the incident"):
            simulation = simulate_cause(incident, summary, seed)
            simulation = _add_designs(incident, summary, simulation, designs, seed)
        extra_keys = {
            "impact": {
                impact.service: impact.to_dict() for impact in assess_impact(incident, summary).services
            },
            "simulation": simulation.to_dict(),
        }
    if report:
        from meshlab.incident.report.document import build_report
        from meshlab.incident.report.episode.facts import collect_facts

        document = build_report(collect_facts(incident, summary, simulation))
        _write_report(report, document, overwrite=overwrite, links=links)
    print_triage(add_stated_requests(incident, summary), as_json, verbose, **extra_keys)
    if is_stated and not as_json:
        print(sanitize_text("\n".join(render_labelled("replay", [simulation.check.describe()]))))


def _add_designs(
    incident: Incident,
    summary: Mapping[str, Any],
    simulation: CauseSimulation | NotSimulated,
    designs: Sequence[Path] | None,
    seed: int,
) -> CauseSimulation | NotSimulated:
    """Return a replay with the counterfactuals of the user's designs."""
    from meshlab.api.incidents.designs import NO_DESIGN_NOTE, price_changes
    from meshlab.incident.report.episode.replay import NotSimulated

    if not designs:
        return simulation
    if isinstance(simulation, NotSimulated):
        print_notice(f"--design is ignored: {simulation.why}; state the faults with `meshlab incident edit`")
        return simulation
    named = {path.stem: load_topology(path) for path in designs}
    compared = price_changes(incident, summary, simulation, named)
    for note in (note for note in compared.notes if note not in (NO_DESIGN_NOTE, *simulation.notes)):
        print_notice(note)
    return simulation.with_counterfactuals(compared._list_simulated())


def _write_report(file: Path, report: Report, *, overwrite: bool, links: bool = True) -> None:
    """Write the HTML report and a Markdown copy next to it, each with its appendix."""
    from meshlab.views.plots.report_figures import render_report_files

    with show_activity("writing the report"):
        files = render_report_files(report, file, links=links)
    write_document(files, overwrite=overwrite)
    print_notice(f"wrote {file} and {file.with_suffix('.md')}, each with an appendix")
