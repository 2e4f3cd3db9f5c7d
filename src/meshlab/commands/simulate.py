"""The `fail` and `simulate` commands."""

from __future__ import annotations

import shlex
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.options import Json, Seed, Spec, Verbose
from meshlab.commands.output import (
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_json,
    print_result,
    print_text,
    progress_bar,
    show_activity,
)
from meshlab.commands.screen import format_result

if TYPE_CHECKING:
    from meshlab.api.analysis.simulation import Simulation


def fail(
    spec: Spec,
    components: Annotated[
        list[str],
        typer.Argument(metavar="COMPONENT...", help="machines, zones, sites, links, groups or services"),
    ],
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Show what still works while components are down. Example: `meshlab fail hardened worker-2`

    This is the state after the cluster has settled.
    """
    from meshlab.api.analysis.failures import SteadyState, resolve_failure_targets

    with show_activity("computing the steady state"):
        topology = load_topology(spec)
        result = SteadyState(topology, resolve_failure_targets(topology, components))
        document = result.to_dict()
    print_result(document, as_json, format_result(result, verbose=verbose))


def simulate(
    spec: Spec,
    scenario: Annotated[Path, typer.Option(help="a scenario file, or a bundled name such as lose-master")],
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
    """Simulate the downtime of a failure or upgrade. Example: `meshlab simulate hardened --scenario lose-zone`"""
    from meshlab.api.analysis.scenario_arguments import build_scenario
    from meshlab.api.analysis.simulation import Simulation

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
        print_json(result.to_dict())
    else:
        closing = _suggest_next_step(result, spec)
        print_text(format_result(result, verbose=verbose, closing=closing))


def _suggest_next_step(result: Simulation, spec: Path) -> list[str]:
    maintenance = result.prediction.maintenance
    if maintenance and maintenance.blocks:
        block = maintenance.blocks[0]
        return [f"Next: resolve the wait on {block.machine} ({block.detail or block.blocker})."]
    failures = (fault for fault in result.scenario.faults if fault.kind == "fail" and not fault.machine)
    if names := dict.fromkeys(name for fault in failures for name in fault.targets):
        command = shlex.join(["meshlab", "advise", str(spec), "--down", ",".join(names)])
        return [f"Next: `{command}` lists the recovery steps."]
    return []
