"""Figures, axes, legends and labels in the style that the plots share."""

import math
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any, cast

from matplotlib import dates
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import FuncFormatter, LogLocator, NullFormatter

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.views.style import BACKGROUND_COLOUR, GRID_COLOUR, MUTED_COLOUR

LABEL_POINTS = 8.5
_TICK_INTERVALS_S = (
    *(0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30),
    *(60 * minutes for minutes in (1, 2, 5, 10, 15, 30)),
    *(3600 * hours for hours in (1, 2, 4, 6, 12)),
)


def create_figure(width: float, height: float) -> Figure:
    """Return an empty figure of this size in inches."""
    return Figure(figsize=(width, height), layout="constrained", facecolor=BACKGROUND_COLOUR)


def get_figure(axes: Axes) -> Figure:
    """Return the figure that contains the axes."""
    return cast("Figure", axes.figure)


def get_or_create_axes(ax: Axes | None, inches: tuple[float, float]) -> tuple[Figure, Axes]:
    """Return `ax` with its figure, or create both if `ax` is None."""
    axes = ax or create_figure(*inches).subplots()
    return get_figure(axes), axes


def style_axes(axes: Axes, *, grid: bool = False) -> None:
    """Make the ticks and the labels small and muted, and open the frame."""
    axes.tick_params(labelsize=LABEL_POINTS, colors=MUTED_COLOUR)
    for label in (axes.xaxis.label, axes.yaxis.label):
        label.set(fontsize=LABEL_POINTS, color=MUTED_COLOUR)
    axes.spines[["top", "right"]].set_visible(False)
    if grid:
        axes.grid(color=GRID_COLOUR, linewidth=0.5)
        axes.set_axisbelow(True)


def collect_legend(panels: Iterable[Axes]) -> dict[str, Artist]:
    """Return one artist for each label that any of the panels has."""
    return {
        label: handle
        for axes in panels
        for handle, label in zip(*axes.get_legend_handles_labels(), strict=True)
    }


def add_side_legend(axes: Axes, *entries: Any, fontsize: float = LABEL_POINTS, **options: Any) -> None:
    """Put the legend to the right of the axes. The arguments are those of `Axes.legend`."""
    axes.legend(
        *entries, loc="upper left", bbox_to_anchor=(1, 1), frameon=False, fontsize=fontsize, **options
    )


def choose_tick_interval(min_interval_s: float) -> float:
    """Return the smallest round duration that is at least this long."""
    whole_days_s = math.ceil(min_interval_s / 86_400) * 86_400
    return next((interval for interval in _TICK_INTERVALS_S if interval >= min_interval_s), whole_days_s)


def list_ticks(start: float, end: float, interval: float) -> list[float]:
    """Return the multiples of an interval from `start` to `end`."""
    return [
        number * interval for number in range(math.ceil(start / interval), math.floor(end / interval) + 1)
    ]


def locate_date(time: float) -> float:
    """Return the position of a time, in Unix seconds, on an axis of dates."""
    return float(dates.date2num(datetime.fromtimestamp(time, UTC)))  # type: ignore[no-untyped-call]


def format_date_axis(axes: Axes, max_ticks: int, *, show_offset: bool = True) -> None:
    """Label the x axis with dates or UTC times. The offset is what all labels share, such as the year."""
    locator = dates.AutoDateLocator(UTC, minticks=3, maxticks=max_ticks)  # type: ignore[no-untyped-call]
    formatter = dates.ConciseDateFormatter(locator, UTC, show_offset=show_offset)  # type: ignore[no-untyped-call]
    formatter.formats[5] = formatter.zero_formats[5] = "%H:%M:%S"
    axes.xaxis.set_major_locator(locator)
    axes.xaxis.set_major_formatter(formatter)


def format_latency_axis(axes: Axes, low_ms: float, high_ms: float, multiples: tuple[float, ...]) -> None:
    """Make the y axis logarithmic, with a label at these multiples of each power of ten."""
    axes.set_ylim(low_ms, high_ms)
    axes.set_yscale("log")
    axes.yaxis.set_major_locator(LogLocator(subs=multiples))
    axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,g}"))
    axes.yaxis.set_minor_formatter(NullFormatter())
    axes.set_ylabel("latency [ms]")


def shorten_label(text: str, max_chars: int) -> str:
    """Cut a text to a length, and mark the cut."""
    return text if len(text) <= max_chars else text[: max_chars - 1].rstrip() + "…"


def to_latin(text: str) -> str:
    """Return untrusted text on one line, without the scripts that the default font lacks."""
    return sanitize_text(text, single_line=True).encode("latin-1", "replace").decode("latin-1")
