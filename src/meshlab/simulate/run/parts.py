"""State histories of the individually observable parts of a cluster, such as members, kubelets and tunnels.

A service's history shows whether clients were served. These histories show which part was at fault.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.faults import FaultTracks, windows_to_track
from meshlab.simulate.layers.peers import build_peer_state_track
from meshlab.simulate.scenario.kinds.interface import KUBELET, format_process_name
from meshlab.simulate.tracks import Track, collect_change_times

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.layers.overlay import OverlayHistory
    from meshlab.simulate.layers.pod_network import PodNetwork
    from meshlab.simulate.layers.pods import PodSimulation
    from meshlab.simulate.layers.quorums import RaftHistory
    from meshlab.simulate.layers.seals import VaultPods
    from meshlab.simulate.layers.underlay import Underlay
    from meshlab.simulate.parameters import Parameters

PartKind = Literal[
    "etcd", "member", "vault", "api", "kubelet", "node", "boot", "disk", "way", "width", "tunnel"
]
"""The kinds of part, and their states other than ``up``.

- ``etcd``: a member's process; ``down``, ``unreachable`` (hung), ``no-leader`` or ``degraded`` (its log is stalled).
- ``member``: an entry in etcd's member list; ``down`` (missing) or ``syncing`` (a learner).
- ``vault``: a pod; ``down``, ``unreachable`` or ``sealed``.
- ``api``: an API server; ``down`` or ``degraded`` (running but not ready).
- ``kubelet``, ``node``: a machine's kubelet and its Node object; ``down``.
- ``boot``: ``booting`` from a machine's first reboot onwards.
- ``disk``: a machine's data disks; ``down`` if one is missing.
- ``way``: the network path from the API servers to a machine; ``down`` or ``degraded`` (slow or lossy).
- ``width``: the same path; ``down`` if it drops only large packets.
- ``tunnel``: the KubeSpan peer state that Talos reports; ``down``.
"""
_NAME_TEMPLATES: dict[PartKind, str] = {
    "etcd": format_process_name("etcd", "{}"),
    "member": "{} in etcd",
    "vault": format_process_name("vault", "{}"),
    "api": format_process_name("kubernetes-api", "{}"),
    "kubelet": format_process_name(KUBELET, "{}"),
    "node": "Node object of {}",
    "boot": "boot of {}",
    "disk": "data disk of {}",
    "way": "way to {}",
    "width": "large packets to {}",
    "tunnel": "{}--{}",
}
DEGRADED_LATENCY_S, DEGRADED_LOSS = 0.04, 0.1
"""The added one-way latency and the packet loss at which a path counts as ``degraded``."""


class ClusterPart(NamedTuple):
    """An observable part. `machines` holds its machine, or the sorted ends of a tunnel."""

    kind: PartKind
    machines: tuple[str, ...]

    @classmethod
    def create(cls, kind: PartKind, *machines: str) -> ClusterPart:
        return cls(kind, tuple(sorted(machines)))

    @property
    def name(self) -> str:
        """The part's name in `Timeline.parts`."""
        return _NAME_TEMPLATES[self.kind].format(*self.machines)


@dataclass(frozen=True)
class ChainLayers:
    """What decides the requests to the chains in replicate `number`. `replicas` is by workload and machine."""

    replicas: Mapping[tuple[str, str], Sequence[Interval]]
    faults: FaultTracks
    control: ControlPlaneHistory
    underlay: Underlay
    mesh_down: Track[bool]
    parameters: Parameters
    seed: int
    number: int

    def list_replica_intervals(self) -> list[Interval]:
        """Return the states of each replica, which is named ``WORKLOAD@MACHINE``."""
        return [
            replace(interval, component=f"{workload}@{machine}")
            for (workload, machine), intervals in self.replicas.items()
            for interval in intervals
        ]


@dataclass(frozen=True)
class LayerResults:
    """The output of the layers for one replicate. `etcd` and `vault` are None if the cluster lacks them."""

    topology: Topology
    faults: FaultTracks
    overlay: OverlayHistory
    control: ControlPlaneHistory
    etcd: RaftHistory | None
    vault: tuple[str, VaultPods] | None
    """The name of Vault's Raft group, and the history of its pods."""
    horizon: float
    raft_histories: tuple[RaftHistory, ...] = ()
    pods: PodSimulation | None = None
    pod_network: PodNetwork | None = None


def build_part_intervals(layers: LayerResults) -> list[Interval]:
    """Return the histories of the parts that are not always up."""
    histories: list[Interval] = []
    for part, times, state_at in (
        *_iter_server_parts(layers),
        *_iter_machine_parts(layers),
        *_iter_tunnel_parts(layers),
    ):
        builder = IntervalBuilder(part.name)
        for time in times:
            if time < layers.horizon:
                builder.set_state(time, state_at(time))
        intervals = builder.build(layers.horizon)
        if any(interval.state is not State.UP for interval in intervals):
            histories += intervals
    return histories


class _PartHistory(NamedTuple):
    part: ClusterPart
    times: Sequence[float]
    """When its state may change."""
    state_at: Callable[[float], State]


class _Case(NamedTuple):
    """A part has `state` while `track` has `value`."""

    state: State
    track: Track[Any]
    value: object = True


