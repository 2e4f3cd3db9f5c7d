"""The interactive topology diagram that all panels share. Python lays it out; `diagram.js` displays it."""

import math
import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

import anywidget
import traitlets

from meshlab.base.messages.sanitize import join_truncated, sanitize_text
from meshlab.base.units import humanize_duration
from meshlab.model import Interval, State, Timeline, Topology
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.verdict.losses import list_failed_components
from meshlab.views.images import NotebookFigure
from meshlab.views.panels.components.playback import map_playback_times
from meshlab.views.shortlist import list_service_rows
from meshlab.views.state_badges import STATE_SYMBOLS, make_state_cell
from meshlab.views.topology.dependencies import find_dependencies
from meshlab.views.topology.details import describe_components
from meshlab.views.topology.drawing import TopologyDrawer
from meshlab.views.topology.plot import plot_topology
from meshlab.views.topology.svg import encode_drawing

_ASSET_DIR = Path(__file__).parent
_MAX_DESCRIBED_COMPONENTS = 12
_MAX_EFFECTS = 6


class Diagram(anywidget.AnyWidget):
    """A diagram with hover details, zoom, search and keyboard navigation. It makes no network requests.

    Parameters
    ----------
    on_toggle
        Called with the name of a component that the user clicks in order to fail or restore it. Without it, a click
        only inspects. With it, services are not listed, because the panel has a table of them.
    inspect_label
        The verb for selecting a component.
    show_pods
        Show where application pods normally run.
    narrow
        Omit each machine's hardware, to leave more space for the panel's controls.

    Attributes
    ----------
    selected
        The component or pool that the user inspects; empty if there is none. Its dependencies are drawn.
    scene
        What the browser displays: the drawing, its description, and the states.
    """

    _esm = (_ASSET_DIR / "diagram.js").read_text(encoding="utf-8")
    _css = (_ASSET_DIR / "diagram.css").read_text(encoding="utf-8")
    scene = traitlets.Dict().tag(sync=True)
    details = traitlets.Dict().tag(sync=True)
    failable: traitlets.List[str] = traitlets.List().tag(sync=True)
    selected = traitlets.Unicode("").tag(sync=True)
    inspect_label = traitlets.Unicode("inspect").tag(sync=True)

    def __init__(
        self,
        topology: Topology,
        *,
        on_toggle: Callable[[str], None] | None = None,
        inspect_label: str = "inspect",
        show_pods: bool = True,
        narrow: bool = False,
    ) -> None:
        super().__init__(inspect_label=inspect_label)
        self._draw_lock = threading.RLock()
        self._on_toggle = on_toggle
        self._show_pods = show_pods
        self._narrow = narrow
        self.set_topology(topology)
        self.observe(lambda _: self._show_selection(), names="selected")
        self.on_msg(self._on_browser_message)
        self.add_class("meshlab-diagram")

    def set_topology(self, topology: Topology) -> None:
        """Change the design. Call `show` afterwards to draw it."""
        self._states: Mapping[str, State] | None = None
        can_fail = self._on_toggle is not None
        self.drawer = TopologyDrawer(
            topology,
            compact=True,
            narrow=self._narrow,
            list_services=not can_fail,
            list_healthy_components=can_fail,
            show_pods=self._show_pods,
        )
        details = describe_components(self.drawer)
        with self.hold_sync():
            self.details = {name: list(map(sanitize_text, lines)) for name, lines in details.items()}
            self.failable = [name for name in details if self._can_fail(name)] if can_fail else []

    def _can_fail(self, name: str) -> bool:
        topology = self.drawer.topology
        if name in topology:
            return not KINDS["fail"].check_target(topology[name], topology)
        return name in self.drawer.common_causes

    def show(
        self,
        states: Mapping[str, State],
        description: str,
        *,
        failed: Collection[str] = (),
        causes: Mapping[str, str] | None = None,
        verdict: Sequence[tuple[str, State | None]] = (),
    ) -> None:
        """Draw the given states.

        `description` is the text alternative. `failed` names the components that the user has failed, and `causes`
        explains states on hover. The phrases of `verdict` stay in view above the diagram, each in its state's colour.
        """
        annotations = {
            "description": description,
            "states": {name: f"{STATE_SYMBOLS[state]} {state}" for name, state in states.items()},
            "failed": sorted(failed),
            "causes": {name: sanitize_text(cause) for name, cause in (causes or {}).items() if cause},
            "verdict": [
                (f"{STATE_SYMBOLS[state]} {text}", make_state_cell(state).style) if state else (text, "")
                for text, state in verdict
            ],
        }
        with self._draw_lock:
            self._states = states
            self.scene = annotations | self._draw(states, failed)

    def _draw(self, states: Mapping[str, State], failed: Collection[str]) -> dict[str, Any]:
        topology = self.drawer.topology
        focus = find_dependencies(topology, self.selected, states, list_failed_components(topology, failed))
        dependencies = {focus.name: list(map(sanitize_text, focus.describe()))} if focus else {}
        return encode_drawing(self.drawer.draw(states, focus)) | {"dependencies": dependencies}

    def _show_selection(self) -> None:
        with self._draw_lock:
            if self._states is not None:
                self.scene = self.scene | self._draw(self._states, self.scene["failed"])

    def _on_browser_message(self, _widget: object, message: Any, _buffers: object) -> None:
        # The component may have been removed from the design since the browser sent this.
        if self._on_toggle is not None and message.get("toggle") in self.failable:
            self._on_toggle(message["toggle"])


