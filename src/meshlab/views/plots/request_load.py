"""Plot the offered, served and failed requests of chains over time, and their latency."""

import math
from collections.abc import Sequence

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.model import State, Timeline
from meshlab.model.chains.load import ChainLoad
from meshlab.simulate.requests.course import RequestCourse, RequestRow
from meshlab.views import style
from meshlab.views.plots.axes import (
    add_side_legend,
    collect_legend,
    create_figure,
    format_latency_axis,
    get_figure,
)
from meshlab.views.plots.time_axis import format_stacked_axes

_MAX_CHAINS = 3
"""More columns than this are too narrow to read."""
_SERVED_COLOUR = "#0072b2"
_LATENCY_HEIGHT = 0.6
"""The height of the latency, as a fraction of that of the rates."""
_ZOOM_MARGIN = 0.5
_VISIBLE_SHARE = 0.001
_TIME_INTERVALS = 12
"""How many labelled intervals fit across the figure."""


def plot_request_load(
    courses: Sequence[RequestCourse], title: str, ax: Axes | None = None, *, timeline: Timeline | None = None
) -> Figure:
    """Draw one column for each of the first chains, in the run of `timeline` or else the median run.

    The caller's `ax` takes the first chain, with its latency below it.
    """
    rows = [list(course.iter_rows(timeline)) for course in courses[:_MAX_CHAINS]]
    if ax is not None:
        figure = get_figure(ax)
        columns = [(ax, ax.inset_axes((0.0, -0.08 - _LATENCY_HEIGHT, 1.0, _LATENCY_HEIGHT)))]
    else:
        figure = create_figure(9.0, 4.2)
        columns = list(figure.subplots(2, len(rows), squeeze=False, height_ratios=(1.0, _LATENCY_HEIGHT)).T)
        figure.suptitle(title, x=0.01, ha="left", fontsize=10.5, color=style.TEXT_COLOUR, wrap=True)
    span = _find_span([row for series in rows for row in series])
    for course, series, (rates, latency) in zip(courses, rows, columns, strict=False):
        rates.set_title(course.chain.name, loc="left", fontsize=9.5, color=style.TEXT_COLOUR)
        _draw_rates(rates, series, course.chain.load)
        _draw_latency(latency, series)
        format_stacked_axes(rates, latency, *span, max_intervals=_TIME_INTERVALS // len(columns))
    for row_of_axes in zip(*columns, strict=True):
        legend = collect_legend(row_of_axes)
        add_side_legend(row_of_axes[-1], legend.values(), legend)
    return figure


def _find_span(rows: Sequence[RequestRow]) -> tuple[float, float]:
    """Return the time in which more requests fail than usual, or else that of the changes of latency, or else all."""
    horizon_s = max(row.time_s for row in rows)
    usual_ms = {row.service: row.p50_ms for row in reversed(rows)}
    by_failures = sorted(rows, key=lambda row: -row.failed_fraction)
    usual_fraction = {row.service: row.failed_fraction for row in by_failures}  # the lowest comes last
    affected = [row for row in rows if row.failed_fraction > usual_fraction[row.service] + _VISIBLE_SHARE]
    affected = affected or [row for row in rows if row.p50_ms != usual_ms[row.service]]
    if not affected:
        return 0.0, horizon_s
    first_s, last_s = (
        min(row.time_s for row in affected),
        max(row.time_s + row.duration_s for row in affected),
    )
    margin_s = max(_ZOOM_MARGIN * (last_s - first_s), 60.0)
    return max(first_s - margin_s, 0.0), min(last_s + margin_s, horizon_s)


def _draw_rates(axes: Axes, rows: Sequence[RequestRow], load: ChainLoad) -> None:
    """Without a known rate, the requests are drawn in percent."""
    is_known = not math.isnan(rows[0].offered_per_s)
    offered = [row.offered_per_s if is_known else 100.0 for row in rows]
    times = [row.time_s for row in rows]
    failed = [rate * row.failed_fraction for rate, row in zip(offered, rows, strict=True)]
    served = [rate - lost for rate, lost in zip(offered, failed, strict=True)]
    failure_colour = style.get_state_style(State.NO_QUORUM).colour
    axes.step(
        times, offered, "--", where="post", color=style.MUTED_COLOUR, lw=2.5, alpha=0.5, label="offered"
    )
    axes.step(times, served, where="post", color=_SERVED_COLOUR, label="served")
    limit = (load.replica_limit or math.inf) * load.replicas
    if is_known and max(offered) > limit:
        axes.axhline(
            limit, color=style.TEXT_COLOUR, linewidth=0.8, linestyle=":", label="limit of all replicas"
        )
    if is_known and max(served) > limit:  # A request counts when it arrives, even if it then waits.
        queued = [max(rate, limit) for rate in served]
        label = "above the limit: queued,\nand answered later"
        axes.fill_between(times, limit, queued, step="post", color=_SERVED_COLOUR, alpha=0.3, label=label)
    axes.fill_between(times, failed, step="post", color=failure_colour, alpha=0.4, label="failed")
    # The outline keeps a failure of a second visible on an axis of hours.
    axes.step(times, failed, where="post", color=failure_colour, linewidth=1.0)
    axes.set_ylim(0, 1.08 * max(offered))
    axes.set_ylabel("requests per second" if is_known else "requests [%]")


def _draw_latency(axes: Axes, rows: Sequence[RequestRow]) -> None:
    """A line stops while its percentile is a failed request, and that time is hatched for p99."""
    times = [row.time_s for row in rows]
    finite_ms: list[float] = []
    for label, colour, line_style in (("p99", _SERVED_COLOUR, ":"), ("p50", style.TEXT_COLOUR, "-")):
        values = [getattr(row, f"{label}_ms") for row in rows]
        finite_ms += filter(math.isfinite, values)
        # Each step is drawn to its own end, so that it does not vanish before a gap.
        x = [time_s for row in rows for time_s in (row.time_s, row.time_s + row.duration_s)]
        y = [value if math.isfinite(value) else math.nan for value in values for _ in range(2)]
        axes.plot(x, y, line_style, color=colour, label=label)
    low, high = min(finite_ms, default=1.0) / 2, max(finite_ms, default=100.0) * 2
    tops = [high if math.isinf(row.p99_ms) else low for row in rows]
    axes.fill_between(
        times, low, tops, step="post", fc="none", ec=style.GRID_COLOUR, hatch="///", label="p99 fails"
    )
    format_latency_axis(axes, low, high, (1.0, 3.0) if high < 300 * low else (1.0,))
