"""Commands that answer planning questions: latency, capacity, cost."""

from __future__ import annotations

import time
from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.capacity.search import On, ahead
from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Sources,
    Spec,
    answer,
    finite,
    say,
    span,
    table,
    topology_of,
    working,
)
from meshlab.model.errors import InputError
from meshlab.model.units import duration, size

if TYPE_CHECKING:
    from meshlab.model import Estimate, RaftGroup, Topology
    from meshlab.planning import Recovery, Resource
    from meshlab.planning.capacity import Node, Room
    from meshlab.planning.latency import Choice, Latency, TunnelCost
    from meshlab.planning.tables import Row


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
    from meshlab.planning.assumed import assumed
    from meshlab.planning.latency import choices, request_latencies, stretched, tunnel_cost

    spec_says, load = topology_of(spec), finite("--load", load)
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
    options = {"load": load, "samples": samples, "seed": seed}
    with working("estimating latency"):
        found = request_latencies(topology, request, without=down, relayed=relay, **options)
        before = request_latencies(spec_says, request, **options) if changed else ()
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
    now, better = one["now"], one["advised"]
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


def capacity(
    spec: Spec,
    horizon: Annotated[str, typer.Option("--horizon", help="forecast period, such as 24mo or 3y")] = "24mo",
    on: On = "",
    samples: Samples = 20_000,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Annotated[
        bool, typer.Option("--verbose", "-v", help="also list resources that last decades")
    ] = False,
) -> None:
    """Check that workloads fit and when resources run out. Example: `meshlab capacity cluster.yaml --horizon 24mo`"""
    from meshlab.planning import fits, forecast, recoveries
    from meshlab.planning.capacity import nodes, room
    from meshlab.planning.day import day_of, today
    from meshlab.planning.report.words import DAYS, MOST_YEARS

    topology, day = topology_of(spec), day_of("--on", on) or today()
    seconds = ahead(horizon)
    start = time.perf_counter()
    with working("forecasting"):
        found = fits(topology, day)
        resources = forecast(topology, horizon=seconds, samples=samples, seed=seed, day=day)
        back = recoveries(topology, samples=samples, seed=seed)
        needs = nodes(topology, day)
    said = room(found, resources)
    document = {
        "day": day.isoformat(),
        "horizon_s": seconds,
        "worlds": samples,
        "seed": seed,
        "verdict": said.verdict,
        "does_not_fit": [asdict(fit) for fit in found if not fit.fits],
        "not_known": list(said.unknown),
        "to_look_at": list(said.scarce),
        "needs": [node.to_dict() for node in needs],
        "resources": [resource.to_dict() for resource in resources],
        "recoveries": [recovery.to_dict() for recovery in back],
        "elapsed_s": time.perf_counter() - start,
    }
    cutoff_days = float("inf") if verbose else max(MOST_YEARS * DAYS, seconds / 86_400)
    answer(document, as_json, _capacity_told(said, needs, resources, back, horizon, f"{day}", cutoff_days))


def _capacity_told(
    said: Room,
    needs: tuple[Node, ...],
    resources: tuple[Resource, ...],
    back: tuple[Recovery, ...],
    horizon: str,
    day: str,
    cutoff_days: float,
) -> str:
    lines = [f"does not fit: {problem}" for problem in said.short] or [said.verdict]
    lines += [f"unknown: {what}" for what in said.unknown]
    lines += [f"below the recommendation: {what}" for what in said.scarce]
    rows = [
        [r.subject, r.resource, _days(r.days_left), f"{r.within_horizon:.1%}", r.rests_on, r.consequence]
        for r in sorted(resources, key=lambda r: (r.days_left.mid, r.subject, r.resource))
        if r.days_left.low <= cutoff_days
    ]
    if rows:
        columns = [
            "component",
            "resource",
            "runs out in (90 %)",
            f"within {horizon}",
            "growth",
            "consequence",
        ]
        where, what, when = rows[0][:3]
        lines.insert(len(said.short) or 1, f"first to run out: {what} of {where}, {when}")
        lines += ["", table("", columns, rows)]
    if hidden := len(resources) - len(rows):
        lines.append(
            f"{hidden} more resources last over {cutoff_days / 365.25:.0f} years: --verbose shows them"
        )
    if needs:
        lines += ["", _needs_told(needs, day)]
    rows = [[one.workload, one.after, _interval(one.seconds), one.way] for one in back]
    if rows:
        lines += ["", table("recovery time", ["workload", "after", "caught up in (90 %)", "method"], rows)]
    return "\n".join(lines)


