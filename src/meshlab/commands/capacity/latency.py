"""The `meshlab latency` command, which estimates request latency and evaluates etcd's Raft timeouts."""

from __future__ import annotations

import re
import time
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.base.units import humanize_duration
from meshlab.commands.output import (
    Json,
    Seed,
    Spec,
    Verbose,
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
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.api.analysis.latency import Latencies, Payload, ScenarioLatency
    from meshlab.model import Estimate, RaftGroup, Topology
    from meshlab.simulate.latency import Choice, Latency, TunnelCost


def latency(
    spec: Spec,
    request: Annotated[
        str, typer.Option("--request", help="one request type, or a workload with needs")
    ] = "",
    between: Annotated[
        str, typer.Option("--between", metavar="A,B", help="a round trip between two machines or workloads")
    ] = "",
    load: Annotated[
        float | None,
        typer.Option("--load", min=0, help="requests per second; default: a chain's peak, else idle"),
    ] = None,
    payload: Annotated[
        str,
        typer.Option("--payload", metavar="SIZE", help="size of each message, or REQUEST,RESPONSE: 1KB,5MB"),
    ] = "",
    timeout: Annotated[str, typer.Option("--timeout", help="the client's timeout, e.g. 5s")] = "",
    without: Annotated[
        list[str] | None,
        typer.Option("--without", metavar="NAMES", help="comma-separated components to treat as down"),
    ] = None,
    control_plane_rtt: Annotated[
        str, typer.Option("--control-plane-rtt", help="assumed RTT between control-plane nodes, e.g. 90ms")
    ] = "",
    worker_rtt: Annotated[
        str, typer.Option("--worker-rtt", help="assumed RTT from workers to the control plane, e.g. 90ms")
    ] = "",
    relay: Annotated[
        bool, typer.Option("--relay", help="assume that nodes relay around failed links (KubeSpan does not)")
    ] = False,
    scenario: Annotated[
        str, typer.Option("--scenario", help="show one request over time, through a scenario name or file")
    ] = "",
    replicates: Annotated[int, typer.Option("--replicates", min=1, help="runs of the scenario")] = 10,
    plot: Annotated[
        Path | None, typer.Option("--plot", metavar="FILE", help="write a PNG, SVG or PDF chart")
    ] = None,
    samples: Annotated[
        int | None,
        typer.Option(min=100, help="number of Monte Carlo samples; default: 20000, or 4000 for a chain"),
    ] = None,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Verbose = False,
    origin: Annotated[
        str, typer.Option("--origin", help="who sends the request: a group of users, a site or a machine")
    ] = "",
) -> None:
    """Estimate request latency. Example: `meshlab latency cluster.yaml --request api-write`"""
    from meshlab.api.analysis.latency import Latencies, ScenarioLatency, build_query
    from meshlab.api.analysis.scenario_arguments import build_scenario
    from meshlab.simulate.latency import REQUESTS, choices, stretch_topology, tunnel_cost

    check_plot_file(plot)
    original_topology = load_topology(spec)
    round_trips_s = {
        "masters": _parse_round_trip("--control-plane-rtt", control_plane_rtt),
        "workers": _parse_round_trip("--worker-rtt", worker_rtt),
    }
    topology = stretch_topology(original_topology, **round_trips_s)
    failed_names = split_list_option(without)
    endpoints = split_list_option([between])
    if between and (len(endpoints) != 2 or request):
        raise InputError.single("--between", "takes two names, and excludes --request", "for example web,db")
    if scenario and relay:
        raise InputError.single(
            "--relay", "cannot be combined with --scenario", "the simulator does not relay"
        )
    start = time.perf_counter()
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
                history = ScenarioLatency(
                    topology,
                    build_scenario(topology, scenario),
                    query,
                    replicates=replicates,
                    fail=failed_names,
                    progress=lambda done, total: update(done, total, ""),
                )
            document = history.to_dict() | {"elapsed_s": time.perf_counter() - start}
            _print_answer(history, document, format_result(history, verbose=verbose), plot, as_json)
            return
        with show_activity("estimating latency"):
            result = Latencies(topology, query, failed_names, relayed=relay)
            has_overrides = bool(failed_names) or any(round_trips_s.values())
            baseline = Latencies(original_topology, query).requests if has_overrides else ()
            tunnel_costs = [tunnel_cost(topology, question, query.options) for question in result.questions]
            timer_choices = [
                (group, choices(topology, group, seed=seed) if round_trips_s["masters"] else ())
                for group in topology.raft_groups
                if group.engine == "etcd"
            ]
    timer_reports = [_evaluate_timers(topology, group, candidates) for group, candidates in timer_choices]
    document = {
        "load_per_s": query.options.load,
        "without": failed_names,
        "relayed": relay,
        "round_trips_s": round_trips_s,
        "requests": [
            {**answer.to_dict(), "tunnel": asdict(tunnel)}
            for answer, tunnel in zip(result.requests, tunnel_costs, strict=True)
        ],
        "before": [answer.to_dict() for answer in baseline],
        "timers": timer_reports,
        "notes": list(result.notes),
        "elapsed_s": time.perf_counter() - start,
    }
    timer_lines = []
    if query.request is None or request in REQUESTS:
        for (group, candidates), report in zip(timer_choices, timer_reports, strict=True):
            if verbose and candidates:
                timer_lines.append(_format_timer_choices(group.name, candidates))
            else:
                timer_lines.append(_summarize_timers(report, candidates))
    text = _format_latencies(result, baseline, tunnel_costs, timer_lines, verbose)
    _print_answer(result, document, text, plot, as_json)


def _print_answer(
    result: Latencies | ScenarioLatency, document: dict[str, Any], text: str, plot: Path | None, as_json: bool
) -> None:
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


def _evaluate_timers(topology: Topology, group: RaftGroup, candidates: tuple[Choice, ...]) -> dict[str, Any]:
    from meshlab.simulate.latency import recommend_timers, timers

    current = timers(topology, group, group.heartbeat, group.election)
    recommended = timers(topology, group, *recommend_timers(topology, group))
    return {
        "group": group.name,
        "now": asdict(current),
        "advised": asdict(recommended),
        "choices": [asdict(choice) for choice in candidates],
    }


def _summarize_timers(report: dict[str, Any], candidates: tuple[Choice, ...]) -> str:
    """Say whether to change the timeouts. A simulated choice takes precedence over the tuning guide."""
    current, advised = ((report[key]["heartbeat"], report[key]["election"]) for key in ("now", "advised"))
    advised = next(((choice.heartbeat, choice.election) for choice in candidates if choice.chosen), advised)
    current_text, advised_text = (" and ".join(map(_format_time, pair)) for pair in (current, advised))
    subject = f"the heartbeat and election timeout of {report['group']}"
    if current == advised:
        return f"Keep {subject} at {current_text}."
    return f"Next: change {subject} from {current_text} to the recommended {advised_text}."


def _format_timer_choices(group: str, candidates: tuple[Choice, ...]) -> str:
    rows = [
        [
            f"{_format_time(choice.heartbeat)} / {_format_time(choice.election)}",
            _format_interval(choice.elected),
            _format_time(choice.slowest),
            f"{choice.split:.1%}",
            f"{choice.false_elections:.2g}",
            "recommended" if choice.chosen else choice.against,
        ]
        for choice in candidates
    ]
    columns = [
        "heartbeat / election",
        "new leader after (90 %)",
        "failover p99",
        "split votes",
        "spurious elections per day",
        "",
    ]
    return text_table(f"{group} timeouts", columns, rows)


def _format_latencies(
    result: Latencies,
    baseline: tuple[Latency, ...],
    tunnels: list[TunnelCost],
    timer_lines: list[str],
    verbose: bool,
) -> str:
    """Return the result, with the columns and lines that the command computed besides it."""
    from meshlab.api.analysis.latency import format_latency

    columns = {}
    if baseline:
        columns["p99 before"] = {answer.request: format_latency(answer.p99.value) for answer in baseline}
    if verbose:
        columns["WireGuard (mean)"] = {
            answer.request: f"{_format_time(tunnel.seconds)} ({tunnel.share:.1%})"
            if answer.failing < 1
            else ""
            for answer, tunnel in zip(result.requests, tunnels, strict=True)
        }
    more = ["the WireGuard overhead"]
    return format_result(result, verbose=verbose, closing=timer_lines, extra_columns=columns, more=more)


def _format_interval(seconds: Estimate) -> str:
    return f"{_format_time(seconds.mid)} ({_format_time(seconds.low)} to {_format_time(seconds.high)})"


def _format_time(seconds: float) -> str:
    return "never" if seconds == float("inf") else humanize_duration(seconds)
