"""Colour the diagram by one value per component: numbers on a scale, and anything else as categories."""

import colorsys
import math
from collections.abc import Mapping
from decimal import Decimal
from numbers import Real
from typing import Any

from matplotlib.axes import Axes
from matplotlib.cm import ScalarMappable
from matplotlib.colors import LinearSegmentedColormap, Normalize, to_hex
from matplotlib.patches import Patch

from meshlab.model import State
from meshlab.views import style
from meshlab.views.topology.canvas import Mark, tint
from meshlab.views.topology.text import truncate

# All fills are light enough for dark text. The scale darkens steadily, so that it also reads in grey.
_SCALE = LinearSegmentedColormap.from_list("meshlab", ["#fff6c2", "#fdbf6b", "#ef6f56"])
_CATEGORY_COLOURS = ("#8ecdf0", "#f0c060", "#73caae", "#dfa8c6", "#f5ee8a", "#e8996b", "#b8bcc2")
_LEGEND_COLUMN_WIDTH = 2.1
_LEGEND_ROW_HEIGHT = 0.2
_LEGEND_POINTS = 8


class Colouring:
    """The colour and label of each component that has a value, in `marks`, and their legend."""

    def __init__(self, values: Mapping[str, Any], title: str = "") -> None:
        self._title = title
        self._categories: dict[str, str] = {}
        self._range = (0.0, 1.0)
        if all(
            isinstance(value, Real | Decimal) and not isinstance(value, bool) for value in values.values()
        ):
            self._title = " · ".join(filter(None, (title, "white: no value")))
            numbers = {name: float(value) for name, value in values.items()}
            finite = list(filter(math.isfinite, numbers.values()))
            low, high = min(finite, default=0.0), max(finite, default=0.0)
            margin = (abs(low) or 1.0) if low == high else 0.0
            self._range = (low - margin, high + margin)
            self.marks = {name: self._mark_number(number) for name, number in numbers.items()}
        else:
            self._categories = _choose_colours(sorted(set(map(str, values.values()))))
            self.marks = {name: Mark(self._categories[str(v)], str(v)) for name, v in values.items()}

    def _mark_number(self, number: float) -> Mark:
        low, high = self._range
        position = min(max((number - low) / (high - low), 0.0), 1.0)
        # Close values, such as availabilities of 0.9999 and 0.99999, need more digits.
        digits = 3 + max(0, int(math.log10(max(abs(low), abs(high)) / (high - low))))
        is_whole = 10 ** (digits - 1) <= abs(number) < 1e9
        return Mark(to_hex(_SCALE(position)), f"{number:,.0f}" if is_whole else f"{number:.{digits}g}")

    def measure_legend(self, width: float) -> float:
        """Return the height of the legend below a diagram of the given width, in inches."""
        rows = math.ceil(len(self._categories) / _count_columns(width)) if self._categories else 2
        return 0.4 + rows * _LEGEND_ROW_HEIGHT

    def draw_legend(self, ax: Axes, top: float, width: float, scale: float) -> None:
        """Draw a colour bar or the categories from `top` down. Font sizes are multiplied by `scale`."""
        points = _LEGEND_POINTS * scale
        ax.text(0.24, top + 0.15, self._title, fontsize=points, color=style.TEXT_COLOUR, parse_math=False)
        if not self._categories:
            bar = ax.inset_axes((0.3, top + 0.25, 3.6, 0.14), transform=ax.transData)
            ax.figure.colorbar(
                ScalarMappable(Normalize(*self._range), _SCALE), cax=bar, orientation="horizontal"
            )
            bar.locator_params(axis="x", nbins=5)
            bar.xaxis.set_major_formatter(lambda number, _: self._mark_number(number).label)
            bar.tick_params(labelsize=points)
            return
        legend = ax.legend(
            [Patch(facecolor=colour, edgecolor=style.MUTED_COLOUR) for colour in self._categories.values()],
            [truncate(label, _LEGEND_COLUMN_WIDTH - 0.6, _LEGEND_POINTS) for label in self._categories],
            loc="upper left",
            bbox_to_anchor=(0.14, top + 0.18),
            bbox_transform=ax.transData,
            ncols=_count_columns(width),
            fontsize=points,
            frameon=False,
        )
        for text in legend.get_texts():
            text.set_parse_math(False)


def _count_columns(width: float) -> int:
    return max(1, int(width / _LEGEND_COLUMN_WIDTH))


def _choose_colours(categories: list[str]) -> dict[str, str]:
    """Give each category its own colour. States keep their usual hues."""
    if set(categories) <= set(map(str, State)):
        return {name: tint(style.get_state_style(State(name)).colour, 0.55) for name in categories}
    if len(categories) <= len(_CATEGORY_COLOURS):
        return dict(zip(categories, _CATEGORY_COLOURS, strict=False))
    return {
        name: to_hex(colorsys.hls_to_rgb(index / len(categories), 0.7 + 0.12 * (index % 2), 0.7))
        for index, name in enumerate(categories)
    }
