"""Bars that compare designs: one panel for each quantity, and one bar for each design."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple, cast

from meshlab.views import style

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_BEST_COLOUR = "#0072b2"
_OTHER_COLOUR = "#b8c4cf"
_AXIS_LENGTH = 1.6
"""The length of the axis, as a multiple of the longest bar."""
_MAX_LABEL_WIDTH = 24


class BarSeries(NamedTuple):
    """A quantity of which less is better. A value that is not finite has only its text."""

    heading: str
    values: Sequence[float]
    texts: Sequence[str]


def plot_design_bars(labels: Sequence[str], series: Sequence[BarSeries], ax: Axes | None = None) -> Figure:
    """Draw the series side by side on a new figure, or only the first on `ax`. The best bars are dark."""
    from matplotlib.figure import Figure

    if ax is None:
        figure = Figure(figsize=(9.0, 1.1 + 0.42 * len(labels)), layout="constrained")
        figure.suptitle(
            "What do users lose, and at what price?", x=0.01, ha="left", weight="bold", fontsize=12
        )
        panels = list(figure.subplots(1, len(series), sharey=True, squeeze=False).flat)
    else:
        panels = [ax]
    for axes, quantity in zip(panels, series, strict=False):
        _draw_bars(axes, quantity)
    names = [textwrap.fill(label, _MAX_LABEL_WIDTH) for label in labels]
    panels[0].set_yticks(range(len(labels)), names, parse_math=False)
    panels[0].set_ylim(len(labels) - 0.5, -0.5)
    return cast("Figure", panels[0].figure)


def _draw_bars(axes: Axes, series: BarSeries) -> None:
    finite = [value for value in series.values if math.isfinite(value)]
    best_text = series.texts[series.values.index(min(finite))] if finite else ""
    has_winner = len(set(series.texts)) > 1
    lengths = [value if math.isfinite(value) else 0.0 for value in series.values]
    colours = [_BEST_COLOUR if has_winner and text == best_text else _OTHER_COLOUR for text in series.texts]
    bars = axes.barh(range(len(lengths)), lengths, height=0.62, color=colours)
    texts = [text.removeprefix("✖ ") for text in series.texts]
    axes.bar_label(bars, texts, padding=4, fontsize=9, color=style.TEXT_COLOUR)
    axes.set_title(series.heading, loc="left", fontsize=10, color=style.TEXT_COLOUR)
    axes.set(xlim=(0, _AXIS_LENGTH * max(lengths) or 1), xticks=[])
    axes.tick_params(axis="y", length=0)
    axes.spines[["top", "right", "bottom"]].set_visible(False)
