"""Charts for the capacity plan. Each states its conclusion in the title and is legible in greyscale."""

import math
from collections.abc import Callable, Mapping, Sequence

from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.patches import Patch
from matplotlib.text import Text

from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.capacity.cost import CostItem
from meshlab.capacity.explore.pool_totals import compute_pool_totals
from meshlab.capacity.report.answers import Answers, Runout
from meshlab.capacity.report.chapters.availability import describe_main_cause
from meshlab.capacity.report.formatting import (
    DAYS,
    MOST_YEARS,
    milliseconds,
    minutes,
    money,
    service,
    span,
    years,
    years_between,
)
from meshlab.simulate.availability import ServiceAvailability
from meshlab.simulate.latency import Latency
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.views import style
from meshlab.views.plots.axes import get_figure, shorten_label
from meshlab.views.plots.pool_capacity import plot_bill, plot_purchases
from meshlab.views.shortlist import most_affected
from meshlab.views.topology.plot import plot_topology

_ANNOTATION_GID = "beside"
"""Marks the row summaries to the right of the axes, which `_fit_margins` measures."""
_MANAGED_AXES_GID = "meshlab-chart"
"""Marks axes that were created here, whose figure may be laid out freely."""
_LABEL_PADDING_INCHES = 0.2
WIDTH_INCHES = 10.0
_MAX_RUNOUT_ROWS = 15
_BAR_COLOUR = "#4c7ba6"
_FILL_COLOUR = "#c5d6e6"
HOP_STYLES = {
    "network": ("#35618f", ""),
    "quorum": ("#8a6bb1", "xx"),
    "disk": ("#8a6bb1", "xx"),
    "processor": ("#f0b95a", "//"),
    "queue": ("#b3261e", ".."),
}
"""The fill colour and hatch for each kind of hop, which is one stage on the path of a request."""
_AVAILABILITY_MARKS = ((526.0, "99.9 %"), (52.6, "99.99 %"), (5.26, "99.999 %"))
"""Yearly downtime in minutes, with its availability. A year has 525,960 minutes."""


def get_figure_factories(answers: Answers) -> dict[str, Callable[[], Figure]]:
    """Return a drawing function for each figure that has data, by name."""
    sizing, schedule, services = answers.sizing, answers.schedule, answers.services

    def draw_purchases() -> Figure:
        totals = compute_pool_totals(sizing, [order.change for order in schedule.orders])
        return plot_purchases(sizing, schedule, totals, has_bill=False)

    def draw_availability() -> Figure:
        downtimes = {name: result.unavailability for name, result in services.items()}
        return plot_availability(
            {name: services[name] for name in most_affected(answers.topology, downtimes)}
        )

    if not answers.has_figures:
        return {}
    candidates: dict[str, tuple[bool, Callable[[], Figure]]] = {
        "purchases": (True, draw_purchases),
        "bill": (bool(schedule.usd_after), lambda: plot_bill(schedule)),
        "design": (True, lambda: plot_topology(answers.topology)),
        "availability": (bool(services), draw_availability),
        "latency": (bool(answers.requests), lambda: plot_latency(answers.requests)),
        "runout": (bool(answers.runouts), lambda: plot_runouts(answers.runouts, answers.horizon)),
        "cost": (True, lambda: plot_cost(answers.bill, answers.total)),
    }
    return {name: draw for name, (has_data, draw) in candidates.items() if has_data}


def plot_availability(services: Mapping[str, ServiceAvailability], ax: Axes | None = None) -> Figure:
    """Plot each service's yearly downtime and its interval on a log scale marked with availability nines."""
    known_results = [result for result in services.values() if not result.unknown]
    # Of services that differ only by floating-point noise, the first is drawn on top.
    ranked = sorted(known_results, key=lambda result: -round(result.unavailability, 14))[::-1]
    if not ranked:
        return _plot_placeholder("Availability is unknown: the spec has no service with failure rates", ax)
    floor_minutes = 0.01  # a log scale cannot show zero
    labels = [shorten_label(service(result.service), 30) for result in ranked]
    ax = _prepare_axes(ax, len(ranked))
    for y, result in enumerate(ranked):
        low, high = (max(floor_minutes, bound * 525_960) for bound in result.interval)
        mid = max(floor_minutes, result.downtime_minutes_per_year)
        ax.plot([low, high], [y, y], color=_FILL_COLOUR, lw=7, solid_capstyle="butt", zorder=2)
        ax.plot([mid], [y], "D", color=style.TEXT_COLOUR, ms=5.5, zorder=3)
        cause = shorten_label(describe_main_cause(result), 26)
        _annotate_row(ax, y, f"{minutes(result.downtime_minutes_per_year)} min, cause: {cause}")
    ax.set_xscale("log")
    ax.minorticks_off()
    ax.set_xlim(floor_minutes, max(1000.0, 2 * max(result.interval[1] for result in ranked) * 525_960))
    for value, name in _AVAILABILITY_MARKS:
        _mark_threshold(ax, value, name, len(ranked), colour=style.MUTED_COLOUR, width=0.8)
    ax.set_xlabel("downtime in minutes per year (diamond: mean; bar: 90 % interval)")
    ax.xaxis.set_major_formatter(lambda value, _: f"{value:g}")
    worst = ranked[-1]
    title = f"{service(worst.service)} has the most downtime: {minutes(worst.downtime_minutes_per_year)} min per year"
    return _finish_figure(ax, title, labels)


