"""The latency command."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Spec,
    answer,
    errors_as_options,
    say,
    span,
    table,
    topology_of,
    working,
)
from meshlab.model.errors import InputError
from meshlab.model.units import duration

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
    from meshlab.planning.assumed import assumed
    from meshlab.planning.latency import choices, stretched, tunnel_cost

    spec_says = topology_of(spec)
    for note in assumed(spec_says, "the latency", "latency"):
        say(note)
    far = {
        "masters": _round_trip("--control-plane-rtt", stretch),
        "workers": _round_trip("--worker-rtt", away),
    }
    topology = stretched(spec_says, **far)
    down = [name.strip() for name in without.split(",") if name.strip()]
    changed = bool(down) or any(far.values())
    start = time.perf_counter()
    with errors_as_options(fail="--without"), working("estimating latency"):
        found = Latencies(
            topology, (), request or None, load, down, samples=samples, seed=seed, relayed=relay
        ).requests
        before: tuple[Latency, ...] = ()
        if changed:
            before = Latencies(spec_says, (), request or None, load, (), samples=samples, seed=seed).requests
        tunnels = [tunnel_cost(topology, one.request, samples=samples, seed=seed) for one in found]
        timed = []
        for group in topology.raft_groups:
            if group.engine == "etcd":
                timed.append((group, choices(topology, group, seed=seed) if far["masters"] else ()))
    told = [_timers_of(topology, group, tried) for group, tried in timed]
    document = {
        "load_per_s": load,
        "without": down,
        "relayed": relay,
        "round_trips_s": far,
        "requests": [
            {**one.to_dict(), "tunnel": tunnel.to_dict()} for one, tunnel in zip(found, tunnels, strict=True)
        ],
        "before": [one.to_dict() for one in before],
        "timers": told,
        "elapsed_s": time.perf_counter() - start,
    }
    text = _latency_told(found, before, tunnels)
    for (group, tried), one in zip(timed, told, strict=True):
        text += "\n" + (_choices_told(group.name, tried) if tried else _timers_told(one))
    answer(document, as_json, text)


def _round_trip(option: str, text: str) -> float:
    seconds = span(option, text, f"for example {option} 90ms") if text else 0.0
    if seconds > 2:
        raise InputError.single(option, f"must be at most 2s, got {text}", "for example 90ms")
    return seconds


def _timers_of(topology: Topology, group: RaftGroup, tried: tuple[Choice, ...]) -> dict[str, Any]:
    from meshlab.planning.latency import advised, timers

    now = timers(topology, group, group.heartbeat, group.election)
    better = timers(topology, group, *advised(topology, group))
    return {
        "group": group.name,
        "now": now.to_dict(),
        "advised": better.to_dict(),
        "choices": [choice.to_dict() for choice in tried],
    }


def _timers_told(one: dict[str, Any]) -> str:
    now = one["now"]
    better = one["advised"]
    pair = f"{_time(now['heartbeat'])} / {_time(now['election'])}"
    text = (
        f"{one['group']} heartbeat / election timeout: {pair}; an election starts {_time(now['failover'])}"
        f" after the leader fails (mean), at most {now['false_elections']:.2g} spurious elections per day"
    )
    if (now["heartbeat"], now["election"]) == (better["heartbeat"], better["election"]):
        return text + "; matches etcd's tuning guide"
    return text + f"; etcd's tuning guide suggests {_time(better['heartbeat'])} / {_time(better['election'])}"


def _choices_told(group: str, tried: tuple[Choice, ...]) -> str:
    rows = [
        [
            f"{_time(one.heartbeat)} / {_time(one.election)}",
            _interval(one.elected),
            _time(one.slowest),
            f"{one.split:.1%}",
            f"{one.false_elections:.2g}",
            "recommended" if one.chosen else one.against,
        ]
        for one in tried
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


def _latency_told(found: tuple[Latency, ...], before: tuple[Latency, ...], tunnels: list[TunnelCost]) -> str:
    rows = []
    was = {one.request: one for one in before}
    for one, tunnel in zip(found, tunnels, strict=True):
        trouble = [f"saturated: {one.saturated}"] if one.saturated else []
        trouble += [f"{one.failing:.0%} have no route"] if one.failing and not one.saturated else []
        rows.append(
            [
                one.request,
                *(_time(quantile.value) for quantile in (one.p50, one.p95, one.p99)),
                *([_time(was[one.request].p99.value)] if before else []),
                one.dominant,
                f"{_time(tunnel.seconds)} ({tunnel.share:.1%})" if one.failing < 1 else "",
                f"{one.most:,.0f}" if one.most < 1e9 else "",
                "; ".join(trouble),
            ]
        )
    columns = ["request", "p50", "p95", "p99", *(["p99 before"] if before else [])]
    slowest = max(found, key=lambda one: one.p99.value, default=None)
    title = f"highest p99 latency: {_time(slowest.p99.value)} ({slowest.request})" if slowest else ""
    return table(title, [*columns, "slowest hop", "WireGuard (mean)", "max requests/s", "note"], rows)


def _interval(seconds: Estimate) -> str:
    return f"{_time(seconds.mid)} ({_time(seconds.low)} to {_time(seconds.high)})"


def _time(seconds: float) -> str:
    return "never" if seconds == float("inf") else duration(seconds)
