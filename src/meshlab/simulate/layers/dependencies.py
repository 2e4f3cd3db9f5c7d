"""Propagate simulated outages: a workload is down while something that it needs is down or cannot be reached.

A track is a value over time, together with the cause of each change.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from meshlab.model.components import Component, Workload
from meshlab.model.serving import BooleanConditions, list_dependency_edges, reaches, serving_machines
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.tracks import Track, collect_change_times, union_tracks

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.overlay import OverlayHistory


@dataclass
class _NetworkInstant(BooleanConditions):
    """The network at one instant, regardless of which machines are running."""

    topology: Topology
    overlay: OverlayHistory
    now: float

    def works(self, component: Component) -> bool:
        return component is not self.topology.overlay or not self.overlay.mesh_down.at(self.now)

    def running(self, machine: str) -> bool:
        return True

    def path(self, a: str, b: str) -> bool:
        underlay = self.overlay.underlay
        return (
            super().path(a, b)
            and underlay.get_path(a, b).at(self.now)
            and underlay.get_path(b, a).at(self.now)
        )


def apply_dependencies(
    intervals: Sequence[Interval],
    topology: Topology,
    overlay: OverlayHistory,
    pod_nodes: Callable[[Workload], Track[tuple[str, ...]]] | None,
    horizon: float,
) -> list[Interval]:
    """Return all intervals, with the outages of each workload's dependencies added to its own."""
    services = set(topology.service_names)
    dependents = {
        workload.name: list_dependency_edges(topology, workload)
        for workload in topology.all_workloads
        if workload.needs and workload.name in services
    }
    states: dict[str, Track[State]] = {}
    for interval in intervals if dependents else ():
        states.setdefault(interval.component, Track(State.UP)).set(
            interval.start, interval.state, interval.cause
        )

    @cache
    def get_nodes(name: str) -> Track[tuple[str, ...]]:
        component = topology[name]
        if pod_nodes and isinstance(component, Workload) and not component.is_managed:
            return pod_nodes(component)
        return Track(tuple(serving_machines(topology, component)))

    @cache
    def build_unmet_track(client: str, server: str) -> Track[bool]:
        state = states.get(server, Track(State.DOWN, "it has no replicas"))
        client_nodes = get_nodes(client)
        server_nodes = get_nodes(server)
        track = Track(False)
        for now in sorted(
            {
                *state.times,
                *collect_change_times([client_nodes, server_nodes]),
                *overlay.underlay.times,
                *overlay.mesh_down.times,
            }
        ):
            if not state.at(now).serving:
                track.set(now, True, f"needs {server}, which is unavailable: {state.cause_at(now)}")
            else:
                connected = reaches(
                    _NetworkInstant(topology, overlay, now), client_nodes.at(now), server_nodes.at(now)
                )
                track.set(now, not connected, f"{client} has no network path to {server}")
        return track

    result = [interval for interval in intervals if interval.component not in dependents]
    for name, edges in dependents.items():
        own_state = states[name]
        has_unmet_dependency = union_tracks(Track(False), *(build_unmet_track(*edge) for edge in edges))
        builder = IntervalBuilder(name)
        for now in sorted({*own_state.times, *has_unmet_dependency.times}):
            if own_state.at(now).serving and has_unmet_dependency.at(now):
                builder.set_state(now, State.DOWN, has_unmet_dependency.cause_at(now))
            else:
                builder.set_state(
                    now,
                    own_state.at(now),
                    own_state.cause_at(now) if now in own_state.times else "its dependencies recovered",
                )
        result += builder.build(horizon)
    return result