def plot_latency(requests: Sequence[Latency], ax: Axes | None = None) -> Figure:
    """Plot each request's mean latency by hop, and its p99. A much slower request gets separate axes."""
    if not any(latency.shares for latency in requests):
        return _plot_placeholder("No request succeeds, so there is no latency to show", ax)
    caller_axes = ax
    ranked = sorted(requests, key=lambda latency: (latency.failing, latency.p99.value, latency.request))
    split_slowest = (
        caller_axes is None
        and len(ranked) > 1
        and _get_extent_s(ranked[-1]) > 4 * max(map(_get_extent_s, ranked[:-1])) > 0
    )
    groups = [ranked[:-1], ranked[-1:]] if split_slowest else [ranked]
    heights = [len(group) + 0.6 for group in groups]
    figure = Figure(
        figsize=(WIDTH_INCHES, 1.6 + 0.36 * sum(heights) + 0.4 * len(groups)),
        facecolor=style.BACKGROUND_COLOUR,
    )
    axes = (
        [caller_axes]
        if caller_axes
        else list(figure.subplots(len(groups), height_ratios=heights, squeeze=False)[:, 0])
    )
    for ax, group in zip(axes, groups, strict=True):
        for y, latency in enumerate(group):
            _draw_request(ax, y, latency)
        _style_axes(ax, [latency.request for latency in group])
        ax.set_xlim(0, 1.08 * 1000 * max(map(_get_extent_s, group)))
    axes[-1].set_xlabel("latency in ms (bar: mean, split by hop type; diamond: p99)")
    kinds = dict.fromkeys(hop.kind for latency in ranked for hop in latency.shares)
    names = {"quorum": "quorum: disks and network", "queue": "queueing", "processor": "CPU"}
    patches = [
        Patch(
            facecolor=HOP_STYLES[kind][0],
            hatch=HOP_STYLES[kind][1],
            edgecolor="white",
            label=names.get(kind, kind),
        )
        for kind in kinds
    ]
    slowest = next((latency for latency in reversed(ranked) if latency.request != "kubectl-omni"), ranked[-1])
    subject = "Slowest in-cluster request" if len(ranked) > 1 else "Request"
    title = f"{subject}: {slowest.request}, {milliseconds(slowest.p99.value)} at p99"
    if unserved := [latency.request for latency in reversed(ranked) if not math.isfinite(latency.p99.value)]:
        title = f"Requests fail: {join_truncated(unserved, 4)}"
    if caller_axes:
        caller_axes.legend(handles=patches, fontsize=8.5, frameon=False)
        return _finish_figure(caller_axes, title, [latency.request for latency in ranked])
    height = figure.get_figheight()
    figure.subplots_adjust(top=1 - 0.85 / height, bottom=0.55 / height, hspace=0.4)
    _fit_margins(figure, list(axes))
    _draw_title(figure, title)
    figure.legend(
        handles=patches,
        loc="upper left",
        bbox_to_anchor=(1.22 / WIDTH_INCHES, 1 - 0.4 / height),
        ncols=4,
        fontsize=8.5,
        frameon=False,
    )
    return figure


