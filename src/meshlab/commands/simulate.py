"""The `simulate` command."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.output import (
    Json,
    Seed,
    Spec,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_result,
    progress_bar,
    table,
)

if TYPE_CHECKING:
    from meshlab.simulate.layers.objectives import ServiceOutlook
    from meshlab.simulate.run.maintenance_outlook import MaintenanceOutlook

MAX_ROWS = 15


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
) -> None:
    """Simulate the downtime of a failure or upgrade. Example: `meshlab simulate reference --scenario lose-zone`"""
    from meshlab.api.analysis.simulation import Simulation, build_scenario
    from meshlab.model.scope import PARTIAL_RESULT
    from meshlab.views.shortlist import describe_omitted, get_simulated_impact, most_affected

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
    prediction = result.prediction
    displayed_services = most_affected(topology, get_simulated_impact(prediction))
    rows = [[name, *_format_downtime_cells(prediction.services[name])] for name in displayed_services]
    title = (
        f"{experiment.name}: seconds down in {experiment.horizon:g} s, {replicates} replicates, seed {seed}"
    )
    columns = ["service", "mean", "p05", "p50", "p95", "availability", "degraded p50"]
    lines = [table(title, columns, rows)] if rows else []
    lines += describe_omitted(len(prediction.services) - len(displayed_services), "--json")
    if worker_outage := result.worker_outage:
        lines.insert(0, f"{worker_outage.capitalize()}.")
    if maintenance := prediction.maintenance:
        lines = [f"{experiment.name}: {maintenance.verdict}", *lines, *_format_maintenance(maintenance)]
    if result.coverage.missing:
        lines.insert(0, PARTIAL_RESULT)
    print_result(result.to_dict() if as_json else None, as_json, "\n".join([*lines, *prediction.notes]))


def _format_maintenance(maintenance: MaintenanceOutlook) -> list[str]:
    """Format the interruptions, the blocks and the nodes. Times are medians."""
    interruptions = [
        [
            entry.service,
            f"{entry.share:.0%}",
            f"{entry.outages_p50:g}",
            f"{'' if entry.recovered else '≥'}{_format_time(entry.longest_p50_s)}",
            entry.cause,
        ]
        for entry in maintenance.interruptions
    ]
    blocks = [
        [
            block.machine,
            f"{block.share:.0%}",
            _format_time(block.since_p50_s),
            f"{'≥' if block.outcome == 'still-blocked' else ''}{_format_time(block.blocked_p50_s)}",
            block.outcome,
            f"{block.obstacle} ({block.detail})" if block.detail else block.obstacle,
        ]
        for block in maintenance.blocks
    ]
    nodes = maintenance.nodes
    if len(nodes) > MAX_ROWS:
        nodes = tuple(sorted(nodes, key=lambda node: -(node.drain_p50_s or 0.0)))
    node_rows = [
        [node.machine, node.outcome, *map(_format_time, (node.start_p50_s, node.drain_p50_s, node.end_p50_s))]
        for node in nodes
    ]
    return [
        *_format_table("Interruptions", ["service", "runs", "outages", "longest", "cause"], interruptions),
        *_format_table("Where it blocks", ["node", "runs", "since", "for", "outcome", "why"], blocks),
        *_format_table("Nodes", ["node", "outcome", "start", "drain takes", "end"], node_rows),
    ]


def _format_table(title: str, columns: list[str], rows: list[list[str]]) -> list[str]:
    lines = [table(title, columns, rows[:MAX_ROWS])] if rows else []
    if len(rows) > MAX_ROWS:
        lines.append(f"{len(rows) - MAX_ROWS} more rows are in --json.")
    return lines


def _format_time(seconds: float | None) -> str:
    from meshlab.model.units import humanize_duration

    return "-" if seconds is None else humanize_duration(seconds if seconds < 10 else round(seconds))


def _format_downtime_cells(forecast: ServiceOutlook) -> list[str]:
    """Format one service's downtime. Values are marked as lower bounds if the simulation ended before recovery."""
    bound_prefix = "≥" if forecast.truncated else ""
    return [
        *(
            f"{bound_prefix}{seconds:.1f}"
            for seconds in (forecast.mean, forecast.p05, forecast.p50, forecast.p95)
        ),
        f"{forecast.availability:.6f}",
        f"{'≥' if forecast.still_degraded else ''}{forecast.degraded_p50:.1f}",
    ]
