"""HTML for what-if results: the verdict on capacity, and tables of the chains, capacity, latency, downtime and cost."""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.reporting.html import Cell, html_table, keep_dates_whole, render_message
from meshlab.capacity.chains import HEADINGS, ChainSummary
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.forecast import summarise_capacity
from meshlab.capacity.outlook import CapacityPrediction
from meshlab.capacity.report.answers import NOTABLE_RISK
from meshlab.capacity.report.chapters.redundancy import describe_status
from meshlab.capacity.report.formatting import (
    DAYS,
    MOST_YEARS,
    least,
    milliseconds,
    minutes,
    minutes_between,
    money,
    share,
    span,
    years,
)
from meshlab.model import State
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.latency import REQUESTS, Latency
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.simulate.verdict.row import LossRow
from meshlab.views.interval_bar import render_interval_bar
from meshlab.views.shortlist import MAX_WORKLOADS, put_chains_first

type _CellsByChain = Mapping[str, Sequence[str]]

_MAX_RESOURCE_ROWS = 5
_CONTROL_PLANE_REQUESTS = [request for request in REQUESTS if request != "chain-rpc"]
_LEGEND = "Bar: 90 % interval; line: estimate; circle: before the change; dashed: planning horizon."
_GOOD, _WARNING, _BAD = "●", "▲", "✖"


class Statement(NamedTuple):
    """A sentence and its symbol: ● good, ▲ warning or ✖ bad."""

    symbol: str
    text: str


def get_verdict(result: EvaluatedDesign) -> Statement:
    """Return the title of `Cluster.capacity` for the changed design."""
    headroom, day = result.headroom, result.resolved.day
    forecast = CapacityPrediction(headroom, result.fits, result.resources, day, result.conditions.horizon_s)
    first = forecast.findings[0]
    if math.isfinite(first.days):
        return Statement(_BAD, first.text)
    is_uncertain = headroom.first_limit.status == "unknown" or headroom.quorum_lost
    return Statement(_WARNING if is_uncertain else _GOOD, first.text)


def list_warnings(result: EvaluatedDesign, verdict: str) -> list[Statement]:
    """Return what the verdict does not cover, but must not be missed in the tables."""
    warnings = [Statement(_WARNING, text) for text in result.headroom.sentences if text != verdict]
    riskiest = max(result.resources, key=lambda resource: resource.within_horizon, default=None)
    if riskiest and riskiest.within_horizon > NOTABLE_RISK:
        risk = f"within {span(result.conditions.horizon_s)} is {share(riskiest.within_horizon)}"
        warnings.append(
            Statement(_WARNING, f"The risk that {riskiest.subject} runs out of {riskiest.resource} {risk}")
        )
    if unknown := summarise_capacity(result.fits, result.resources).unknown:
        warnings.append(Statement(_WARNING, f"Not checked: {join_truncated(unknown, 2)}"))
    if result.cost.missing:
        warnings.append(Statement(_WARNING, f"The cost excludes {'; '.join(result.cost.missing)}"))
    return warnings