class TimelineDiagram(Diagram):
    """The diagram with a slider and a Play button that move through a simulation or incident.

    Attributes
    ----------
    time
        The displayed moment, in seconds from the start of the timeline.
    changes
        The times at which a state changes. Buttons step through them.
    playback_times
        The result of `map_playback_times`. The slider follows it too, unless it is `linear`.
    shown_time
        The last `time` that was drawn. Playback waits for it, so that a slow kernel gets no backlog.
    """

    time = traitlets.Float(0.0).tag(sync=True)
    time_label = traitlets.Unicode("").tag(sync=True)
    horizon = traitlets.Float(0.0).tag(sync=True)
    changes: traitlets.List[float] = traitlets.List().tag(sync=True)
    playback_times: traitlets.List[tuple[float, float]] = traitlets.List().tag(sync=True)
    linear = traitlets.Bool(False).tag(sync=True)
    shown_time = traitlets.Float(0.0).tag(sync=True)

    def __init__(self, topology: Topology, timeline: Timeline, time: float = 0.0) -> None:
        super().__init__(topology)
        self.set_timeline(timeline, time)
        self.observe(lambda _: self._show_current_time(), names="time")

    def set_timeline(
        self,
        timeline: Timeline,
        time: float = 0.0,
        replicas: Sequence[Interval] = (),
        loads: Sequence[Interval] = (),
    ) -> None:
        """Show another timeline of the same topology, with the states of its chain `replicas` if they are known.

        The `cause` of each of the `loads` describes a chain's requests at that time.
        """
        intervals = [
            interval for interval in timeline.intervals if interval.component in self.drawer.topology
        ]
        intervals += replicas
        self._intervals, self._loads = intervals, loads
        intervals = [*intervals, *loads]
        with self.hold_sync():
            self.horizon = timeline.horizon
            self.changes = sorted({0.0, *(interval.start for interval in intervals if interval.start > 0)})
            self.playback_times = map_playback_times(intervals, timeline.horizon)
            self.time = time
            self._show_current_time()

    def _show_current_time(self) -> None:
        with self._draw_lock:
            requested_time = self.time
            # Intervals exclude their end, so the end of the slider shows the last instant before it.
            time = min(requested_time, math.nextafter(self.horizon, 0))
            current = [interval for interval in self._intervals if interval.start <= time < interval.end]
            states = {interval.component: interval.state for interval in current}
            self.time_label = humanize_duration(self.time)
            self.show(
                states,
                f"At {self.time_label}: {describe_states(states)}",
                causes={interval.component: interval.cause for interval in current},
                verdict=[(f"At {self.time_label}:", None), *self._list_affected_services(states, time)],
            )
            self.shown_time = requested_time

    def _list_affected_services(
        self, states: Mapping[str, State], time: float
    ) -> list[tuple[str, State | None]]:
        """Return the phrases of the verdict, worst state first. A service without a state is not called up."""
        topology = self.drawer.topology
        names = list_service_rows(topology, [name for name in topology.service_names if name in states])
        known = [(name, states[name]) for name in names]
        loads = {load.component: load for load in self._loads if load.start <= time < load.end}
        affected = [
            (f"{name} {state}, {loads[name].cause}", loads[name].state)
            if name in loads
            else (f"{name} {state}", state)
            for name, state in known
            if state is not State.UP or name in loads
        ]
        if affected:
            return shorten_verdict(affected)
        if not known:
            return [("no service state is known", None)]
        return [("all services with a known state are up", State.UP)]


def render_diagram_image(topology: Topology, states: Mapping[str, State], description: str) -> str:
    """Return the image that takes the place of a `Diagram` in a saved notebook."""
    return NotebookFigure(plot_topology(topology, timeline_state=states, compact=True), description).html()


def shorten_verdict(effects: Sequence[tuple[str, State]]) -> list[tuple[str, State | None]]:
    """Return the worst effects, and a count of the others, so that the verdict fits its two lines."""
    phrases: list[tuple[str, State | None]] = [*sorted(effects, key=lambda effect: -effect[1].severity)]
    if len(phrases) > _MAX_EFFECTS:
        phrases[_MAX_EFFECTS:] = [(f"and {len(effects) - _MAX_EFFECTS:,} more", None)]
    return phrases


def describe_states(states: Mapping[str, State]) -> str:
    """List the unhealthy components. Components without a state are not claimed to be healthy."""
    unhealthy = [
        f"{name} {STATE_SYMBOLS[state]} {state}" for name, state in states.items() if state is not State.UP
    ]
    if unhealthy:
        return join_truncated(unhealthy, _MAX_DESCRIBED_COMPONENTS)
    return "all components with a known state are up" if states else "no state is known"
