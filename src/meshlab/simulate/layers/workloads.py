"""Simulation layer 6, workloads: blockchain ("chain") nodes that keep their data on local disks.

A chain pod never moves, because its data is on one machine. After a reboot it warms up and is `syncing` until
its lag is within the chain's health limit. A crashed container restarts with the kubelet's backoff (0, 10, 20,
40 s and so on up to 300 s), so a fix takes effect at the next attempt.

A worker that is partitioned from the control plane keeps its pods, and chain traffic does not use the mesh. The
chain therefore stays `up` while the machine is `unreachable`. A pod that does not tolerate this restarts afterwards.
Without a route to the internet, the node is stale and counts as `down`. It is then `syncing` until it has caught up.

During a network-wide halt the node is healthy but has no new blocks, which counts as `degraded`. Nothing
restarts it, and a restart would not help.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import date
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.environment.clock import today
from meshlab.model.health.forks import describe_missed_fork, find_missed_forks
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, IntervalBuilder
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.layers.chains import ChainSync, share_downloads
from meshlab.simulate.layers.control_plane import ControlPlaneHistory
from meshlab.simulate.layers.faults import FaultTracks, draw, list_windows, merge_windows
from meshlab.simulate.layers.processes import build_pause_track, find_restart_time, wait_for_image
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import union_tracks

if TYPE_CHECKING:
    from meshlab.model.components import Workload
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.traffic import TrafficHistory
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


class ChainOutage(NamedTuple):
    """An outage of a blockchain node."""

    start: float
    end: float
    cause: str
    recovery: str
    """One of `_RECOVERIES_WORST_FIRST`."""


_RECOVERIES_WORST_FIRST = ("empty", "warm", "restart", "resume")
"""How a node returns: with a new disk; restarted with its data; in a new pod; after a pause or a loss of peers."""


def simulate_blockchain_nodes(
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control_plane: ControlPlaneHistory,
    streams: RandomStreams,
    horizon: float,
    events: list[Event] | None = None,
    replicas: dict[tuple[str, str], list[Interval]] | None = None,
) -> list[Interval]:
    """Return the state intervals of all blockchain workloads. The workloads of one Service share its states.

    Manual snapshot restores are added to `events`, and the states by workload and machine to `replicas`.
    """
    intervals: list[Interval] = []
    for service in topology.platform.chain_services:
        histories = []
        machines = []
        for member in service.workloads:
            for machine in member.machines[: member.replicas]:
                history = simulate_chain_replica(
                    member, machine, topology, parameters, faults, control_plane, streams, horizon, events
                ).build(horizon)
                histories.append(history)
                machines.append(machine)
                if replicas is not None:
                    replicas[member.name, machine] = history
        states = _combine_replicas(service, machines, histories, faults.traffic, horizon)
        states = _apply_halts(service.main, states, faults, horizon)
        intervals += states
        for name in service.workload_names[1:]:
            intervals += [replace(interval, component=name) for interval in states]
    return intervals


def _apply_halts(
    workload: Workload, intervals: list[Interval], faults: FaultTracks, horizon: float
) -> list[Interval]:
    """Mark the periods in which the node is up but its network is halted as `degraded`."""
    halted = faults.get_halted(workload.name)
    if halted.constant or not intervals:
        return intervals
    builder: IntervalBuilder | None = None
    change_times = sorted({0.0, *(i.start for i in intervals), *(t for t in halted.times if t < horizon)})
    for now in change_times:
        interval = next(i for i in intervals if i.start <= now < i.end)
        state = interval.state
        reason = interval.cause
        was_degraded = builder is not None and builder.state is State.DEGRADED
        if state is State.UP and halted.at(now):
            state = State.DEGRADED
            reason = f"{halted.cause_at(now)}; the pod is healthy but receives no new blocks"
        elif state is State.UP and was_degraded and interval.start != now:
            reason = "the blockchain produces blocks again"
        if builder is None:
            builder = IntervalBuilder(workload.name, state, reason)
        else:
            builder.set_state(now, state, reason)
    return builder.build(horizon) if builder else intervals


def _combine_replicas(
    service: ChainService,
    machines: list[str],
    histories: list[list[Interval]],
    traffic: TrafficHistory,
    horizon: float,
) -> list[Interval]:
    """Combine the replicas' states. `machines` has the machine of each history.

    The replicas are degraded if one is slow or failing, or if some are missing but enough are left. What the users
    see depends on the load too; see `meshlab.simulate.requests.course`.
    """
    workload = service.main
    traffic_times = [time for time in traffic.list_change_times(service.name) if time < horizon]
    if len(histories) == len(service.workloads) == 1 and not traffic_times:
        return histories[0]
    workload_builder: IntervalBuilder | None = None
    # By time, the replicas (as indices) that enter a new interval.
    changes: dict[float, list[tuple[int, Interval]]] = {time: [] for time in traffic_times if histories}
    for index, history in enumerate(histories):
        for interval in history:
            changes.setdefault(interval.start, []).append((index, interval))
    replica_intervals = [history[0] for history in histories]
    for now in sorted(changes):
        for index, interval in changes[now]:
            replica_intervals[index] = interval
        serving = [name for name, i in zip(machines, replica_intervals, strict=True) if i.state.serving]
        worst_interval = max(replica_intervals, key=lambda i: i.state.severity)
        if not serving:
            state = min((i.state for i in replica_intervals), key=lambda s: s.severity)
        elif len(serving) == len(machines):
            state = State.UP
        elif len(serving) >= service.needed:
            state = State.DEGRADED
        else:
            state = worst_interval.state
        cause = _explain_recovery(workload, changes[now]) if state is State.UP else worst_interval.cause
        current = traffic.at(service.name, now)
        windows = [fault.window for fault in current.requests if set(fault.machines) & set(serving)]
        symptoms = [symptom for _, _, symptom in windows]
        if state.serving and symptoms:
            causes = [] if state is State.UP else [cause]
            cause = "; ".join(filter(None, [*causes, *symptoms]))
            state = State.DEGRADED
        if workload_builder is None:
            workload_builder = IntervalBuilder(workload.name, state, cause)
        else:
            workload_builder.set_state(now, state, cause)
    return workload_builder.build(horizon) if workload_builder else []


def _explain_recovery(workload: Workload, changes: list[tuple[int, Interval]]) -> str:
    """Return why a Service is up. If no replica changes at that time, its traffic does."""
    if not changes:
        return f"{workload.name} serves its requests as usual again"
    _, interval = changes[0]
    return interval.cause


@cache_per_topology
def _find_blocker(topology: Topology, workload: str, machine: str, day: date) -> str:
    """Return why a replica never serves, or an empty string. `day` keys the cache: missed forks depend on it."""
    if cannot_join_cluster(topology, topology.machine(machine)):
        return f"{machine} cannot reach the control plane, so it runs no pods"
    if readiness := find_missed_forks(topology).get(workload):
        return f"stale: {describe_missed_fork(readiness)}"
    if load := get_chain_shortages(topology).stale.get((workload, machine)):
        return f"stale: {load.describe()}"
    return ""


def simulate_chain_replica(
    workload: Workload,
    machine: str,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control_plane: ControlPlaneHistory,
    streams: RandomStreams,
    horizon: float,
    events: list[Event] | None = None,
) -> IntervalBuilder:
    """Return the states of a blockchain workload's pod on one machine."""
    if blocker := _find_blocker(topology, workload.name, machine, topology.inputs.day or today()):
        return IntervalBuilder(workload.name, State.DOWN, blocker)
    builder = IntervalBuilder(workload.name)
    outages = _list_outages(workload, machine, topology, parameters, faults, control_plane, streams)
    if not outages:
        return builder
    sync = ChainSync(topology, workload, machine, parameters, faults.get_halted(workload.name))
    for index, (start, end, cause, recovery) in enumerate(outages):
        if start >= horizon:
            break
        builder.set_state(start, State.DOWN, cause)
        if end == FOREVER:
            break
        # A replica draws the same times whichever workload of the Service it belongs to.
        rng = streams.get(f"{topology.platform.get_group(workload).name}/{machine}")
        next_outage = outages[index + 1].start if index + 1 < len(outages) else FOREVER
        rewind_s = sum(
            seconds for at, seconds in faults.effects.rewound.get(workload.name, ()) if start <= at <= end
        )
        downloads = share_downloads(topology, faults, parameters) if recovery == "empty" else {}
        download_times = (
            seconds for (name, at), seconds in downloads.items() if name == machine and start <= at <= end
        )
        result = sync.recover(
            start,
            end,
            kind=recovery,
            rewind_s=rewind_s,
            next_outage=next_outage,
            rng=rng,
            download_s=max(download_times, default=0.0),
        )
        if end < next_outage:
            builder.set_state(end, State.SYNCING, result.description)
        if result.manual_step and events is not None:
            events.append(Event(end, workload.name, result.manual_step, "snapshot-restore"))
        if result.synced_at < next_outage:
            builder.set_state(result.synced_at, State.UP, f"{workload.name} has caught up and is healthy")
    return builder


