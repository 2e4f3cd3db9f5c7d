"""The observed states of an incident beside the simulated ones: as rows over time, and on the cluster's diagram."""

import math
from dataclasses import replace
from datetime import UTC, datetime, tzinfo
from functools import reduce
from itertools import pairwise

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.incident.report.comparison import Comparison, name_pods
from meshlab.model import State, Timeline, Topology
from meshlab.views.plots.time_axis import label_clock_times
from meshlab.views.plots.timeline import WIDTH_INCHES, plot_timeline, select_components
from meshlab.views.topology.drawing import get_states_at
from meshlab.views.topology.plot import plot_topology

_AUTOMATIC = frozenset({"election", "restart", "eviction", "unseal", "leader-transfer", "membership"})
"""The kinds of events that the cluster causes by itself."""
_MAX_ROWS = 12
"""Beyond this number, the components that were not observed are left out."""
_MIN_CLOCK_SPAN_S = 600.0
"""A shorter period is labelled in seconds from its start."""


def plot_replay_states(
    topology: Topology,
    observed: Timeline,
    predicted: Timeline | None,
    ax: Axes | None = None,
    inches: float = WIDTH_INCHES,
    zone: tzinfo = UTC,
) -> Figure:
    """Plot the states of the components that were unhealthy at any time, in either timeline."""
    # Log warnings are events too, and would be drawn with the marker for elections and boots.
    events = tuple(event for event in observed.events if event.kind in _AUTOMATIC)
    timelines = [replace(observed, events=events)]
    if predicted is not None:
        timelines.insert(0, predicted.clipped(observed.horizon))
    all_names = select_components(timelines, topology)
    unhealthy = {
        one.component for timeline in timelines for one in timeline.intervals if one.state is not State.UP
    }
    shown = [name for name in all_names if name in unhealthy] or all_names
    title = f"{' and '.join(timeline.origin for timeline in timelines).capitalize()} states"
    compared = [name for name in shown if name in topology.service_names or observed.get_intervals(name)]
    if len(shown) > _MAX_ROWS and 0 < len(compared) < len(shown):
        title += f"; {len(all_names) - len(compared)} healthy or unobserved not shown"
        shown = compared
    elif len(shown) < len(all_names):
        title += f"; {len(all_names) - len(shown)} without a known failure not shown"
    figure = plot_timeline(
        *timelines, components=shown, topology=topology, title=title, zoom=True, inches=inches, ax=ax
    )
    axes = ax or figure.axes[0]
    start, end = axes.get_xlim()
    if observed.epoch is not None and end - start >= _MIN_CLOCK_SPAN_S:
        label_clock_times(axes, observed.epoch, zone)
    return figure


def _get_diagram_states(topology: Topology, timeline: Timeline, time: float) -> dict[str, State]:
    """Return the states at a time. The diagram names a replica ``WORKLOAD@MACHINE``."""
    names = {pod: "@".join(place) for place, pod in name_pods(topology).items()}
    vaults = (workload for workload in topology.workloads if workload.role == "vault")
    names |= {
        f"vault on {machine}": f"{vault.name}@{machine}" for vault in vaults for machine in vault.machines
    }
    return {names.get(name, name): state for name, state in get_states_at(timeline.intervals, time).items()}


def _find_worst_time(*timelines: Timeline) -> float:
    """Return the middle of the longest period that has the most unavailable components."""
    changes = sorted({time for one in timelines for item in one.intervals for time in (item.start, item.end)})

    def weigh(period: tuple[float, float]) -> float:
        states = [state for one in timelines for state in get_states_at(one.intervals, period[0]).values()]
        count = sum((state is not State.UP) + (not state.serving) for state in states)
        return count * math.log1p(period[1] - period[0])

    start, end = max(pairwise(changes), key=weigh, default=(0.0, 0.0))
    return (start + end) / 2


def plot_replay_diagrams(topology: Topology, comparison: Comparison, time: float | None = None) -> Figure:
    """Draw the cluster as observed and as simulated. Components whose state was not observed are drawn plain."""
    observed, predicted = comparison.observed, comparison.predicted
    time = _find_worst_time(observed, predicted) if time is None else time
    # A replica is labelled with its load. That needs the measured traffic, because the spec's peak is not the day's.
    rates = {
        name: next(row.offered_per_s for row in reversed(compared.rows) if row.time_s <= time)
        for name, compared in comparison.requests.items()
        if compared.measured and not compared.measured.is_estimated and compared.course.chain.rate
    }
    loaded = (replace(one, requests_per_second=rates.get(one.name, 0.0)) for one in topology.workloads)
    topology = reduce(Topology.with_component, loaded, topology)
    clock = f"{datetime.fromtimestamp((observed.epoch or 0.0) + time, UTC):%H:%M:%S} UTC"
    width, height = plot_topology(
        topology, timeline_state=_get_diagram_states(topology, predicted, time), compact=True
    ).get_size_inches()
    figure = Figure(figsize=(2 * width, height + 0.4))
    share = height / (height + 0.4)
    for column, (label, timeline) in enumerate((("Observed", observed), ("Simulated", predicted))):
        axes = figure.add_axes((column / 2, 0.0, 0.5, share))
        plot_topology(
            topology, timeline_state=_get_diagram_states(topology, timeline, time), ax=axes, compact=True
        )
        kms = get_states_at(timeline.intervals, time).get("kms", State.UP)  # The diagram has no shape for it.
        title = f"{label} at {clock}" + f"; KMS is {kms}" * (kms is not State.UP)
        figure.text(column / 2 + 0.01, (1 + share) / 2, title, va="center", size=12, weight="bold")
    return figure
