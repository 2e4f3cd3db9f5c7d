"""A timeline of the findings of an incident, above the log activity of each component."""

import math
from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from typing import Any

import numpy as np
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.units import humanize_duration
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.report.from_logs.summary import brief, seconds
from meshlab.incident.report.from_logs.timeline_rows import Axis
from meshlab.views.plots.axes import (
    choose_tick_interval,
    collect_legend,
    get_or_create_axes,
    list_ticks,
    shorten_label,
)
from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR, get_state_style

MAX_FINDINGS = 20
MAX_COMPONENTS = 10
MAX_LABEL_LENGTH = 66
_SEVERITY_STYLES = (
    ("other log records", GRID_COLOUR, 0.12),
    ("warnings", "#e69f00", 0.24),
    ("errors", "#a3200f", 0.4),
)
"""Label, colour and half height of the marks of each severity."""
_TICK_SPACING = 0.11
"""The minimum distance between time labels, as a fraction of the axis width."""


def plot_findings(
    findings: Mapping[int, IncidentFinding],
    activity: Mapping[str, Any],
    *,
    within: tuple[float, float] = (-math.inf, math.inf),
    highlight: Collection[int] = (),
    ax: Axes | None = None,
) -> Figure:
    """Draw one row per finding and per component that logged, with long quiet periods compressed.

    Parameters
    ----------
    findings
        The findings by number.
    activity
        The log viewer's data, including record counts by time, component and severity.
    within
        The period to show, in Unix seconds.
    highlight
        The numbers of findings that are always drawn, in bold.
    """
    dated_numbers = [number for number, finding in findings.items() if finding.began]
    ranked_numbers = sorted(dated_numbers, key=lambda n: (n not in highlight, not findings[n].state))
    shown_findings = {
        n: findings[n]
        for n in sorted(ranked_numbers[:MAX_FINDINGS], key=lambda n: seconds(findings[n].began))
    }
    components = activity.get("parts", [])
    labels = [f"{number}. {brief(finding.text)}" for number, finding in shown_findings.items()]
    labels += [f"{name} logs" for name in components[:MAX_COMPONENTS]]
    labels = [shorten_label(sanitize_text(label, single_line=True), MAX_LABEL_LENGTH) for label in labels]
    figure, axes = get_or_create_axes(ax, (11.0, 1.7 + 0.26 * max(len(labels), 2)))
    axes.set_title(
        "What do the logs show, and when?", loc="left", fontweight="bold", color=TEXT_COLOUR, pad=38
    )
    if not activity:
        axes.text(0.5, 0.5, "No log record has a usable timestamp.", ha="center", transform=axes.transAxes)
        axes.set_axis_off()
        return figure
    finding_times = [
        seconds(time)
        for finding in shown_findings.values()
        for time in (finding.began, finding.ended)
        if time
    ]
    range_start = max(activity["from"], within[0])
    range_end = min(activity["to"], within[1])
    bins = activity["grains"]
    times = [activity["from"] + (index + 0.5) * bins["width"] for index in bins["at"]]
    # Between the first finding and the last, only periods without any log record are compressed.
    start = min(finding_times, default=range_start)
    end = max(finding_times, default=range_end)
    time_axis = Axis(
        [*finding_times, *(time for time in times if start <= time <= end)], (range_start, range_end)
    )
    for row, finding in enumerate(shown_findings.values()):
        _draw_finding(axes, row, finding, time_axis, range_end)
    _draw_activity(axes, len(shown_findings), bins, [time_axis(time) for time in times])
    axes.set_yticks(range(len(labels)), labels, fontsize=8.5, parse_math=False)
    for label, number in zip(axes.get_yticklabels(), shown_findings, strict=False):
        label.set_fontweight("bold" if number in highlight else "normal")
    axes.set(xlim=(0, 1), ylim=(len(labels) - 0.4, -0.6))
    axes.tick_params(axis="y", length=0)
    axes.spines[["top", "right", "left"]].set_visible(False)
    caption = _draw_time_axis(axes, time_axis)
    if len(shown_findings) < len(findings):
        caption += f"; {len(shown_findings)} of {len(findings)} findings shown"
    if len(components) > MAX_COMPONENTS:
        caption += f"; {MAX_COMPONENTS} of {len(components)} components shown"
    axes.set_xlabel(caption, fontsize=9, color=MUTED_COLOUR)
    legend = collect_legend([axes])
    axes.legend(
        legend.values(),
        legend,
        loc="lower left",
        bbox_to_anchor=(0, 1),
        ncols=6,
        frameon=False,
        fontsize=8,
        borderaxespad=0,
    )
    return figure