def _list_outages(
    workload: Workload,
    machine: str,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control_plane: ControlPlaneHistory,
    streams: RandomStreams,
) -> list[ChainOutage]:
    """Return the disjoint outages of one replica. Where causes overlap, the worst recovery applies."""
    spans: list[ChainOutage] = []
    for start, end, cause in faults.list_power_outages(machine):
        if end < FOREVER and faults.get_power(machine).at(end) is State.UP:
            end = control_plane.find_pod_sync_time(machine, end)
        spans.append(ChainOutage(start, end, cause, "warm"))
    blocked = union_tracks(
        build_pause_track(workload.name, machine, faults), faults.get_disk_stalled(machine)
    )
    spans += [ChainOutage(*window, "resume") for window in list_windows(blocked)]
    for start, end, cause in list_windows(faults.get_offline(machine)):
        spans.append(ChainOutage(start, end, f"stale: {machine} cannot reach its peers ({cause})", "resume"))
    for start, end, cause in faults.saturated.get(topology.machine(machine).site, ()):
        spans.append(ChainOutage(start, end, f"stale: the remaining uplink is too slow ({cause})", "resume"))
    for start, end, cause in faults.list_failures(workload.name) + faults.get_crashes(workload.name, machine):
        restarted_at = find_restart_time(machine, (start, end, cause), faults, parameters)
        spans.append(ChainOutage(start, restarted_at, cause, "warm"))
    spans += [ChainOutage(*window, "warm") for window in faults.get_evictions(workload.name, machine)]
    stream = f"{topology.platform.get_group(workload).name}/disk"
    if workload.volume == "local":
        spans += [ChainOutage(*window, "empty") for window in faults.no_disk.get(machine, ())]
    for deleted_at, evicted_at in control_plane.evictions.get(machine, ()):
        # No toleration protects the pods of a deleted Node.
        if not workload.evictable and (deleted_at, machine) not in control_plane.orphaned:
            continue
        if evicted_at < FOREVER and faults.get_power(machine).at(evicted_at) is State.UP:
            restart_s = draw(parameters, "pod.restart", streams.get(stream))
            reason = f"the kubelet on {machine} stopped the evicted pod, which restarts on its local volume"
            replacement_delay, blocker = control_plane.get_replacement_delay(machine, evicted_at)
            if replacement_delay:
                reason = f"the pod on {machine} was deleted and cannot be recreated: {blocker}"
            if replacement_delay or not any(span.start <= evicted_at < span.end for span in spans):
                spans.append(
                    ChainOutage(evicted_at, evicted_at + replacement_delay + restart_s, reason, "restart")
                )
    for index, (start, end, cause, recovery) in enumerate(spans):
        if recovery != "resume":
            outage = wait_for_image(
                workload.image, machine, (start, end, cause), topology, faults, parameters
            )
            spans[index] = ChainOutage(*outage, recovery)
    outages: list[ChainOutage] = []
    for start, end, cause in merge_windows([(span.start, span.end, span.cause) for span in spans]):
        recoveries = [span.recovery for span in spans if start <= span.start and span.end <= end]
        outages.append(ChainOutage(start, end, cause, min(recoveries, key=_RECOVERIES_WORST_FIRST.index)))
    return outages
