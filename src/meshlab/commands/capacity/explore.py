"""The `meshlab explore` command, which compares variants of a cluster design and recommends one.

A cluster has "N+1" capacity while its workloads still fit after the loss of any one node, host or zone.
"""

import time
from pathlib import Path
from typing import Annotated

import typer

from meshlab.commands.capacity import inputs, search
from meshlab.commands.options import Json, Seed, Spec, Verbose
from meshlab.commands.output import load_topology, print_json, print_text
from meshlab.commands.screen import format_result

_HORIZON = "24mo"
_SAMPLES = 20_000


def explore(
    spec: Spec,
    vary: search.Vary = None,
    horizon: search.Horizon = _HORIZON,
    budget: search.Budget = None,
    least: search.MinAvailability = None,
    most: search.MaxLatency = None,
    load: search.Load = 0,
    service: search.Service = "",
    on: search.ReferenceDate = None,
    samples: Annotated[
        int, typer.Option(min=100, help="number of Monte Carlo samples per design")
    ] = _SAMPLES,
    seed: Seed = 0,
    as_json: Json = False,
    prices: inputs.Prices = None,
    growth: inputs.Growth = None,
    requirements: inputs.Requirements = None,
    usage: inputs.Usage = None,
    prometheus: inputs.Prometheus = None,
    headers: inputs.Headers = None,
    selector: inputs.Selector = "",
    verbose: Verbose = False,
    scheduler: Annotated[
        str, typer.Option(help="search the chains on this Dask scheduler: tcp://HOST:8786")
    ] = "",
) -> None:
    """Compare design variants and recommend one. Example: `meshlab explore reference --vary masters=3,5`

    Without `--vary`, it searches the replicas, sites, offers, clients and proxy of the chains. A cluster without
    chains gets a default set of dimensions, and the cheapest change of workers that keeps N+1 capacity.
    `--vary voters=all` compares the placements of the control plane across sites.
    """
    topology = search.attach_inputs(
        load_topology(spec),
        on,
        prices=prices,
        growth=growth,
        requirements=requirements,
        usage=usage,
        prometheus=inputs.build_prometheus_client(prometheus, headers),
        selector=selector,
    )
    start = time.perf_counter()
    comparison = search.run_search(
        topology,
        vary,
        on,
        horizon_s=search.parse_horizon(horizon),
        budget=budget,
        min_availability=least or [],
        max_latency=most or [],
        load=load,
        service=service,
        seed=seed,
        samples=samples,
        scheduler=scheduler,
        log_progress=verbose or as_json,
    )
    if as_json:
        print_json({**comparison.to_dict(), "seed": seed, "elapsed_s": time.perf_counter() - start})
    else:
        tables = (prices, growth, requirements, usage, prometheus)
        has_options = any((vary, least, most, load, service, on, seed, budget is not None, *tables))
        has_options |= (horizon, samples) != (_HORIZON, _SAMPLES)
        is_change = comparison.recommended not in (None, comparison.exploration.today.name)
        closing = [_describe_saving(spec, str(comparison.recommended), has_options)] if is_change else []
        print_text(format_result(comparison, verbose=verbose, closing=closing))


def _describe_saving(spec: Path, design: str, has_options: bool) -> str:
    """Return the Python call that writes a design's spec. Its name holds only for the same search."""
    arguments, hint = ("...", ", with your options in place of the dots") if has_options else ("", "")
    call = f"meshlab.load({str(spec)!r}).explore({arguments}).design({design!r}).save('design.yaml')"
    return f"Next step: save its spec in Python{hint}:\n  import meshlab; {call}"
