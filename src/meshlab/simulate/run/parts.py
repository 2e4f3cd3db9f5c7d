"""The parts of a cluster that can be asked one by one: members, servers, kubelets, tunnels; and their histories.

A service's lane says whether clients were served. These say who it was that did not.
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
"""What a part is, and what its states mean where it is not ``up``.

- ``etcd``: a member's process; ``down``, ``unreachable`` (it hangs), ``no-leader`` (it knows none), ``degraded`` (its
  log stands still).
- ``member``: its place in etcd's list; ``down`` (it has none), ``syncing`` (it is a learner).
- ``vault``: a pod; ``down``, ``unreachable``, ``sealed``.
- ``api``: an API server; ``down``, ``degraded`` (it runs, and is not ready).
- ``kubelet``, ``node``: a machine's kubelet and its Node object; ``down``.
- ``boot``: ``booting`` ever since a machine has booted anew.
- ``disk``: the data disks of a machine; ``down`` (one is gone).
- ``way``: from the API servers to a machine; ``down``, ``degraded`` (slow, or it loses packets).
- ``width``: the same way for large packets; ``down`` (they are lost, and small ones are not).
- ``tunnel``: what Talos says of a pair; ``down``.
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
"""From so much more latency (one way), or such a share of lost packets, a way is ``degraded``."""


class Part(NamedTuple):
    """One part: its sort, and the machine that it is of (both ends of a tunnel, sorted)."""

    sort: Sort
    machines: tuple[str, ...]

    @classmethod
    def of(cls, sort: Sort, *machines: str) -> Part:
        return cls(sort, tuple(sorted(machines)))

    @property
    def name(self) -> str:
        """What its lane in `Timeline.parts` is called."""
        return _NAMES[self.sort].format(*self.machines)


def parts_of(topology: Topology) -> dict[str, Part]:
    """Gives all parts that a cluster can have, by name: any machine may be asked for anything."""
    names = [machine.name for machine in topology.machines]
    found = [Part.of(sort, name) for sort in _NAMES if sort != "tunnel" for name in names]
    found += [Part.of("tunnel", a, b) for a, b in combinations(names, 2)]
    return {part.name: part for part in found}


@dataclass(frozen=True)
class Layers:
    """What the layers of one replicate have come to; `etcd` and `vault` are None where the cluster has none."""

    topology: Topology
    faults: Faults
    overlay: Overlay
    control: ControlPlane
    etcd: Group | None
    vault: tuple[str, Pods] | None
    horizon: float


def part_lanes(layers: Layers) -> list[Interval]:
    """Gives the histories of the parts that are ever anything but up."""
    found: list[Interval] = []
    for part, times, state_at in (*_members(layers), *_machines(layers), *_tunnels(layers)):
        lane = Lane(part.name)
        for time in times:
            if time < layers.horizon:
                lane.at(time, state_at(time))
        intervals = lane.until(layers.horizon)
        found += intervals if any(one.state is not State.UP for one in intervals) else ()
    return found


_Told = Iterator[tuple[Part, Sequence[float], Callable[[float], State]]]
"""A part, when its state may change, and its state at an instant."""


def _first(*cases: tuple[Track[Any], object, State]) -> tuple[list[float], Callable[[float], State]]:
    """Gives a history by cases: the state of the first track that has its value, else up."""

    def state_at(time: float) -> State:
        return next((state for track, value, state in cases if track.at(time) == value), State.UP)

    return moments([track for track, _, _ in cases]), state_at


def _members(layers: Layers) -> _Told:
    faults = layers.faults
    etcd = layers.etcd
    if etcd is not None:
        times = etcd.times()
        for name in etcd.spec.voters:
            own = moments([faults.stalled_of(name), faults.held_of(etcd.spec.name, name)])
            yield Part.of("etcd", name), sorted({*times, *own}), partial(_etcd_at, etcd, faults, name)
            yield Part.of("member", name), *_first((etcd.world.voting[name], False, State.DOWN))
    if layers.vault is not None:
        group, pods = layers.vault
        for name, unsealed in pods.unsealed.items():
            hangs = (faults.held_of(group, name), True, State.UNREACHABLE)
            sealed = (pods.sealed[name], True, State.SEALED)
            yield Part.of("vault", name), *_first(hangs, sealed, (unsealed, False, State.DOWN))
    for name, answers in layers.control.servers.items():
        ended = (layers.control.runs[name], False, State.DOWN)
        yield Part.of("api", name), *_first(ended, (answers, False, State.DEGRADED))


def _etcd_at(etcd: Group, faults: Faults, name: str, time: float) -> State:
    if not etcd.world.running[name].at(time):
        return State.DOWN
    if faults.held_of(etcd.spec.name, name).at(time) or faults.frozen_of(name).at(time):
        return State.UNREACHABLE
    if faults.stalled_of(name).at(time):
        return State.DEGRADED
    reign = etcd.leader_at(time)
    hears = reign is not None and etcd.world.arrives(reign.leader, name, time)
    return State.UP if hears else State.NO_LEADER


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
    """Gives the best way to a machine from an API server that answers; up while none does, for nobody can tell."""
    servers = [server for server, answers in layers.control.servers.items() if answers.at(time)]
    if not servers or name in servers:
        return State.UP
    open_ = [server for server in servers if all(flow.at(time) for flow in flows[server])]
    qualities = (layers.overlay.underlay.quality(server, name, time) for server in open_)
    if any(added < SLOW_S and loss < LOSSY for _, added, loss in qualities):
        return State.UP
    return State.DEGRADED if open_ else State.DOWN


def _tunnels(layers: Layers) -> _Told:
    names = sorted(machine.name for machine in layers.topology.machines)
    for a, b in combinations(names, 2) if layers.topology.overlay else ():
        if not layers.overlay.untouched(a, b):
            ends = (peer_state(layers.overlay, *pair) for pair in ((a, b), (b, a)))
            yield Part.of("tunnel", a, b), *_first(*((said, "down", State.DOWN) for said in ends))
