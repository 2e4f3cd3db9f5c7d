"""A panel with a time slider that compares an incident's observed and predicted states."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from textwrap import shorten
from typing import TYPE_CHECKING

from meshlab.base.reporting.html import html_table
from meshlab.base.units import humanize_duration
from meshlab.model import State, Timeline, Topology
from meshlab.views.panels.components.diagram import TimelineDiagram
from meshlab.views.panels.components.panel import (
    Panel,
    build_split,
    render_side_by_side,
    set_if_changed,
    synchronized,
)
from meshlab.views.panels.components.timeline_image import TimelineImage
from meshlab.views.pictures import Picture
from meshlab.views.state_badges import STATE_SYMBOLS, make_state_cell, render_image, render_png
from meshlab.views.topology.plot import plot_topology

if TYPE_CHECKING:
    import ipywidgets as widgets
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_MAX_TABLE_ROWS = 30
"""Beyond this number, the table lists only unhealthy components."""


class IncidentPanel(Panel):
    """A time slider over the observed and predicted state of every component.

    Parameters
    ----------
    topology, observed
        The cluster, and its observed timeline.
    predicted
        An optional simulated timeline with the same start time (`Prediction.typical()`).
    note
        A caveat about the prediction, shown above everything else.
    """

    name = "meshlab-incident-panel"

    def __init__(
        self, topology: Topology, observed: Timeline, predicted: Timeline | None = None, note: str = ""
    ) -> None:
        super().__init__()
        self.topology = topology
        self.observed = observed
        self.predicted = predicted
        self.note = note
        self.time = 0.0
        self._timeline_image: TimelineImage | None = None

    def at(self, time: float) -> dict[str, tuple[State | None, State | None]]:
        """Return (observed, predicted) states by component; None where there is no data."""
        machines = [machine.name for machine in self.topology.machines]
        names = [*self.topology.service_names, *machines]
        predicted = self.predicted
        states = {
            name: (self.observed.state_at(name, time), predicted.state_at(name, time) if predicted else None)
            for name in names
        }
        return {name: pair for name, pair in states.items() if pair != (None, None)}

    @synchronized
    def move(self, time: float) -> None:
        """Move the slider to `time`, in seconds from the start of the recording."""
        self.time = min(max(0.0, time), self.observed.horizon)
        self._refresh()

    def settle(self) -> bool:
        """Return True: this panel displays each change before the call that made it returns."""
        return True

    def table(self, time: float | None = None) -> str:
        """Return the states and causes at `time` (default: the slider) as an HTML table."""
        now = self.time if time is None else time
        states = self.at(now)
        if len(states) > _MAX_TABLE_ROWS:
            shown = {name: pair for name, pair in states.items() if not {State.UP, None}.issuperset(pair)}
        else:
            shown = states
        rows = [
            (name, make_state_cell(observed), make_state_cell(expected), self._find_cause(name, now))
            for name, (observed, expected) in shown.items()
        ]
        events = [
            shorten(event.text, 60, placeholder=" …")
            for event in self.observed.events
            if abs(event.time - now) <= 1.0
        ]
        omitted_note = f"; {len(events) - 2} more" if len(events) > 2 else ""
        caption = f"At {humanize_duration(now)}" + (
            f": {'; '.join(events[:2])}{omitted_note}" if events else ""
        )
        table = html_table("meshlab-moment", caption, ["component", "observed", "predicted", "cause"], rows)
        omitted_count = len(states) - len(shown)
        return table + (
            f"<p>{omitted_count:,} components without a known failure are not listed.</p>"
            if omitted_count
            else ""
        )

    def _find_cause(self, name: str, time: float) -> str:
        for interval in self.observed.get_intervals(name):
            if interval.start <= time < interval.end:
                return interval.cause
        return ""

    def picture(self) -> bytes:
        """Return the topology at this moment as a PNG, as observed."""
        return render_png(self.map(self.time))

    def map(self, time: float) -> Figure:
        """Return the topology at a moment, as observed."""
        return plot_topology(self.topology, timeline_state=self.get_observed_states(time))

    def lanes(self, ax: Axes | None = None) -> Figure:
        """Plot the timelines of the components that were unhealthy at any time."""
        from meshlab.views.plots.replay import plot_replay_lanes

        return plot_replay_lanes(self.topology, self.observed, self.predicted, ax)

    def get_observed_states(self, time: float) -> dict[str, State]:
        """Return the states that were observed at a moment, by component."""
        return {name: observed for name, (observed, _) in self.at(time).items() if observed is not None}

    def describe(self, time: float | None = None) -> str:
        """List the unhealthy components at `time` (default: the slider)."""
        now = self.time if time is None else time
        unhealthy = [
            f"{name} {STATE_SYMBOLS[state]} {state.value}"
            for name, state in self.get_observed_states(now).items()
            if state is not State.UP
        ]
        return f"At {humanize_duration(now)}: " + (
            ", ".join(unhealthy)
            or (
                "all observed components were up"
                if self.get_observed_states(now)
                else "no state was observed"
            )
        )

    def list_state_changes(self) -> list[tuple[str, float]]:
        """Return (label, time) for each observed state change."""
        changes: dict[float, list[str]] = {}
        for interval in sorted(
            self.observed.intervals, key=lambda interval: (interval.start, interval.component)
        ):
            if interval.start > 0:
                changes.setdefault(interval.start, []).append(f"{interval.component} {interval.state.value}")
        return [
            (f"{humanize_duration(time)}: {', '.join(labels)}", time)
            for time, labels in sorted(changes.items())
        ]

    def find_worst_time(self) -> float:
        """Return the earliest time with the most unavailable components, or else the most degraded ones."""
        times = [0.0, *(time for _, time in self.list_state_changes())]
        counts = [
            sum(not state.serving for state in self.get_observed_states(time).values()) for time in times
        ]
        if not any(counts):
            counts = [
                sum(state is not State.UP for state in self.get_observed_states(time).values())
                for time in times
            ]
        return times[counts.index(max(counts))]

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        timeline_image = render_image(render_png(self.lanes(), dpi=100), TIMELINE_ALT_TEXT, width=1100)
        time = self.find_worst_time()
        description = self.describe(time)
        figure = plot_topology(self.topology, timeline_state=self.get_observed_states(time), compact=True)
        moment = render_side_by_side(self.table(time), Picture(figure, description).html())
        return f"{self._render_note()}{timeline_image}<p>{escape(description)}</p>{moment}"

    def _render_note(self) -> str:
        return f"<p><strong>{escape(self.note)}</strong></p>" if self.note else ""

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        self.diagram = TimelineDiagram(self.topology, self.observed, self.time)
        self.diagram.linear = True  # like the time axis of the lanes above it
        self._jump = widgets.Dropdown(
            options=[("jump to …", None), *self.list_state_changes()],
            description="event",
            style={"description_width": "initial"},
            layout={"width": "auto"},
        )
        self._syncing_controls = False  # true while code sets the controls, whose events are then ignored
        self.diagram.observe(lambda change: self._on_time_change(change["new"]), names="time")
        self._jump.observe(lambda change: self._on_time_change(change["new"]), names="value")
        self._table = widgets.HTML()
        self._timeline_image = TimelineImage(self.lanes(), TIMELINE_ALT_TEXT)
        self._cursor = widgets.HTML().add_class("meshlab-now-layer")
        lanes = widgets.Box([widgets.HTML(self._timeline_image.picture), self._cursor]).add_class(
            "meshlab-lanes"
        )
        notes = [widgets.HTML(self._render_note())] if self.note else []
        return [*notes, lanes, build_split([self._jump, self._table], self.diagram)]

    @synchronized
    def _on_time_change(self, time: float | None) -> None:
        if time is not None and not self._syncing_controls:
            self.move(time)

    def _sync_controls(self) -> None:
        """Set the slider and dropdown to the current time. Reset the dropdown if no event occurs then."""
        self._syncing_controls = True
        try:
            self.diagram.time = self.time
            self._jump.value = self.time if self.time in {time for _, time in self._jump.options} else None
        finally:
            self._syncing_controls = False

    def _refresh(self) -> None:
        if self._timeline_image is None or self._container is None:
            return
        self._sync_controls()
        set_if_changed(self._table, self.table())
        set_if_changed(self._cursor, self._timeline_image.render_cursor(self.time))

    def __repr__(self) -> str:
        return f"IncidentPanel of {self.topology.name}. {self.describe(self.find_worst_time())}"


TIMELINE_ALT_TEXT = "Predicted and observed states of every component over time"
