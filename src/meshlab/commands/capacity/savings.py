"""The `meshlab rightsize` and `meshlab headroom` commands, which find a cluster's spare capacity."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.output import (
    Json,
    Spec,
    Verbose,
    load_topology,
    parse_duration_option,
    print_result,
    progress_bar,
)
from meshlab.commands.screen import format_screen


def rightsize(
    spec: Spec,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    history: Annotated[str, typer.Option("--history", help="period to read from Prometheus")] = "30d",
    horizon: Annotated[
        str, typer.Option("--horizon", help="how long the smaller cluster must keep N+1")
    ] = "90d",
    on: search.ReferenceDate = "",
    prices: inputs.Prices = None,
    growth: inputs.Growth = None,
    patches: Annotated[
        Path | None,
        typer.Option("--patches", metavar="DIR", help="write the new requests as Kubernetes patches"),
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Recommend requests and fewer nodes. Example: `meshlab rightsize cluster.yaml`"""
    from meshlab.api.analysis.savings import Rightsizing
    from meshlab.planning.reference_date import parse_date_option, today

    horizon_s = search.parse_horizon(horizon)
    topology = search.attach_inputs(
        load_topology(spec),
        on,
        usage=usage,
        prometheus=inputs.build_prometheus_client(prometheus, headers),
        selector=selector,
        history=parse_duration_option("--history", history, "for example 90d"),
        prices=prices,
        growth=growth,
    )
    with progress_bar("looking for savings") as progress:
        result = Rightsizing(topology, horizon_s, parse_date_option("--on", on) or today(), progress)
    document = result.to_dict() | {"files": list(map(str, result.export(patches))) if patches else []}
    answer = [f"{result.title}."]
    if patches:
        answer.append(f"Patches written to {patches}: {len(document['files'])}. Nothing was applied.")
    elif not topology.inputs.measurements:
        answer.append("To get recommended requests, add --usage FILE or --prometheus URL.")
    workloads = [
        row for row in document["workloads"] if row["cpu_history_days"] or row["memory_history_days"]
    ]
    workloads.sort(key=lambda row: -abs(row["memory_gib"] - row["recommended_memory_gib"]))
    columns = ["workload", "cores per pod", "GiB per pod", "days of history"]
    print_result(
        document,
        as_json,
        format_screen(answer, columns, list(map(_format_advice, workloads)), result.notes, verbose=verbose),
    )


def _format_advice(row: Mapping[str, Any]) -> list[str]:
    requests = (f"{row[key]:.3g} -> {row[f'recommended_{key}']:.3g}" for key in ("cores", "memory_gib"))
    history_days = min(filter(None, (row["cpu_history_days"], row["memory_history_days"])))
    return [row["workload"], *requests, f"{history_days:.3g}"]


def headroom(
    spec: Spec,
    workloads: Annotated[
        list[str] | None,
        typer.Argument(metavar="[WORKLOAD]...", help="by default, every Deployment and StatefulSet"),
    ] = None,
    usage: inputs.Usage = None,
    on: search.ReferenceDate = "",
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Count how many more replicas fit. Example: `meshlab headroom cluster.yaml`"""
    from meshlab.api.analysis.savings import ReplicaHeadroom
    from meshlab.planning.reference_date import parse_date_option, today

    topology = search.attach_inputs(load_topology(spec), on, usage=usage)
    with progress_bar("adding replicas") as progress:
        result = ReplicaHeadroom(
            topology, workloads or (), parse_date_option("--on", on) or today(), progress
        )
    document = result.to_dict()
    counts = sorted(document["workloads"], key=lambda row: row["replicas_n_plus_one"] or 0)
    rows = [["unknown" if cell is None else str(cell) for cell in row.values()] for row in counts]
    columns = ["workload", "more replicas", "keeping N+1"]
    print_result(
        document, as_json, format_screen([f"{result.title}."], columns, rows, result.notes, verbose=verbose)
    )
