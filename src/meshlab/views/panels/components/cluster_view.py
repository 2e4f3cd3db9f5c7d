"""The diagram of the run panel: the cluster as it was last read, and what the selected step changes."""

import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from meshlab.model import State, Topology
from meshlab.provision.plan.changes import Change, iter_interruptions, list_lost
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.run.change_summary import format_effects
from meshlab.provision.run.progress import is_check
from meshlab.provision.systems.effects import resolve_effects
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.diagram import Diagram, describe_states

READ_INTERVAL_S = 30.0
"""The least time between two readings during a run. A reading calls every system."""
StateReader = Callable[[], Mapping[str, State]]
"""Returns the live state of each component. One that cannot be read has none."""


@dataclass(frozen=True)
class _Reading:
    label: str
    states: Mapping[str, State] = field(default_factory=dict)
    step_states: Mapping[str, str] = field(default_factory=dict)
    """The run's progress when the reading began."""


class ClusterView:
    """Reads the cluster in the background whenever its run has moved on, and draws it."""

    def __init__(self, plan: Plan, topology: Topology, read: StateReader, lock: threading.RLock) -> None:
        self._plan = plan
        self._topology = topology
        self._read = read
        self._reading = _Reading("Not read yet")
        self._step_states: Mapping[str, str] = {}
        self._requested: object = None
        self._next_read_s = 0.0
        self._selected: Step | None = None
        self._drawn: object = None
        self._worker = LatestRequestWorker(self._take_reading, self._show_reading, lock, self._show_error)
        self.diagram = Diagram(topology, show_pods=False, narrow=True)

    @property
    def states(self) -> dict[str, State]:
        """The states that were read, without those that a step has disturbed since."""
        states = dict(self._reading.states)
        for step in self._plan.changes:
            step_state = self._step_states.get(step.id, "waiting")
            if step_state != "working" and step_state == self._reading.step_states.get(step.id, "waiting"):
                continue
            for effect in resolve_effects(self._plan.resolve_effects(step), self._topology):
                # A step with `only` affects one Raft member, not its machine.
                if effect.disturbs and not step.only and states.get(effect.component, State.UP).serving:
                    states.pop(effect.component, None)
        return states

    def describe(self) -> str:
        """Return the text alternative of the diagram."""
        return f"{self._reading.label}: {describe_states(self.states)}"

    def follow(self, step_states: Mapping[str, str], selected: Step | None, *, is_running: bool) -> None:
        """Draw the cluster at this point of the run, and read it again if the last reading is outdated."""
        self._step_states, self._selected = step_states, selected
        progress = (step_states, is_running)
        if progress != self._requested and not (is_running and time.monotonic() < self._next_read_s):
            self._requested, self._next_read_s = progress, time.monotonic() + READ_INTERVAL_S
            self._worker.submit(step_states)
        self._draw()

    def settle(self) -> bool:
        """Wait until the latest reading is drawn; return False on a timeout."""
        return self._worker.wait_until_idle()

    def _take_reading(self, step_states: Mapping[str, str]) -> _Reading:
        return _Reading(f"Read at {time.strftime('%H:%M:%S')}", self._read(), step_states)

    def _show_reading(self, reading: _Reading) -> None:
        self._reading = reading
        self._draw()

    def _show_error(self, error: Exception) -> None:
        self._show_reading(_Reading(f"The cluster could not be read ({type(error).__name__})"))

    def _draw(self) -> None:
        states = self.states
        is_behind = bool(self._reading.states) and self._reading.step_states != self._step_states
        label = f"{self._reading.label}{', before the latest steps' if is_behind else ''}."
        phrases = [label, *self._describe_selection()]
        if (states, phrases) != self._drawn:
            self._drawn = states, phrases
            self.diagram.show(states, self.describe(), verdict=[(phrase, None) for phrase in phrases])

    def _describe_selection(self) -> list[str]:
        plan, step = self._plan, self._selected
        if step is None or step not in plan.changes or is_check(step):
            return ["The selected step changes nothing."]
        erased = (Change(name, "erase") for name in list_lost(plan, step))
        effects = format_effects([*iter_interruptions(plan, step), *erased])
        return ["Selected step:", *(effects or [f"{step.title}."])]
