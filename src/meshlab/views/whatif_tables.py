"""HTML for what-if results: a summary followed by capacity, latency, downtime and cost tables."""

from __future__ import annotations

from html import escape

from meshlab.availability.exact.services import MINUTES_PER_YEAR
from meshlab.planning.capacity import Resource, summarise_capacity
from meshlab.planning.latency import Latency
from meshlab.planning.report.chapters.demand import LIKELY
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
from meshlab.reporting.html import Cell, html_table
from meshlab.views.interval_bar import render_interval_bar

_MAX_RESOURCE_ROWS = 5
_SAMPLING_NOTE = (
    "Results use the same Monte Carlo samples as the capacity plan. "
    f"Latency changes are estimated from {COMPARISON_SAMPLES:,} of them; the exported plan uses all."
)
_LEGEND = "Bar: 90 % interval; line: estimate; circle: before the change; dashed: planning horizon. "


GOOD = "●"
WARNING = "▲"
BAD = "✖"
_SEVERITY_ORDER = (BAD, WARNING, GOOD)


def summarize_answer(answer: WhatIfResult) -> str:
    """Summarise the results in a few sentences, most severe first."""
    ordered = sorted(build_statements(answer), key=lambda statement: _SEVERITY_ORDER.index(statement[0]))
    return ". ".join(text for _, text in ordered) + "."


def get_status_symbol(answer: WhatIfResult) -> str:
    """Return the symbol of the most severe result: ● good, ▲ warning or ✖ bad."""
    return min((symbol for symbol, _ in build_statements(answer)), key=_SEVERITY_ORDER.index)


def build_statements(answer: WhatIfResult) -> list[tuple[str, str]]:
    """Return a (status symbol, sentence) pair for each result."""
    capacity = summarise_capacity(answer.fits, answer.resources)
    statements = [(GOOD, "All workloads fit today")]
    if capacity.short:
        statements = [(BAD, "Insufficient capacity: " + "; ".join(capacity.short))]
    elif capacity.unknown:
        statements = []
    if answer.first is not None:
        statements.append(_describe_exhaustion(answer, answer.first))
    saturated = [
        f"{latency.request} saturates ({latency.saturated})"
        for latency in answer.requests
        if latency.saturated
    ]
    if saturated:
        statements.append((BAD, "Overloaded: " + "; ".join(saturated)))
    elif answer.requests:
        slowest = max(
            (latency for latency in answer.requests if latency.request != "kubectl-omni"),
            key=lambda latency: latency.p99.value,
            default=answer.requests[0],
        )
        statements.append(
            (GOOD, f"Slowest request: {slowest.request}, p99 {milliseconds(slowest.p99.value)}")
        )
    price = f"Monthly cost: {least(answer.total)} USD"
    if answer.total.missing:
        statements.append((WARNING, f"{price}. Excludes: {'; '.join(answer.total.missing)}"))
    else:
        statements.append((GOOD, price))
    if capacity.unknown and not capacity.short:  # after the known problems of the same severity
        statements.append(
            (WARNING, "Workloads with known requirements fit. Unknown: " + "; ".join(capacity.unknown))
        )
    return statements


def _describe_exhaustion(answer: WhatIfResult, first: Resource) -> tuple[str, str]:
    text = (
        f"{first.subject}'s {first.resource} runs out first, in {years(first.days_left.mid)}; "
        f"probability of running out within {span(answer.horizon)}: {share(first.within_horizon)}"
    )
    riskiest = max(answer.resources, key=lambda resource: resource.within_horizon)
    if riskiest.within_horizon > max(first.within_horizon, LIKELY):
        text += f" ({riskiest.subject}'s {riskiest.resource}: {share(riskiest.within_horizon)})"
    if riskiest.within_horizon > 0.5:
        return BAD, text
    if riskiest.within_horizon > LIKELY:
        return WARNING, text
    return GOOD, text


