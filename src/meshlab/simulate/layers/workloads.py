"""Layer 6, workloads: chain nodes on local disks, and the services that only mirror a part.

A chain pod never moves: its data is on one machine. It goes down with the machine, warms up after a boot,
and is `syncing` until its lag is below its chain's health limit. A worker that is only cut off from the
control plane keeps running its pods, and a chain's clients and peers do not come through the cluster's own
mesh: so the chain stays `up` (parameters.md D), while the machine is `unreachable` from the control plane.
A container that ends is started again at once, then after 10, 20, 40 s and so on up to 300 s (the kubelet's back-off):
what was mended in between waits for the next attempt.
While the whole network of a chain is halted its node is well and says so, and has nothing new to tell: `degraded`,
not down. Nothing restarts it, and nothing that could be restarted would help (parameters.md B).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.reachability import stranded
from meshlab.model.states import State
from meshlab.model.timeline import Interval, Lane
from meshlab.model.units import duration
from meshlab.simulate.layers.chains import caught_up, made
from meshlab.simulate.layers.control_plane import ControlPlane
from meshlab.simulate.layers.faults import Faults, merged
from meshlab.simulate.layers.processes import next_attempt, paused
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import either

if TYPE_CHECKING:
    from meshlab.model.components import Workload
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.streams import Streams

Outage = tuple[float, float, str, str]
"""From when to when a chain's process does not run, why, and how it comes back: warm, resume (it was only
paused), restart (its pod was replaced) or empty (its disk was)."""


def run_chains(
    topology: Topology,
    parameters: Parameters,
    faults: Faults,
    control: ControlPlane,
    streams: Streams,
    horizon: float,
) -> list[Interval]:
    """Gives the chain nodes' histories."""
    found: list[Interval] = []
    for workload in topology.workloads:
        if workload.is_blockchain:
            lanes = _chain(workload, topology, parameters, faults, control, streams, horizon)
            found += _halted(workload, lanes, faults, horizon)
    return found


def _halted(workload: Workload, intervals: list[Interval], faults: Faults, horizon: float) -> list[Interval]:
    """Gives the intervals with those in which the node is up and its network stands still as `degraded`."""
    halted = faults.halted_of(workload.name)
    if halted.constant or not intervals:
        return intervals
    lane: Lane | None = None
    cuts = sorted({0.0, *(i.start for i in intervals), *(t for t in halted.times if t < horizon)})
    for now in cuts:
        own = next(i for i in intervals if i.start <= now < i.end)
        state = own.state
        why = own.cause
        if state is State.UP and halted.at(now):
            state = State.DEGRADED
            why = f"{halted.cause_at(now)}; the pod is healthy but receives no new blocks"
        elif state is State.UP and lane is not None and lane.state is State.DEGRADED and own.start != now:
            why = "the blockchain produces blocks again"
        if lane is None:
            lane = Lane(workload.name, state, why)
        else:
            lane.at(now, state, why)
    return lane.until(horizon) if lane else intervals


def _chain(
    workload: Workload,
    topology: Topology,
    parameters: Parameters,
    faults: Faults,
    control: ControlPlane,
    streams: Streams,
    horizon: float,
) -> list[Interval]:
    """Gives one workload's states: it serves as long as one of its replicas does, degraded if one lacks."""
    lanes = [
        Lane(workload.name, State.DOWN, f"{machine} cannot reach the control plane, so it runs no pods")
        if stranded(topology, topology.machine(machine))
        else _replica(workload, machine, parameters, faults, control, streams, horizon)
        for machine in workload.machines[: workload.replicas]
    ]
    if len(lanes) == 1:
        return lanes[0].until(horizon)
    parts = [lane.until(horizon) for lane in lanes]
    whole: Lane | None = None
    for now in sorted({i.start for part in parts for i in part}):
        at = [next(i for i in part if i.start <= now < i.end) for part in parts]
        serving = [i for i in at if i.state.serving]
        worst = max(at, key=lambda i: i.state.severity)
        state = min((i.state for i in at), key=lambda s: s.severity) if not serving else State.UP
        if serving and len(serving) < len(at):
            state = State.DEGRADED if len(serving) >= workload.min_ready else worst.state
        if whole is None:
            whole = Lane(workload.name, state, worst.cause)
        else:
            whole.at(now, state, worst.cause)
    return whole.until(horizon) if whole else []


