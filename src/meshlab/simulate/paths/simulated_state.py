"""The state of a cluster at one instant of a simulated replicate, read from the simulator's layers.

A replicate is one random run of a scenario, and a `Track` is a value in it as a step function of time. Each read of a
track also notes when that changes next, so the caller learns how long its result stays valid. `ClusterState` documents
the public methods.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from meshlab.model import State
from meshlab.model.health.serving import kubernetes_api, replica_hosts
from meshlab.model.network.reachability import path_components
from meshlab.simulate.paths.state import ClusterState

if TYPE_CHECKING:
    from meshlab.model import Component, RaftGroup, Service, Timeline, Workload
    from meshlab.model.dependencies.paths import PodPaths
    from meshlab.simulate.layers.quorums import RaftHistory
    from meshlab.simulate.run.parts import LayerResults
    from meshlab.simulate.tracks import Track


class SimulatedState(ClusterState):
    """One instant of a replicate. All answers given so far remain true until `valid_until_s`.

    The instants of one replicate share `memo`, for what is computed for the whole replicate at once.
    """

    def __init__(
        self, timeline: Timeline, layers: LayerResults, time_s: float, memo: dict[Hashable, Any]
    ) -> None:
        self.memo = memo
        self.topology = layers.topology
        self.valid_until_s = layers.horizon
        self.timeline = timeline
        self._layers = layers
        self._now_s = time_s
        self._histories: dict[str, RaftHistory] = {}
        self._connected: dict[tuple[str, str], bool] = {}
        self._control_plane = {machine.name for machine in self.topology.control_plane}
        self._watch(layers.overlay.underlay.times)

    def _watch(self, change_times: Sequence[float]) -> None:
        """Limit the validity to the next of these ascending times."""
        position = bisect_right(change_times, self._now_s)
        if position < len(change_times):
            self.valid_until_s = min(self.valid_until_s, change_times[position])

    def find_current(self, start_times: Sequence[float]) -> int:
        """Return which of some periods this instant is in, and limit the validity to that period."""
        self._watch(start_times)
        return bisect_right(start_times, self._now_s) - 1

    def _read[V](self, track: Track[V]) -> V:
        self._watch(track.times)
        return track.at(self._now_s)

    def _is_within(self, start_s: float, end_s: float) -> bool:
        self._watch((start_s, end_s))
        return start_s <= self._now_s < end_s

    def _get_history(self, group: RaftGroup) -> RaftHistory:
        if group.name not in self._histories:
            history = next(h for h in self._layers.raft_histories if h.spec.name == group.name)
            self._watch(history.list_change_times())
            self._histories[group.name] = history
        return self._histories[group.name]

    def running(self, machine: str) -> bool:
        faults = self._layers.faults
        is_on = self._read(faults.get_power(machine)) is State.UP
        return is_on and not self._read(faults.get_frozen(machine))

    def works(self, component: Component) -> bool:
        return not self._read(self._layers.faults.get_broken(component.name))

    def connected(self, a: str, b: str) -> bool:
        if (a, b) not in self._connected:
            self._connected[a, b] = self._connected[b, a] = a == b or self._is_path_open(a, b)
        return self._connected[a, b]

    def _is_path_open(self, a: str, b: str) -> bool:
        overlay = self._layers.overlay
        black_holes = self._layers.faults.mtu_blackhole
        for source, target in ((a, b), (b, a)):
            if source in black_holes and target in self._control_plane and self._read(black_holes[source]):
                return False
        if self._has_joined(a) and self._has_joined(b):
            return self._read(overlay.get_flow(a, b)) and self._read(overlay.get_flow(b, a))
        # A machine is down, so ask whether packets would pass if it were running.
        return (
            path_components(self.topology, a, b) is not None
            and not self._read(overlay.mesh_down)
            and self._read(overlay.underlay.get_path(a, b))
            and self._read(overlay.underlay.get_path(b, a))
        )

    def _has_joined(self, machine: str) -> bool:
        """Return whether a machine is running and, after a reboot, has fetched its peers."""
        discovered = self._layers.overlay.peers_discovered.get(machine)
        return self.running(machine) and (discovered is None or self._read(discovered))

    def get_path_quality(self, a: str, b: str) -> tuple[float, float]:
        _, added_delay_s, loss = self._layers.overlay.underlay.quality_at(a, b, self._now_s)
        return added_delay_s, loss

    def get_network_class(self, machine: str) -> Hashable:
        underlay = self._layers.overlay.underlay
        return super().get_network_class(machine), None if underlay.fault_free else underlay.class_of[machine]

    def is_available(self, service: str) -> bool:
        self._watch([interval.start for interval in self.timeline.get_intervals(service)])
        state = self.timeline.state_at(service, self._now_s)
        return self.works(self.topology[service]) if state is None else state.serving

    def is_active_member(self, group: RaftGroup, member: str) -> bool:
        environment = self._get_history(group).environment
        return (
            environment.is_active(member, self._now_s)
            and environment.can_write(member, self._now_s)
            and member in environment.voters_at(self._now_s)
        )

    def get_quorum(self, group: RaftGroup) -> int:
        return self._get_history(group).environment.quorum_at(self._now_s)

    def find_leader(self, group: RaftGroup) -> str:
        leadership = self._get_history(group).leader_at(self._now_s)
        return leadership.leader if leadership else ""

    def can_lead(self, group: RaftGroup, member: str) -> bool:
        return member == self.find_leader(group)

    def serves_api(self, api: Service, machine: str) -> bool:
        if api == kubernetes_api(self.topology):
            return self._read(self._layers.control.servers[machine])
        return self.running(machine)

    def get_pod_paths(self, services: Iterable[str]) -> PodPaths[bool] | None:
        network = self._layers.pod_network
        if network is None or network.is_intact:
            return None
        for service in services:
            self._watch(sorted(network.collect_change_times(service)))
        return network.get_paths(self._now_s)

    def place_pods(self, workload: Workload) -> Iterable[tuple[str, str]]:
        # The pod layer does not simulate Vault and the chains, whose pods never move.
        if workload.is_managed or self._layers.pods is None:
            for machine in replica_hosts(self.topology, workload):
                evictions = self._layers.faults.get_evictions(workload.name, machine)
                is_evicted = any(self._is_within(start_s, end_s) for start_s, end_s, _ in evictions)
                is_ready = self.running(machine) and not is_evicted
                yield machine, machine if is_ready else ""
            return
        for periods in self._layers.pods.list_ready_periods(workload):
            # A pod on a partitioned node may still run beside its replacement, which gets the requests.
            ready = [period.machine for period in periods if self._is_within(period.start, period.end)]
            if periods:
                initial_machine = periods[0].machine
                yield initial_machine, ready[-1] if ready else ""
