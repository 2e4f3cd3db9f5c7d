"""Cumulative distribution plots that compare measured with simulated samples."""

import math
from collections.abc import Sequence

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.views.plots.axes import get_or_create_axes
from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR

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
    figure, axes = get_or_create_axes(ax, (7.4, 4.2))
    unit, scale = ("s", 1000.0) if max(*measured, *simulated) > SECONDS_THRESHOLD_MS else ("ms", 1.0)
    times, fractions = _compute_ecdf(measured, scale)
    half_width = math.sqrt(math.log(2 / (1 - CONFIDENCE)) / (2 * len(measured)))
    band = fractions - half_width, fractions + half_width
    axes.fill_between(
        times, *band, step="post", color=GRID_COLOUR, alpha=0.6, lw=0, label="95 % confidence band"
    )
    for name, sample, line, width, colour in (
        ("measured", measured, "-", 2.4, TEXT_COLOUR),
        ("simulated", simulated, "--", 1.8, MUTED_COLOUR),
    ):
        label = f"{name} (n = {len(sample)})"
        axes.step(
            *_compute_ecdf(sample, scale), line, where="post", lw=width, color=colour, label=label, zorder=3
        )
    axes.set_title(title, loc="left", color=TEXT_COLOUR, fontsize=11)
    axes.set_xlabel(f"{quantity}, {unit}")
    axes.set_ylabel("cumulative fraction of samples")
    axes.set_ylim(0, 1)
    axes.set_xlim(_compute_axis_limits([value / scale for value in (*measured, *simulated)]))
    axes.grid(color=GRID_COLOUR, linewidth=0.5)
    axes.spines[["top", "right"]].set_visible(False)
    if ax is not None:
        ax.legend(frameon=False)
    else:
        figure.legend(loc="outside lower center", ncols=3, frameon=False)
    return figure


def _compute_axis_limits(values: Sequence[float]) -> tuple[float, float]:
    """Return padded limits that cover the values, even if all are equal."""
    low, high = min(values), max(values)
    padding = max(0.04 * (high - low), 0.01 * high)
    return max(0.0, low - padding), high + padding


def _compute_ecdf(sample: Sequence[float], scale: float) -> tuple[np.ndarray, np.ndarray]:
    values = np.sort(sample) / scale
    return np.insert(values, 0, values[0]), np.linspace(0, 1, len(values) + 1)