def _replica(
    workload: Workload,
    machine: str,
    parameters: Parameters,
    faults: Faults,
    control: ControlPlane,
    streams: Streams,
    horizon: float,
) -> Lane:
    role = workload.role
    lane = Lane(workload.name)
    outages = _outages(workload, machine, parameters, faults, control, streams)
    for index, (start, end, cause, way) in enumerate(outages):
        if start >= horizon:
            break
        lane.at(start, State.DOWN, cause)
        if end == FOREVER:
            break
        rng = streams.of(f"{workload.name}/{machine}")
        following = outages[index + 1][0] if index + 1 < len(outages) else FOREVER
        if way == "empty":
            took = float(parameters.distribution(f"{role}.resync").sample(rng))
            text = f"{workload.name} syncs from an empty disk"
        else:
            warm = float(parameters.distribution(f"{role}.warm-restart").sample(rng))
            if way == "resume":
                warm = 0.0
            back = sum(by for at, by in faults.rewound.get(workload.name, ()) if start <= at <= end)
            lag = end - start + warm + back
            rate = float(parameters.distribution(f"{role}.catch-up").sample(rng))
            halted = faults.halted_of(workload.name)
            if halted.constant:
                catch = _catch_up(role, lag, parameters, rate)
            else:
                behind = made(start, end + warm, role, parameters, halted) + made(0.0, back, role, parameters)
                catch = caught_up(behind, end + warm, role, parameters, rate, halted)
            fresh = float(parameters.distribution(f"{role}.resync").sample(rng))
            took = warm + min(catch, fresh)
            text = f"{workload.name} restarts {duration(lag)} behind the chain" + (
                ", restoring a snapshot to catch up faster" if fresh < catch else ""
            )
        if end < following:
            lane.at(end, State.SYNCING, text)
        if end + took < following:
            lane.at(end + took, State.UP, f"{workload.name} has caught up and is healthy")
    return lane


def _catch_up(role: str, lag: float, parameters: Parameters, rate: float) -> float:
    """Gives the seconds until a node `lag` seconds behind is within its health limit (parameters.md H).

    Blocks come at 1/t per second and are processed at `rate`: the lag falls by rate - 1/t blocks per second.
    """
    return caught_up(lag / parameters.value(f"{role}.block-time"), 0.0, role, parameters, rate)


def _outages(
    workload: Workload,
    machine: str,
    parameters: Parameters,
    faults: Faults,
    control: ControlPlane,
    streams: Streams,
) -> list[Outage]:
    spans: list[tuple[float, float, str, str]] = []
    for start, end, state, cause in faults.power_of(machine).spans(FOREVER):
        if state is not State.UP:
            if end < FOREVER and faults.power_of(machine).at(end) is State.UP:
                end = control.pods_known(machine, end)
            spans.append((start, end, cause, "warm"))
    waits = either(paused(workload.name, machine, faults), faults.stalled_of(machine))
    for start, end, value, cause in waits.spans(FOREVER):
        if value:
            spans.append((start, end, cause, "resume"))
    for start, end, value, cause in faults.broken_of(workload.name).spans(FOREVER):
        if value:
            anew = faults.with_kubelet(machine, next_attempt(start, end, parameters))
            spans.append((start, anew, cause, "warm"))
    for start, end, cause in faults.ended_of(workload.name, machine):
        anew = faults.with_kubelet(machine, next_attempt(start, end, parameters))
        spans.append((start, anew, cause, "warm"))
    stream = f"{workload.name}/disk"
    if workload.volume == "local":
        spans += [(*window, "empty") for window in faults.no_disk.get(machine, ())]
    for _, heard in control.evictions.get(machine, ()):
        if heard < FOREVER and faults.power_of(machine).at(heard) is State.UP:
            restart = float(parameters.distribution("pod.restart").sample(streams.of(stream)))
            why = f"the kubelet on {machine} stopped the evicted pod, which restarts on its local volume"
            without, because = control.without_pod(machine, heard)
            if without:
                why = f"the pod on {machine} was deleted and cannot be recreated: {because}"
            if without or not any(s <= heard < e for s, e, *_ in spans):
                spans.append((heard, heard + without + restart, why, "restart"))
    found: list[Outage] = []
    for start, end, cause in merged([(s, e, c) for s, e, c, _ in spans]):
        ways = [way for s, e, _, way in spans if start <= s and e <= end]
        found.append((start, end, cause, min(ways, key=_HARDEST.index)))
    return found


_HARDEST = ("empty", "warm", "restart", "resume")
