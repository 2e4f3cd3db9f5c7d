"""Plot latency percentiles and the failed share of requests through a scenario."""

import math

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from meshlab.model import State
from meshlab.simulate.latency.over_time import LatencyHistory
from meshlab.views import style
from meshlab.views.plots.axes import add_side_legend, create_figure, format_latency_axis, get_figure
from meshlab.views.plots.time_axis import format_stacked_axes

_LINE_STYLES = {"p99": ("#0072b2", ":"), "p95": ("#0072b2", "--"), "p50": (style.TEXT_COLOUR, "-")}
_FAILURE_STRIP_HEIGHT = 0.24
"""The height of the strip of failures, as a fraction of the axes of the percentiles."""


def plot_latency_history(history: LatencyHistory, title: str, ax: Axes | None = None) -> Figure:
    """Draw the percentiles, and below them the failed share. A line stops while its percentile is a failed request."""
    figure, axes, strip = _create_axes(ax)
    periods = history.periods
    edges = [periods[0].start_s, *(period.end_s for period in periods)]
    finite_ms: list[float] = []
    for label, (colour, line_style) in _LINE_STYLES.items():
        values_ms = [1000 * getattr(period, f"{label}_s") for period in periods]
        finite_ms += filter(math.isfinite, values_ms)
        drawn = [value if math.isfinite(value) else math.nan for value in values_ms]
        axes.plot(edges, [*drawn, drawn[-1]], line_style, drawstyle="steps-post", color=colour, label=label)
    low_ms, high_ms = min(finite_ms, default=1.0) / 1.6, max(finite_ms, default=100.0) * 1.6
    format_latency_axis(axes, low_ms, high_ms, (1.0, 2.0, 5.0))
    axes.set_title(title, loc="left", fontsize=10.5, color=style.TEXT_COLOUR, wrap=True)
    add_side_legend(axes)

    failure_colour = style.get_state_style(State.NO_QUORUM).colour
    failing = [period.failing for period in periods]
    strip.stairs(failing, edges, fill=True, color=failure_colour, alpha=0.5)
    # The outline keeps an outage of a second visible on an axis of hours.
    strip.stairs(failing, edges, baseline=None, color=failure_colour, linewidth=1.2)
    strip.set_ylim(0, 1.05)
    strip.yaxis.set_major_formatter(PercentFormatter(1.0))
    strip.set_ylabel("failed")
    format_stacked_axes(axes, strip, edges[0], edges[-1])
    return figure


def _create_axes(ax: Axes | None) -> tuple[Figure, Axes, Axes]:
    """Return the figure, the axes of the percentiles and the strip of failures below them."""
    if ax is not None:
        strip = ax.inset_axes((0.0, -0.06 - _FAILURE_STRIP_HEIGHT, 1.0, _FAILURE_STRIP_HEIGHT))
        return get_figure(ax), ax, strip
    figure = create_figure(9.0, 4.6)
    axes, strip = figure.subplots(2, height_ratios=(1.0, _FAILURE_STRIP_HEIGHT))
    return figure, axes, strip