def render_answer(answer: WhatIfResult, base: WhatIfResult, *, bars: bool = True) -> str:
    """Render the results as HTML, showing the baseline wherever it differs.

    Pass ``show_bars=False`` for untrusted notebooks, which strip inline SVG and would show gaps.
    """
    tables = render_sections(answer, base, bars=bars).values()
    cells = "".join(f'<div style="margin:0 28px 12px 0">{table}</div>' for table in tables if table)
    return (
        '<p class="meshlab-answer" aria-live="polite" style="max-width:70em">'
        f"{escape(get_status_symbol(answer))} {escape(summarize_answer(answer))}</p>"
        f'<div style="display:flex;flex-wrap:wrap;align-items:flex-start">{cells}</div>'
        f'<p style="opacity:.75;margin:0">{_LEGEND if bars else ""}{_SAMPLING_NOTE}</p>'
    )


def render_sections(answer: WhatIfResult, base: WhatIfResult, *, bars: bool = True) -> dict[str, str]:
    """Return the HTML tables by section name. See `render_result` for the arguments."""
    return {
        "room": _render_capacity(answer, base, bars),
        "requests": _render_latency(answer, base, bars),
        "downtime": _render_availability(answer, base, bars),
        "cost": _render_cost(answer, base),
    }


def _render_capacity(answer: WhatIfResult, base: WhatIfResult, bars: bool) -> str:
    if not answer.resources:
        return ""
    baseline_resources = {(resource.subject, resource.resource): resource for resource in base.resources}
    axis_range = (0.0, MOST_YEARS)
    horizon = answer.horizon / 86_400 / DAYS
    rows: list[tuple[str | Cell, ...]] = []
    for resource in answer.resources[:_MAX_RESOURCE_ROWS]:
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
                *_make_bar_cells(bar, bars),
                share(resource.within_horizon),
            )
        )
    headings = [
        "resource",
        "runs out in",
        *([f"0 to {MOST_YEARS:.0f} years"] if bars else []),
        f"risk within {span(answer.horizon)}",
    ]
    return html_table("meshlab-room", "Time until resources run out", headings, rows)


def _render_latency(answer: WhatIfResult, base: WhatIfResult, bars: bool) -> str:
    if not answer.requests:
        return ""
    baseline_latencies = {latency.request: latency for latency in base.requests}
    rows: list[tuple[str | Cell, ...]] = []
    for latency in answer.requests:
        bar = _make_bar_cells(_render_latency_bar(latency, baseline_latencies.get(latency.request)), bars)
        cause = f"✖ {latency.saturated} saturated" if latency.saturated else latency.dominant
        rows.append(
            (latency.request, milliseconds(latency.p50.value), milliseconds(latency.p99.value), *bar, cause)
        )
    headings = [
        "request",
        "p50",
        "p99",
        *(["p50 to p99: 1 to 1,000 ms"] if bars else []),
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


def _render_availability(answer: WhatIfResult, base: WhatIfResult, bars: bool) -> str:
    rows: list[tuple[str | Cell, ...]] = []
    for name, service in answer.services.items():
        previous = base.services.get(name)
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
        rows.append((name, downtime, *_make_bar_cells(bar, bars), main_cause))
    headings = ["service", "downtime per year", *(["0.1 to 1,000 min"] if bars else []), "main cause"]
    return html_table("meshlab-downtime", "Expected downtime", headings, rows) if rows else ""


def _render_cost(answer: WhatIfResult, base: WhatIfResult) -> str:
    difference = answer.total.monthly.mid - base.total.monthly.mid
    change = (
        f"{'+' if difference > 0 else '−'}{money(abs(difference))}" if abs(difference) >= 0.5 else "unchanged"
    )
    rows = [("total", least(answer.total), change)]
    return html_table("meshlab-cost", "Monthly cost", ["item", "USD", "change"], rows)


def _make_bar_cells(bar: str, bars: bool) -> list[Cell]:
    return [Cell(markup=bar, style="vertical-align:middle")] if bars else []
