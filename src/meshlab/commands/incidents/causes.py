"""The `incident explain` command: rank the causes of an incident, and write the report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.folders import recover_folder, write_document
from meshlab.commands.incidents.evidence import (
    At,
    Episode,
    Verbose,
    open_masked,
    parse_selection_time,
    select_episode,
    temporary_folder,
)
from meshlab.commands.options import Json, Overwrite, Seed
from meshlab.commands.output import ensure_writable, load_topology, print_notice, show_activity

if TYPE_CHECKING:
    from meshlab.incident.record import Incident
    from meshlab.incident.report.counterfactuals import Counterfactual
    from meshlab.incident.summary.records import Summary


def explain(
    folder: Annotated[
        Path,
        typer.Argument(
            metavar="FOLDER", help="incident directory from `observe` or `ingest`, a snapshot or a statement"
        ),
    ],
    report: Annotated[Path | None, typer.Option(help="write the post-mortem, in HTML and Markdown")] = None,
    seed: Seed = 0,
    every: Annotated[bool, typer.Option("--all", help="list all candidate causes")] = False,
    spec: Annotated[
        Path | None, typer.Option(help="cluster spec, for a statement or for only probe samples")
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
    from meshlab.api.incidents.designs import NO_DESIGN_NOTE
    from meshlab.api.incidents.incident import Incident
    from meshlab.commands.incidents.printing import print_diagnosis
    from meshlab.incident.edits.storage import load_edits
    from meshlab.incident.impact.assessment import assess_impact
    from meshlab.incident.report.episode.replay import NotSimulated
    from meshlab.views.plots.report_figures import render_report_files

    ensure_writable(report)
    time = parse_selection_time(at, episode)
    with _open_stored(folder, spec, overwrite=overwrite) as (stored, summary):
        assert stored.folder is not None
        summary = select_episode(summary, time, episode)
        incident = Incident(stored, summary, stored.folder, seed, load_edits(stored.folder))
        if not (report or as_json or incident._is_stated):
            print_diagnosis(summary, as_json, verbose or every)
            return
        with show_activity("replaying the incident"):
            simulation = incident._simulation
            added: Sequence[Counterfactual] = ()
            if designs and isinstance(simulation, NotSimulated):
                hint = "state the faults with `meshlab incident edit`"
                print_notice(f"--design is ignored: {simulation.why}; {hint}")
            elif designs and not isinstance(simulation, NotSimulated):
                compared = incident.counterfactuals({path.stem: load_topology(path) for path in designs})
                known_notes = (NO_DESIGN_NOTE, *simulation.notes)
                for note in (note for note in compared.notes if note not in known_notes):
                    print_notice(note)
                added = compared._list_simulated()
                simulation = simulation.with_counterfactuals(added)
        if report:
            with show_activity("writing the report"):
                files = render_report_files(
                    incident._build_report(added), report, links=stored.folder == folder
                )
            write_document(files, overwrite=overwrite)
            print_notice(
                f"wrote {' and '.join(map(str, dict.fromkeys((report, report.with_suffix('.md')))))}"
            )
        extra_keys = {}
        if as_json:
            impacts = {impact.service: impact.to_dict() for impact in assess_impact(stored, summary).services}
            extra_keys = {"impact": impacts, "simulation": simulation.to_dict()}
        closing = [f"replay   {simulation.check.describe()}"] if incident._is_stated else []
        print_diagnosis(incident._measured_summary, as_json, verbose or every, closing, **extra_keys)


@contextmanager
def _open_stored(path: Path, spec: Path | None, *, overwrite: bool) -> Iterator[tuple[Incident, Summary]]:
    """Yield the incident of a folder, or that of an archive or a statement in a temporary folder."""
    from zipfile import is_zipfile

    from meshlab.incident.edits.statement import is_statement
    from meshlab.incident.loading import apply_changed_zones
    from meshlab.incident.pipeline import analyse_files, load_summary, read_incident
    from meshlab.incident.record import HEADER_FILE, SAMPLES_FILE, begin_recording

    recover_folder(path)
    if path.is_file() and (path.suffix == ".zip" or is_zipfile(path) or is_statement(path)):
        with temporary_folder() as store:
            analysis = analyse_files(
                [path], store, topology=load_topology(spec) if spec else None, name=path.name
            )
            yield analysis.incident, analysis.summary
        return
    if spec and not (path / HEADER_FILE).exists() and (path / SAMPLES_FILE).exists():
        begin_recording(path, load_topology(spec), path.name, {})
    with open_masked(path) as masked:
        apply_changed_zones(masked, overwrite=overwrite)
        stored = read_incident(masked, overwrite=overwrite)
        if spec and not stored.samples:
            print_notice(
                "--spec is ignored here; pass it when importing: meshlab incident ingest PATH… --spec SPEC"
            )
        summary = load_summary(masked)
        assert summary is not None
        yield stored, summary