def _draw_request(ax: Axes, y: int, latency: Latency) -> None:
    offset = 0.0
    for hop in latency.shares:
        fill, hatch = HOP_STYLES.get(hop.kind, (_BAR_COLOUR, ""))
        width = 1000 * hop.mean
        ax.barh(
            y, width, left=offset, height=0.6, color=fill, hatch=hatch, edgecolor="white", lw=0.5, zorder=2
        )
        offset += width
    if math.isfinite(latency.p99.value):
        ax.plot([1000 * latency.p99.value], [y], "D", color=style.TEXT_COLOUR, ms=5.5, zorder=3)
    _annotate_row(ax, y, _describe_request(latency))


def _get_extent_s(latency: Latency) -> float:
    """Return the right end of a request's row: its p99 or, if that is infinite, the mean of those that succeed."""
    return latency.p99.value if math.isfinite(latency.p99.value) else sum(hop.mean for hop in latency.shares)


def _describe_request(latency: Latency) -> str:
    if latency.saturated:
        return f"{latency.saturated} is saturated"
    failures = f"{format_failed_share(latency.failing)} fail"
    if not math.isfinite(latency.p99.value):
        return failures
    return f"p99 {milliseconds(latency.p99.value)}, {failures if latency.failing else f'mostly {latency.dominant}'}"


def plot_runouts(runouts: Sequence[Runout], horizon_s: float, ax: Axes | None = None) -> Figure:
    """Plot the time until each resource runs out (p10, median, p90) against the planning horizon."""
    finite_runouts = [runout for runout in runouts if runout.p10 < MOST_YEARS * DAYS]
    ranked = finite_runouts[:_MAX_RUNOUT_ROWS][::-1]
    omitted_count = len(runouts) - len(ranked)
    ax = _prepare_axes(ax, max(1, len(ranked)))
    for y, runout in enumerate(ranked):
        low = runout.p10 / DAYS
        high = min(runout.p90 / DAYS, MOST_YEARS)
        ax.plot([low, high], [y, y], color=_FILL_COLOUR, lw=9, solid_capstyle="butt", zorder=2)
        if runout.p90 / DAYS > MOST_YEARS:
            ax.plot([MOST_YEARS], [y], ">", color=_BAR_COLOUR, ms=7, zorder=2, clip_on=False)
        if runout.p50 / DAYS <= MOST_YEARS:
            ax.plot([runout.p50 / DAYS] * 2, [y - 0.25, y + 0.25], color=style.TEXT_COLOUR, lw=2.2, zorder=3)
        _annotate_row(ax, y, f"  {years_between(runout.p10, runout.p50, runout.p90)}")
    horizon = horizon_s / 86_400 / DAYS
    _mark_threshold(ax, horizon, f"horizon, {span(horizon_s)}", len(ranked), colour="#b3261e", width=1.4)
    ax.set_xlim(0, MOST_YEARS)
    duration = "longer" if len(finite_runouts) > len(ranked) else f"over {MOST_YEARS:.0f} years"
    omitted_note = f"; {format_count(omitted_count, 'resource')} lasting {duration}" if omitted_count else ""
    ax.set_xlabel(f"years from today (line: median; bar: p10 to p90{omitted_note})")
    if ranked:
        first = ranked[-1]
        title = f"{first.resource.subject}'s {first.resource.resource} runs out first, in {years(first.p50)}"
    else:
        title = f"No resource runs out within {MOST_YEARS:.0f} years"
    return _finish_figure(
        ax, title, [f"{runout.resource.subject}: {runout.resource.resource}" for runout in ranked]
    )


def plot_cost(bill: Sequence[CostItem], overall: CostItem, ax: Axes | None = None) -> Figure:
    """Plot monthly cost items with their uncertainty, largest first."""
    items = sorted(
        (item for item in bill if item.monthly.mid), key=lambda item: (item.monthly.mid, item.item)
    )
    large_items = [item for item in items if item.monthly.mid >= 0.01 * overall.monthly.mid]
    small_items = [item for item in items if item not in large_items]
    rows: list[tuple[str, float, float, float]] = [
        (item.item, item.monthly.low, item.monthly.mid, item.monthly.high) for item in large_items
    ]
    if small_items:
        subtotal = sum(item.monthly.mid for item in small_items)
        rows.insert(0, (format_count(len(small_items), "smaller item"), subtotal, subtotal, subtotal))
    ax = _prepare_axes(ax, max(1, len(rows)))
    for y, (_, low, mid, high) in enumerate(rows):
        ax.barh(y, mid, height=0.6, color=_FILL_COLOUR, edgecolor=_BAR_COLOUR, lw=0.8, zorder=2)
        if high > low:
            ax.plot([low, high], [y, y], color=style.TEXT_COLOUR, lw=1.4, zorder=3)
            ax.plot([low, high], [y, y], "|", color=style.TEXT_COLOUR, ms=7, zorder=3)
        _annotate_row(ax, y, f"{money(mid)}" + (f" ({money(low)} to {money(high)})" if high > low else ""))
    ax.set_xlim(0, 1.05 * max((row[3] for row in rows), default=1.0))
    ax.set_xlabel("USD per month (bar: median; line: p05 to p95)")
    total = overall.monthly
    bound = "at least " if overall.missing else ""
    title = f"Monthly cost: {bound}{money(total.mid)} USD ({money(total.low)} to {money(total.high)})"
    return _finish_figure(ax, title, [row[0] for row in rows])


