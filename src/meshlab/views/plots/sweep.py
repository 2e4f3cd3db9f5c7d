"""Plot the results of a sweep against the swept values."""

from __future__ import annotations

import textwrap
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, get_args

import numpy as np

from meshlab.base.units import Dimension, UnitError, parse_with_unit

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_MAX_COLUMNS = 3
_MAX_LINES = 10
_MARKERS = "osD^v<>PX*"
_MIN_TICK_GAP = 0.07
"""The share of the axis that a label needs."""
_MIN_CHANGE = 1e-12
"""A smaller relative change is floating-point error."""


class SweptChange(NamedTuple):
    """One figure of one row of a result, at the first and the last swept value."""

    column: str
    line: str
    first: float
    last: float


def plot_sweep(frame: pd.DataFrame, title: str, ax: Axes | None = None) -> Figure:
    """Draw the columns that change most, one below the other, or only the first of them on `ax`.

    `frame` has numeric columns. The first level of its index is the swept value, and the others name a line.
    """
    from matplotlib.figure import Figure

    tables = {str(column): _tabulate(frame[column]) for column in frame}
    varying = _rank_varying_columns(tables)
    columns = varying[: 1 if ax else _MAX_COLUMNS] or list(tables)[:1]
    figure = Figure(figsize=(8, 1.6 + 1.2 * len(columns)), layout="constrained")
    panels = [ax] if ax else list(figure.subplots(len(columns), sharex=True, squeeze=False).flat)
    for axes, column in zip(panels, columns, strict=True):
        _draw_lines(axes, tables[column])
        axes.set_ylabel(column)
    heading = title if varying else f"{title}: no change in {columns[0]}"
    panels[0].set_title(textwrap.fill(heading, 85), fontsize=10)
    panels[-1].set_xlabel(str(frame.index.names[0]))
    return figure


def find_largest_change(frame: pd.DataFrame) -> SweptChange | None:
    """Return the line that changes most in the first panel of `plot_sweep`; None if no line changes."""
    tables = {str(column): _tabulate(frame[column]) for column in frame}
    varying = _rank_varying_columns(tables)
    if not varying:
        return None
    table = tables[varying[0]]
    line = _measure_changes(table).idxmax()
    return SweptChange(varying[0], str(line), table[line].iloc[0], table[line].iloc[-1])


def _rank_varying_columns(tables: Mapping[str, pd.DataFrame]) -> list[str]:
    changes = {column: max(_measure_changes(table), default=0.0) for column, table in tables.items()}
    # Columns that change about as much keep their order, so that an estimate precedes its bounds.
    large_change = max(changes.values(), default=0.0) / 2
    ranked = sorted(tables, key=lambda column: -min(changes[column], large_change))
    return [column for column in ranked if changes[column] > _MIN_CHANGE]


def _tabulate(series: pd.Series) -> pd.DataFrame:
    """Return one row per swept value and one column per line. Rows of a result that share a name are numbered."""
    import pandas as pd

    lines: dict[str, dict[object, float]] = {}
    repeats = series.groupby(level=list(range(series.index.nlevels)), dropna=False).cumcount()
    for (value, *names), repeat, number in zip(series.index, repeats, series.astype(float), strict=True):
        label = " ".join(map(str, names)) + (f" ({repeat + 1})" if repeat else "")
        lines.setdefault(label, {})[value] = number
    return pd.DataFrame(lines, index=series.index.unique(0), dtype=float)


def _measure_changes(table: pd.DataFrame) -> pd.Series:
    """Return each line's range relative to its largest value. A line that becomes infinite counts as 1."""
    finite = table.where(np.isfinite(table))
    changes = ((finite.max() - finite.min()) / finite.abs().max()).fillna(0.0)
    return changes.mask(table.isin([np.inf]).any() & finite.notna().any(), 1.0)


def _draw_lines(axes: Axes, table: pd.DataFrame) -> None:
    """Draw the lines that change, or else the constant ones. The legend counts the rest."""
    if table.empty:
        return
    changes = _measure_changes(table)
    varying = changes[changes > _MIN_CHANGE]
    shown = (changes if varying.empty else varying).nlargest(_MAX_LINES).index
    positions = _locate_values(list(table.index))
    order = np.argsort(positions)
    for index, label in enumerate(table.columns):
        if label not in shown:
            continue
        numbers = table[label].to_numpy()
        marker = _MARKERS[index % len(_MARKERS)]
        axes.plot(positions[order], numbers[order], marker=marker, color=f"C{index}", label=label)
    for position in positions[table.isin([np.inf]).any(axis=1).to_numpy()]:
        axes.text(position, 0.98, "∞", transform=axes.get_xaxis_transform(), ha="center", va="top")
    ticks = [order[0]]
    for index in order[1:]:
        if positions[index] - positions[ticks[-1]] >= _MIN_TICK_GAP * np.ptp(positions):
            ticks.append(index)
    axes.set_xticks(positions[ticks], [str(table.index[index]) for index in ticks])
    omitted = len(changes) - len(shown)
    note = f"{omitted} more {'changed less' if len(varying) > len(shown) else 'did not change'}"
    axes.legend(
        title=note if omitted else None,
        frameon=False,
        fontsize=8,
        title_fontsize=8,
        loc="upper left",
        bbox_to_anchor=(1, 1),
    )


def _locate_values(values: list[object]) -> np.ndarray:
    """Place numbers and quantities such as ``4ms`` to scale, and other values at equal distances."""
    for dimension in get_args(Dimension):
        with suppress(UnitError):
            return np.array([parse_with_unit(str(value), dimension) for value in values])
    return np.arange(len(values), dtype=float)
