"""The capacity command."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import date, timedelta
from pathlib import Path
from typing import Annotated, Any

import typer

from meshlab.commands.capacity.inputs import (
    Growth,
    Headers,
    Prometheus,
    Requirements,
    Selector,
    Usage,
    server,
)
from meshlab.commands.capacity.search import On, ahead
from meshlab.commands.output import (
    Json,
    Samples,
    Seed,
    Spec,
    answer,
    errors_as_options,
    progress_bar,
    ready,
    span,
    table,
    topology_of,
    working,
    writing,
)
from meshlab.model.errors import InputError
from meshlab.model.units import duration, size

MAX_ROWS = 20
Document = Mapping[str, Any]


def capacity(
    spec: Spec,
    more: Annotated[
        list[Path] | None, typer.Argument(metavar="[FILE]...", help="further files for --usage")
    ] = None,
    horizon: Annotated[str, typer.Option("--horizon", help="forecast period, such as 24mo or 3y")] = "24mo",
    on: On = "",
    usage: Usage = None,
    prometheus: Prometheus = None,
    headers: Headers = None,
    selector: Selector = "",
    history: Annotated[str, typer.Option("--history", help="period to read from Prometheus")] = "30d",
    growth: Growth = None,
    requirements: Requirements = None,
    plot: Annotated[
        Path | None, typer.Option("--plot", metavar="FILE", help="save the forecast as PNG, SVG or PDF")
    ] = None,
    samples: Samples = 20_000,
    seed: Seed = 0,
    as_json: Json = False,
    verbose: Annotated[bool, typer.Option("--verbose", "-v", help="show every row of each table")] = False,
) -> None:
    """Forecast when N+1 ends and resources run out. Example: `meshlab capacity cluster.yaml --horizon 24mo`"""
    from meshlab.api.analysis.capacity import Capacity
    from meshlab.planning.inputs import with_inputs
    from meshlab.planning.reference_date import day_of, today

    if more and not usage:
        raise InputError.single(
            more[0], "unexpected extra argument", "put --usage before files of measurements"
        )
    if plot and plot.suffix.lower() not in (".png", ".svg", ".pdf"):
        raise InputError.single(plot, "unknown image format", "use .png, .svg or .pdf")
    ready(plot)
    topology = topology_of(spec)
    day = day_of("--on", on)
    horizon_s = ahead(horizon)
    history_s = span("--history", history, "for example 90d")
    start = time.perf_counter()
    topology = with_inputs(topology, growth=growth, requirements=requirements)
    client = server(prometheus, headers)
    if usage or client or selector:
        with progress_bar("reading usage") as progress:
            files = [*(usage or ()), *(more or ())]
            topology = with_inputs(
                topology,
                usage=files,
                prometheus=client,
                selector=selector,
                history=history_s,
                day=day,
                progress=progress,
            )
    with errors_as_options(), working("forecasting"):
        result = Capacity(topology, horizon_s, 1.0, day or today(), samples=samples, seed=seed)
        document = result.to_dict() | {"elapsed_s": time.perf_counter() - start}
    if plot:
        figure: Any = result.plot()
        with writing(plot):
            figure.savefig(plot, dpi=150)
    answer(document, as_json, "" if as_json else "\n".join(_lines(document, horizon, verbose)))


def _lines(found: Document, horizon: str, verbose: bool) -> Iterator[str]:
    from meshlab.planning.report.formatting import DAYS, MOST_YEARS

    def format_section(title: str, columns: list[str], rows: list[list[str]]) -> Iterator[str]:
        if rows:
            yield "\n" + table(title, columns, rows if verbose else rows[:MAX_ROWS])
        if len(rows) > MAX_ROWS and not verbose:
            yield f"{len(rows) - MAX_ROWS} more rows: --verbose shows them"

    headline = found["headroom"]["summary"]
    cutoff_days = max(MOST_YEARS * DAYS, found["horizon_s"] / 86_400)
    resources = sorted(
        found["resources"],
        key=lambda resource: (_days(resource)[1], resource["subject"], resource["resource"]),
    )
    soon = [resource for resource in resources if verbose or _days(resource)[0] <= cutoff_days]
    yield headline
    yield from [f"does not fit: {problem}" for problem in found["shortages"]] or [found["verdict"]]
    specific = [resource for resource in soon if not resource["generic"]]
    if specific:
        first = specific[0]
        median_days = _days(first)[1]
        start = date.fromisoformat(found["day"])
        if median_days <= min(cutoff_days, (date.max - start).days):
            when = start + timedelta(median_days)
            yield f"first to run out: {first['resource']} of {first['subject']}, {_period(first)}, around {when}"
    for label, key in (("unknown", "not_known"), ("warning", "to_look_at"), ("note", "notes")):
        yield from (f"{label}: {text}" for text in found[key] if text != headline)
    columns = ["component", "resource", "runs out in (90 %)", f"within {horizon}", "growth", "consequence"]
    rows = [
        [
            resource["subject"],
            resource["resource"],
            _period(resource),
            f"{resource['within_horizon']:.1%}",
            resource["rests_on"],
            resource["consequence"],
        ]
        for resource in soon
    ]
    yield from format_section("", columns, rows)
    if hidden := len(resources) - len(soon):
        yield f"{hidden} more resources last over {cutoff_days / DAYS:.0f} years: --verbose shows them"
    losses = [
        loss for loss in found["n_plus_one"] if verbose or loss["survives"] is False or loss["unavailable"]
    ]
    rows = [
        [f"{loss['domain']} {loss['name']}", str(loss["moved"]), loss["reason"] or "recovers"]
        for loss in sorted(losses, key=lambda loss: loss["survives"] is not False)
    ]
    yield from format_section("single losses today", ["lost", "pods moved", "result"], rows)
    use = "current use" if all(row["pattern"] == "current" for row in found["usage"]) else "7-day peak"
    columns = ["component", "resource", "requested", use, "limit", "total growth per day", "history"]
    yield from format_section(
        "measured use (requests and peaks of workloads are per pod)",
        columns,
        list(map(_usage, found["usage"])),
    )
    columns = ["workload", "client", "cores", "memory", f"storage on {found['day']}", "source"]
    yield from format_section("minimum requirements", columns, list(map(_requirement, found["needs"])))
    rows = [
        [resource["workload"], resource["after"], _interval(resource["seconds"]), resource["way"]]
        for resource in found["recoveries"]
    ]
    yield from format_section("recovery time", ["workload", "after", "caught up in (90 %)", "method"], rows)


def _usage(row: Document) -> list[str]:
    def format_amount(value: float | None) -> str:
        if value is None:
            return "-"
        return size(round(value)) if row["unit"] == "B" else f"{round(value, 4):.3g}"

    cells = [format_amount(row[key]) for key in ("requested", "peak", "limit", "growth_per_day")]
    history = (
        "one sample" if row["pattern"] == "current" else f"{row['history_days']:.0f} d, {row['pattern']}"
    )
    return [row["component"], row["resource"], *cells, history]


def _requirement(node: Document) -> list[str]:
    cores, *sizes = (node[resource]["least"] for resource in ("cores", "memory", "storage"))
    amounts = [
        f"{cores:g}" if cores else "unknown",
        *(size(size_bytes) if size_bytes else "unknown" for size_bytes in sizes),
    ]
    return [node["workload"], node["runs"], *amounts, "; ".join(dict.fromkeys(_citations(node["sources"])))]


def _citations(sources: Sequence[str]) -> Iterator[str]:
    from meshlab.planning.provenance import describe, pieces

    for source in sources:
        if titles := [piece.title for piece in pieces(source) if not isinstance(piece, str)]:
            yield f"{titles[0]} ({source.rpartition(', ')[2]})"
        else:
            yield describe(source) if "[T]" in source or source.endswith("[M]") else "meshlab estimate"


def _interval(seconds: Document) -> str:
    return f"{duration(seconds['mid'])} ({duration(seconds['low'])} to {duration(seconds['high'])})"


def _days(resource: Document) -> list[float]:
    values = (resource["days_left"][key] for key in ("low", "mid", "high"))
    return [float("inf") if value is None else value for value in values]


def _period(resource: Document) -> str:
    def format_days(days: float) -> str:
        if days < 365:
            return f"{days:.0f} d" if days else "now"
        if days == float("inf"):
            return "never"
        return f"{days / 365.25:.1f} y" if days < 36_525 else "> 100 y"

    low, mid, high = map(format_days, _days(resource))
    return low if low in (high, "> 100 y") else f"{mid} ({low} to {high})"
