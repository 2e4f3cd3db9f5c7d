"""Plot the series that left their baseline."""

import textwrap
from collections.abc import Sequence

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.incident.parse.shifts import Shift, describe_shift, format_value
from meshlab.views.plots.axes import create_figure, format_date_axis, locate_date, style_axes, to_latin
from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR

_TITLE_WIDTH = 105


def plot_shifts(shifts: Sequence[Shift]) -> Figure:
    """Draw one panel for each series on a shared time axis, with its usual level and its unusual period."""
    figure = create_figure(8.5, 0.5 + 1.5 * len(shifts))
    panels = figure.subplots(len(shifts), sharex=True, squeeze=False)[:, 0]
    for axes, shift in zip(panels, shifts, strict=True):
        _draw_shift(axes, shift)
    panels[-1].set_xlabel("time [UTC]; dashed: usual level; shaded: unusual period")
    return figure


def _draw_shift(axes: Axes, shift: Shift) -> None:
    times, values = zip(*shift["points"], strict=True)
    axes.plot(list(map(locate_date, times)), values, color=TEXT_COLOUR, linewidth=1.2)
    axes.axhline(shift["before"], color=MUTED_COLOUR, linestyle="--", linewidth=0.8)
    axes.axvspan(
        locate_date(shift["start"]), locate_date(shift["end"]), color=GRID_COLOUR, alpha=0.5, linewidth=0
    )
    levels = shift["before"], shift["after"]
    axes.set_yticks(levels, [format_value(level, shift["unit"]) for level in levels])
    format_date_axis(axes, max_ticks=11, show_offset=False)
    title = textwrap.fill(to_latin(describe_shift(shift)), _TITLE_WIDTH, max_lines=3)
    axes.set_title(title, loc="left", fontsize=8.5, parse_math=False)
    style_axes(axes)
