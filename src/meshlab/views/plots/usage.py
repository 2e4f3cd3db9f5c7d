"""Plot measured history with its forecast interval and its limit."""

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.capacity.usage.summary import UsageRow
from meshlab.views import style
from meshlab.views.plots.axes import create_figure, format_date_axis, get_figure

MAX_PANELS = 6


def plot_usage(
    rows: Sequence[UsageRow], horizon: float, growth: float = 1.0, ax: Axes | None = None
) -> Figure:
    """Draw the resources that reach their limits first, or only the first on `ax`.

    `horizon` is in seconds, and `growth` multiplies the measured growth rates.
    """
    shown_rows = sorted(rows, key=lambda row: (_estimate_days_left(row, growth), not row.limit))[
        : 1 if ax else MAX_PANELS
    ]
    if ax is not None:
        figure = get_figure(ax)
        axes = [ax]
    else:
        columns = min(len(shown_rows), 2)
        grid_rows = -(-len(shown_rows) // columns)
        figure = create_figure(10, 0.8 + 2.7 * grid_rows)
        axes = [figure.add_subplot(grid_rows, columns, index + 1) for index in range(len(shown_rows))]
        if len(rows) > len(shown_rows):
            figure.suptitle(f"The {len(shown_rows)} most urgent of {len(rows)} resources", fontsize=11)
    for row, panel in zip(shown_rows, axes, strict=True):
        _draw_resource(panel, row, horizon / 86_400, growth)
    axes[0].legend(fontsize=8, frameon=False, loc="lower right", ncols=2)
    return figure


def _estimate_days_left(row: UsageRow, growth: float) -> float:
    trend = row.planned_trend
    if row.limit and trend.level >= row.limit:
        return 0.0
    return (
        (row.limit - trend.level) / (trend.slope * growth)
        if row.limit and trend.slope * growth > 0
        else float("inf")
    )


def _draw_resource(ax: Axes, row: UsageRow, horizon_days: float, growth: float) -> None:
    measurement = row.measurement
    trend = row.planned_trend
    days_left = _estimate_days_left(row, growth)
    stated_peak = row.requested if row.resource == "requests" else None
    max_value = max(row.limit or 0.0, stated_peak or 0.0, *measurement.values)
    if max_value >= 2**41:
        size_unit = ("TiB", 2**40)
    elif max_value >= 2**30:
        size_unit = ("GiB", 2**30)
    else:
        size_unit = ("MiB", 2**20)
    unit, scale = size_unit if row.unit == "B" else (row.unit, 1)
    times = np.array(measurement.times).astype("datetime64[s]")
    marker = "." if len(times) < 40 else ""
    ax.plot(
        times,
        np.array(measurement.values) / scale,
        color=style.TEXT_COLOUR,
        lw=0.9,
        marker=marker,
        label="synthetic sample" if row.measurement.is_synthetic else "measured",
    )
    subtitle = "too little history to forecast"
    if trend.fitted:
        forecast_days = (
            max(1.2 * days_left, trend.history_days / 2)
            if days_left <= horizon_days
            else min(horizon_days, 3 * trend.history_days)
        )
        days = np.linspace(0, min(forecast_days, 36_525), 50)  # at most 100 years
        low, mid, high = np.array([trend.interval(day * growth) for day in days]).T / scale
        future = (trend.end + days * 86_400).astype("datetime64[s]")
        ax.plot(future, mid, color="#35618f", ls="--", label="forecast peak")
        ax.fill_between(future, low, high, color="#c5d6e6", lw=0, label="90 % interval")
        subtitle = (
            "lasts beyond the horizon"
            if row.limit
            else f"{trend.slope * growth * 30.4 / scale:+.2g} {unit} per month"
        )
        if days_left <= min(horizon_days, 36_525):
            subtitle = f"full around {(datetime.fromtimestamp(trend.end, UTC) + timedelta(days_left)).date()}"
    if row.limit:
        ax.axhline(row.limit / scale, color="#b3261e", lw=1.4, label="limit")
    if stated_peak:
        ax.axhline(stated_peak, color=style.TEXT_COLOUR, lw=1, ls=":")
        ax.annotate(
            "stated peak",
            (0.99, stated_peak),
            xycoords=("axes fraction", "data"),
            ha="right",
            va="bottom",
            fontsize=8,
        )
    ax.set_ylim(0, 1.15 * max_value / scale if row.limit else None)
    ax.set_ylabel(unit)
    ax.set_title(f"{row.label[:60]}\n{subtitle}", loc="left", fontsize=10, parse_math=False)
    format_date_axis(ax, max_ticks=8)
    ax.spines[["top", "right"]].set_visible(False)
