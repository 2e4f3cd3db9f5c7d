"""The `meshlab rightsize` and `meshlab headroom` commands, which find a cluster's spare capacity."""

from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.options import Json, Spec, Verbose
from meshlab.commands.output import load_topology, parse_duration_option, print_result, progress_bar
from meshlab.commands.screen import format_result


def rightsize(
    spec: Spec,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    history: inputs.History = "30d",
    horizon: Annotated[str, typer.Option(help="how long the smaller cluster must keep N+1")] = "90d",
    on: search.ReferenceDate = None,
    prices: inputs.Prices = None,
    growth: inputs.Growth = None,
    patches: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="write the new requests as Kubernetes patches"),
    ] = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Recommend requests and fewer nodes. Example: `meshlab rightsize cluster.yaml`"""
    from meshlab.api.analysis.savings import Rightsizing
    from meshlab.model.reference_date import today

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
        result = Rightsizing(topology, horizon_s, on or today(), progress)
    document = result.to_dict() | {"files": list(map(str, result.export(patches))) if patches else []}
    closing = []
    if patches:
        closing.append(f"Patches written to {patches}: {len(document['files'])}. Nothing was applied.")
    elif not topology.inputs.measurements:
        closing.append("To get recommended requests, add --usage FILE or --prometheus URL.")
    print_result(document, as_json, format_result(result, verbose=verbose, closing=closing))


def headroom(
    spec: Spec,
    workloads: Annotated[
        list[str] | None,
        typer.Argument(metavar="[WORKLOAD]...", help="by default, every Deployment and StatefulSet"),
    ] = None,
    usage: inputs.Usage = None,
    on: search.ReferenceDate = None,
    as_json: Json = False,
    verbose: Verbose = False,
) -> None:
    """Count how many more replicas fit. Example: `meshlab headroom cluster.yaml`"""
    from meshlab.api.analysis.savings import ReplicaHeadroom
    from meshlab.model.reference_date import today

    topology = search.attach_inputs(load_topology(spec), on, usage=usage)
    with progress_bar("adding replicas") as progress:
        result = ReplicaHeadroom(topology, workloads or (), on or today(), progress)
    print_result(result.to_dict(), as_json, format_result(result, verbose=verbose))
