"""The `meshlab capacity` command, which forecasts when a cluster's resources run out.

A cluster has "N+1" capacity while its workloads still fit after the loss of any one node, host or zone.
"""

import time
from pathlib import Path
from typing import Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.capacity import inputs, search
from meshlab.commands.options import Json, Samples, Seed, Spec, Verbose
from meshlab.commands.output import (
    check_plot_file,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_result,
    progress_bar,
    write_figure,
)
from meshlab.commands.screen import format_result


def capacity(
    spec: Spec,
    more: Annotated[
        list[Path] | None, typer.Argument(metavar="[FILE]...", help="further files for --usage")
    ] = None,
    horizon: search.ForecastPeriod = "24mo",
    on: search.ReferenceDate = None,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    history: inputs.History = "30d",
    growth: inputs.Growth = None,
    requirements: inputs.Requirements = None,
    plot: Annotated[
        Path | None, typer.Option(metavar="FILE", help="save the forecast as PNG, SVG or PDF")
    ] = None,
    samples: Samples = 20_000,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Verbose = False,
    prices: inputs.Prices = None,
    budget: search.Budget = None,
    schedule: Annotated[
        bool, typer.Option("--schedule", help="plan the purchases also for more than 100 nodes")
    ] = False,
) -> None:
    """Forecast when N+1 ends and what to order. Example: `meshlab capacity cluster.yaml --horizon 24mo`"""
    from meshlab.api.analysis.capacity import Capacity
    from meshlab.model.reference_date import today

    if more and not usage:
        raise InputError.single(
            more[0], "unexpected extra argument", "put --usage before files of measurements"
        )
    check_plot_file(plot)
    topology = load_topology(spec)
    horizon_s = search.parse_horizon(horizon)
    history_s = parse_duration_option("--history", history, "for example 90d")
    start = time.perf_counter()
    # The tables come first, so that measured rates replace their estimates.
    topology = search.attach_inputs(topology, on, prices=prices, growth=growth, requirements=requirements)
    client = inputs.build_prometheus_client(prometheus, headers)
    files = [*(usage or ()), *(more or ())]
    topology = search.attach_inputs(
        topology, on, usage=files, prometheus=client, selector=selector, history=history_s
    )
    with errors_as_options(), progress_bar("forecasting") as progress:
        result = Capacity(
            topology,
            horizon_s,
            1.0,
            on or today(),
            samples=samples,
            seed=seed,
            progress=progress,
            schedule=schedule,
            budget=budget,
        )
        document = result.to_dict() | {"elapsed_s": time.perf_counter() - start}
    if plot:
        write_figure(plot, result.plot())
    closing = []
    if result.coverage.missing and not document["advice"]:
        closing = ["Next: read the whole cluster with `meshlab init --from-cluster`."]
    print_result(
        document, as_json, "" if as_json else format_result(result, verbose=verbose, closing=closing)
    )
