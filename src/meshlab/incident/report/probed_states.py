"""What the observer of a recording would see of the workloads and the mesh in a simulated scenario.

It probes pods through the Kubernetes API. A pod that no API server reaches is therefore unreachable, even if its own
clients are served.
"""

from collections.abc import Callable
from itertools import combinations

from meshlab.model import Interval, State, Timeline, Topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.parts import ClusterPart, PartKind
from meshlab.simulate.run.run import simulate_with_parts
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.simulate.tracks import Track, collect_change_times

REPLICATES = 20
_HEALTHY: Track[State] = Track(State.UP)


def predict_probed_states(
    topology: Topology, scenario: Scenario, parameters: Parameters | None, seed: int
) -> list[Timeline]:
    """Return the states that the probes would report in each of `REPLICATES` runs."""
    table = (parameters or Parameters.defaults()).joined(topology)
    histories = simulate_with_parts(topology, scenario, table, replicates=REPLICATES, seed=seed)
    return [_observe(history, topology) for history in histories]


def _observe(history: Timeline, topology: Topology) -> Timeline:
    tracks: dict[str, Track[State]] = {}
    for interval in (*history.intervals, *history.parts):
        tracks.setdefault(interval.component, Track(State.UP)).set(interval.start, interval.state)

    def get_part(kind: PartKind, *machines: str) -> Track[State]:
        return tracks.get(ClusterPart.create(kind, *machines).name, _HEALTHY)

    seen = {}
    for workload in topology.workloads:
        name = workload.group or workload.name
        machines = workload.machines[: max(1, workload.replicas)]
        if workload.role == "vault":
            pods = (get_part("vault", one) for one in machines)
            seen[name] = _combine(_observe_vault, tracks.get(name, _HEALTHY), *pods)
        elif machines:
            paths = (get_part("way", one) for one in (machines if workload.is_blockchain else machines[:1]))
            seen[name] = _combine(_observe_replicas, tracks.get(name, _HEALTHY), *paths)
    # A partitioned machine still answers an observer outside the cluster.
    running = sorted(
        machine.name
        for machine in topology.machines
        if all(
            state.serving or state is State.UNREACHABLE for state in tracks.get(machine.name, _HEALTHY).values
        )
    )
    seen["mesh"] = _combine(_observe_mesh, *(get_part("tunnel", *pair) for pair in combinations(running, 2)))
    intervals = (
        Interval(name, state, start, end)
        for name, track in seen.items()
        for start, end, state, _ in track.spans(history.horizon)
    )
    return Timeline("predicted", history.horizon, tuple(intervals))


def _combine(rule: Callable[..., State], *tracks: Track[State]) -> Track[State]:
    result = Track(State.UP)
    for time in collect_change_times(tracks):
        result.set(time, rule(*(track.at(time) for track in tracks)))
    return result


def _observe_replicas(state: State, *paths: State) -> State:
    if all(path is State.DOWN for path in paths):
        return State.UNREACHABLE
    return State.DEGRADED if state is State.UP and State.DOWN in paths else state


def _observe_vault(state: State, *pods: State) -> State:
    """A Vault pod reports itself healthy even without its leader or its disk."""
    if pods and all(pod is State.UNREACHABLE for pod in pods):
        return State.UNREACHABLE
    if not state.serving and state is not State.DOWN:
        return state
    return State.UP if all(pod is State.UP for pod in pods) else State.DEGRADED


def _observe_mesh(*tunnels: State) -> State:
    return State.DEGRADED if State.DOWN in tunnels else State.UP
