"""Plot the lag of chain replicas, with the periods in which they did not follow their chain."""

from collections.abc import Sequence

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.incident.summary.evidence import Replica
from meshlab.model import State
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState
from meshlab.views.plots.axes import (
    collect_legend,
    create_figure,
    format_date_axis,
    locate_date,
    style_axes,
    to_latin,
)
from meshlab.views.style import TEXT_COLOUR, get_state_style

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
    replicas = replicas[:MAX_PANELS]
    figure = create_figure(8.5, 0.9 + 1.3 * len(replicas))
    panels = figure.subplots(len(replicas), sharex=True, sharey=True, squeeze=False)[:, 0]
    peak_s = max(MIN_LIMIT_S, *(lag_s for replica in replicas for _, lag_s in replica.lag or [(0, 0)]))
    unit, unit_s = ("h", 3600) if peak_s > 3 * 3600 else ("min", 60) if peak_s > 180 else ("s", 1)
    for axes, replica in zip(panels, replicas, strict=True):
        _draw_replica(axes, replica, unit_s)
        axes.set_ylabel(f"lag [{unit}]")
    axes.set_ylim(-0.04 * peak_s / unit_s, 1.1 * peak_s / unit_s)
    format_date_axis(axes, max_ticks=9, show_offset=False)
    is_dated = replicas[0].intervals[0].is_dated
    axes.set_xlabel("time [UTC]" if is_dated else "log time")
    if legend := collect_legend(panels):
        figure.legend(
            legend.values(), legend, loc="outside upper right", ncols=5, frameon=False, fontsize=8.5
        )
    return figure


def _draw_replica(axes: Axes, replica: Replica, unit_s: float) -> None:
    for interval in replica.intervals:
        if state := _STYLES.get(interval.state):
            style = get_state_style(state)
            span = locate_date(interval.start), locate_date(interval.end)
            axes.axvspan(
                *span, color=style.colour, hatch=style.hatch[:1], alpha=0.3, lw=0, label=interval.state
            )
    times = [locate_date(time) for time, _ in replica.lag]
    axes.plot(times, [lag_s / unit_s for _, lag_s in replica.lag], ".-", color=TEXT_COLOUR, lw=1.2, ms=3)
    axes.set_title(to_latin(replica.replica), loc="left", fontsize=9, parse_math=False)
    style_axes(axes)