def _needs_told(needs: tuple[Node, ...], day: str) -> str:
    """What the machines were held against where the spec asks for less: by client and mode, with its documents."""
    rows = [
        [
            node.workload,
            node.runs,
            f"{node.cores.least:g}" if node.cores.least else "unknown",
            size(node.memory.least) if node.memory.least else "unknown",
            size(node.storage.least) if node.storage.least else "unknown",
            "; ".join(_documents(node.sources)),
        ]
        for node in needs
    ]
    columns = ["workload", "client", "cores", "memory", f"storage on {day}", "source"]
    return table("minimum requirements", columns, rows)


def _documents(sources: tuple[str, ...]) -> list[str]:
    """The documents that provenances name, each with the day of the figure; what names none is an estimate of ours."""
    from meshlab.planning.provenance import pieces

    found = []
    for source in sources:
        day = source.rpartition(", ")[2]
        titles = [piece.title for piece in pieces(source) if not isinstance(piece, str)]
        found += [f"{title} ({day})" for title in titles[:1]] or ["meshlab estimate"]
    return list(dict.fromkeys(found))


def _days(days: Estimate) -> str:
    def one(value: float) -> str:
        years = value / 365.25
        return "never" if value == float("inf") else f"{years:.1f} y" if years < 100 else "> 100 y"

    if days.high == 0:
        return "now"
    if days.low > 36_525 and days.low != float("inf"):
        return one(days.low)
    return f"{one(days.mid)} ({one(days.low)} to {one(days.high)})" if days.low != float("inf") else "never"


def cost(
    spec: Spec,
    live: Annotated[
        bool, typer.Option("--live-prices", help="fetch instance and disk prices from the AWS Pricing API")
    ] = False,
    profile: Annotated[str, typer.Option("--profile", help="AWS profile for --live-prices")] = "",
    samples: Samples = 20_000,
    seed: Seed = 0,
    sources: Sources = False,
    as_json: Json = False,
) -> None:
    """Estimate the monthly cost, item by item. Example: `meshlab cost cluster.yaml`"""
    from meshlab.planning import monthly_cost
    from meshlab.planning.cost import borrowed
    from meshlab.planning.provenance import describe

    topology = topology_of(spec)
    found = _live_prices(topology, profile) if live else None
    notes = borrowed(topology, found or {})
    for note in notes:
        say(note)
    with working("estimating costs"):
        *items, total = monthly_cost(topology, samples=samples, seed=seed, live_prices=found)
    document = {
        "currency": "USD",
        "worlds": samples,
        "seed": seed,
        "items": [item.to_dict() for item in items],
        "total": asdict(total.monthly),
        "total_is_at_least": bool(total.missing),
        "not_in_it": list(total.missing),
        "notes": list(notes),
    }
    rows = [
        [
            item.item,
            f"{item.count:.4g} {item.unit}",
            "unknown" if item.missing else _dollars(item.monthly),
            describe(item.source, urls=sources) if sources or item.missing else "",
        ]
        for item in items
    ]
    least = "at least " if total.missing else ""
    rows.append(["total", "", least + _dollars(total.monthly), "sum per sample" if sources else ""])
    title = f"{topology.name}: {least}{total.monthly.mid:,.0f} USD per month"
    text = table(title, ["item", "quantity", "USD per month (90 %)", "source"], rows)
    answer(document, as_json, text)


def _live_prices(topology: Topology, profile: str) -> dict[str, Row]:
    from meshlab.live.aws.prices import PRICING_REGION, live_prices
    from meshlab.live.aws.session import AwsSession
    from meshlab.planning.tables import priced_in

    regions = {
        site.name: site.region for site in topology.sites if site.place == "aws-region" and site.region
    }
    if not regions:
        raise InputError.single("--live-prices", "the spec has no AWS region", "omit this option")
    session = AwsSession(PRICING_REGION, profile=profile or None)
    found: dict[str, Row] = {}
    try:
        for region in sorted(set(regions.values())):
            machines = [m for m in topology.machines if m.instance_type and regions.get(m.site) == region]
            kinds = {machine.instance_type for machine in machines}
            volumes = {d.medium for m in machines for d in m.disks if d.medium in ("gp3", "io2")}
            asked = live_prices(session, region, kinds, volumes)
            found |= {priced_in(item, region): row for item, row in asked.items()}
        return found
    finally:
        session.close()


def _dollars(monthly: Estimate) -> str:
    if monthly.high - monthly.low < 0.005:
        return f"{monthly.mid:,.2f}"
    return f"{monthly.mid:,.2f} ({monthly.low:,.2f} to {monthly.high:,.2f})"
