"""Cumulative distribution plots that compare measured with simulated samples."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, cast

from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

CONFIDENCE = 0.95
SECONDS_THRESHOLD_MS = 5000.0
"""Times above this are displayed in seconds."""


def plot_curves(
    measured: Sequence[float], simulated: Sequence[float], title: str, quantity: str, ax: Axes | None = None
) -> Figure:
    """Plot the empirical CDFs of measured and simulated samples, given in milliseconds.

    The measured curve has a simultaneous 95 % confidence band of ± sqrt(ln(2 / 0.05) / 2n), from the
    Dvoretzky-Kiefer-Wolfowitz inequality. A simulated curve outside the band indicates model error rather than
    sampling noise.
    """
    from matplotlib.figure import Figure

    figure = Figure(figsize=(7.4, 4.2), layout="constrained")
    axes = ax or figure.subplots()
    unit, scale = ("s", 1000.0) if max(*measured, *simulated) > SECONDS_THRESHOLD_MS else ("ms", 1.0)
    _draw_measured_with_band(axes, [value / scale for value in measured])
    _draw_ecdf(
        axes,
        [value / scale for value in simulated],
        "--",
        1.8,
        MUTED_COLOUR,
        f"simulated (n = {len(simulated)})",
    )
    axes.set_title(title, loc="left", color=TEXT_COLOUR, fontsize=11)
    axes.set_xlabel(f"{quantity}, {unit}")
    axes.set_ylabel("cumulative fraction of samples")
    axes.set_ylim(0, 1)
    low, high = _compute_axis_limits(
        [value / scale for value in measured], [value / scale for value in simulated]
    )
    axes.set_xlim(low, high)
    axes.grid(color=GRID_COLOUR, linewidth=0.5)
    axes.spines[["top", "right"]].set_visible(False)
    if ax is not None:
        ax.legend(frameon=False)
        return cast("Figure", ax.figure)
    figure.legend(loc="outside lower center", ncols=3, frameon=False)
    return figure


def _compute_axis_limits(measured: Sequence[float], simulated: Sequence[float]) -> tuple[float, float]:
    """Return padded limits that cover both samples, even if all values are equal."""
    low = min(*measured, *simulated)
    high = max(*measured, *simulated)
    padding = max(0.04 * (high - low), 0.01 * high)
    return max(0.0, low - padding), high + padding


def _compute_ecdf(sample: Sequence[float]) -> tuple[list[float], list[float]]:
    values = sorted(sample)
    return [values[0], *values], [k / len(values) for k in range(len(values) + 1)]


def _draw_ecdf(
    axes: Axes, sample: Sequence[float], line: str, width: float, colour: str, label: str
) -> tuple[list[float], list[float]]:
    times, fractions = _compute_ecdf(sample)
    axes.plot(
        times, fractions, line, drawstyle="steps-post", linewidth=width, color=colour, label=label, zorder=3
    )
    return times, fractions


def _draw_measured_with_band(axes: Axes, measured: Sequence[float]) -> None:
    half_width = math.sqrt(math.log(2 / (1 - CONFIDENCE)) / (2 * len(measured)))
    times, fractions = _compute_ecdf(measured)
    axes.fill_between(
        times,
        [max(0.0, fraction - half_width) for fraction in fractions],
        [min(1.0, fraction + half_width) for fraction in fractions],
        step="post",
        color=GRID_COLOUR,
        alpha=0.6,
        linewidth=0,
        label="95 % confidence band",
    )
    _draw_ecdf(axes, measured, "-", 2.4, TEXT_COLOUR, f"measured (n = {len(measured)})")
