"""A panel with a time slider that compares an incident's observed and predicted states."""

from collections.abc import Sequence
from html import escape
from textwrap import shorten

import ipywidgets as widgets
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from meshlab.base.reporting.html import html_table
from meshlab.base.units import humanize_duration
from meshlab.model import State, Timeline, Topology
from meshlab.views.images import render_image, render_png
from meshlab.views.panels.components.diagram import TimelineDiagram, describe_states, render_diagram_image
from meshlab.views.panels.components.panel import (
    Panel,
    build_split,
    render_side_by_side,
    synchronized,
)
from meshlab.views.panels.components.timeline_image import TimelineImage
from meshlab.views.plots.replay import plot_replay_states
from meshlab.views.state_badges import make_state_cell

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

    def plot_states(self, ax: Axes | None = None) -> Figure:
        """Plot the timelines of the components that were unhealthy at any time."""
        return plot_replay_states(self.topology, self.observed, self.predicted, ax)

    def get_observed_states(self, time: float) -> dict[str, State]:
        """Return the states that were observed at a moment, by component."""
        return {name: observed for name, (observed, _) in self.at(time).items() if observed is not None}

    def describe(self, time: float | None = None) -> str:
        """List the unhealthy components at `time` (default: the slider)."""
        now = self.time if time is None else time
        return f"At {humanize_duration(now)}: {describe_states(self.get_observed_states(now))}"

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

        def rank(time: float) -> tuple[int, int]:
            states = self.get_observed_states(time).values()
            unavailable = sum(not state.serving for state in states)
            return unavailable, 0 if unavailable else sum(state is not State.UP for state in states)

        return max([0.0, *(time for _, time in self.list_state_changes())], key=rank)

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        timeline_image = render_image(render_png(self.plot_states(), dpi=100), TIMELINE_ALT_TEXT, width=1100)
        time = self.find_worst_time()
        description = self.describe(time)
        diagram_image = render_diagram_image(self.topology, self.get_observed_states(time), description)
        moment = render_side_by_side(self.table(time), diagram_image)
        return f"{self._render_note()}{timeline_image}<p>{escape(description)}</p>{moment}"

    def _render_note(self) -> str:
        return f"<p><strong>{escape(self.note)}</strong></p>" if self.note else ""

    def _build(self) -> Sequence[widgets.Widget]:
        self.diagram = TimelineDiagram(self.topology, self.observed, self.time)
        self.diagram.linear = True  # like the time axis of the plot above it
        self._jump = widgets.Dropdown(
            options=[("jump to …", None), *self.list_state_changes()],
            description="event",
            style={"description_width": "initial"},
            layout={"width": "auto"},
        )
        self.diagram.observe(lambda change: self._on_time_change(change["new"]), names="time")
        self._jump.observe(lambda change: self._on_time_change(change["new"]), names="value")
        self._table = widgets.HTML()
        self._timeline_image = TimelineImage(self.plot_states(), TIMELINE_ALT_TEXT)
        self._cursor = widgets.HTML().add_class("meshlab-now-layer")
        plot = widgets.Box([widgets.HTML(self._timeline_image.markup), self._cursor]).add_class(
            "meshlab-timeline"
        )
        notes = [widgets.HTML(self._render_note())] if self.note else []
        return [*notes, plot, build_split([self._jump, self._table], self.diagram)]

    def _on_time_change(self, time: float | None) -> None:
        if time is not None:
            self.move(time)

    def _refresh(self) -> None:
        if self._container is None:
            return
        self.diagram.time = self.time
        self._jump.value = self.time if self.time in {time for _, time in self._jump.options} else None
        self._table.value = self.table()
        self._cursor.value = self._timeline_image.render_cursor(self.time)

    def __repr__(self) -> str:
        return f"IncidentPanel of {self.topology.name}. {self.describe(self.find_worst_time())}"


TIMELINE_ALT_TEXT = "Predicted and observed states of every component over time"
