"""The `meshlab calibrate` command, which fits the simulator's parameters to measurements of a cluster.

Its inputs are incidents, timelines, run journals and etcd metrics scrapes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import format_count
from meshlab.commands.options import Json, Spec, Verbose
from meshlab.commands.output import (
    ensure_writable,
    format_spec,
    load_topology,
    print_notice,
    print_result,
    write_output,
    write_spec,
)
from meshlab.commands.screen import format_screen

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.state.records import Record
    from meshlab.simulate.parameters import Parameter
    from meshlab.simulate.parameters.calibration.histories import RecordedTimeline
    from meshlab.simulate.parameters.calibration.scrape import Scrape
    from meshlab.simulate.parameters.calibration.steps import StepRun
    from meshlab.simulate.parameters.calibration_file import FitEvidence

SCRAPE_SUFFIXES = (".prom", ".metrics", ".txt")


def calibrate(
    spec: Spec,
    sources: Annotated[
        list[str] | None,
        typer.Option(
            "--from",
            metavar="PATH",
            help="an incident or run directory, a JSON timeline, or an etcd /metrics scrape named MACHINE.prom or"
            " given as MACHINE=FILE (repeatable; two scrapes of a machine count as before and after)",
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option(
            "--output",
            "-o",
            help="FILE.json for the parameters, or FILE.yaml to also write a calibrated spec",
        ),
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Fit model parameters to measurements. Example: `meshlab calibrate cluster.yaml --from incident`"""
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.parameters.calibration.calibrate import apply_calibration
    from meshlab.simulate.parameters.calibration.calibrate import calibrate as fit_parameters

    topology = load_topology(spec)
    if output is not None and output.suffix not in (".json", ".yaml", ".yml"):
        raise InputError.single(output, "the output must be a .json or .yaml file", "name it measured.yaml")
    ensure_writable(output)
    evidence = load_measurements(sources or (), topology)
    # "embedded" means the emulated cluster, which has its own default timings.
    base_parameters = Parameters.embedded() if evidence.embedded_sources else Parameters.defaults()
    calibration = fit_parameters(
        topology,
        histories=evidence.histories,
        scrapes=evidence.scrapes,
        steps=evidence.steps,
        parameters=base_parameters,
    )
    if evidence.embedded_sources:
        print_notice(
            f"{evidence.embedded_sources[0]} comes from an emulated cluster: the results do not apply to real ones"
        )
    closing = ["Next: save the parameters with -o measured.yaml."]
    if output is not None:
        parameters_file = output if output.suffix == ".json" else output.with_suffix(".calibration.json")
        write_output(parameters_file, calibration.to_json() + "\n")
        closing = [f"Next: pass `--parameters {parameters_file}` to `meshlab simulate`."]
        if output.suffix != ".json":
            write_spec(output, format_spec(apply_calibration(topology, calibration), output, [spec]))
            closing.insert(0, f"Wrote the calibrated spec to {output}.")
    rows = [
        [
            fit.name,
            f"{fit.bounded} {fit.interval} {fit.unit}",
            _format_previous_value(fit.replaced),
            str(fit.count),
            _format_location(fit.evidence),
        ]
        for fit in calibration.fits
    ]
    columns = ["parameter", "fitted (90 %)", "previous", "n", "evidence"]
    notes = [
        f"not fitted: {parameter.name}: {parameter.reason}"
        + (f" [{parameter.place}]" if parameter.place else "")
        for parameter in calibration.not_learnt
    ]
    answer = f"Fitted {format_count(len(rows), 'parameter')} of {topology.name} to the measurements."
    if not rows:
        answer = "The measurements are not enough: no parameters were fitted."
        closing = ["Next: add a recording from `meshlab observe`, or etcd metrics, with --from."]
    text = format_screen(
        [answer],
        columns,
        rows,
        notes,
        closing=closing,
        verbose=verbose,
        reserved_lines=2 if evidence.embedded_sources else 0,
    )
    profile = ""
    if evidence.embedded_sources:
        profile = "embedded"
    elif evidence.live_sources:
        profile = "live"
    print_result(calibration.to_dict() | {"read": evidence.files, "measured_on": profile}, as_json, text)


