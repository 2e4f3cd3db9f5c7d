"""Propagate simulated outages to the workloads that depend on the failed parts.

A workload is down while something that it needs is down or cannot be reached,
or while too many of the nodes behind its volumes are down.

A track is a value over time, together with the cause of each change.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

from meshlab.model.components import Workload
from meshlab.model.health.serving import list_dependency_edges, storage_available
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.faults import ClusterInstant, FaultTracks, windows_to_track
from meshlab.simulate.tracks import Track, collect_change_times, union_tracks

if TYPE_CHECKING:
    from meshlab.model.platform.platform import ReplicatedStorage
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.pod_network import PodNetwork


@dataclass
class _StorageInstant(ClusterInstant):
    """The storage nodes at one instant. `outages` has whether each affected machine's disks are out of reach."""

    outages: dict[str, Track[bool]]

    def running(self, machine: str) -> bool:
        return machine not in self.outages or not self.outages[machine].at(self.now)


def _build_storage_outage(topology: Topology, storage: ReplicatedStorage, faults: FaultTracks) -> Track[bool]:
    """Return whether the volumes are blocked. Copies are not rebuilt on other nodes in the meantime."""
    outages = {}
    for node in storage.nodes:
        name = node.name
        if any(
            name in affected
            for affected in (faults.power, faults.frozen, faults.disk_stalled, faults.no_disk)
        ):
            outages[name] = union_tracks(
                windows_to_track([*faults.list_power_outages(name), *faults.no_disk.get(name, ())]),
                faults.get_frozen(name),
                faults.get_disk_stalled(name),
            )
    track = Track(False)
    for now in collect_change_times(outages.values(), faults.broken.values()):
        is_blocked = not storage_available(_StorageInstant(topology, faults, now, outages), storage)
        track.set(now, is_blocked, f"too many of the nodes that hold {storage} are down")
    return track


def apply_dependencies(intervals: Sequence[Interval], network: PodNetwork, horizon: float) -> list[Interval]:
    """Return all intervals, with the outages of each workload's dependencies added to its own."""
    topology, faults = network.infrastructure.topology, network.infrastructure.faults
    services = set(topology.service_names)
    platform = topology.platform
    dependents = {}  # By workload whose states may change, the services that it needs.
    for workload in topology.all_workloads:
        if workload.name in services:
            edges = list_dependency_edges(topology, workload)
            # The layers of Vault and the chains already account for the network.
            if edges or platform.list_storage(workload) or not (workload.is_managed or network.is_intact):
                dependents[workload.name] = list(dict.fromkeys(server for _, server in edges))
    if not dependents:
        return list(intervals)
    states: dict[str, Track[State]] = {}
    for interval in intervals:
        history = states.setdefault(interval.component, Track(State.UP))
        history.set(interval.start, interval.state, interval.cause)

    @cache
    def get_storage_outage(storage: ReplicatedStorage) -> Track[bool]:
        return _build_storage_outage(topology, storage, faults)

    @cache
    def build_volume_outage(name: str) -> Track[bool]:
        members = platform.get_group(name).members if isinstance(topology[name], Workload) else ()
        storage = (storage for member in members for storage in platform.list_storage(member))
        return union_tracks(Track(False), *map(get_storage_outage, storage))

    @cache
    def build_unmet_track(server: str) -> Track[bool]:
        state = states.get(server, Track(State.DOWN, "it has no replicas"))
        volume_outage = build_volume_outage(server)
        track = Track(False)
        for now in sorted({*state.times, *volume_outage.times}):
            if not state.at(now).serving:
                track.set(now, True, f"needs {server}, which is unavailable: {state.cause_at(now)}")
            elif volume_outage.at(now):
                track.set(now, True, f"needs {server}, which is unavailable: {volume_outage.cause_at(now)}")
            else:
                track.set(now, False)
        return track

    result = [interval for interval in intervals if interval.component not in dependents]
    for name, servers in dependents.items():
        own_state = states[name]
        has_unmet_dependency = union_tracks(build_volume_outage(name), *map(build_unmet_track, servers))
        paths = network.build_state_track(name, servers)
        builder = IntervalBuilder(name)
        for now in sorted({*own_state.times, *has_unmet_dependency.times, *paths.times}):
            if own_state.at(now).serving and has_unmet_dependency.at(now):
                builder.set_state(now, State.DOWN, has_unmet_dependency.cause_at(now))
            elif own_state.at(now).serving and paths.at(now).severity > own_state.at(now).severity:
                builder.set_state(now, paths.at(now), paths.cause_at(now))
            else:
                cause = own_state.cause_at(now) if now in own_state.times else "its dependencies recovered"
                builder.set_state(now, own_state.at(now), cause)
        result += builder.build(horizon)
    return result
