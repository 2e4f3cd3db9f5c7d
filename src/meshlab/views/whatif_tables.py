"""HTML for what-if results: a summary followed by capacity, latency, downtime and cost tables."""

from __future__ import annotations

from collections.abc import Sequence

from meshlab.availability.exact.services import MINUTES_PER_YEAR
from meshlab.model.messages.sanitize import join_truncated
from meshlab.planning.capacity import Resource, summarise_capacity
from meshlab.planning.chains import HEADINGS, ChainSummary
from meshlab.planning.explore.formatting import format_failure_share
from meshlab.planning.latency import Latency
from meshlab.planning.report.chapters.redundancy import describe_status
from meshlab.planning.report.dates import NOTABLE_RISK
from meshlab.planning.report.formatting import (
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
from meshlab.planning.whatif import WhatIfResult
from meshlab.planning.whatif.evaluator import COMPARISON_SAMPLES
from meshlab.reporting.html import Cell, html_table, keep_dates_whole, render_message
from meshlab.views.interval_bar import render_interval_bar
from meshlab.views.shortlist import MAX_WORKLOADS

_MAX_RESOURCE_ROWS = 5
_MAX_LISTED_PROBLEMS = 2
_SAMPLING_NOTE = (
    "Results use the same Monte Carlo samples as the capacity plan. "
    f"Latency changes are estimated from {COMPARISON_SAMPLES:,} of them; the exported plan uses all."
)
_LEGEND = "Bar: 90 % interval; line: estimate; circle: before the change; dashed: planning horizon. "


GOOD_SYMBOL = "●"
WARNING_SYMBOL = "▲"
BAD_SYMBOL = "✖"
_SEVERITY_ORDER = (BAD_SYMBOL, WARNING_SYMBOL, GOOD_SYMBOL)


def summarize_result(result: WhatIfResult) -> str:
    """Summarise the results in a few sentences, most severe first."""
    ordered = sorted(build_statements(result), key=lambda statement: _SEVERITY_ORDER.index(statement[0]))
    return ". ".join(text for _, text in ordered) + "."


def get_status_symbol(result: WhatIfResult) -> str:
    """Return the symbol of the most severe result: ● good, ▲ warning or ✖ bad."""
    return min((symbol for symbol, _ in build_statements(result)), key=_SEVERITY_ORDER.index)


def build_statements(result: WhatIfResult) -> list[tuple[str, str]]:
    """Return a (status symbol, sentence) pair for each result."""
    capacity = summarise_capacity(result.fits, result.resources)
    statements = [(GOOD_SYMBOL, "All workloads fit today")]
    if capacity.shortages:
        statements = [(BAD_SYMBOL, f"Insufficient capacity: {_join_problems(capacity.shortages)}")]
    elif capacity.unknown:
        statements = []
    if headroom := result.headroom:
        if headroom.first_limit.status == "lost" and not capacity.shortages:
            statements = []  # that the pods fit without a loss would read as a contradiction
        symbol = {"lost": BAD_SYMBOL, "ends": BAD_SYMBOL, "unknown": WARNING_SYMBOL}.get(
            headroom.first_limit.status, GOOD_SYMBOL
        )
        statements.insert(bool(capacity.shortages), (symbol, headroom.answer))
    if result.first is not None:
        statements.append(_describe_exhaustion(result, result.first))
    saturated = [
        f"{latency.request} saturates ({latency.saturated})"
        for latency in result.requests
        if latency.saturated
    ]
    if saturated:
        statements.append((BAD_SYMBOL, "Overloaded: " + "; ".join(saturated)))
    elif failing := [latency for latency in result.requests if latency.failing]:
        shares = (f"{format_failure_share(latency.failing)} of {latency.request}" for latency in failing)
        statements.append((BAD_SYMBOL, f"Requests fail: {join_truncated(shares, 4)}"))
    elif result.requests:
        statements.append((GOOD_SYMBOL, _describe_slowest(result.requests)))
    price = f"Monthly cost: {least(result.total)}{' USD' if result.total.monthly.high else ''}"
    if result.total.missing:
        statements.append((WARNING_SYMBOL, f"{price}. Excludes: {'; '.join(result.total.missing)}"))
    else:
        statements.append((GOOD_SYMBOL, price))
    if capacity.unknown and not capacity.shortages:  # after the known problems of the same severity
        statements.append((WARNING_SYMBOL, f"Not checked: {_join_problems(capacity.unknown)}"))
    return statements


def _describe_slowest(requests: Sequence[Latency]) -> str:
    """Name the slowest request. If it goes through Omni, also name the slowest one that the design determines."""
    slowest, *others = sorted(requests, key=lambda latency: -latency.p99.value)
    text = f"Slowest request: {slowest.request}, p99 {milliseconds(slowest.p99.value)}"
    if slowest.request == "kubectl-omni" and others:
        text += f"; within the cluster: {others[0].request}, p99 {milliseconds(others[0].p99.value)}"
    return text


def _join_problems(problems: Sequence[str]) -> str:
    omitted_count = len(problems) - _MAX_LISTED_PROBLEMS
    return "; ".join(problems[:_MAX_LISTED_PROBLEMS]) + (
        f"; and {omitted_count:,} more" if omitted_count > 0 else ""
    )


def _describe_exhaustion(result: WhatIfResult, earliest: Resource) -> tuple[str, str]:
    """Describe the first resource to run out. A `NOTABLE_RISK` within the horizon warns; over 50 % is bad."""
    text = (
        f"{earliest.subject}'s {earliest.resource} runs out first, in {years(earliest.days_left.mid)}; "
        f"probability of running out within {span(result.horizon)}: {share(earliest.within_horizon)}"
    )
    riskiest = max(result.resources, key=lambda resource: resource.within_horizon)
    if riskiest.within_horizon > max(earliest.within_horizon, NOTABLE_RISK):
        text += f" ({riskiest.subject}'s {riskiest.resource}: {share(riskiest.within_horizon)})"
    if riskiest.within_horizon > 0.5:
        return BAD_SYMBOL, text
    if riskiest.within_horizon > NOTABLE_RISK:
        return WARNING_SYMBOL, text
    return GOOD_SYMBOL, text


def render_result(result: WhatIfResult, baseline: WhatIfResult, *, show_bars: bool = True) -> str:
    """Render the results as HTML, showing the baseline wherever it differs.

    Pass ``show_bars=False`` for untrusted notebooks, which strip inline SVG and would show gaps.
    """
    tables = render_sections(result, baseline, show_bars=show_bars).values()
    cells = "".join(f'<div style="margin:0 28px 12px 0">{table}</div>' for table in tables if table)
    return (
        '<p class="meshlab-answer" aria-live="polite" style="max-width:70em">'
        f"{get_status_symbol(result)} {render_message(summarize_result(result))}</p>"
        f'<div style="display:flex;flex-wrap:wrap;align-items:flex-start">{cells}</div>'
        f'<p style="opacity:.75;margin:0">{_LEGEND if show_bars else ""}{_SAMPLING_NOTE}</p>'
    )


def render_sections(
    result: WhatIfResult, baseline: WhatIfResult, *, show_bars: bool = True
) -> dict[str, str]:
    """Return the HTML tables by section name. See `render_result` for the arguments."""
    return {
        "room": _render_pools(result) + _render_capacity(result, baseline, show_bars),
        "requests": _render_latency(result, baseline, show_bars),
        "downtime": _render_availability(result, baseline, show_bars),
        "cost": _render_cost(result, baseline),
    }


def render_chains(chains: Sequence[ChainSummary], baseline: Sequence[ChainSummary]) -> str:
    """Render one row for each chain. A value that differs from the baseline is bold, and follows the old one."""
    old_cells = {chain.workload.name: chain.format_cells() for chain in baseline}
    rows = []
    for chain in chains:
        cells = chain.format_cells()
        pairs = zip(old_cells.get(chain.workload.name, cells), cells, strict=True)
        changes = (
            new if new == old else Cell(f"{old} → {new}", style="font-weight:700") for old, new in pairs
        )
        rows.append((chain.workload.name, *changes))
    return keep_dates_whole(html_table("meshlab-chains", "", ["chain", *HEADINGS], rows)) if rows else ""


def _render_pools(result: WhatIfResult) -> str:
    """Render the N+1 date of each node pool and the exceptions."""
    headroom = result.headroom
    if headroom is None or not headroom.pools:
        return ""
    rows = [
        (pool.name, describe_status(pool), f"{pool.resource}, by {pool.limited_by}" if pool.resource else "")
        for pool in headroom.pools
    ]
    table = html_table("meshlab-pools", "N+1 capacity by node pool", ["pool", "N+1 capacity", "limit"], rows)
    notes = [*headroom.exception_lines, *([headroom.maxima.summary] if headroom.maxima else [])]
    return table + "".join(f'<p style="max-width:36em">{render_message(note)}.</p>' for note in notes)


def _render_capacity(result: WhatIfResult, baseline: WhatIfResult, show_bars: bool) -> str:
    if not result.resources:
        return ""
    baseline_resources = {(resource.subject, resource.resource): resource for resource in baseline.resources}
    axis_range = (0.0, MOST_YEARS)
    horizon = result.horizon / 86_400 / DAYS  # seconds to years
    rows: list[tuple[str | Cell, ...]] = []
    for resource in result.resources[:_MAX_RESOURCE_ROWS]:
        previous = baseline_resources.get((resource.subject, resource.resource))
        bar = render_interval_bar(
            *(
                value / DAYS
                for value in (resource.days_left.low, resource.days_left.mid, resource.days_left.high)
            ),
            axis_range=axis_range,
            limit=horizon,
            baseline=previous.days_left.mid / DAYS if previous else None,
            alt_text=f"runs out in {years(resource.days_left.mid)}",
        )
        time_left = years(resource.days_left.mid) if resource.fits else "does not fit"
        rows.append(
            (
                f"{resource.subject}, {resource.resource}",
                time_left,
                *_make_bar_cells(bar, show_bars),
                share(resource.within_horizon),
            )
        )
    headings = [
        "resource",
        "runs out in",
        *([f"0 to {MOST_YEARS:.0f} years"] if show_bars else []),
        f"risk within {span(result.horizon)}",
    ]
    return html_table("meshlab-room", "Time until resources run out", headings, rows)


def _render_latency(result: WhatIfResult, baseline: WhatIfResult, show_bars: bool) -> str:
    if not result.requests:
        return ""
    baseline_latencies = {latency.request: latency for latency in baseline.requests}
    rows: list[tuple[str | Cell, ...]] = []
    for latency in result.requests:
        bar = _make_bar_cells(
            _render_latency_bar(latency, baseline_latencies.get(latency.request)), show_bars
        )
        cause = f"✖ {latency.saturated} saturated" if latency.saturated else latency.dominant
        if latency.failing and not latency.saturated:
            cause = f"✖ {format_failure_share(latency.failing)} fail"
        rows.append(
            (latency.request, milliseconds(latency.p50.value), milliseconds(latency.p99.value), *bar, cause)
        )
    headings = [
        "request",
        "p50",
        "p99",
        *(["p50 to p99: 1 to 1,000 ms"] if show_bars else []),
        "largest contributor",
    ]
    return html_table("meshlab-requests", "Request latency", headings, rows)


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


def _render_availability(result: WhatIfResult, baseline: WhatIfResult, show_bars: bool) -> str:
    rows: list[tuple[str | Cell, ...]] = []
    services = list(result.services.items())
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
        rows.append((name, downtime, *_make_bar_cells(bar, show_bars), main_cause))
    headings = ["service", "downtime per year", *(["0.1 to 1,000 min"] if show_bars else []), "main cause"]
    return html_table("meshlab-downtime", caption, headings, rows) if rows else ""


def _render_cost(result: WhatIfResult, baseline: WhatIfResult) -> str:
    difference = result.total.monthly.mid - baseline.total.monthly.mid
    change = (
        f"{'+' if difference > 0 else '−'}{money(abs(difference))}" if abs(difference) >= 0.5 else "unchanged"
    )
    rows = [("total", least(result.total), change)]
    return html_table("meshlab-cost", "Monthly cost", ["item", "USD", "change"], rows)


def _make_bar_cells(bar: str, show_bars: bool) -> list[Cell]:
    return [Cell(markup=bar, style="vertical-align:middle")] if show_bars else []
