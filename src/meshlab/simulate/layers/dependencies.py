"""Dependencies: a workload is down while something that it needs is down or cannot be reached."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from meshlab.model.components import Component, Workload
from meshlab.model.serving import BooleanConditions, dependencies, reaches, serving_machines
from meshlab.model.states import State
from meshlab.model.timeline import Interval, Lane
from meshlab.simulate.tracks import Track, either, moments

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.overlay import Overlay


@dataclass
class _Network(BooleanConditions):
    """The network at one instant, regardless of which machines are running."""

    topology: Topology
    overlay: Overlay
    now: float

    def works(self, component: Component) -> bool:
        return component is not self.topology.overlay or not self.overlay.closed.at(self.now)

    def running(self, machine: str) -> bool:
        return True

    def path(self, a: str, b: str) -> bool:
        underlay = self.overlay.underlay
        return super().path(a, b) and underlay.path(a, b).at(self.now) and underlay.path(b, a).at(self.now)


def with_dependencies(
    intervals: Sequence[Interval],
    topology: Topology,
    overlay: Overlay,
    pod_nodes: Callable[[Workload], Track[tuple[str, ...]]] | None,
    horizon: float,
) -> list[Interval]:
    """Return all intervals, with the outages of each workload's dependencies added to its own."""
    services = set(topology.service_names)
    dependents = {
        w.name: dependencies(topology, w) for w in topology.all_workloads if w.needs and w.name in services
    }
    states: dict[str, Track[State]] = {}
    for one in intervals if dependents else ():
        states.setdefault(one.component, Track(State.UP)).set(one.start, one.state, one.cause)

    @cache
    def nodes(name: str) -> Track[tuple[str, ...]]:
        component = topology[name]
        if pod_nodes and isinstance(component, Workload) and not component.role:
            return pod_nodes(component)
        return Track(tuple(serving_machines(topology, component)))

    @cache
    def unmet(client: str, server: str) -> Track[bool]:
        state = states.get(server, Track(State.DOWN, "it has no replicas"))
        near = nodes(client)
        far = nodes(server)
        track = Track(False)
        for now in sorted(
            {*state.times, *moments([near, far]), *overlay.underlay.times, *overlay.closed.times}
        ):
            if not state.at(now).serving:
                track.set(now, True, f"needs {server}, which is unavailable: {state.cause_at(now)}")
            else:
                connected = reaches(_Network(topology, overlay, now), near.at(now), far.at(now))
                track.set(now, not connected, f"{client} has no network path to {server}")
        return track

    found = [one for one in intervals if one.component not in dependents]
    for name, edges in dependents.items():
        own = states[name]
        blocked = either(Track(False), *(unmet(*edge) for edge in edges))
        lane = Lane(name)
        for now in sorted({*own.times, *blocked.times}):
            if own.at(now).serving and blocked.at(now):
                lane.at(now, State.DOWN, blocked.cause_at(now))
            else:
                lane.at(
                    now, own.at(now), own.cause_at(now) if now in own.times else "its dependencies recovered"
                )
        found += lane.until(horizon)
    return found
