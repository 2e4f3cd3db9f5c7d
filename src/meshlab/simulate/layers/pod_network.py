"""Find when ready pods lack a network path to the services that they need.

`model.dependencies.paths` decides that for one instant, which it queries through `BooleanConditions`. This module asks
it at every change. An epoch is a period in which the network does not change, and a track is a value over time.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.model.components import Component, RaftGroup, Workload
from meshlab.model.dependencies.paths import Instance, PodPaths
from meshlab.model.health.serving import BooleanConditions, serving_machines
from meshlab.model.states import State
from meshlab.simulate.layers.faults import ClusterInstant
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.model.platform.platform import ServingGroup
    from meshlab.simulate.layers.infrastructure import Infrastructure
    from meshlab.simulate.layers.leaders import GroupSimulation
    from meshlab.simulate.layers.nodes import NodeOutage
    from meshlab.simulate.scenario.kinds.interface import Process


@dataclass
class PodNetwork:
    """The paths between the pods of one replicate. `processes` has when each Raft member and API server runs."""

    infrastructure: Infrastructure
    groups: GroupSimulation | None
    processes: dict[Process, Track[bool]]

    @cached_property
    def epochs(self) -> Track[_NetworkEpoch]:
        infrastructure = self.infrastructure
        track = Track(_NetworkEpoch(infrastructure, 0.0))
        for now in sorted({*infrastructure.underlay.times, *infrastructure.overlay.mesh_down.times})[1:]:
            track.set(now, _NetworkEpoch(infrastructure, now))
        return track

    @cached_property
    def node_outages(self) -> dict[str, list[NodeOutage]]:
        outages: dict[str, list[NodeOutage]] = {}
        for outage in self.infrastructure.control.node_outages:
            outages.setdefault(outage.machine, []).append(outage)
        return outages

    @cached_property
    def is_intact(self) -> bool:
        """Whether every ready pod can use every other at all times."""
        faults = self.infrastructure.faults
        return not faults.kubelet_down and all(epoch.network_is_intact for epoch in self.epochs.values)

    def build_state_track(self, name: str, dependencies: Iterable[str]) -> Track[State]:
        """Return the state that the paths alone give a workload with these direct and indirect dependencies."""
        track = Track(State.UP)
        if self.is_intact:
            return track
        services = list(dict.fromkeys((name, *dependencies)))
        for now in sorted(set(self.epochs.times).union(*map(self.collect_change_times, services))):
            if now >= self.infrastructure.scenario.horizon:
                break
            paths = self.get_paths(now)
            if not all(map(paths.is_connected, services)):
                track.set(now, State.DOWN, paths.explain(name))
            elif paths.has_cut_off_replicas(name):
                track.set(now, State.DEGRADED, paths.explain(name))
            else:
                track.set(now, State.UP)
        return track

    def get_paths(self, now: float) -> PodPaths[bool]:
        return _PodInstant(self, now).pod_paths

    def collect_change_times(self, name: str) -> set[float]:
        """Return the times at which the instances of a service, or their nodes, change."""
        topology = self.infrastructure.topology
        component = topology[name]
        times: set[float] = set()
        members = topology.platform.list_service_members(name)
        machines = {machine for member in members for machine in serving_machines(topology, topology[member])}
        # The pod layer does not simulate Vault and the chains, whose pods never move.
        if self.groups and isinstance(component, Workload) and not component.is_managed:
            group = topology.platform.get_group(component)
            times.update(self.groups.primaries.get(group.name, Track(0)).times)
            for member in group.members:
                for periods in self.groups.pods.list_ready_periods(member):
                    times.update(time for period in periods for time in (period.start, period.end))
                    machines.update(period.machine for period in periods)
        else:
            times.update(time for track in self.processes.values() for time in track.times)
        for machine in machines:
            times.update(self.infrastructure.faults.get_power(machine).times)
            times.update(self.infrastructure.faults.get_offline(machine).times)
            for outage in self.node_outages.get(machine, ()):
                times.update((outage.start, outage.unknown_at, outage.end))
        return times


class _NetworkEpoch(BooleanConditions):
    """The network from one change to the next, regardless of which machines are running."""

    def __init__(self, infrastructure: Infrastructure, start: float) -> None:
        self.topology = infrastructure.topology
        self._underlay = infrastructure.underlay
        self._epoch = infrastructure.underlay.epoch_at(start)
        self._is_mesh_down = infrastructure.overlay.mesh_down.at(start)

    def works(self, component: Component) -> bool:
        return component is not self.topology.overlay or not self._is_mesh_down

    def running(self, machine: str) -> bool:
        return True

    def path(self, a: str, b: str) -> bool:
        is_open = self._underlay.open[self._epoch]
        class_a, class_b = self._underlay.class_of[a], self._underlay.class_of[b]
        return bool(is_open[class_a, class_b] and is_open[class_b, class_a]) and super().path(a, b)

    def get_partition_sides(self, machine: str) -> bytes:
        is_open = self._underlay.open[self._epoch]
        index = self._underlay.class_of[machine]
        return bytes(is_open[index] & is_open[:, index])

    def is_isolated(self, machine: str) -> bool:
        index = self._underlay.class_of[machine]
        if not self._underlay.isolated[self._epoch, index] or len(self._underlay.members[index]) > 1:
            return False
        return len(self.topology.machines_in(self.topology.machine(machine).site)) > 1


class _PodInstant(ClusterInstant):
    """The pods and the network at one time."""

    def __init__(self, network: PodNetwork, now: float) -> None:
        super().__init__(network.infrastructure.topology, network.infrastructure.faults, now)
        self._network = network
        self._epoch = network.epochs.at(now)

    def works(self, component: Component) -> bool:
        return True  # A failed service is down anyway, and so are its clients.

    def votes(self, group: RaftGroup, member: str) -> bool:
        return self._network.processes[group.name, member].at(self.now)

    def path(self, a: str, b: str) -> bool:
        return self._epoch.path(a, b)

    def pod_path(self, a: str, b: str) -> bool:
        return self._epoch.pod_path(a, b)

    def is_isolated(self, machine: str) -> bool:
        return self._epoch.is_isolated(machine)

    def list_pods(self, workload: Workload) -> list[Instance[bool]]:
        groups = self._network.groups
        if groups is None or workload.is_managed:  # See `collect_change_times`.
            return super().list_pods(workload)
        return [
            Instance((workload.name, replica), period.machine, ready=True, since=period.start)
            for replica, periods in enumerate(groups.pods.list_ready_periods(workload))
            for period in periods
            if period.start <= self.now < period.end
        ]

    def find_primary(self, group: ServingGroup) -> str:
        groups = self._network.groups
        return groups.find_primary(group, self.now) if groups else group.stated_leader

    def is_endpoint(self, client_node: str, pod: Instance[bool]) -> bool:
        """A node that is cut off keeps the endpoints that it had. Others drop a pod once its node is Unknown."""
        client_outage = self._find_outage(client_node)
        if client_outage and not self.faults.get_kubelet_down(client_node).at(self.now):
            return pod.since <= client_outage.start
        server_outage = self._find_outage(pod.node)
        return server_outage is None or self.now < server_outage.unknown_at

    def _find_outage(self, machine: str) -> NodeOutage | None:
        outages = self._network.node_outages.get(machine, ())
        return next((outage for outage in outages if outage.start <= self.now < outage.end), None)