def _build_history(part: ClusterPart, *cases: _Case) -> _PartHistory:
    """Return a history in which the first matching case applies. Without one, the part is up."""

    def state_at(time: float) -> State:
        return next((case.state for case in cases if case.track.at(time) == case.value), State.UP)

    return _PartHistory(part, collect_change_times([case.track for case in cases]), state_at)


def _iter_server_parts(layers: LayerResults) -> Iterator[_PartHistory]:
    faults = layers.faults
    etcd = layers.etcd
    if etcd is not None:
        times = etcd.list_change_times()
        for name in etcd.spec.voters:
            fault_times = collect_change_times(
                [faults.get_disk_stalled(name), faults.get_paused(etcd.spec.name, name)]
            )
            state_at = partial(_get_etcd_state, etcd, faults, name)
            yield _PartHistory(ClusterPart.create("etcd", name), sorted({*times, *fault_times}), state_at)
            not_voting = _Case(State.DOWN, etcd.environment.voting[name], value=False)
            yield _build_history(ClusterPart.create("member", name), not_voting)
    if layers.vault is not None:
        group, pods = layers.vault
        for name, unsealed in pods.unsealed.items():
            yield _build_history(
                ClusterPart.create("vault", name),
                _Case(State.UNREACHABLE, faults.get_paused(group, name)),
                _Case(State.SEALED, pods.sealed[name]),
                _Case(State.DOWN, unsealed, value=False),
            )
    for name, serving in layers.control.servers.items():
        yield _build_history(
            ClusterPart.create("api", name),
            _Case(State.DOWN, layers.control.running[name], value=False),
            _Case(State.DEGRADED, serving, value=False),
        )


def _get_etcd_state(etcd: RaftHistory, faults: FaultTracks, name: str, time: float) -> State:
    if not etcd.environment.running[name].at(time):
        return State.DOWN
    if faults.get_paused(etcd.spec.name, name).at(time) or faults.get_frozen(name).at(time):
        return State.UNREACHABLE
    if faults.get_disk_stalled(name).at(time):
        return State.DEGRADED
    leadership = etcd.leader_at(time)
    has_leader = leadership is not None and etcd.environment.can_reach(leadership.leader, name, time)
    return State.UP if has_leader else State.NO_LEADER


def _iter_machine_parts(layers: LayerResults) -> Iterator[_PartHistory]:
    faults = layers.faults
    control_plane = layers.control
    for machine in layers.topology.machines:
        name = machine.name
        is_down: dict[PartKind, Track[bool]] = {"kubelet": faults.get_kubelet_down(name)}
        if name in control_plane.no_node:
            is_down["node"] = control_plane.no_node[name]
        if name in faults.no_disk and any(not disk.system for disk in machine.disks):
            is_down["disk"] = windows_to_track(faults.no_disk[name])
        if name in faults.mtu_blackhole:
            is_down["width"] = faults.mtu_blackhole[name]
        for kind, track in is_down.items():
            yield _build_history(ClusterPart.create(kind, name), _Case(State.DOWN, track))
        has_rebooted: Track[bool] = Track(False)
        for time, state, _ in faults.get_power(name).changes():
            if state is State.BOOTING:
                has_rebooted.set(time, True)
        yield _build_history(ClusterPart.create("boot", name), _Case(State.BOOTING, has_rebooted))
        flows = {
            server: (layers.overlay.get_flow(server, name), layers.overlay.get_flow(name, server))
            for server in control_plane.servers
            if server != name
        }
        times = {
            *collect_change_times(control_plane.servers.values(), *flows.values()),
            *layers.overlay.underlay.times,
        }
        state_at = partial(_get_path_state, layers, name, flows)
        yield _PartHistory(ClusterPart.create("way", name), sorted(times), state_at)


def _get_path_state(
    layers: LayerResults, name: str, flows: Mapping[str, Sequence[Track[bool]]], time: float
) -> State:
    """Return the state of the best path between the machine `name` and a serving API server.

    `flows` has both directions of the path to each other server.
    """
    servers = [server for server, serving in layers.control.servers.items() if serving.at(time)]
    if not servers:
        return State.UP  # Nothing can observe that a path has failed.
    if name in servers:
        return State.UP  # The machine needs no path to itself.

    best = State.DOWN
    for server in servers:
        is_connected = all(flow.at(time) for flow in flows[server])
        if not is_connected:
            continue
        _, added_latency, loss = layers.overlay.underlay.quality_at(server, name, time)
        is_healthy = added_latency < DEGRADED_LATENCY_S and loss < DEGRADED_LOSS
        if is_healthy:
            return State.UP
        best = State.DEGRADED
    return best


def _iter_tunnel_parts(layers: LayerResults) -> Iterator[_PartHistory]:
    if not layers.topology.overlay:
        return
    names = sorted(machine.name for machine in layers.topology.machines)
    for a, b in combinations(names, 2):
        if not layers.overlay.is_always_up(a, b):
            yield _build_history(
                ClusterPart.create("tunnel", a, b),
                _Case(State.DOWN, build_peer_state_track(layers.overlay, a, b), value="down"),
                _Case(State.DOWN, build_peer_state_track(layers.overlay, b, a), value="down"),
            )
