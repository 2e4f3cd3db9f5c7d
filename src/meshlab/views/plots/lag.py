"""Plot the lag of chain replicas, with the periods in which they did not follow their chain."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.incident.summary.evidence import Replica
from meshlab.model import State
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState
from meshlab.views.style import BACKGROUND_COLOUR, MUTED_COLOUR, TEXT_COLOUR, get_state_style

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

MAX_PANELS = 6
_STYLES = {
    ReplicaState.DOWN: State.DOWN,
    ReplicaState.STALLED: State.NO_QUORUM,
    ReplicaState.FALLING_BEHIND: State.NO_LEADER,
    ReplicaState.CATCHING_UP: State.SYNCING,
    ReplicaState.UNKNOWN: State.UNREACHABLE,
}


def plot_lags(replicas: Sequence[Replica]) -> Figure:
    """Draw one panel for each of the ``replicas`` of a summary, on shared axes."""
    from matplotlib import dates
    from matplotlib.figure import Figure

    replicas = replicas[:MAX_PANELS]
    size = 8.5, 0.9 + 1.3 * len(replicas)
    figure = Figure(figsize=size, layout="constrained", facecolor=BACKGROUND_COLOUR)
    panels = figure.subplots(len(replicas), sharex=True, sharey=True, squeeze=False)[:, 0]
    peak_s = max(MIN_LIMIT_S, *(lag_s for replica in replicas for _, lag_s in replica.lag or [(0, 0)]))
    unit, unit_s = ("h", 3600) if peak_s > 3 * 3600 else ("min", 60) if peak_s > 180 else ("s", 1)
    for axes, replica in zip(panels, replicas, strict=True):
        _draw_replica(axes, replica, unit_s)
        axes.set_ylabel(f"lag [{unit}]", fontsize=8.5, color=MUTED_COLOUR)
    axes.set_ylim(-0.04 * peak_s / unit_s, 1.1 * peak_s / unit_s)
    locator = dates.AutoDateLocator(UTC, minticks=3, maxticks=9)  # type: ignore[no-untyped-call]
    axes.xaxis.set_major_locator(locator)
    formatter = dates.ConciseDateFormatter(locator, UTC, show_offset=False)  # type: ignore[no-untyped-call]
    formatter.formats[5], formatter.zero_formats[5] = "%H:%M:%S", "%H:%M:%S"
    axes.xaxis.set_major_formatter(formatter)
    is_dated = replicas[0].intervals[0].is_dated
    axes.set_xlabel("time [UTC]" if is_dated else "log time", fontsize=8.5, color=MUTED_COLOUR)
    pairs = (zip(*panel.get_legend_handles_labels(), strict=True) for panel in panels)
    if legend := {label: handle for pair in pairs for handle, label in pair}:
        figure.legend(
            legend.values(), legend, loc="outside upper right", ncols=5, frameon=False, fontsize=8.5
        )
    return figure


def _draw_replica(axes: Axes, replica: Replica, unit_s: float) -> None:
    from matplotlib import dates

    def locate(time: float) -> float:
        return float(dates.date2num(datetime.fromtimestamp(time, UTC)))  # type: ignore[no-untyped-call]

    for interval in replica.intervals:
        if state := _STYLES.get(interval.state):
            style = get_state_style(state)
            span = locate(interval.start), locate(interval.end)
            axes.axvspan(
                *span, color=style.colour, hatch=style.hatch[:1], alpha=0.3, lw=0, label=interval.state
            )
    times = [locate(time) for time, _ in replica.lag]
    axes.plot(times, [lag_s / unit_s for _, lag_s in replica.lag], ".-", color=TEXT_COLOUR, lw=1.2, ms=3)
    # The default font lacks many scripts.
    name = sanitize_text(replica.replica, single_line=True).encode("latin-1", "replace").decode("latin-1")
    axes.set_title(name, loc="left", fontsize=9, parse_math=False)
    axes.tick_params(labelsize=8.5, colors=MUTED_COLOUR)
    axes.spines[["top", "right"]].set_visible(False)
