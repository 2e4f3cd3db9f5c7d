"""Plot component states over time as a state timeline.

Each component has a horizontal band, with one row per timeline, such as predicted and observed.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch, Rectangle

from meshlab.base.units import humanize_duration
from meshlab.model import SERVICES, Interval, State, Timeline, Topology
from meshlab.model.timeline import NOT_CREATED_YET, Event
from meshlab.views.plots.axes import get_or_create_axes, shorten_label
from meshlab.views.plots.time_axis import find_active_span, format_time_axis
from meshlab.views.shortlist import most_affected
from meshlab.views.style import GRID_COLOUR, MUTED_COLOUR, STATE_STYLES, TEXT_COLOUR, get_state_style

STATE_LETTERS: dict[State, str] = {
    State.UP: "",
    State.DEGRADED: "d",
    State.DOWN: "D",
    State.UNREACHABLE: "U",
    State.NO_LEADER: "L",
    State.NO_QUORUM: "Q",
    State.SEALED: "S",
    State.BOOTING: "B",
    State.SYNCING: "Y",
    State.NOT_BUILT: "N",
}
"""The letter printed in each interval that is wide enough."""

ROW_HEIGHT = 0.36
"""Height of a timeline's row, in y-axis units."""
BAND_GAP = 0.34
WIDTH_INCHES, LABEL_INCHES = 11.0, 2.0
"""The default figure width, and the part reserved for component names."""
_FAULT_LINE: dict[str, Any] = {"color": "#b00020", "lw": 1.1, "ls": (0, (4, 2))}


def plot_timeline(
    *timelines: Timeline,
    components: Sequence[str] | None = None,
    title: str = "",
    topology: Topology | None = None,
    zoom: bool = False,
    inches: float = WIDTH_INCHES,
    ax: Axes | None = None,
) -> Figure:
    """Plot timelines on a shared axis, for example predicted above observed for each component.

    States have a colour, hatch and letter, so the plot is legible in greyscale. Intervals show their cause if
    it fits. Faults are marked across all bands; elections and boots are marked on their component's band.

    Parameters
    ----------
    timelines
        Timelines that share the same zero time.
    components
        The components, top to bottom. Defaults to services, machines, then other unhealthy components.
    topology
        If provided, machines are sorted by role and location.
    zoom
        Show only the period with changes, if that is much shorter than the timeline.
    inches
        Figure width. Font sizes do not scale with it.
    """
    if not timelines:
        raise ValueError("plot_timeline needs at least one timeline")
    names = list(components) if components is not None else select_components(timelines, topology)
    full_span = (0.0, max(timeline.horizon for timeline in timelines) or 1.0)
    start, end = find_active_span(timelines, names) if zoom else full_span
    height = _compute_height_inches(len(names), len(timelines))
    figure, axes = get_or_create_axes(ax, (inches, height))
    band_height = len(timelines) * ROW_HEIGHT + BAND_GAP
    for index, component in enumerate(names):
        top = index * band_height
        if index % 2 == 0:
            axes.axhspan(
                top - BAND_GAP / 2, top + band_height - BAND_GAP / 2, color="#f5f7f9", lw=0, zorder=0
            )
        for row, timeline in enumerate(timelines):
            _draw_row(axes, timeline, component, top + row * ROW_HEIGHT, (start, end))
            if len(timelines) > 1:
                _label_row(axes, timeline, top + row * ROW_HEIGHT)
            _draw_events(axes, timeline, component, top + row * ROW_HEIGHT, (start, end))
    _draw_faults(axes, timelines, (start, end))
    axes.set_yticks(
        [index * band_height + (len(timelines) * ROW_HEIGHT) / 2 for index in range(len(names))],
        [name.replace(" — ", "\n") for name in names],
        fontsize=9,
        color=TEXT_COLOUR,
    )
    axes.tick_params(axis="y", length=0, pad=66 if len(timelines) > 1 else 6)
    axes.set_ylim(max(1, len(names)) * band_height - BAND_GAP / 2, -BAND_GAP / 2)
    axes.set_xlim(start, end)
    format_time_axis(axes, start, end, total_s=full_span[1] if (start, end) != full_span else 0.0)
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.spines["bottom"].set_color(GRID_COLOUR)
    axes.set_title(
        title or _build_default_title(timelines),
        loc="left",
        fontsize=12,
        color=TEXT_COLOUR,
        pad=30,
        fontweight="bold",
    )
    _draw_legend(axes, timelines, names, (start, end), height)
    return figure