def _draw_finding(axes: Axes, row: int, finding: IncidentFinding, time_axis: Axis, range_end: float) -> None:
    start = time_axis(seconds(finding.began))
    end = max(start, time_axis(seconds(finding.ended) if finding.ended else range_end))
    style = get_state_style(finding.state)
    axes.axhline(row, color=GRID_COLOUR, lw=0.4, ls=":", zorder=0)
    axes.barh(
        row,
        end - start,
        0.6,
        start,
        fc=style.colour,
        hatch=style.hatch,
        ec=MUTED_COLOUR,
        lw=0.6,
        label=finding.state,
    )
    if not finding.ended:
        axes.plot(end + 0.01, row, ">", color=TEXT_COLOUR, ms=5, label="no end logged", clip_on=False)
    elif end - start < 0.005:  # too narrow to see as a bar
        axes.plot(start, row, "o", mfc=style.colour, mec=TEXT_COLOUR, ms=6)


def _draw_activity(axes: Axes, first_row: int, bins: Mapping[str, Any], positions: list[float]) -> None:
    """Draw a mark per bin of log records. A bin's ``"part"`` indexes the components; ``"rank"`` is its severity."""
    x = np.array(positions)
    component_indices = np.array(bins["part"])
    severities = np.array(bins["rank"])
    for severity, (label, colour, half_height) in enumerate(_SEVERITY_STYLES):
        is_visible = (severities == severity) & (component_indices < MAX_COMPONENTS) & (x > 0) & (x < 1)
        if is_visible.any():
            y = first_row + component_indices[is_visible]
            axes.vlines(x[is_visible], y - half_height, y + half_height, color=colour, lw=1.2, label=label)
    if first_row:
        axes.axhline(first_row - 0.5, color=MUTED_COLOUR, lw=0.6)


def _draw_time_axis(axes: Axes, time_axis: Axis) -> str:
    """Draw the ticks and the compressed periods, and return the axis label."""
    days = {datetime.fromtimestamp(time, UTC).date() for period in time_axis.spans for time in period}
    pattern = "%H:%M:%S" if len(days) == 1 else "%H:%M:%S\n%Y-%m-%d"
    min_step = sum(end - start for start, end in time_axis.spans) * _TICK_SPACING
    step = choose_tick_interval(max(min_step, 1))
    ticks: dict[float, str] = {}
    for number, (start, end) in enumerate(time_axis.spans):
        for time in list_ticks(start, end, step) or [(start + end) / 2]:
            if time_axis(time) - max(ticks, default=-1.0) >= _TICK_SPACING:
                ticks[time_axis(time)] = datetime.fromtimestamp(time, UTC).strftime(pattern)
        if number:
            left = time_axis(start) - time_axis.GAP
            length = humanize_duration(start - time_axis.spans[number - 1][1])
            axes.axvspan(left, left + time_axis.GAP, color="#eef1f4", zorder=0, label="time compressed")
            axes.text(
                left + 0.003, 0.99, length, rotation=90, va="top", fontsize=7.5, transform=axes.transAxes
            )
    axes.set_xticks(list(ticks), list(ticks.values()), fontsize=8.5)
    return f"time (UTC) on {days.pop()}" if len(days) == 1 else "time (UTC)"
