"""The history of ordinary pods: where each ran, when it was ready, and what that means for its workload.

Ordinary pods are all but those of Vault and the blockchain nodes. A `Pod` is a (workload index, replica index) pair.
A replicate is one random run, a track is a value over time, and a window is a (start, end, cause) tuple.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.distribution import Distribution
from meshlab.model.components import Workload
from meshlab.model.failover import initial_placement, required_pods
from meshlab.model.platform.pod_replacement import REASONS, find_failover_blocker
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.faults import FaultTracks, list_windows, merge_windows, windows_to_track
from meshlab.simulate.layers.processes import build_pause_track, find_restart_time, wait_for_image
from meshlab.simulate.parameters.pod_timing import PodTiming
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.scheduling.scheduler import Pod
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.layers.infrastructure import Infrastructure
    from meshlab.simulate.scenario.kinds.interface import Window


class ReadyPeriod(NamedTuple):
    """A period in which one pod is ready on `machine`. `end` is infinite if the pod stays ready."""

    start: float
    end: float
    machine: str
    cause: str
    """Why the period ends."""
    is_graceful: bool
    """Whether the pod got SIGTERM at the end, as in a drain or a clean reboot, and could hand over its work."""


@dataclass(eq=False)
class Binding:
    """One pod on one node: when its containers start, when it is first ready, and when and why it is stopped."""

    machine: str
    started_at: float = 0.0
    ready_at: float = 0.0
    deleted_at: float = FOREVER
    """When the API server accepts its deletion. The kubelet of an unreachable node learns of it later."""
    stopped_at: float = FOREVER
    cause: str = ""
    is_stopped_gracefully: bool = False
    restart_durations: dict[tuple[float, str], float] = field(default_factory=dict)
    """The time to become ready again, by the start and the cause of the outage. Each is drawn once."""


def iter_ready_counts(replicas: Sequence[Sequence[ReadyPeriod]]) -> Iterator[tuple[float, int, str]]:
    """Yield the time, the number of ready replicas and the cause, for time 0 and for every change."""
    # Each change is (time, +1 or -1 ready pods, replica, cause).
    changes = [(0.0, 0, 0, "")]
    for replica, periods in enumerate(replicas):
        for period in periods:
            ready_cause = f"a pod is ready on {period.machine}" if period.start else ""
            changes += [(period.start, 1, replica, ready_cause), (period.end, -1, replica, period.cause)]
    pods_by_replica: Counter[int] = Counter()
    for now, simultaneous in groupby(sorted(changes), key=lambda change: change[0]):
        first_cause = ""
        for _, step, replica, cause in simultaneous:
            pods_by_replica[replica] += step
            first_cause = first_cause or cause
        yield now, sum(map(bool, pods_by_replica.values())), first_cause


class PodHistory:
    """The bindings of every ordinary pod in one replicate. `pods.PodSimulation` makes them."""

    def __init__(self, infrastructure: Infrastructure) -> None:
        self._infrastructure = infrastructure
        self._parameters = infrastructure.parameters
        self._streams = infrastructure.create_streams()
        self.timing = PodTiming(self._parameters, self._draw)
        self._horizon = infrastructure.scenario.horizon
        self._initial_placement = initial_placement(infrastructure.topology)
        self._state = self._initial_placement.scheduler()
        self._cluster = self._state.cluster
        self._bindings: dict[Pod, list[Binding]] = {}
        self._rescheduled_workloads: set[int] = set()
        self._ready_periods: dict[str, list[list[ReadyPeriod]]] = {}
        self._faulted_machines: set[str] = set()
        self._update_faulted_machines()

    @property
    def _faults(self) -> FaultTracks:
        return self._infrastructure.faults

    @property
    def _control(self) -> ControlPlaneHistory:
        return self._infrastructure.control

    def _update_faulted_machines(self) -> None:
        faults = self._faults
        self._faulted_machines = {*faults.power, *faults.frozen, *faults.disk_stalled, *faults.no_disk}
        self._faulted_machines |= {machine for _, machine in (*faults.crashed, *faults.paused)}

    def _draw(self, distribution: Distribution, stream: str) -> float:
        return float(distribution.sample(self._streams.get(stream)))

    def _restart(self, workload: Workload, binding: Binding, start: float, end: float, cause: str) -> Window:
        """Return the whole outage of a pod that its kubelet tries to start again at `end`."""
        if (start, cause) not in binding.restart_durations:
            binding.restart_durations[start, cause] = self.timing.draw_startup(workload)
        startup_s = binding.restart_durations[start, cause]
        topology, outage = self._infrastructure.topology, (start, end, cause)
        _, end, cause = wait_for_image(
            workload.image, binding.machine, outage, topology, self._faults, self._parameters
        )
        return start, end + startup_s, cause

    def _get_workload(self, pod: Pod) -> Workload:
        workload_id, _ = pod
        return self._cluster.workloads[workload_id]

    def get_bindings(self, pod: Pod) -> list[Binding]:
        """Return a replica's bindings so far, the current one last."""
        if pod not in self._bindings:
            _, replica = pod
            initial_node = self._initial_placement.nodes[self._get_workload(pod).name][replica]
            self._bindings[pod] = [Binding(initial_node)] if initial_node else []
        return self._bindings[pod]

    def list_pods(self, workload: Workload) -> list[Pod]:
        """Return one pod for each replica of a workload."""
        workload_id = self._cluster.workload_index[workload.name]
        return [(workload_id, replica) for replica in range(len(self._state.where[workload_id]))]

    def _stays_unready(self, pod: Pod) -> bool:
        _, replica = pod
        return replica in self._get_workload(pod).unready_replicas

    def build_ready_track(self, pod: Pod) -> Track[bool]:
        """Return when a replica's current pod is ready and has not been deleted."""
        bindings = self.get_bindings(pod)
        if not bindings or bindings[-1].deleted_at < FOREVER or self._stays_unready(pod):
            return Track(False)
        periods = self._iter_ready_periods(self._get_workload(pod), bindings[-1])
        return windows_to_track(list(periods))

    def build_reported_track(self, machine: str, is_ready: Track[bool]) -> Track[bool]:
        """Return a pod's Ready condition in the API, given when it really is ready.

        A pod on a node that fails stays Ready until the node becomes Unknown.
        """
        contact = self._control.contact.get(machine)
        if contact is None:
            return is_ready
        clean_stops = self._faults.clean_stops.get(machine, ())
        stale = []
        for start, end, cause in list_windows(contact, False):
            fails_abruptly = start not in clean_stops and start > 0
            just_before = max(0.0, start - 1e-6)
            if fails_abruptly and is_ready.at(just_before):
                stale.append((start, end, cause))
        unknown = [(o.unknown_at, o.end, "") for o in self._control.node_outages if o.machine == machine]
        return subtract_track(union_tracks(is_ready, windows_to_track(stale)), windows_to_track(unknown))

    def build_intervals(self, workload: Workload) -> list[Interval]:
        """Return a workload's states, without regard to its dependencies."""
        workload_id = self._cluster.workload_index[workload.name]
        initial_nodes = self._initial_placement.nodes[workload.name]
        has_failed = workload.name in self._faults.broken or bool(workload.unready_replicas)
        is_fully_placed = all(initial_nodes) and len(initial_nodes) >= workload.min_ready
        if (
            is_fully_placed
            and not has_failed
            and workload_id not in self._rescheduled_workloads
            and self._faulted_machines.isdisjoint(initial_nodes)
        ):
            return IntervalBuilder(workload.name).build(self._horizon)
        builder = IntervalBuilder(workload.name)
        required_count = required_pods(workload, len(initial_nodes))
        for now, ready_count, cause in iter_ready_counts(self.list_ready_periods(workload)):
            if ready_count < required_count:
                state = State.DOWN
            else:
                state = State.DEGRADED if ready_count < len(initial_nodes) else State.UP
            reason = cause or "pods are Pending or not Ready"
            builder.set_state(now, state, f"{ready_count} of {len(initial_nodes)} pods ready: {reason}")
        return builder.build(self._horizon)

    def list_ready_periods(self, workload: Workload) -> list[list[ReadyPeriod]]:
        """Return the ready periods of each replica, by start time. Every call gives the same result.

        Two periods of one replica overlap while a pod on a partitioned node still runs beside its replacement.
        """
        if workload.name not in self._ready_periods:
            self._ready_periods[workload.name] = [
                sorted(
                    ReadyPeriod(start, end, binding.machine, cause, self._ends_gracefully(binding, end))
                    for binding in self.get_bindings(pod)
                    if not self._stays_unready(pod)
                    for start, end, cause in self._iter_ready_periods(workload, binding)
                )
                for pod in self.list_pods(workload)
            ]
        return self._ready_periods[workload.name]

    def _ends_gracefully(self, binding: Binding, end: float) -> bool:
        is_evicted = binding.is_stopped_gracefully and end == binding.stopped_at
        return is_evicted or end in self._faults.clean_stops.get(binding.machine, ())

    def _iter_ready_periods(self, workload: Workload, binding: Binding) -> Iterator[Window]:
        """Yield the periods in which a pod is ready, each with the cause of its end."""
        since = binding.ready_at
        outages = [
            *self._iter_outages(workload, binding),
            (binding.stopped_at, FOREVER, binding.cause),
        ]
        for start, end, cause in merge_windows(outages):
            if since <= start and since < FOREVER:
                yield since, start, cause
            since = max(since, end)

    def _iter_outages(self, workload: Workload, binding: Binding) -> Iterator[Window]:
        faults = self._faults
        machine = binding.machine
        restart: Callable[[float, float, str], Window] = partial(self._restart, workload, binding)
        name = workload.name
        for start, end, cause in (*faults.list_failures(name), *faults.get_crashes(name, machine)):
            attempt = find_restart_time(machine, (start, end, cause), faults, self._parameters)
            yield restart(start, attempt, cause)
        if machine not in self._faulted_machines:
            return
        power = faults.get_power(machine)
        blocker = find_failover_blocker(workload)
        for start, end, cause in faults.list_power_outages(machine):
            if power.at(end) is State.UP:
                needs_api = workload.controller != "static"
                synced_at = self._control.find_pod_sync_time(machine, end) if needs_api else end
                _, end, cause = restart(start, synced_at, cause)
            yield start, end, f"{cause}; {REASONS[blocker]}" if blocker else cause
        stalled = build_pause_track(name, machine, faults)
        if any(claim.type == "local" for claim in workload.claims):
            stalled = union_tracks(stalled, faults.get_disk_stalled(machine))
            for start, end, cause in faults.no_disk.get(machine, ()):
                yield restart(start, end, f"{cause}; restoring the data is not simulated")
        yield from list_windows(stalled)