def select_components(timelines: Sequence[Timeline], topology: Topology | None = None) -> list[str]:
    """Return up to 40 components to plot: services, machines, then other unhealthy components."""
    all_names = {component for timeline in timelines for component in timeline.components}
    unhealthy = {
        interval.component
        for timeline in timelines
        for interval in timeline.intervals
        if interval.state is not State.UP
    }
    services = [
        service for service in (topology.service_names if topology else SERVICES) if service in all_names
    ]
    if topology:
        impact = {
            name: (sum(timeline.downtime(name) for timeline in timelines), name in unhealthy)
            for name in services
        }
        services = most_affected(topology, impact)
        unhealthy -= impact.keys()
        sorted_machines = sorted(
            topology.machines, key=lambda machine: (machine.role, machine.site, machine.zone, machine.name)
        )
        machines = [machine.name for machine in sorted_machines if machine.name in all_names]
    else:
        machines = sorted(name for name in all_names if "-" in name and name.rsplit("-", 1)[1].isdigit())
    listed_names = set(services) | set(machines)
    other_names = sorted(component for component in unhealthy if component not in listed_names)
    names = services + [m for m in machines if m in unhealthy or len(machines) <= 8] + other_names
    return names[:40]


def _compute_height_inches(bands: int, rows: int) -> float:
    return max(2.75, 1.55 + max(1, bands) * (0.2 + 0.2 * rows))


def _draw_row(axes: Axes, timeline: Timeline, component: str, y: float, span: tuple[float, float]) -> None:
    start, end = span
    intervals = timeline.get_intervals(component)
    last = min(end, timeline.horizon)
    axes.add_patch(
        Rectangle(
            (start, y),
            max(0.0, last - start),
            ROW_HEIGHT * 0.9,
            fc="none",
            ec=GRID_COLOUR,
            lw=0.5,
            ls=(0, (2, 2)),
            zorder=1,
        )
    )
    for interval in intervals:
        left = max(interval.start, start)
        right = min(interval.end, end)
        if right <= left:
            continue
        if _is_not_yet_created(interval):
            if right - left > 0.12 * (end - start):
                position = left + (end - start) * 0.004, y + ROW_HEIGHT * 0.43
                axes.text(*position, NOT_CREATED_YET, va="center", fontsize=6.9, color=MUTED_COLOUR, zorder=5)
            continue
        style = get_state_style(interval.state)
        unhealthy = interval.state is not State.UP
        width = max(right - left, (end - start) * 0.0022)  # keep brief outages visible
        axes.add_patch(
            Rectangle(
                (left, y), width, ROW_HEIGHT * 0.9, fc=style.colour, ec=style.text if unhealthy else "#8fc4ad",
                hatch=style.hatch, lw=0.6, zorder=3 if unhealthy else 2,
            )
        )  # fmt: skip
        _label_interval(axes, interval, left, width, y, end - start)


def _label_interval(
    axes: Axes, interval: Interval, left: float, width: float, y: float, span_s: float
) -> None:
    """Write as much as fits of the state's letter, the outage duration and the cause."""
    fraction = width / span_s
    letter = STATE_LETTERS[interval.state]
    if not letter or fraction < 0.010:
        return
    # About 125 characters fit across the axis at the default width.
    max_chars = int(fraction * 125 * _get_width_ratio(axes)) - 2
    parts = [letter]
    if not interval.state.serving:
        parts.append(humanize_duration(interval.length))
    text = " ".join(parts) if len(" ".join(parts)) <= max_chars else letter
    if interval.cause and max_chars > len(text) + 12:
        text = shorten_label(f"{text} · {interval.cause}", max_chars)
    style = STATE_STYLES[interval.state]
    axes.text(
        left + span_s * 0.004, y + ROW_HEIGHT * 0.43, text, va="center", ha="left", fontsize=6.9, color=style.text,
        zorder=5, clip_on=True, bbox={"boxstyle": "square,pad=0.18", "fc": style.colour, "ec": "none"},
    )  # fmt: skip


def _get_width_ratio(axes: Axes) -> float:
    """Return the width of the bands relative to the default, between 0.5 and 1."""
    inches = float(axes.figure.bbox.width / axes.figure.dpi)
    return min(1.0, max(0.5, (inches - LABEL_INCHES) / (WIDTH_INCHES - LABEL_INCHES)))


def _is_not_yet_created(interval: Interval) -> bool:
    """Return whether the component does not exist yet. This is not a failure, so it is left blank."""
    return interval.cause == NOT_CREATED_YET


def _label_row(axes: Axes, timeline: Timeline, y: float) -> None:
    axes.annotate(
        timeline.origin, (0, y + ROW_HEIGHT * 0.45), xycoords=("axes fraction", "data"), xytext=(-5, 0),
        textcoords="offset points", ha="right", va="center", fontsize=7, color=MUTED_COLOUR,
    )  # fmt: skip