def _format_previous_value(row: Parameter | None) -> str:
    """Format a parameter's median and its source's leading tag, such as ``[M]`` (measured) or ``[E]`` (estimated)."""
    from meshlab.capacity.provenance import describe

    return "-" if row is None else f"{row.value.quantile(0.5):.4g} {describe(row.source[:3])}".strip()


def _format_location(evidence: tuple[FitEvidence, ...]) -> str:
    first_source = evidence[0]
    location = f"{first_source.file}:{first_source.line}" if first_source.line else first_source.file
    return location + (f" +{len(evidence) - 1}" if len(evidence) > 1 else "")


@dataclass
class CalibrationInputs:
    """The measurements that were loaded, and the names of their files.

    ``embedded_sources`` and ``live_sources`` list the sources known to come from an emulated and from a real
    cluster. After loading, ``scrapes`` has one entry per machine.
    """

    histories: list[RecordedTimeline] = field(default_factory=list)
    scrapes: list[Scrape] = field(default_factory=list)
    steps: list[StepRun] = field(default_factory=list)
    files: list[str] = field(default_factory=list)
    embedded_sources: list[str] = field(default_factory=list)
    live_sources: list[str] = field(default_factory=list)


def load_measurements(sources: Iterable[str], topology: Topology) -> CalibrationInputs:
    """Read the files and directories passed to ``--from``.

    A directory is an incident (with ``incident.json``), a run (with ``plan.json``), or a set of timelines
    (``*.json``) and scrapes (``*.prom``, ``*.metrics``, ``*.txt``). A scrape's machine is the prefix of its
    file name (``master-1-later.prom``), or is given explicitly (``master-1=metrics.txt``). Two scrapes of one
    machine are treated as before and after.

    Raises
    ------
    InputError
        A source is unreadable or unrecognised, or emulated and real measurements are mixed.
    """
    inputs = CalibrationInputs()
    for text in sources:
        machine, _, file_name = text.partition("=")
        if file_name and machine in topology and not Path(text).exists():
            inputs.files.append(file_name)
            _read_metrics(Path(file_name), topology, inputs, machine)
            continue
        path = Path(text)
        inputs.files.append(text)
        if path.is_dir():
            _read_folder(path, topology, inputs)
        elif path.exists():
            _read_file(path, topology, inputs)
        else:
            raise InputError.single(path, "no such file or directory", "check the path after --from")
    inputs.scrapes = list(_subtract_scrapes(inputs.scrapes))
    if inputs.embedded_sources and inputs.live_sources:
        raise InputError.single(
            inputs.embedded_sources[0],
            f"comes from an emulated cluster and {inputs.live_sources[0]}"
            f" from a real one; their timings are not comparable",
            "calibrate them separately",
        )
    return inputs


def _read_folder(folder: Path, topology: Topology, inputs: CalibrationInputs) -> None:
    from meshlab.simulate.parameters.calibration.timeline_file import read_history

    if (folder / "incident.json").exists():
        metadata = _read_incident_metadata(folder / "incident.json")
        if metadata.get("gathered"):
            message = "this incident was imported from logs, which cannot show when components were healthy"
            raise InputError.single(folder, message, "use a recording from `meshlab observe`")
        inputs.histories.append(read_history(folder / "timeline.json"))
        _record_profile(str(metadata.get("profile", "")), str(folder), inputs)
        return
    if (folder / "plan.json").exists():
        _read_run(folder, topology, inputs)
        return
    files = sorted(path for path in folder.iterdir() if path.suffix in (".json", *SCRAPE_SUFFIXES))
    if not files:
        raise InputError.single(
            folder,
            "no measurements found in this directory",
            "it needs an incident (incident.json), a run (plan.json), timelines (*.json) or scrapes (*.prom)",
        )
    for path in files:
        _read_file(path, topology, inputs)


