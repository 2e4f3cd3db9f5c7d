"""Plot the series that left their baseline."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.incident.parse.shifts import Shift, describe_shift, format_value
from meshlab.views.style import BACKGROUND_COLOUR, GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_TITLE_WIDTH = 105


def plot_shifts(shifts: Sequence[Shift]) -> Figure:
    """Draw one panel for each series on a shared time axis, with its usual level and its unusual period."""
    from matplotlib.figure import Figure

    figure = Figure(figsize=(8.5, 0.5 + 1.5 * len(shifts)), layout="constrained", facecolor=BACKGROUND_COLOUR)
    panels = figure.subplots(len(shifts), sharex=True, squeeze=False)[:, 0]
    for axes, shift in zip(panels, shifts, strict=True):
        _draw_shift(axes, shift)
    panels[-1].set_xlabel(
        "time [UTC]; dashed: usual level; shaded: unusual period", fontsize=8.5, color=MUTED_COLOUR
    )
    return figure


def _draw_shift(axes: Axes, shift: Shift) -> None:
    from matplotlib import dates

    def locate(time: float) -> float:
        return float(dates.date2num(datetime.fromtimestamp(time, UTC)))  # type: ignore[no-untyped-call]

    times, values = zip(*shift["points"], strict=True)
    axes.plot(list(map(locate, times)), values, color=TEXT_COLOUR, linewidth=1.2)
    axes.axhline(shift["before"], color=MUTED_COLOUR, linestyle="--", linewidth=0.8)
    axes.axvspan(locate(shift["start"]), locate(shift["end"]), color=GRID_COLOUR, alpha=0.5, linewidth=0)
    levels = shift["before"], shift["after"]
    axes.set_yticks(levels, [format_value(level, shift["unit"]) for level in levels])
    locator = dates.AutoDateLocator(UTC, minticks=3)  # type: ignore[no-untyped-call]
    axes.xaxis.set_major_locator(locator)
    formatter = dates.ConciseDateFormatter(locator, UTC, show_offset=False)  # type: ignore[no-untyped-call]
    axes.xaxis.set_major_formatter(formatter)
    # The default font lacks many scripts.
    title = (
        sanitize_text(describe_shift(shift), single_line=True).encode("latin-1", "replace").decode("latin-1")
    )
    axes.set_title(
        textwrap.fill(title, _TITLE_WIDTH, max_lines=3), loc="left", fontsize=8.5, parse_math=False
    )
    axes.tick_params(labelsize=8.5, colors=MUTED_COLOUR)
    axes.spines[["top", "right"]].set_visible(False)