def render_verdict(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    """Render what is quick to compute: the verdict, the warnings, and the chains' requests at the peak."""
    first = get_verdict(result)
    statements = first, *list_warnings(result, first.text)
    verdict, *warnings = (f"{symbol} {render_message(text)}." for symbol, text in statements)
    return (
        f'<p class="meshlab-answer" aria-live="polite" style="max-width:70em">{verdict}</p>'
        f'<p style="max-width:70em">{"<br>".join(warnings)}</p>{_render_requests(result, baseline)}'
    )


def render_tables(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    """Render the other results, showing the baseline wherever it differs."""
    tables = (
        render_chains(result.chains, baseline.chains),
        _render_pools(result) + _render_capacity(result, baseline),
        _render_latency(result, baseline),
        _render_availability(result, baseline),
        _render_cost(result, baseline),
    )
    cells = "".join(f'<div style="margin:0 28px 12px 0">{table}</div>' for table in tables if table)
    return (
        f'<div style="display:flex;flex-wrap:wrap;align-items:flex-start">{cells}</div>'
        f'<p style="opacity:.75;margin:0">{_LEGEND}</p>'
    )


def render_chains(chains: Sequence[ChainSummary], baseline: Sequence[ChainSummary]) -> str:
    """Render one row for each chain. A value that differs from the baseline is bold, and follows the old one."""
    new, old = ({chain.workload.name: chain.format_cells() for chain in side} for side in (chains, baseline))
    return _render_changed_rows("meshlab-chains", "", HEADINGS, new, old)


def _render_requests(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    new, old = (
        {name: _format_requests(row) for name, row in design.table.settle().items()}
        for design in (result, baseline)
    )
    headings = ("requests/s", "load", "failed requests", "p99")
    return _render_changed_rows("meshlab-peak", "At the peak, with nothing down", headings, new, old)


def _format_requests(row: LossRow) -> tuple[str, ...]:
    rate = f"{row.chain.rate:,.0f}" if row.chain.rate else "unknown"
    if not row.is_available:
        return rate, "✖ down", format_failed_share(row.failed_fraction), "–"
    if row.load is None:
        return rate, "unknown", "unknown", "unknown"
    p99 = milliseconds(row.measure_p99_s()) if row.state is State.UP else "–"
    return rate, f"{100 * row.load:,.0f} %", format_failed_share(round(row.failed_fraction, 5)), p99


def _render_changed_rows(
    css_class: str, caption: str, headings: Sequence[str], new: _CellsByChain, old: _CellsByChain
) -> str:
    rows = []
    for name, cells in new.items():
        changes = (
            after if after == before else Cell(f"{before} → {after}", style="font-weight:700")
            for before, after in zip(old.get(name, cells), cells, strict=True)
        )
        rows.append((name, *changes))
    return keep_dates_whole(html_table(css_class, caption, ["chain", *headings], rows)) if rows else ""


def _render_pools(result: EvaluatedDesign) -> str:
    """Render the N+1 date of each node pool and the exceptions."""
    headroom = result.headroom
    if not headroom.pools:
        return ""
    rows = [
        (pool.name, describe_status(pool), f"{pool.resource}, by {pool.limited_by}" if pool.resource else "")
        for pool in headroom.pools
    ]
    table = html_table("meshlab-pools", "N+1 capacity by node pool", ["pool", "N+1 capacity", "limit"], rows)
    notes = [*headroom.exception_lines, *([headroom.maxima.summary] if headroom.maxima else [])]
    return table + "".join(f'<p style="max-width:36em">{render_message(note)}.</p>' for note in notes)


def _render_capacity(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    if not result.resources:
        return ""
    baseline_resources = {(resource.subject, resource.resource): resource for resource in baseline.resources}
    axis_range = (0.0, MOST_YEARS)
    horizon = result.conditions.horizon_s / 86_400 / DAYS  # seconds to years
    rows: list[tuple[str | Cell, ...]] = []
    for resource in result.resources[:_MAX_RESOURCE_ROWS]:
        previous = baseline_resources.get((resource.subject, resource.resource))
        days = resource.days_left
        bar = render_interval_bar(
            *(value / DAYS for value in (days.low, days.mid, days.high)),
            axis_range=axis_range,
            limit=horizon,
            baseline=previous.days_left.mid / DAYS if previous else None,
            alt_text=f"runs out in {years(days.mid)}",
        )
        time_left = years(days.mid) if resource.fits else "does not fit"
        name = f"{resource.subject}, {resource.resource}"
        rows.append((name, time_left, _to_cell(bar), share(resource.within_horizon)))
    headings = [
        "resource",
        "runs out in",
        f"0 to {MOST_YEARS:.0f} years",
        f"risk within {span(result.conditions.horizon_s)}",
    ]
    return html_table("meshlab-runout", "Time until resources run out", headings, rows)


def _render_latency(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    baseline_latencies = {
        latency.request: latency for latency in baseline.measure_latencies(_CONTROL_PLANE_REQUESTS)
    }
    rows: list[tuple[str | Cell, ...]] = []
    for latency in result.measure_latencies(_CONTROL_PLANE_REQUESTS):
        bar = _to_cell(_render_latency_bar(latency, baseline_latencies.get(latency.request)))
        cause = f"✖ {latency.saturated} saturated" if latency.saturated else latency.dominant
        if latency.failing and not latency.saturated:
            cause = f"✖ {format_failed_share(latency.failing)} fail"
        rows.append(
            (latency.request, milliseconds(latency.p50.value), milliseconds(latency.p99.value), bar, cause)
        )
    headings = ["request", "p50", "p99", "p50 to p99: 1 to 1,000 ms", "largest contributor"]
    return html_table("meshlab-requests", "Latency of the control plane", headings, rows) if rows else ""


def _render_latency_bar(latency: Latency, previous: Latency | None) -> str:
    low, mid, high = (1000 * quantile.value for quantile in (latency.p50, latency.p50, latency.p99))
    return render_interval_bar(
        low,
        mid,
        high,
        axis_range=(1.0, 1000.0),
        logarithmic=True,
        baseline=1000 * previous.p50.value if previous else None,
        alt_text=f"p50 {milliseconds(latency.p50.value)}, p99 {milliseconds(latency.p99.value)}",
    )


def _render_availability(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    rows: list[tuple[str | Cell, ...]] = []
    services = [(name, result.services[name]) for name in put_chains_first(result.topology, result.services)]
    caption = "Expected downtime"
    if len(services) > MAX_WORKLOADS:
        caption += f" of the worst {MAX_WORKLOADS} of {len(services):,} services"
        services = sorted(services, key=lambda item: -item[1].unavailability)[:MAX_WORKLOADS]
    for name, service in services:
        previous = baseline.services.get(name)
        low, high = (bound * MINUTES_PER_YEAR for bound in service.interval)
        bar = render_interval_bar(
            low,
            service.downtime_minutes_per_year,
            high,
            axis_range=(0.1, 1000.0),
            logarithmic=True,
            baseline=previous.downtime_minutes_per_year if previous else None,
            alt_text=f"down {minutes(service.downtime_minutes_per_year)} minutes per year",
        )
        main_cause = " and ".join(service.cut_sets[0].events) if service.cut_sets else ""
        downtime = minutes_between(low, service.downtime_minutes_per_year, high)
        rows.append((name, downtime, _to_cell(bar), main_cause))
    headings = ["service", "downtime per year", "0.1 to 1,000 min", "main cause"]
    return html_table("meshlab-downtime", caption, headings, rows) if rows else ""


def _render_cost(result: EvaluatedDesign, baseline: EvaluatedDesign) -> str:
    difference = result.cost.monthly.mid - baseline.cost.monthly.mid
    change = (
        f"{'+' if difference > 0 else '−'}{money(abs(difference))}" if abs(difference) >= 0.5 else "unchanged"
    )
    rows = [("total", least(result.cost), change)]
    return html_table("meshlab-cost", "Monthly cost", ["item", "USD", "change"], rows)


def _to_cell(bar: str) -> Cell:
    return Cell(markup=bar, style="vertical-align:middle")
