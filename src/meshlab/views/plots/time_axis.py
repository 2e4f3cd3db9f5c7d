"""Figure setup, time axis formatting and automatic zoom for timeline plots."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meshlab.base.units import humanize_duration
from meshlab.model import State, Timeline
from meshlab.views.style import BACKGROUND_COLOUR, MUTED_COLOUR

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

ZOOM_MARGIN = 0.12
"""Padding before the first change and after the last, as a fraction of the time between them."""
MAX_ZOOM_FRACTION = 0.6
"""Do not zoom if the result would cover more than this fraction of the timeline."""
INSTANT_FRACTION, INSTANT_MARGIN = 0.002, 0.05
"""Changes within `INSTANT_FRACTION` of the timeline count as one instant and are padded by `INSTANT_MARGIN` of it."""
_TICK_INTERVALS_S = (
    0.1,
    0.2,
    0.5,
    1,
    2,
    5,
    10,
    15,
    30,
    60,
    120,
    300,
    600,
    900,
    1800,
    3600,
    7200,
    14400,
    21600,
    43200,
    86400,
)


def find_active_span(timelines: Sequence[Timeline], lanes: Sequence[str]) -> tuple[float, float]:
    """Return the time range with all changes of the components in `lanes`; the full range if zooming gains little."""
    end = max((t.horizon for t in timelines), default=0.0) or 1.0
    shown_components = set(lanes)
    changes = [event.time for t in timelines for event in t.events if event.kind == "fault"]
    for timeline in timelines:
        for interval in timeline.intervals:
            if interval.component in shown_components and interval.state is not State.UP:
                changes += [time for time in (interval.start, interval.end) if 0 < time < timeline.horizon]
    change_times = [time for time in changes if 0 <= time <= end]
    if not change_times:
        return 0.0, end
    first_change = min(change_times)
    last_change = max(change_times)
    is_spread_out = last_change - first_change > INSTANT_FRACTION * end
    padding = max(1.0, ZOOM_MARGIN * (last_change - first_change)) if is_spread_out else INSTANT_MARGIN * end
    span = max(0.0, first_change - padding), min(end, last_change + padding)
    return span if span[1] - span[0] <= MAX_ZOOM_FRACTION * end else (0.0, end)


def get_or_create_axes(ax: Axes | None, inches: tuple[float, float]) -> tuple[Figure, Axes]:
    """Return `ax` with its figure, or create both if `ax` is None."""
    if ax is not None:
        figure: Any = ax.figure
        return figure, ax
    from matplotlib.figure import Figure

    figure = Figure(figsize=inches, layout="constrained", facecolor=BACKGROUND_COLOUR)
    return figure, figure.subplots()


def format_time_axis(
    axes: Axes, start: float, end: float, label: str = "", *, total_s: float = 0.0, max_intervals: int = 12
) -> None:
    """Place ticks at round times in a suitable unit. If zoomed in, pass the full length as `total_s` for the label."""
    from matplotlib.ticker import FuncFormatter, MultipleLocator

    span_s = max(end - start, 1e-9)
    # The smallest round step that gives at most `max_intervals`.
    step = next(
        (candidate for candidate in _TICK_INTERVALS_S if span_s / candidate <= max_intervals),
        math.ceil(span_s / max_intervals / 86400) * 86400,
    )
    axes.xaxis.set_major_locator(MultipleLocator(step))
    axes.xaxis.set_major_formatter(FuncFormatter(lambda t, _: _format_tick(t, span_s)))
    if span_s < 120:
        unit = "seconds"
    elif span_s < 7200:
        unit = "min:s"
    elif span_s < 2 * 86400:
        unit = "h:min"
    else:
        unit = "days"
    zoom_note = (
        f" - zoomed in: {humanize_duration(round(end - start))} of {humanize_duration(total_s)},"
        " no changes outside this range"
        if total_s
        else ""
    )
    axes.set_xlabel(
        f"{label or 'time since the start'} [{unit}]{zoom_note}", fontsize=8.5, color=MUTED_COLOUR
    )
    axes.tick_params(axis="x", labelsize=8.5, colors=MUTED_COLOUR)


def _format_tick(time: float, span_s: float) -> str:
    sign = "-" if time < -1e-9 else ""
    seconds = abs(time)
    if span_s < 120:
        return f"{sign}{seconds:g}"
    if span_s < 7200:
        return f"{sign}{round(seconds) // 60}:{round(seconds) % 60:02d}"
    if span_s < 2 * 86400:
        return f"{sign}{round(seconds) // 3600}:{round(seconds) % 3600 // 60:02d}"
    return f"{sign}{seconds / 86400:g}"
