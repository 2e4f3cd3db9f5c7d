"""The labels of a time axis, and the automatic zoom of timeline plots."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta, tzinfo

from matplotlib.axes import Axes
from matplotlib.ticker import FuncFormatter, MultipleLocator

from meshlab.base.units import humanize_duration
from meshlab.model import State, Timeline
from meshlab.views.plots.axes import choose_tick_interval, list_ticks, style_axes
from meshlab.views.style import MUTED_COLOUR

ZOOM_MARGIN = 0.12
"""Padding before the first change and after the last, as a fraction of the time between them."""
MAX_ZOOM_FRACTION = 0.6
"""Do not zoom if the result would cover more than this fraction of the timeline."""
INSTANT_FRACTION, INSTANT_MARGIN = 0.002, 0.05
"""Changes within `INSTANT_FRACTION` of the timeline count as one instant and are padded by `INSTANT_MARGIN` of it."""
_UNITS = ((120, "seconds"), (7200, "min:s"), (2 * 86_400, "h:min"), (math.inf, "days"))
"""The unit of the labels, for an axis that is shorter than so many seconds."""


def find_active_span(timelines: Sequence[Timeline], components: Sequence[str]) -> tuple[float, float]:
    """Return the time range with all changes of the components; the full range if zooming gains little."""
    end = max((t.horizon for t in timelines), default=0.0) or 1.0
    shown_components = set(components)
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


def format_time_axis(
    axes: Axes, start: float, end: float, *, total_s: float = 0.0, max_intervals: int = 12
) -> None:
    """Place ticks at round times in a suitable unit. If zoomed in, pass the full length as `total_s` for the label."""
    span_s = max(end - start, 1e-9)
    unit = next(unit for limit_s, unit in _UNITS if span_s < limit_s)
    axes.xaxis.set_major_locator(MultipleLocator(choose_tick_interval(span_s / max_intervals)))
    axes.xaxis.set_major_formatter(FuncFormatter(lambda time, _: _format_tick(time, unit)))
    zoom_note = (
        f" - zoomed in: {humanize_duration(round(end - start))} of {humanize_duration(total_s)},"
        " no changes outside this range"
        if total_s
        else ""
    )
    axes.set_xlabel(f"time since the start [{unit}]{zoom_note}", fontsize=8.5, color=MUTED_COLOUR)
    axes.tick_params(axis="x", labelsize=8.5, colors=MUTED_COLOUR)


def format_stacked_axes(upper: Axes, lower: Axes, start: float, end: float, max_intervals: int = 12) -> None:
    """Give two axes the same range of time, which only the lower one labels."""
    for axes in (upper, lower):
        format_time_axis(axes, start, end, max_intervals=max_intervals)
        axes.set_xlim(start, end)
        style_axes(axes, grid=True)
    upper.set_xlabel("")
    upper.tick_params(labelbottom=False)


def label_clock_times(axes: Axes, epoch: float, zone: tzinfo = UTC) -> None:
    """Label an axis of seconds since `epoch` with clock times."""
    start, end = axes.get_xlim()
    step = choose_tick_interval(max((end - start) / 9, 1))
    first = datetime.fromtimestamp(epoch + start, zone)
    offset_s = round((first.utcoffset() or timedelta()).total_seconds())
    times = [time - offset_s for time in list_ticks(epoch + start + offset_s, epoch + end + offset_s, step)]
    pattern = "%H:%M" if end - start < 86_400 else "%d %b\n%H:%M"
    if step < 60:
        pattern = "%H:%M:%S"
    labels = [f"{datetime.fromtimestamp(time, zone):{pattern}}" for time in times]
    axes.set_xticks([time - epoch for time in times], labels)
    axes.set_xlabel(f"time ({zone}), from {first:%Y-%m-%d}")


def _format_tick(time: float, unit: str) -> str:
    sign = "-" if time < -1e-9 else ""
    seconds = abs(time)
    if unit == "seconds":
        return f"{sign}{seconds:g}"
    if unit == "min:s":
        return f"{sign}{round(seconds) // 60}:{round(seconds) % 60:02d}"
    if unit == "h:min":
        return f"{sign}{round(seconds) // 3600}:{round(seconds) % 3600 // 60:02d}"
    return f"{sign}{seconds / 86400:g}"
