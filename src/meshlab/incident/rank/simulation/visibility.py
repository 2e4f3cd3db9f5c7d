"""What an observer should see of a simulated history, from outside and through the cluster's own API."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Literal, get_args

from meshlab.model import Interval, State, Timeline, Topology
from meshlab.simulate.run.parts import ClusterPart, PartKind
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.scenario import Fault
from meshlab.simulate.tracks import Track, collect_change_times

View = Literal["outside", "with the control plane"]
"""Where the observer stands. From outside it reaches each machine by a way of its own, so one that is cut off answers;
beside the control plane it is cut off from the same machines. It is one of the two for all machines at once."""
VIEWS: tuple[View, ...] = get_args(View)
Lanes = dict[str, Track[State]]
_WELL: Track[State] = Track(State.UP)
_UP = State.UP
_DOWN = State.DOWN
_DEGRADED = State.DEGRADED
_SILENT = State.UNREACHABLE


def expected(
    history: Timeline, topology: Topology, faults: Sequence[Fault], view: View, learners: Collection[str] = ()
) -> Lanes:
    """Gives the lanes that an observer should not find up all the time, of a history with its parts.

    The observer asks machines directly, and pods through the Kubernetes API. So a hanging machine is as silent as one
    without power, while one that its control plane cannot reach may still answer (see `View`); and a pod that no API
    server reaches is unreachable, although its own clients may be served. A machine whose etcd, API server or kubelet
    is amiss says that it is not ready. A pod of Vault answers for itself as if it were well also where it has lost its
    leader or its disk, and a write finds the API servers that answer.

    Parameters
    ----------
    learners
        Machines that were simulated as no members of etcd, and run as learners.
    """
    lanes = _tracks((*history.intervals, *history.parts))

    def of(sort: PartKind, machine: str) -> Track[State]:
        return lanes.get(ClusterPart.create(sort, machine).name, _WELL)

    def put(name: str, rule: Callable[..., State], *tracks: Track[State]) -> None:
        lanes[name] = _WELL
        if not all(track is _WELL for track in tracks):
            lanes[name] = made = Track(_UP)
            for time in collect_change_times(tracks):
                made.set(time, rule(*(track.at(time) for track in tracks)))

    for name in learners:
        put(
            ClusterPart.create("member", name).name,
            lambda own: _UP if own is _UP else State.SYNCING,
            of("member", name),
        )
        lanes.pop(ClusterPart.create("etcd", name).name, None)
    ended = {fault.machine for fault in faults if KUBELET in fault.targets}
    for name in (one.name for one in topology.machines if of("width", one.name) is not _WELL):
        if name not in ended:  # it runs, and Talos finds it well: only what it says gets stuck
            lanes.pop(ClusterPart.create("kubelet", name).name, None)
    hanging = {fault.targets[0] for fault in faults if fault.kind == "pause" and not fault.machine}
    for name in (machine.name for machine in topology.machines):
        answers = view == "outside" and name not in hanging
        within = (of(sort, name) for sort in ("api", "etcd", "member", "kubelet"))
        put(name, _reached if answers else _machine, lanes.get(name, _WELL), *within)
    pods = []
    for workload in topology.workloads:
        if workload.role == "vault":
            for name in workload.machines[: workload.replicas]:
                put(ClusterPart.create("vault", name).name, _pod, of("vault", name), of("way", name))
                pods.append(of("vault", name))
        elif workload.machines:
            put(workload.name, _pod, lanes.get(workload.name, _WELL), of("way", workload.machines[0]))
    for machine in topology.machines:
        put(
            ClusterPart.create("way", machine.name).name,
            lambda way: _DEGRADED if way is _DEGRADED else _UP,
            of("way", machine.name),
        )
    put("vault", _vault, lanes.get("vault", _WELL), *pods)
    put("kubernetes-api", lambda own: _UP if own.serving else own, lanes.get("kubernetes-api", _WELL))
    answering = sorted(
        one.name for one in topology.machines if all(s.serving for s in lanes[one.name].values)
    )
    pairs = (ClusterPart.create("tunnel", a, b).name for a in answering for b in answering if a < b)
    put("mesh", lambda *own: _DEGRADED if _DOWN in own else _UP, *(lanes.get(pair, _WELL) for pair in pairs))
    return {name: track for name, track in lanes.items() if track.values != [_UP]}


def _tracks(intervals: Sequence[Interval]) -> Lanes:
    lanes: Lanes = {}
    for one in intervals:
        if one.state is not _UP or one.component in lanes:
            lanes.setdefault(one.component, Track(_UP)).set(one.start, one.state)
    return lanes


def _machine(own: State, api: State, *services: State) -> State:
    if not own.serving:
        return _SILENT
    return _DEGRADED if api is _DOWN or any(one is not _UP for one in services) else _UP


def _reached(own: State, *within: State) -> State:
    return _machine(_UP if own is _SILENT else own, *within)


def _pod(own: State, way: State) -> State:
    return _SILENT if way is _DOWN else own


def _vault(own: State, *pods: State) -> State:
    if pods and all(pod is _SILENT for pod in pods):
        return _SILENT
    if not own.serving and own is not _DOWN:
        return own
    return _UP if all(pod is _UP for pod in pods) else _DEGRADED
