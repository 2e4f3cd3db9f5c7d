"""The `meshlab calibrate` command, which fits the simulator's parameters to measurements of a cluster."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import format_count
from meshlab.commands.output import (
    Json,
    Spec,
    Verbose,
    ensure_writable,
    load_topology,
    print_notice,
    print_result,
    write_output,
)
from meshlab.commands.screen import format_screen
from meshlab.commands.spec_output import format_spec, write_spec

if TYPE_CHECKING:
    from meshlab.simulate.parameters import Parameter
    from meshlab.simulate.parameters.calibration_file import FitEvidence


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
    from meshlab.commands.validation.evidence import load_measurements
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
