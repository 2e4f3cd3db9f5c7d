"""The `simulate` command."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.output import (
    Json,
    Seed,
    Spec,
    Verbose,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_result,
    progress_bar,
)


def simulate(
    spec: Spec,
    scenario: Annotated[
        Path, typer.Option("--scenario", help="a scenario file, or a bundled name such as lose-master")
    ],
    replicates: Annotated[int, typer.Option(min=1, help="number of simulation runs")] = 100,
    seed: Seed = 0,
    workers: Annotated[int, typer.Option(min=1, help="number of processes; does not affect the result")] = 1,
    scheduler: Annotated[str, typer.Option(help="run on this Dask scheduler: tcp://HOST:8786")] = "",
    measured: Annotated[
        Path | None,
        typer.Option("--parameters", help="parameters from `calibrate` (.calibration.json) or a CSV"),
    ] = None,
    as_json: Json = False,
    horizon: Annotated[
        str | None, typer.Option(help="time to simulate instead of the scenario's horizon, for example 4h")
    ] = None,
    verbose: Verbose = False,
) -> None:
    """Simulate the downtime of a failure or upgrade. Example: `meshlab simulate reference --scenario lose-zone`"""
    from meshlab.api.analysis.simulation import Simulation, build_scenario
    from meshlab.commands.simulation_text import format_details, format_summary

    topology = load_topology(spec)
    experiment = build_scenario(topology, scenario)
    if horizon is not None:
        experiment = replace(
            experiment, horizon=parse_duration_option("--horizon", horizon, "for example 30m, 4h")
        )
    with errors_as_options(), progress_bar("replicates") as progress:
        result = Simulation(
            topology,
            experiment,
            observed=None,
            replicates=replicates,
            seed=seed,
            parameters=measured,
            workers=workers,
            scheduler=scheduler,
            progress=lambda done, _: progress(done, replicates, ""),
        )
    if as_json:
        print_result(result.to_dict(), True, "")
    else:
        print_result(
            None, False, format_details(result, topology) if verbose else format_summary(result, spec)
        )
