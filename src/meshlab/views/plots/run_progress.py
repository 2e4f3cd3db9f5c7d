"""A chart of when the steps of a run were executed."""

import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.views.plots.axes import get_or_create_axes
from meshlab.views.style import MUTED_COLOUR, TEXT_COLOUR


def plot_run(steps: pd.DataFrame, title: str, ax: Axes | None = None) -> Figure:
    """Plot a bar per finished step and a row per phase, from the columns phase, started_s and duration_s."""
    phases = steps.groupby("phase", sort=False)
    figure, axes = get_or_create_axes(ax, (8.0, 1.3 + 0.35 * phases.ngroups))
    labels = []
    for row, (phase, phase_steps) in enumerate(phases):
        finished_steps = phase_steps.dropna(subset="duration_s")
        spans = list(zip(finished_steps["started_s"], finished_steps["duration_s"], strict=True))
        axes.broken_barh(
            spans, (row - 0.3, 0.6), facecolor=MUTED_COLOUR, edgecolor=TEXT_COLOUR, linewidth=0.8, alpha=0.6
        )
        labels.append(f"{phase} ({len(finished_steps)}/{len(phase_steps)})")
    axes.set_yticks(range(len(labels)), labels, parse_math=False)
    axes.set(
        ylim=(max(len(labels), 1) - 0.5, -0.5), xlabel="time since the run started, including pauses (s)"
    )
    axes.set_title(title, loc="left", fontsize=10, parse_math=False)
    return figure
