"""Simulate the pods of application workloads over time: eviction, rescheduling and restarts.

`model.failover` decides which pods are replaced while their node is unreachable. The others are recreated when
the node returns or its Node object is deleted. A pod on a node that is only cut off keeps serving until its
kubelet learns of the eviction. A graceful reboot terminates pods first, so they are replaced without the
eviction delay. Pods never move back.

A `Pod` is a (workload index, replica index) pair. A replicate is one random run.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import count, groupby
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.components import Workload
from meshlab.model.failover import REASONS, find_failover_blocker, initial_placement, required_pods
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, IntervalBuilder
from meshlab.simulate.layers.faults import FaultTracks, merge_windows
from meshlab.simulate.layers.nodes import NodeOutage, find_all_true_time
from meshlab.simulate.layers.processes import build_pause_track, compute_container_restart
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.scheduling.scheduler import Pod
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.scenario.kinds.interface import Window
    from meshlab.simulate.streams import RandomStreams


class ReadyPeriod(NamedTuple):
    """A period in which one pod is ready on `machine`. `end` is infinite if the pod stays ready."""

    start: float
    end: float
    machine: str
    cause: str
    """Why the period ends."""
    is_graceful: bool
    """Whether the pod got SIGTERM at the end, as in a drain or a clean reboot, and could hand over its work."""


@dataclass
class _Binding:
    """One pod on one node: when it is first ready, and when and why it is stopped for good."""

    machine: str
    ready_at: float = 0.0
    stopped_at: float = FOREVER
    cause: str = ""


class PodSimulation:
    """The history of every ordinary pod in one replicate, computed on construction."""

    def __init__(
        self,
        topology: Topology,
        parameters: Parameters,
        faults: FaultTracks,
        control: ControlPlaneHistory,
        streams: RandomStreams,
        horizon: float,
    ) -> None:
        self._parameters = parameters
        self._faults = faults
        self._control = control
        self._streams = streams
        self._horizon = horizon
        self._initial_placement = initial_placement(topology)
        self._state = self._initial_placement.scheduler()
        self._cluster, self._initially_schedulable = self._state.cluster, self._state.open.copy()
        failed = (faults.get_broken(s.name) for s in topology.services if s.role == "controller")
        self._controllers = subtract_track(control.controller, union_tracks(Track(False), *failed))
        """Whether a working controller-manager is leader, over time."""
        self._bindings: dict[Pod, list[_Binding]] = {}
        self._ready_periods: dict[str, list[list[ReadyPeriod]]] = {}
        self._pending: set[Pod] = set()
        self._reported_pending: set[Pod] = set()
        self._volume_detach_times: dict[Pod, float] = {}
        self._unschedulable: list[tuple[float, float, str]] = []
        """The (start, end, machine) of each period in which a node accepts no new pods."""
        self._queue: list[tuple[float, int, Callable[[float], None]]] = []
        self._scheduling_times: set[float] = set()
        self._sequence = count()
        self._faulted_machines = {*faults.power, *faults.frozen, *faults.disk_stalled, *faults.no_disk}
        self._faulted_machines |= {machine for _, machine in (*faults.crashed, *faults.paused)}
        self.events: list[Event] = []
        self._enqueue_faults()
        while self._queue:
            now, _, action = heapq.heappop(self._queue)
            action(now)
        self._rescheduled_workloads = {workload_id for workload_id, _ in self._bindings}

    def _enqueue(self, time: float, action: Callable[[float], None]) -> None:
        if time < self._horizon:
            heapq.heappush(self._queue, (time, next(self._sequence), action))

    def _enqueue_faults(self) -> None:
        control = self._control
        delays = sorted({workload.eviction_delay for workload in self._cluster.workloads})
        for outage in control.node_outages:
            self._unschedulable.append((outage.unknown_at, outage.end, outage.machine))
            for delay in delays:
                toleration_s = (
                    self._parameters.value("node.toleration") if delay == Workload.eviction_delay else delay
                )
                due = find_all_true_time(
                    outage.tainted_at + toleration_s, self._controllers, control.responding
                )
                if due < outage.end:
                    self._enqueue(due, partial(self._evict, outage, delay))
        for machine, missing in control.no_node.items():
            self._unschedulable += [
                (start, end, machine) for start, end, is_missing, _ in missing.spans(FOREVER) if is_missing
            ]
        for time, machine in control.orphaned:
            self._enqueue(time, partial(self._collect_orphans, machine))
        for machine, times in self._faults.clean_stops.items():
            for time in sorted(times):
                self._unschedulable.append(
                    (time, self._faults.get_power(machine).next_at(time, State.UP), machine)
                )
                # Pods are replaced early only if the kubelet could reach the API just before the shutdown.
                just_before = max(0.0, time - 1e-6)
                if not time or control.find_pod_sync_time(machine, just_before) == just_before:
                    self._enqueue(time, partial(self._shut_down, machine))
        for end in sorted({end for _, end, _ in self._unschedulable}):
            self._schedule_from(end)

    def _iter_node_pods(self, machine: str) -> Iterator[tuple[Pod, Workload]]:
        for pod in self._state.pods[self._cluster.node_index[machine]]:
            workload = self._cluster.workloads[pod[0]]
            if not workload.is_managed and workload.controller != "static":
                yield pod, workload

    def _evict(self, outage: NodeOutage, delay: float, now: float) -> None:
        machine = outage.machine
        kubelet_synced_at = self._control.find_pod_sync_time(machine, outage.end)
        for pod, workload in self._iter_node_pods(machine):
            if workload.eviction_delay == delay and workload.evictable and workload.controller != "daemonset":
                delete = partial(self._delete, pod, machine, kubelet_synced_at, f"evicted from {machine}")
                self._enqueue(kubelet_synced_at if find_failover_blocker(workload) else now, delete)

    def _collect_orphans(self, machine: str, now: float) -> None:
        stopped_at = self._control.find_pod_sync_time(machine, now)
        for pod, workload in self._iter_node_pods(machine):
            if workload.mobility == "zone":
                self._volume_detach_times[pod] = min(
                    stopped_at, now + self._parameters.value("volume.force-detach")
                )
            self._delete(pod, machine, stopped_at, f"deleted with the Node {machine}", now)

    def _shut_down(self, machine: str, now: float) -> None:
        for pod, workload in self._iter_node_pods(machine):
            if workload.mobility != "none":
                self._delete(pod, machine, now, f"terminated for the reboot of {machine}", now)

    def _delete(self, pod: Pod, machine: str, stopped_at: float, cause: str, now: float) -> None:
        if pod in self._state.pods[self._cluster.node_index[machine]]:
            self._state.remove(pod)
            self._stop(pod, stopped_at, cause)
            if self._cluster.workloads[pod[0]].controller != "none":
                self._pending.add(pod)
                self._schedule_from(now)

    def _stop(self, pod: Pod, time: float, cause: str) -> None:
        last_binding = self._bindings.setdefault(pod, self._get_bindings(pod))[-1]
        last_binding.stopped_at = time
        last_binding.cause = f"a pod was {cause}"

    def _schedule_from(self, time: float) -> None:
        can_create_pods = subtract_track(self._control.responding, self._control.no_pods)
        due = find_all_true_time(time, self._controllers, can_create_pods)
        if due not in self._scheduling_times:
            self._scheduling_times.add(due)
            self._enqueue(due, self._schedule)

    def _schedule(self, now: float) -> None:
        from meshlab.model.scheduling import Placement

        self._scheduling_times.remove(now)
        if not self._pending:
            return
        state = self._state
        cluster = self._cluster
        state.open[:] = self._initially_schedulable
        state.open[[cluster.node_index[m] for start, end, m in self._unschedulable if start <= now < end]] = (
            False
        )
        attempts = state.run(sorted(self._pending))
        for pod in attempts:
            if pod not in self._pending:
                self._stop(pod, now, "preempted by a pod of higher priority")
            # `homes` lists the pods that are not bound to a node.
            if pod not in state.homes:
                workload = cluster.workloads[pod[0]]
                machine = cluster.names[state.where[pod[0]][pod[1]]]
                starts_at = self._control.find_pod_sync_time(
                    machine, max(now, self._volume_detach_times.pop(pod, now))
                )
                self._bindings[pod].append(_Binding(machine, starts_at + self._draw_startup(workload)))
        self._pending = attempts.keys() & state.homes.keys()
        newly_pending = {pod: attempts[pod] for pod in self._pending - self._reported_pending}
        self.events += [
            Event(now, p.workload, f"Pending: {p}", "pending")
            for p in Placement(state, newly_pending, {}).pending
        ]
        self._reported_pending = set(self._pending)

    def _draw_startup(self, workload: Workload) -> float:
        default = self._parameters.distribution("pod.start")
        return workload.startup or float(default.sample(self._streams.get(f"{workload.name}/start")))

    def _get_bindings(self, pod: Pod) -> list[_Binding]:
        initial_node = self._initial_placement.nodes[self._cluster.workloads[pod[0]].name][pod[1]]
        return self._bindings.get(pod) or ([_Binding(initial_node)] if initial_node else [])

    def build_node_track(self, workload: Workload) -> Track[tuple[str, ...]]:
        """Return the machines on which a workload's pods were last ready."""
        workload_id = self._cluster.workload_index[workload.name]
        nodes = list(self._initial_placement.nodes[workload.name])
        track = Track(tuple(nodes))
        moves = (
            (binding.ready_at, i, binding.machine)
            for i in range(len(nodes))
            for binding in self._bindings.get((workload_id, i), ())
        )
        for time, replica, machine in sorted(moves):
            nodes[replica] = machine
            track.set(time, tuple(nodes))
        return track

    def build_intervals(self, workload: Workload) -> list[Interval]:
        """Return a workload's states, without regard to its dependencies."""
        workload_id = self._cluster.workload_index[workload.name]
        initial_nodes = self._initial_placement.nodes[workload.name]
        has_failed = workload.name in self._faults.broken
        is_fully_placed = all(initial_nodes) and len(initial_nodes) >= workload.min_ready
        if (
            is_fully_placed
            and not has_failed
            and workload_id not in self._rescheduled_workloads
            and self._faulted_machines.isdisjoint(initial_nodes)
        ):
            return IntervalBuilder(workload.name).build(self._horizon)
        # Each change is (time, +1 or -1 ready pods, replica, cause).
        changes = [(0.0, 0, 0, "")]
        for replica, periods in enumerate(self.list_ready_periods(workload)):
            for period in periods:
                ready_cause = f"a pod is ready on {period.machine}" if period.start else ""
                changes += [(period.start, 1, replica, ready_cause), (period.end, -1, replica, period.cause)]
        builder = IntervalBuilder(workload.name)
        required_count = required_pods(workload, len(initial_nodes))
        ready_by_replica: Counter[int] = Counter()
        for now, group in groupby(sorted(changes), key=lambda change: change[0]):
            first_cause = ""
            for _, step, replica, cause in group:
                ready_by_replica[replica] += step
                first_cause = first_cause or cause
            ready_count = sum(map(bool, ready_by_replica.values()))
            if ready_count < required_count:
                state = State.DOWN
            else:
                state = State.DEGRADED if ready_count < len(initial_nodes) else State.UP
            builder.set_state(
                now,
                state,
                f"{ready_count} of {len(initial_nodes)} pods ready: {first_cause or 'pods are Pending'}",
            )
        return builder.build(self._horizon)

    def list_ready_periods(self, workload: Workload) -> list[list[ReadyPeriod]]:
        """Return the ready periods of each replica, by start time. Every call gives the same result.

        Two periods of one replica overlap while a pod on a partitioned node still runs beside its replacement.
        """
        if workload.name not in self._ready_periods:
            workload_id = self._cluster.workload_index[workload.name]
            clean_stops = self._faults.clean_stops
            self._ready_periods[workload.name] = [
                sorted(
                    ReadyPeriod(
                        start, end, binding.machine, cause, end in clean_stops.get(binding.machine, ())
                    )
                    for binding in self._get_bindings((workload_id, replica))
                    for start, end, cause in self._iter_ready_periods(workload, binding)
                )
                for replica in range(len(self._initial_placement.nodes[workload.name]))
            ]
        return self._ready_periods[workload.name]

    def _iter_ready_periods(self, workload: Workload, binding: _Binding) -> Iterator[Window]:
        """Yield the periods in which a pod is ready, each with the cause of its end."""
        since = binding.ready_at
        outages = [
            *self._iter_outages(workload, binding.machine),
            (binding.stopped_at, FOREVER, binding.cause),
        ]
        for start, end, cause in merge_windows(outages):
            if since <= start and since < FOREVER:
                yield since, start, cause
            since = max(since, end)

    def _iter_outages(self, workload: Workload, machine: str) -> Iterator[Window]:
        faults = self._faults
        name = workload.name
        crashes = [(s, e, cause) for s, e, broken, cause in faults.get_broken(name).spans(FOREVER) if broken]
        for start, end, cause in (*crashes, *faults.get_crashes(name, machine)):
            attempt = faults.find_kubelet_up_time(
                machine, compute_container_restart(start, end, self._parameters)
            )
            yield start, attempt + self._draw_startup(workload), cause
        if machine not in self._faulted_machines:
            return
        power = faults.get_power(machine)
        blocker = find_failover_blocker(workload)
        for start, end, state, cause in power.spans(FOREVER):
            if state is not State.UP:
                if power.at(end) is State.UP:
                    synced_at = (
                        end
                        if workload.controller == "static"
                        else self._control.find_pod_sync_time(machine, end)
                    )
                    end = synced_at + self._draw_startup(workload)
                yield start, end, f"{cause}; {REASONS[blocker]}" if blocker else cause
        stalled = build_pause_track(name, machine, faults)
        if any(claim.type == "local" for claim in workload.claims):
            stalled = union_tracks(stalled, faults.get_disk_stalled(machine))
            for start, end, cause in faults.no_disk.get(machine, ()):
                yield (
                    start,
                    end + self._draw_startup(workload),
                    f"{cause}; restoring the data is not simulated",
                )
        yield from (
            (start, end, cause) for start, end, is_stalled, cause in stalled.spans(FOREVER) if is_stalled
        )
