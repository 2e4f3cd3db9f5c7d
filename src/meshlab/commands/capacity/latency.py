"""The `meshlab latency` command, which estimates request latency and evaluates etcd's Raft timeouts."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Spec,
    errors_as_options,
    load_topology,
    parse_duration_option,
    print_notice,
    print_result,
    show_activity,
    table,
)
from meshlab.model.errors import InputError
from meshlab.model.units import humanize_duration

if TYPE_CHECKING:
    from meshlab.model import Estimate, RaftGroup, Topology
    from meshlab.planning.latency import Choice, Latency, TunnelCost


def latency(
    spec: Spec,
    request: Annotated[str, typer.Option("--request", help="show only this request type")] = "",
    load: Annotated[float, typer.Option("--load", min=0, help="requests per second (0: idle)")] = 0,
    without: Annotated[
        str, typer.Option("--without", metavar="NAMES", help="comma-separated components to treat as down")
    ] = "",
    stretch: Annotated[
        str, typer.Option("--control-plane-rtt", help="assumed RTT between control-plane nodes, e.g. 90ms")
    ] = "",
    away: Annotated[
        str, typer.Option("--worker-rtt", help="assumed RTT from workers to the control plane, e.g. 90ms")
    ] = "",
    relay: Annotated[
        bool, typer.Option("--relay", help="assume that nodes relay around failed links (KubeSpan does not)")
    ] = False,
    samples: Samples = 20_000,
    seed: Seed = 0,
    as_json: Json = False,
) -> None:
    """Estimate request latency. Example: `meshlab latency cluster.yaml --request api-write`"""
    from meshlab.api.analysis.latency import Latencies
    from meshlab.planning.assumptions import describe_assumed_fields
    from meshlab.planning.latency import choices, stretched, tunnel_cost

    original_topology = load_topology(spec)
    for note in describe_assumed_fields(original_topology, "the latency", "latency"):
        print_notice(note)
    round_trips_s = {
        "masters": _parse_round_trip("--control-plane-rtt", stretch),
        "workers": _parse_round_trip("--worker-rtt", away),
    }
    topology = stretched(original_topology, **round_trips_s)
    failed_names = [name.strip() for name in without.split(",") if name.strip()]
    has_overrides = bool(failed_names) or any(round_trips_s.values())
    start = time.perf_counter()
    with errors_as_options(fail="--without"), show_activity("estimating latency"):
        latencies = Latencies(
            topology, (), request or None, load, failed_names, samples=samples, seed=seed, relayed=relay
        ).requests
        baseline: tuple[Latency, ...] = ()
        if has_overrides:
            baseline = Latencies(
                original_topology, (), request or None, load, (), samples=samples, seed=seed
            ).requests
        tunnel_costs = [
            tunnel_cost(topology, estimate.request, samples=samples, seed=seed) for estimate in latencies
        ]
        timer_choices = []
        for group in topology.raft_groups:
            if group.engine == "etcd":
                timer_choices.append(
                    (group, choices(topology, group, seed=seed) if round_trips_s["masters"] else ())
                )
    timer_reports = [_evaluate_timers(topology, group, candidates) for group, candidates in timer_choices]
    document = {
        "load_per_s": load,
        "without": failed_names,
        "relayed": relay,
        "round_trips_s": round_trips_s,
        "requests": [
            {**estimate.to_dict(), "tunnel": tunnel.to_dict()}
            for estimate, tunnel in zip(latencies, tunnel_costs, strict=True)
        ],
        "before": [estimate.to_dict() for estimate in baseline],
        "timers": timer_reports,
        "elapsed_s": time.perf_counter() - start,
    }
    text = _format_latencies(latencies, baseline, tunnel_costs)
    for (group, candidates), report in zip(timer_choices, timer_reports, strict=True):
        text += "\n" + (
            _format_timer_choices(group.name, candidates) if candidates else _format_timers(report)
        )
    print_result(document, as_json, text)


def _parse_round_trip(option: str, text: str) -> float:
    """Parse a round-trip time to seconds. 0 means that the option was not given."""
    seconds = parse_duration_option(option, text, f"for example {option} 90ms") if text else 0.0
    if seconds > 2:
        raise InputError.single(option, f"must be at most 2s, got {text}", "for example 90ms")
    return seconds


def _evaluate_timers(topology: Topology, group: RaftGroup, candidates: tuple[Choice, ...]) -> dict[str, Any]:
    from meshlab.planning.latency import advised, timers

    current = timers(topology, group, group.heartbeat, group.election)
    recommended = timers(topology, group, *advised(topology, group))
    return {
        "group": group.name,
        "now": current.to_dict(),
        "advised": recommended.to_dict(),
        "choices": [choice.to_dict() for choice in candidates],
    }


def _format_timers(report: dict[str, Any]) -> str:
    current = report["now"]
    recommended = report["advised"]
    timeouts = f"{_format_time(current['heartbeat'])} / {_format_time(current['election'])}"
    failover = _format_time(current["failover"])
    text = (
        f"{report['group']} heartbeat / election timeout: {timeouts}; an election starts {failover}"
        f" after the leader fails (mean), at most {current['false_elections']:.2g} spurious elections per day"
    )
    if (current["heartbeat"], current["election"]) == (recommended["heartbeat"], recommended["election"]):
        return text + "; matches etcd's tuning guide"
    return (
        text + f"; etcd's tuning guide suggests {_format_time(recommended['heartbeat'])}"
        f" / {_format_time(recommended['election'])}"
    )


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
    return table(f"{group} timeouts", columns, rows)


def _format_latencies(
    latencies: tuple[Latency, ...], baseline: tuple[Latency, ...], tunnels: list[TunnelCost]
) -> str:
    rows = []
    baseline_by_request = {estimate.request: estimate for estimate in baseline}
    for estimate, tunnel in zip(latencies, tunnels, strict=True):
        problems = [f"saturated: {estimate.saturated}"] if estimate.saturated else []
        problems += (
            [f"{estimate.failing:.0%} have no route"] if estimate.failing and not estimate.saturated else []
        )
        rows.append(
            [
                estimate.request,
                *(_format_time(quantile.value) for quantile in (estimate.p50, estimate.p95, estimate.p99)),
                *([_format_time(baseline_by_request[estimate.request].p99.value)] if baseline else []),
                estimate.dominant,
                f"{_format_time(tunnel.seconds)} ({tunnel.share:.1%})" if estimate.failing < 1 else "",
                f"{estimate.most:,.0f}" if estimate.most < 1e9 else "",
                "; ".join(problems),
            ]
        )
    columns = ["request", "p50", "p95", "p99", *(["p99 before"] if baseline else [])]
    slowest = max(latencies, key=lambda estimate: estimate.p99.value, default=None)
    title = f"highest p99 latency: {_format_time(slowest.p99.value)} ({slowest.request})" if slowest else ""
    return table(title, [*columns, "slowest hop", "WireGuard (mean)", "max requests/s", "note"], rows)


def _format_interval(seconds: Estimate) -> str:
    return f"{_format_time(seconds.mid)} ({_format_time(seconds.low)} to {_format_time(seconds.high)})"


def _format_time(seconds: float) -> str:
    return "never" if seconds == float("inf") else humanize_duration(seconds)
