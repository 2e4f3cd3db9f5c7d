"""The `meshlab latency` command, which estimates request latency and evaluates etcd's Raft timeouts."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.options import Json, Seed, Spec, Verbose
from meshlab.commands.output import (
    check_plot_file,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_notice,
    print_result,
    progress_bar,
    show_activity,
    split_list_option,
    write_figure,
)
from meshlab.commands.screen import format_result

if TYPE_CHECKING:
    from meshlab.api.analysis.latency import Payload


def latency(
    spec: Spec,
    request: Annotated[str, typer.Option(help="one request type, or a workload with needs")] = "",
    between: Annotated[
        str, typer.Option(metavar="A,B", help="a round trip between two machines or workloads")
    ] = "",
    load: Annotated[
        float | None,
        typer.Option(min=0, help="requests per second; default: a chain's peak, else idle"),
    ] = None,
    payload: Annotated[
        str,
        typer.Option(metavar="SIZE", help="size of each message, or REQUEST,RESPONSE: 1KB,5MB"),
    ] = "",
    timeout: Annotated[str, typer.Option(help="the client's timeout, e.g. 5s")] = "",
    without: Annotated[
        list[str] | None,
        typer.Option(metavar="NAMES", help="comma-separated components to treat as down"),
    ] = None,
    control_plane_rtt: Annotated[
        str, typer.Option(help="assumed RTT between control-plane nodes, e.g. 90ms")
    ] = "",
    worker_rtt: Annotated[
        str, typer.Option(help="assumed RTT from workers to the control plane, e.g. 90ms")
    ] = "",
    relay: Annotated[
        bool, typer.Option("--relay", help="assume that nodes relay around failed links (KubeSpan does not)")
    ] = False,
    scenario: Annotated[
        str, typer.Option(help="show one request over time, through a scenario name or file")
    ] = "",
    replicates: Annotated[int, typer.Option(min=1, help="runs of the scenario")] = 10,
    plot: Annotated[Path | None, typer.Option(metavar="FILE", help="write a PNG, SVG or PDF chart")] = None,
    samples: Annotated[
        int | None,
        typer.Option(min=100, help="number of Monte Carlo samples; default: 20000, or 4000 for a chain"),
    ] = None,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Verbose = False,
    origin: Annotated[
        str, typer.Option(help="who sends the request: a group of users, a site or a machine")
    ] = "",
) -> None:
    """Estimate request latency. Example: `meshlab latency cluster.yaml --request api-write`"""
    from meshlab.api.analysis.latency import Latencies, ScenarioLatency, build_query
    from meshlab.api.analysis.scenario_arguments import build_scenario
    from meshlab.api.latency_details import LatencyDetails
    from meshlab.simulate.latency import with_round_trips

    check_plot_file(plot)
    design = load_topology(spec)
    round_trips_s = {
        "masters": _parse_round_trip("--control-plane-rtt", control_plane_rtt),
        "workers": _parse_round_trip("--worker-rtt", worker_rtt),
    }
    topology = with_round_trips(design, **round_trips_s)
    failed_names = split_list_option(without)
    endpoints = split_list_option([between])
    if between and (len(endpoints) != 2 or request):
        raise InputError.single("--between", "takes two names, and excludes --request", "for example web,db")
    if scenario and relay:
        raise InputError.single(
            "--relay", "cannot be combined with --scenario", "the simulator does not relay"
        )
    start = time.perf_counter()
    result: Latencies | ScenarioLatency
    with errors_as_options(
        fail="--without", payload="--payload", timeout="--timeout", simulate="--scenario", origin="--origin"
    ):
        query = build_query(
            topology,
            endpoints,
            request or None,
            load=load,
            payload=_split_payload(payload),
            timeout=timeout or None,
            origin=origin or None,
            samples=samples,
            seed=seed,
        )
        if scenario:
            with progress_bar("simulating") as update:
                result = ScenarioLatency(
                    topology,
                    build_scenario(topology, scenario),
                    query,
                    replicates=replicates,
                    fail=failed_names,
                    progress=lambda done, total: update(done, total, ""),
                )
            document = result.to_dict()
            text = format_result(result, verbose=verbose)
        else:
            with show_activity("estimating latency"):
                details = LatencyDetails(design, query, failed_names, round_trips_s, relayed=relay)
            result = details.result
            document = details.to_dict()
            text = format_result(
                result,
                verbose=verbose,
                closing=details.describe_timers(verbose),
                extra_columns=details.format_columns(verbose),
                more=["the WireGuard overhead"],
            )
    document["elapsed_s"] = time.perf_counter() - start
    if plot:
        write_figure(plot, result.plot())
        print_notice(f"wrote {plot}")
    print_result(document, as_json, text)


def _split_payload(text: str) -> Payload | None:
    """Split REQUEST,RESPONSE at a comma that follows a unit; other commas group digits."""
    sizes = re.split(r"(?<=[A-Za-z]),|(?<=^0),", text, maxsplit=1)
    return (sizes[0], sizes[1]) if len(sizes) == 2 else text or None


def _parse_round_trip(option: str, text: str) -> float:
    """Parse a round-trip time to seconds. 0 means that the option was not given."""
    seconds = parse_duration_option(option, text, f"for example {option} 90ms") if text else 0.0
    if seconds > 2:
        raise InputError.single(option, f"must be at most 2s, got {text}", "for example 90ms")
    return seconds