def _mark_threshold(ax: Axes, x: float, label: str, rows: int, *, colour: str, width: float) -> None:
    """Draw a dashed line across the rows, with a label above them."""
    ax.axvline(x, color=colour, lw=width, ls=(0, (4, 3)), zorder=1)
    ax.text(x, rows - 0.35, label, ha="center", va="bottom", fontsize=8, color=colour)


def _plot_placeholder(title: str, ax: Axes | None) -> Figure:
    ax = _prepare_axes(ax, 0)
    ax.set_axis_off()
    return _finish_figure(ax, title, [])


def _prepare_axes(ax: Axes | None, rows: int) -> Axes:
    """Return `ax`, or new axes for `rows` rows. `_fit_margins` sets their width."""
    if ax is not None:
        return ax
    height = 1.45 + 0.34 * rows
    figure = Figure(figsize=(WIDTH_INCHES, height), facecolor=style.BACKGROUND_COLOUR)
    box = (0.0, 0.6 / height, 1.0, 1 - 1.25 / height)
    return figure.add_axes(box, gid=_MANAGED_AXES_GID)


def _finish_figure(ax: Axes, title: str, names: Sequence[str]) -> Figure:
    figure = get_figure(ax)
    _style_axes(ax, names)
    if ax.get_gid() != _MANAGED_AXES_GID:
        ax.set_title(title, loc="left", weight="bold", pad=16)
        return figure
    _fit_margins(figure, [ax])
    _draw_title(figure, title)
    return figure


def _fit_margins(figure: Figure, axes: Sequence[Axes]) -> None:
    """Resize the axes to leave just enough space for the row labels and annotations."""
    renderer = FigureCanvasAgg(figure).get_renderer()  # type: ignore[no-untyped-call]
    names = [label for ax in axes for label in ax.get_yticklabels()]
    annotations = [text for ax in axes for text in ax.texts if text.get_gid() == _ANNOTATION_GID]
    width = figure.get_figwidth()

    def measure_widest(texts: Sequence[Text]) -> float:
        return max((text.get_window_extent(renderer).width / figure.dpi for text in texts), default=0.0)

    left, right = (measure_widest(texts) + _LABEL_PADDING_INCHES for texts in (names, annotations))
    for ax in axes:
        box = ax.get_position()
        ax.set_position((left / width, box.y0, max(0.1, 1 - (left + right) / width), box.height))


def _style_axes(ax: Axes, names: Sequence[str]) -> None:
    ax.set_yticks(range(len(names)), names, fontsize=9.5, color=style.TEXT_COLOUR)
    ax.set_ylim(-0.6, len(names) - 0.4)
    ax.tick_params(axis="y", length=0)
    ax.tick_params(axis="x", colors=style.MUTED_COLOUR, labelsize=8.5)
    ax.xaxis.label.set(color=style.MUTED_COLOUR, fontsize=9)
    ax.grid(axis="x", color=style.GRID_COLOUR, lw=0.6, zorder=0)
    ax.set_axisbelow(True)
    ax.spines[["top", "right", "left"]].set_visible(False)
    ax.spines["bottom"].set_color(style.GRID_COLOUR)


def _draw_title(figure: Figure, text: str) -> None:
    figure.text(
        0.002,
        1 - 0.12 / figure.get_figheight(),
        text,
        fontsize=12.5,
        weight="bold",
        va="top",
        color=style.TEXT_COLOUR,
    )


def _annotate_row(ax: Axes, y: float, text: str) -> None:
    """Write a row's summary to the right of the axes."""
    ax.text(
        1.015,
        y,
        text,
        transform=ax.get_yaxis_transform(),
        fontsize=8.5,
        va="center",
        color=style.TEXT_COLOUR,
        gid=_ANNOTATION_GID,
    )
