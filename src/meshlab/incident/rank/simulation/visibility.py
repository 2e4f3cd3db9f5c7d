"""What the observer would record of a simulated history, directly and through the cluster's API."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Literal, get_args

from meshlab.model import Interval, State, Timeline, Topology
from meshlab.simulate.run.parts import ClusterPart, PartKind
from meshlab.simulate.scenario.kinds.interface import KUBELET
from meshlab.simulate.scenario.scenario import Fault
from meshlab.simulate.tracks import Track, collect_change_times

View = Literal["outside", "with the control plane"]
"""The observer's position, which is the same for all machines.

From outside it has its own path to each machine, so a partitioned machine still responds. Next to the control
plane it loses the same machines as the control plane.
"""
VIEWS: tuple[View, ...] = get_args(View)
SeriesByName = dict[str, Track[State]]
_HEALTHY: Track[State] = Track(State.UP)
_UP = State.UP
_DOWN = State.DOWN
_DEGRADED = State.DEGRADED
_UNREACHABLE = State.UNREACHABLE


def predict_observations(
    history: Timeline, topology: Topology, faults: Sequence[Fault], view: View, learners: Collection[str] = ()
) -> SeriesByName:
    """Return the series that the observer would not find healthy throughout a history.

    Machines are probed directly, and pods through the Kubernetes API. A hung machine therefore looks like one
    without power, while one that the control plane cannot reach may respond (see `View`). A pod that no API server
    reaches is unreachable, even if its own clients are served. A machine with an unhealthy etcd, API server or
    kubelet reports that it is not ready. A Vault pod reports itself healthy even without its leader or disk, and a
    write uses any API server that responds.

    Parameters
    ----------
    learners
        Machines that run as etcd learners and were simulated as removed members.
    """
    series = _build_tracks((*history.intervals, *history.parts))

    def get_part(kind: PartKind, machine: str) -> Track[State]:
        return series.get(ClusterPart.create(kind, machine).name, _HEALTHY)

    def derive(name: str, rule: Callable[..., State], *tracks: Track[State]) -> None:
        series[name] = _HEALTHY
        if not all(track is _HEALTHY for track in tracks):
            series[name] = result = Track(_UP)
            for time in collect_change_times(tracks):
                result.set(time, rule(*(track.at(time) for track in tracks)))

    for name in learners:
        derive(
            ClusterPart.create("member", name).name,
            lambda state: _UP if state is _UP else State.SYNCING,
            get_part("member", name),
        )
        series.pop(ClusterPart.create("etcd", name).name, None)
    stopped_kubelets = {fault.machine for fault in faults if KUBELET in fault.targets}
    for name in (
        component.name for component in topology.machines if get_part("width", component.name) is not _HEALTHY
    ):
        if name not in stopped_kubelets:  # Talos finds it healthy; only its large packets are lost.
            series.pop(ClusterPart.create("kubelet", name).name, None)
    hanging = {fault.targets[0] for fault in faults if fault.kind == "pause" and not fault.machine}
    for name in (machine.name for machine in topology.machines):
        responds = view == "outside" and name not in hanging
        services = (get_part(kind, name) for kind in ("api", "etcd", "member", "kubelet"))
        derive(
            name,
            _observe_machine_directly if responds else _observe_machine,
            series.get(name, _HEALTHY),
            *services,
        )
    pods = []
    for workload in topology.workloads:
        if workload.role == "vault":
            for name in workload.machines[: workload.replicas]:
                derive(
                    ClusterPart.create("vault", name).name,
                    _observe_pod,
                    get_part("vault", name),
                    get_part("way", name),
                )
                pods.append(get_part("vault", name))
        elif workload.machines:
            probed = workload.machines[: max(1, workload.replicas) if workload.is_blockchain else 1]
            derive(
                workload.name,
                _observe_replicas,
                series.get(workload.name, _HEALTHY),
                *(get_part("way", name) for name in probed),
            )
    for machine in topology.machines:
        derive(
            ClusterPart.create("way", machine.name).name,
            lambda path: _DEGRADED if path is _DEGRADED else _UP,
            get_part("way", machine.name),
        )
    derive("vault", _observe_vault, series.get("vault", _HEALTHY), *pods)
    derive(
        "kubernetes-api",
        lambda state: _UP if state.serving else state,
        series.get("kubernetes-api", _HEALTHY),
    )
    responsive = sorted(
        component.name
        for component in topology.machines
        if all(s.serving for s in series[component.name].values)
    )
    pairs = (ClusterPart.create("tunnel", a, b).name for a in responsive for b in responsive if a < b)
    derive(
        "mesh",
        lambda *state: _DEGRADED if _DOWN in state else _UP,
        *(series.get(pair, _HEALTHY) for pair in pairs),
    )
    return {name: track for name, track in series.items() if track.values != [_UP]}


def _build_tracks(intervals: Sequence[Interval]) -> SeriesByName:
    series: SeriesByName = {}
    for interval in intervals:
        if interval.state is not _UP or interval.component in series:
            series.setdefault(interval.component, Track(_UP)).set(interval.start, interval.state)
    return series


def _observe_machine(state: State, api: State, *services: State) -> State:
    if not state.serving:
        return _UNREACHABLE
    return _DEGRADED if api is _DOWN or any(service is not _UP for service in services) else _UP


def _observe_machine_directly(state: State, *services: State) -> State:
    return _observe_machine(_UP if state is _UNREACHABLE else state, *services)


def _observe_pod(state: State, path: State) -> State:
    return _UNREACHABLE if path is _DOWN else state


def _observe_replicas(state: State, *paths: State) -> State:
    if all(path is _DOWN for path in paths):
        return _UNREACHABLE
    return _DEGRADED if state is _UP and _DOWN in paths else state


def _observe_vault(state: State, *pods: State) -> State:
    if pods and all(pod is _UNREACHABLE for pod in pods):
        return _UNREACHABLE
    if not state.serving and state is not _DOWN:
        return state
    return _UP if all(pod is _UP for pod in pods) else _DEGRADED
