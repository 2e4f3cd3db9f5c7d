"""State histories of the individually observable parts of a cluster, such as members, kubelets and tunnels.

A service's history shows whether clients were served. These histories show which part was at fault.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from meshlab.model.states import State
from meshlab.model.timeline import Interval, Lane
from meshlab.simulate.layers.faults import windows_track
from meshlab.simulate.layers.peers import peer_state
from meshlab.simulate.scenario.kinds.interface import KUBELET, process_name
from meshlab.simulate.tracks import Track, moments

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.control_plane import ControlPlane
    from meshlab.simulate.layers.faults import Faults
    from meshlab.simulate.layers.overlay import Overlay
    from meshlab.simulate.layers.quorums import Group
    from meshlab.simulate.layers.seals import Pods

Sort = Literal["etcd", "member", "vault", "api", "kubelet", "node", "boot", "disk", "way", "width", "tunnel"]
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
_NAMES: dict[Sort, str] = {
    "etcd": process_name("etcd", "{}"),
    "member": "{} in etcd",
    "vault": process_name("vault", "{}"),
    "api": process_name("kubernetes-api", "{}"),
    "kubelet": process_name(KUBELET, "{}"),
    "node": "Node object of {}",
    "boot": "boot of {}",
    "disk": "data disk of {}",
    "way": "way to {}",
    "width": "large packets to {}",
    "tunnel": "{}--{}",
}
SLOW_S, LOSSY = 0.04, 0.1
"""The added one-way latency and the packet loss at which a path counts as ``degraded``."""


class Part(NamedTuple):
    """An observable part. `machines` holds its machine, or the sorted ends of a tunnel."""

    sort: Sort
    machines: tuple[str, ...]

    @classmethod
    def of(cls, sort: Sort, *machines: str) -> Part:
        return cls(sort, tuple(sorted(machines)))

    @property
    def name(self) -> str:
        """The part's name in `Timeline.parts`."""
        return _NAMES[self.sort].format(*self.machines)


def parts_of(topology: Topology) -> dict[str, Part]:
    """Return every possible part by name. Each kind is included for each machine, whatever its role."""
    names = [machine.name for machine in topology.machines]
    parts = [Part.of(kind, name) for kind in _NAMES if kind != "tunnel" for name in names]
    parts += [Part.of("tunnel", a, b) for a, b in combinations(names, 2)]
    return {part.name: part for part in parts}


@dataclass(frozen=True)
class Layers:
    """The output of the layers for one replicate. `etcd` and `vault` are None if the cluster lacks them."""

    topology: Topology
    faults: Faults
    overlay: Overlay
    control: ControlPlane
    etcd: Group | None
    vault: tuple[str, Pods] | None
    horizon: float


def part_lanes(layers: Layers) -> list[Interval]:
    """Return the histories of the parts that are not always up."""
    histories: list[Interval] = []
    for part, times, state_at in (*_members(layers), *_machines(layers), *_tunnels(layers)):
        lane = Lane(part.name)
        for time in times:
            if time < layers.horizon:
                lane.at(time, state_at(time))
        intervals = lane.until(layers.horizon)
        histories += intervals if any(interval.state is not State.UP for interval in intervals) else ()
    return histories


_Told = Iterator[tuple[Part, Sequence[float], Callable[[float], State]]]
"""Tuples of a part, its possible change times and a function from time to state."""


def _first(*cases: tuple[Track[Any], object, State]) -> tuple[list[float], Callable[[float], State]]:
    """Build a history from (track, value, state) cases. The first matching case applies; the default is up."""

    def state_at(time: float) -> State:
        return next((state for track, value, state in cases if track.at(time) == value), State.UP)

    return moments([track for track, _, _ in cases]), state_at


def _members(layers: Layers) -> _Told:
    faults = layers.faults
    etcd = layers.etcd
    if etcd is not None:
        times = etcd.times()
        for name in etcd.spec.voters:
            fault_times = moments([faults.stalled_of(name), faults.held_of(etcd.spec.name, name)])
            yield Part.of("etcd", name), sorted({*times, *fault_times}), partial(_etcd_at, etcd, faults, name)
            yield Part.of("member", name), *_first((etcd.world.voting[name], False, State.DOWN))
    if layers.vault is not None:
        group, pods = layers.vault
        for name, unsealed in pods.unsealed.items():
            hangs = (faults.held_of(group, name), True, State.UNREACHABLE)
            sealed = (pods.sealed[name], True, State.SEALED)
            yield Part.of("vault", name), *_first(hangs, sealed, (unsealed, False, State.DOWN))
    for name, serving in layers.control.servers.items():
        stopped = (layers.control.runs[name], False, State.DOWN)
        yield Part.of("api", name), *_first(stopped, (serving, False, State.DEGRADED))


def _etcd_at(etcd: Group, faults: Faults, name: str, time: float) -> State:
    if not etcd.world.running[name].at(time):
        return State.DOWN
    if faults.held_of(etcd.spec.name, name).at(time) or faults.frozen_of(name).at(time):
        return State.UNREACHABLE
    if faults.stalled_of(name).at(time):
        return State.DEGRADED
    leadership = etcd.leader_at(time)
    has_leader = leadership is not None and etcd.world.arrives(leadership.leader, name, time)
    return State.UP if has_leader else State.NO_LEADER


def _machines(layers: Layers) -> _Told:
    faults = layers.faults
    control = layers.control
    for name in (machine.name for machine in layers.topology.machines):
        yield Part.of("kubelet", name), *_first((faults.kubelet_away(name), True, State.DOWN))
        if name in control.no_node:
            yield Part.of("node", name), *_first((control.no_node[name], True, State.DOWN))
        if name in faults.no_disk and any(not disk.system for disk in layers.topology.machine(name).disks):
            yield Part.of("disk", name), *_first((windows_track(faults.no_disk[name]), True, State.DOWN))
        if name in faults.narrow:
            yield Part.of("width", name), *_first((faults.narrow[name], True, State.DOWN))
        booted: Track[bool] = Track(False)
        for time, state, _ in faults.power_of(name).changes():
            if state is State.BOOTING:
                booted.set(time, True)
        yield Part.of("boot", name), *_first((booted, True, State.BOOTING))
        flows = {
            server: (layers.overlay.flow(server, name), layers.overlay.flow(name, server))
            for server in control.servers
            if server != name
        }
        times = {*moments(control.servers.values(), *flows.values()), *layers.overlay.underlay.times}
        yield Part.of("way", name), sorted(times), partial(_way_at, layers, name, flows)


def _way_at(layers: Layers, name: str, flows: Mapping[str, Sequence[Track[bool]]], time: float) -> State:
    """Return the state of the best path from a serving API server. Without one, no failure is observable."""
    servers = [server for server, serving in layers.control.servers.items() if serving.at(time)]
    if not servers or name in servers:
        return State.UP
    reachable = [server for server in servers if all(flow.at(time) for flow in flows[server])]
    qualities = (layers.overlay.underlay.quality(server, name, time) for server in reachable)
    if any(added < SLOW_S and loss < LOSSY for _, added, loss in qualities):
        return State.UP
    return State.DEGRADED if reachable else State.DOWN


def _tunnels(layers: Layers) -> _Told:
    names = sorted(machine.name for machine in layers.topology.machines)
    for a, b in combinations(names, 2) if layers.topology.overlay else ():
        if not layers.overlay.untouched(a, b):
            ends = (peer_state(layers.overlay, *pair) for pair in ((a, b), (b, a)))
            yield Part.of("tunnel", a, b), *_first(*((reported, "down", State.DOWN) for reported in ends))