def _draw_events(axes: Axes, timeline: Timeline, component: str, y: float, span: tuple[float, float]) -> None:
    """Mark elections and boots on the component's row."""
    times = [
        event.time for event in _list_marked_events(timeline, {component}) if span[0] <= event.time <= span[1]
    ]
    if times:
        axes.plot(
            times, [y + ROW_HEIGHT * 0.88] * len(times), ls="none", marker="^", ms=5,
            color=TEXT_COLOUR, mec="white", mew=0.5, zorder=7, clip_on=False,
        )  # fmt: skip


def _draw_faults(axes: Axes, timelines: Iterable[Timeline], span: tuple[float, float]) -> None:
    """Draw a labelled line across all bands for each fault, merging labels that would overlap."""
    faults = sorted(
        {
            (round(event.time, 2), event.text)
            for timeline in timelines
            for event in timeline.events
            if event.kind == "fault"
        }
    )
    span_s = span[1] - span[0]
    groups: list[tuple[float, list[str]]] = []
    for time, text in faults:
        if not span[0] <= time <= span[1]:
            continue
        if groups and time - groups[-1][0] < span_s * _estimate_label_width(
            groups[-1][1][0]
        ) / _get_width_ratio(axes):
            groups[-1][1].append(text)
        else:
            groups.append((time, [text]))
        axes.axvline(time, zorder=4, **_FAULT_LINE)
    for time, texts in groups:
        label = shorten_label(texts[0], 46) + (f" (+{len(texts) - 1})" if len(texts) > 1 else "")
        align_right = time > span[0] + span_s * 0.7
        axes.annotate(
            f"{label} ▼" if align_right else f"▼ {label}",
            (time, 1.0), xycoords=("data", "axes fraction"), xytext=(5 if align_right else -5, 3),
            textcoords="offset points", ha="right" if align_right else "left", va="bottom", fontsize=8, color="#b00020",
        )  # fmt: skip


def _estimate_label_width(text: str) -> float:
    """Return the fraction of the axis needed for a fault label and its count suffix."""
    # Labels are cut at 46 characters; 8 more allow for the marker and suffix. The axis holds about 150.
    return (min(len(text), 46) + 8) / 150


def _build_default_title(timelines: Sequence[Timeline]) -> str:
    origins = " and ".join(dict.fromkeys(timeline.origin for timeline in timelines))
    return f"{origins.capitalize()} component states"


def _draw_legend(
    axes: Axes, timelines: Sequence[Timeline], names: Sequence[str], span: tuple[float, float], height: float
) -> None:
    shown_components = set(names)
    intervals = [
        interval
        for timeline in timelines
        for interval in timeline.intervals
        if interval.component in shown_components and interval.start < span[1]
    ]
    states = {interval.state for interval in intervals if not _is_not_yet_created(interval)}
    handles: list[Any] = []
    for state in sorted(states, key=lambda s: s.severity):
        style = get_state_style(state)
        letter = f" ({STATE_LETTERS[state]})" if STATE_LETTERS[state] else ""
        handles.append(
            Patch(fc=style.colour, ec=style.text, hatch=style.hatch, lw=0.5, label=f"{state}{letter}")
        )
    blank_labels = (
        ["no data"]
        if any(not timeline.get_intervals(name) for timeline in timelines for name in names)
        else []
    )
    blank_labels += [NOT_CREATED_YET] if any(map(_is_not_yet_created, intervals)) else []
    if blank_labels:
        handles.append(
            Patch(fc="none", ec=MUTED_COLOUR, ls=(0, (2, 2)), lw=0.5, label=", ".join(blank_labels))
        )
    if any(_list_marked_events(timeline, shown_components) for timeline in timelines):
        handles.append(Line2D([], [], ls="none", marker="^", color=TEXT_COLOUR, label="election, boot"))
    if any(event.kind == "fault" for timeline in timelines for event in timeline.events):
        handles.append(Line2D([], [], label="fault", **_FAULT_LINE))
    if handles:
        axes.legend(
            handles=handles, loc="upper left", bbox_to_anchor=(0.0, -0.62 / (height - 1.3)),
            ncols=min(round(6 * _get_width_ratio(axes)), len(handles)),
            frameon=False, fontsize=8.5, handlelength=2.2, handleheight=1.1, borderaxespad=0.0,
        )  # fmt: skip


def _list_marked_events(timeline: Timeline, components: set[str]) -> list[Event]:
    own_events = (event for event in timeline.events if event.component in components)
    return [event for event in own_events if event.kind not in ("fault", "leader")]
