"""Plots of predicted and observed downtime per service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model import SERVICES, Estimate
from meshlab.views.plots.time_axis import format_time_axis, get_or_create_axes
from meshlab.views.style import GRID_COLOUR, TEXT_COLOUR

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.incident.rank.simulation.replay import Outage


def plot_comparison(outages: Sequence[Outage], ax: Axes | None = None) -> Figure:
    """Plot a replay's outages. A whisker touches its bar exactly when the verdict is `Outage.inside`."""
    return plot_outages(
        {outage.service: outage.expected for outage in outages},
        {outage.service: outage.measured for outage in outages if outage.measured is not None},
        ranges={outage.service: outage.measured_range for outage in outages if outage.measured_range},
        title="How long was each service down or stalled?",
        ax=ax,
    )


def plot_outages(
    predicted: Mapping[str, Estimate],
    observed: Mapping[str, float],
    *,
    ranges: Mapping[str, tuple[float, float]] | None = None,
    title: str = "Predicted and observed downtime per service",
    ax: Axes | None = None,
) -> Figure:
    """Plot outage seconds per service: a bar for the predicted 90 % interval and a diamond for the observation.

    Whiskers span `ranges` (shortest, longest) where given.
    """
    whiskers = {name: (observed_s, observed_s) for name, observed_s in observed.items()}
    whiskers.update(ranges or {})
    names = [n for n in SERVICES if n in predicted or n in observed]
    names += sorted((set(predicted) | set(observed)) - set(names))
    figure, axes = get_or_create_axes(ax, (8.5, 1.3 + 0.42 * max(1, len(names))))
    longest_s = max(
        [*(interval.high for interval in predicted.values()), *(high for _, high in whiskers.values()), 1.0]
    )
    for y, name in enumerate(names):
        estimate = predicted.get(name)
        observed_s = observed.get(name)
        if estimate is not None:
            axes.barh(
                y, max(estimate.high - estimate.low, longest_s * 0.004), left=estimate.low, height=0.46,
                color="#9fc5e8", edgecolor="#1f4e79", hatch="//", lw=0.8, zorder=2,
            )  # fmt: skip
            axes.plot([estimate.mid] * 2, [y - 0.3, y + 0.3], color="#1f4e79", lw=2, zorder=3)
        if observed_s is not None:
            low, high = whiskers[name]
            axes.errorbar(
                observed_s,
                y,
                xerr=[[observed_s - low], [high - observed_s]] if high > low else None,
                fmt="D",
                color="#b03a00",
                ms=6.5,
                mec="white",
                mew=0.8,
                capsize=3,
                zorder=4,
            )
        text = f"{humanize_duration(observed_s)}" if observed_s is not None else "not observed"
        axes.annotate(
            text, (1.01, y), xycoords=("axes fraction", "data"), va="center", fontsize=8.5, color=TEXT_COLOUR
        )
    axes.set_yticks(range(len(names)), names, fontsize=9, color=TEXT_COLOUR)
    axes.invert_yaxis()
    axes.set_xlim(0 - longest_s * 0.02, longest_s * 1.06)
    format_time_axis(axes, 0.0, longest_s * 1.06, label="outage")
    axes.grid(axis="x", color="#e3e8ee", lw=0.7, zorder=0)
    axes.set_axisbelow(True)
    for side in ("top", "right", "left"):
        axes.spines[side].set_visible(False)
    axes.spines["bottom"].set_color(GRID_COLOUR)
    axes.tick_params(axis="y", length=0)
    axes.set_title(title, loc="left", fontsize=11.5, color=TEXT_COLOUR, pad=26, fontweight="bold")
    _draw_legend(axes)
    return figure


def _draw_legend(axes: Axes) -> None:
    from matplotlib.lines import Line2D
    from matplotlib.patches import Patch

    axes.legend(
        handles=[
            Patch(fc="#9fc5e8", ec="#1f4e79", hatch="//", label="predicted, 90 % interval"),
            Line2D([], [], color="#1f4e79", lw=2, label="predicted, median"),
            Line2D([], [], ls="none", marker="D", color="#b03a00", label="observed, with its possible range"),
        ],
        loc="lower left", bbox_to_anchor=(0.0, 1.0), ncols=3, frameon=False, fontsize=8.5, borderaxespad=0.1,
    )  # fmt: skip
