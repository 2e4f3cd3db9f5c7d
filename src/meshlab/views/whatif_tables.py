"""HTML for what-if results: a summary followed by capacity, latency, downtime and cost tables."""

from __future__ import annotations

from html import escape

from meshlab.availability.exact.exact import MINUTES_PER_YEAR
from meshlab.planning.capacity import Resource, room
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
from meshlab.planning.whatif import QuickAnswer
from meshlab.planning.whatif.quick import FEW
from meshlab.reporting.html import Cell, html_table
from meshlab.views.interval_bar import interval_bar

_ROWS = 5
_WORLDS = (
    "Results use the same Monte Carlo samples as the capacity plan. "
    f"Latency changes are estimated from {FEW:,} of them; the exported plan uses all."
)
_LEGEND = "Bar: 90 % interval; line: estimate; circle: before the change; dashed: planning horizon. "


GOOD = "●"
LOOK = "▲"
BAD = "✖"
_GRAVEST_FIRST = (BAD, LOOK, GOOD)


def words(now: QuickAnswer) -> str:
    """Summarise the results in a few sentences, most severe first."""
    ordered = sorted(statements(now), key=lambda statement: _GRAVEST_FIRST.index(statement[0]))
    return ". ".join(text for _, text in ordered) + "."


def mark(now: QuickAnswer) -> str:
    """Return the symbol of the most severe result: ● good, ▲ warning or ✖ bad."""
    return min((symbol for symbol, _ in statements(now)), key=_GRAVEST_FIRST.index)


def statements(now: QuickAnswer) -> list[tuple[str, str]]:
    """Return a (status symbol, sentence) pair for each result."""
    capacity = room(now.fits, now.resources)
    results = [(GOOD, "All workloads fit today")]
    if capacity.short:
        results = [(BAD, "Insufficient capacity: " + "; ".join(capacity.short))]
    elif capacity.unknown:
        results = []
    if now.first is not None:
        results.append(_used_up(now, now.first))
    saturated = [
        f"{latency.request} saturates ({latency.saturated})" for latency in now.requests if latency.saturated
    ]
    if saturated:
        results.append((BAD, "Overloaded: " + "; ".join(saturated)))
    elif now.requests:
        slowest = max(
            (latency for latency in now.requests if latency.request != "kubectl-omni"),
            key=lambda latency: latency.p99.value,
            default=now.requests[0],
        )
        results.append((GOOD, f"Slowest request: {slowest.request}, p99 {milliseconds(slowest.p99.value)}"))
    price = f"Monthly cost: {least(now.total)} USD"
    if now.total.missing:
        results.append((LOOK, f"{price}. Excludes: {'; '.join(now.total.missing)}"))
    else:
        results.append((GOOD, price))
    if capacity.unknown and not capacity.short:  # after the known problems of the same severity
        results.append(
            (LOOK, "Workloads with known requirements fit. Unknown: " + "; ".join(capacity.unknown))
        )
    return results


def _used_up(now: QuickAnswer, first: Resource) -> tuple[str, str]:
    text = (
        f"{first.subject}'s {first.resource} runs out first, in {years(first.days_left.mid)}; "
        f"probability of running out within {span(now.horizon)}: {share(first.within_horizon)}"
    )
    likely = max(now.resources, key=lambda other: other.within_horizon)
    if likely.within_horizon > max(first.within_horizon, LIKELY):
        text += f" ({likely.subject}'s {likely.resource}: {share(likely.within_horizon)})"
    if likely.within_horizon > 0.5:
        return BAD, text
    if likely.within_horizon > LIKELY:
        return LOOK, text
    return GOOD, text


def answer_html(now: QuickAnswer, base: QuickAnswer, *, bars: bool = True) -> str:
    """Render the results as HTML, showing the baseline wherever it differs.

    Pass ``bars=False`` for untrusted notebooks, which strip inline SVG and would show gaps.
    """
    tables = sections(now, base, bars=bars).values()
    cells = "".join(f'<div style="margin:0 28px 12px 0">{table}</div>' for table in tables if table)
    return (
        '<p class="meshlab-answer" aria-live="polite" style="max-width:70em">'
        f"{escape(mark(now))} {escape(words(now))}</p>"
        f'<div style="display:flex;flex-wrap:wrap;align-items:flex-start">{cells}</div>'
        f'<p style="opacity:.75;margin:0">{_LEGEND if bars else ""}{_WORLDS}</p>'
    )