def _read_incident_metadata(path: Path) -> dict[str, Any]:
    """Return the ``about`` section of an incident record. For a recording, it includes the timing profile."""
    from meshlab.base.parsing import read_json

    data = read_json(path)
    metadata = data.get("about", {}) if isinstance(data, dict) else None
    if not isinstance(metadata, dict):
        raise InputError.single(
            path,
            "invalid incident record: `about` must be a mapping",
            "record it again with `meshlab observe`",
        )
    return metadata


def _record_profile(profile: str, name: str, inputs: CalibrationInputs) -> None:
    if profile == "embedded":
        inputs.embedded_sources.append(name)
    elif profile == "live":
        inputs.live_sources.append(name)


def _read_file(path: Path, topology: Topology, inputs: CalibrationInputs) -> None:
    from meshlab.simulate.parameters.calibration.timeline_file import read_history

    if path.suffix == ".json":
        inputs.histories.append(read_history(path))
    else:
        _read_metrics(path, topology, inputs, "")


def _read_metrics(path: Path, topology: Topology, inputs: CalibrationInputs, machine: str) -> None:
    from meshlab.simulate.parameters.calibration.scrape import read_scrape

    if not machine:
        # Longest first, so that worker-10.prom does not match worker-1.
        names = sorted((m.name for m in topology.machines), key=len, reverse=True)
        machine = next((name for name in names if path.name.startswith(name)), "")
    if not machine:
        raise InputError.single(
            path,
            "cannot tell which machine these metrics are from: the file name does not start with a machine name",
            f"name it, for example --from {topology.machines[0].name}={path}",
        )
    inputs.scrapes.append(read_scrape(path, machine))


def _subtract_scrapes(scrapes: Iterable[Scrape]) -> Iterator[Scrape]:
    """Yield each machine's only scrape, or the difference between its last and first scrapes."""
    by_machine: dict[str, list[Scrape]] = {}
    for scrape in scrapes:
        by_machine.setdefault(scrape.machine, []).append(scrape)
    for series in by_machine.values():
        for before, after in pairwise(series):
            after.subtract(before)  # raises if the server restarted between the two
        yield series[0] if len(series) == 1 else series[-1].subtract(series[0])


def _read_run(folder: Path, topology: Topology, inputs: CalibrationInputs) -> None:
    """Read the executed timeline and the step durations from a run's journal."""
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.timelines import build_executed_timeline
    from meshlab.provision.state.journal import Journal
    from meshlab.provision.state.workspace import RunDirectory
    from meshlab.simulate.parameters.calibration.histories import RecordedTimeline

    directory = RunDirectory(folder)
    plan = Plan.load(directory.plan)
    path = directory.workspace.journal
    if not path.exists():
        raise InputError.single(
            path, "this run's journal is missing", "use the run directory in its original location"
        )
    with Journal(path, read_only=True) as journal:
        records = journal.records(plan.run)
    _record_profile("embedded" if plan.target == "embedded" else "live", str(folder), inputs)
    inputs.steps += list(extract_step_runs(plan, records, str(path)))
    inputs.histories.append(RecordedTimeline(build_executed_timeline(plan, topology, records), str(path)))


def extract_step_runs(plan: Plan, records: Iterable[Record], file: str) -> Iterator[StepRun]:
    """Yield the steps that succeeded on the first attempt, from a run's journal records.

    Such a step has exactly one start ("intent") record and one result. Other steps would distort the durations:
    one whose resource already existed was not executed, and one that was retried took longer than usual.
    """
    from meshlab.provision.state.records import RecordKind
    from meshlab.simulate.parameters.calibration.steps import StepRun

    steps = {step.id: step for step in plan}
    records_by_step: dict[str, list[Record]] = {}
    for record in records:
        if record.step in steps and record.kind not in (RecordKind.PROGRESS, RecordKind.RUN):
            records_by_step.setdefault(record.step, []).append(record)
    for name, entries in sorted(records_by_step.items()):
        if [record.kind for record in entries] != [RecordKind.INTENT, RecordKind.RESULT]:
            continue
        start, end = entries
        if start.life != end.life:  # different generations: the cluster was destroyed in between
            continue
        step = steps[name]
        yield StepRun(step.operation, start.time, end.time, file, line=end.seq, planned=step.duration)