def sections(now: QuickAnswer, base: QuickAnswer, *, bars: bool = True) -> dict[str, str]:
    """Return the HTML tables by section name. See `render_answer` for the arguments."""
    return {
        "room": _room(now, base, bars),
        "requests": _latency(now, base, bars),
        "downtime": _availability(now, base, bars),
        "cost": _money(now, base),
    }


def _room(now: QuickAnswer, base: QuickAnswer, bars: bool) -> str:
    if not now.resources:
        return ""
    before = {(resource.subject, resource.resource): resource for resource in base.resources}
    axis_range = (0.0, MOST_YEARS)
    horizon = now.horizon / 86_400 / DAYS
    rows: list[tuple[str | Cell, ...]] = []
    for resource in now.resources[:_ROWS]:
        previous = before.get((resource.subject, resource.resource))
        bar = interval_bar(
            *(
                value / DAYS
                for value in (resource.days_left.low, resource.days_left.mid, resource.days_left.high)
            ),
            ends=axis_range,
            mark=horizon,
            before=previous.days_left.mid / DAYS if previous else None,
            said=f"runs out in {years(resource.days_left.mid)}",
        )
        time_left = years(resource.days_left.mid) if resource.fits else "does not fit"
        rows.append(
            (
                f"{resource.subject}, {resource.resource}",
                time_left,
                *_drawn(bar, bars),
                share(resource.within_horizon),
            )
        )
    headings = [
        "resource",
        "runs out in",
        *([f"0 to {MOST_YEARS:.0f} years"] if bars else []),
        f"risk within {span(now.horizon)}",
    ]
    return html_table("meshlab-room", "Time until resources run out", headings, rows)


def _latency(now: QuickAnswer, base: QuickAnswer, bars: bool) -> str:
    if not now.requests:
        return ""
    before = {latency.request: latency for latency in base.requests}
    rows: list[tuple[str | Cell, ...]] = []
    for latency in now.requests:
        bar = _drawn(_request_bar(latency, before.get(latency.request)), bars)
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


def _request_bar(one: Latency, was: Latency | None) -> str:
    low, mid, high = (1000 * quantile.value for quantile in (one.p50, one.p50, one.p99))
    return interval_bar(
        low,
        mid,
        high,
        ends=(1.0, 1000.0),
        logarithmic=True,
        before=1000 * was.p50.value if was else None,
        said=f"p50 {milliseconds(one.p50.value)}, p99 {milliseconds(one.p99.value)}",
    )


def _availability(now: QuickAnswer, base: QuickAnswer, bars: bool) -> str:
    rows: list[tuple[str | Cell, ...]] = []
    for name, service in now.services.items():
        previous = base.services.get(name)
        low, high = (bound * MINUTES_PER_YEAR for bound in service.interval)
        bar = interval_bar(
            low,
            service.downtime_minutes_per_year,
            high,
            ends=(0.1, 1000.0),
            logarithmic=True,
            before=previous.downtime_minutes_per_year if previous else None,
            said=f"down {minutes(service.downtime_minutes_per_year)} minutes per year",
        )
        main_cause = " and ".join(service.cut_sets[0].events) if service.cut_sets else ""
        downtime = minutes_between(low, service.downtime_minutes_per_year, high)
        rows.append((name, downtime, *_drawn(bar, bars), main_cause))
    headings = ["service", "downtime per year", *(["0.1 to 1,000 min"] if bars else []), "main cause"]
    return html_table("meshlab-downtime", "Expected downtime", headings, rows) if rows else ""


def _money(now: QuickAnswer, base: QuickAnswer) -> str:
    difference = now.total.monthly.mid - base.total.monthly.mid
    change = (
        f"{'+' if difference > 0 else '−'}{money(abs(difference))}" if abs(difference) >= 0.5 else "unchanged"
    )
    rows = [("total", least(now.total), change)]
    return html_table("meshlab-cost", "Monthly cost", ["item", "USD", "change"], rows)


def _drawn(bar: str, bars: bool) -> list[Cell]:
    return [Cell(markup=bar, style="vertical-align:middle")] if bars else []
