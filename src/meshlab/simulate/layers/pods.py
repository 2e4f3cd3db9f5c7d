"""The pods of ordinary workloads over time: eviction, rescheduling and restarts.

`model.failover` decides which pods are replaced while their node is unreachable. The others are recreated when the node
returns or its Node object is deleted. A pod on a node that is only cut off keeps serving until its kubelet learns of
the eviction. A graceful reboot terminates pods first, so they are replaced without the eviction delay.
Pods never move back.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import count, groupby
from typing import TYPE_CHECKING

from meshlab.model.components import Workload
from meshlab.model.failover import REASONS, initial_placement, obstacle, required_pods
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, Lane
from meshlab.simulate.layers.faults import Faults, merged
from meshlab.simulate.layers.nodes import Spell, first_common
from meshlab.simulate.layers.processes import next_attempt, paused
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, either, unless

if TYPE_CHECKING:
    from meshlab.model.scheduling.scheduler import Pod
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.layers.control_plane import ControlPlane
    from meshlab.simulate.scenario.kinds.interface import Window
    from meshlab.simulate.streams import Streams


@dataclass
class _Binding:
    """One pod on one node: when it is first ready, and when and why it is stopped for good."""

    machine: str
    ready: float = 0.0
    stopped: float = FOREVER
    cause: str = ""


class Pods:
    """The history of every ordinary pod in one replicate, computed on construction."""

    def __init__(
        self,
        topology: Topology,
        parameters: Parameters,
        faults: Faults,
        control: ControlPlane,
        streams: Streams,
        horizon: float,
    ) -> None:
        self._parameters = parameters
        self._faults = faults
        self._control = control
        self._streams = streams
        self._horizon = horizon
        self._initial = initial_placement(topology)
        self._state = self._initial.scheduler()
        self._cluster, self._joined = self._state.cluster, self._state.open.copy()
        failed = (faults.broken_of(s.name) for s in topology.services if s.role == "controller")
        self._controllers = unless(control.controller, either(Track(False), *failed))
        self._bindings: dict[Pod, list[_Binding]] = {}
        self._pending: set[Pod] = set()
        self._reported: set[Pod] = set()
        self._detached: dict[Pod, float] = {}
        self._closed: list[tuple[float, float, str]] = []
        self._agenda: list[tuple[float, int, Callable[[float], None]]] = []
        self._cycles: set[float] = set()
        self._sequence = count()
        self._disturbed = {*faults.power, *faults.frozen, *faults.stalled, *faults.no_disk}
        self._disturbed |= {machine for _, machine in (*faults.ended, *faults.held)}
        self.events: list[Event] = []
        self._plan()
        while self._agenda:
            now, _, action = heapq.heappop(self._agenda)
            action(now)
        self._moved = {workload_id for workload_id, _ in self._bindings}

    def _at(self, time: float, action: Callable[[float], None]) -> None:
        if time < self._horizon:
            heapq.heappush(self._agenda, (time, next(self._sequence), action))

    def _plan(self) -> None:
        control = self._control
        delays = sorted({workload.eviction_delay for workload in self._cluster.workloads})
        for outage in control.spells:
            self._closed.append((outage.unknown, outage.end, outage.machine))
            for delay in delays:
                toleration_s = (
                    self._parameters.value("node.toleration") if delay == Workload.eviction_delay else delay
                )
                due = first_common(outage.tainted + toleration_s, self._controllers, control.answers)
                if due < outage.end:
                    self._at(due, partial(self._evict, outage, delay))
        for machine, missing in control.no_node.items():
            self._closed += [(start, end, machine) for start, end, gone, _ in missing.spans(FOREVER) if gone]
        for time, machine in control.orphaned:
            self._at(time, partial(self._collect_orphans, machine))
        for machine, times in self._faults.clean_stops.items():
            for time in sorted(times):
                self._closed.append((time, self._faults.power_of(machine).next_at(time, State.UP), machine))
                before = max(0.0, time - 1e-6)
                if not time or control.pods_known(machine, before) == before:
                    self._at(time, partial(self._shut_down, machine))
        for end in sorted({end for _, end, _ in self._closed}):
            self._schedule_from(end)

    def _on(self, machine: str) -> Iterator[tuple[Pod, Workload]]:
        for pod in self._state.pods[self._cluster.node_index[machine]]:
            workload = self._cluster.workloads[pod[0]]
            if not workload.role and workload.controller != "static":
                yield pod, workload

    def _evict(self, spell: Spell, delay: float, now: float) -> None:
        machine = spell.machine
        confirmed = self._control.pods_known(machine, spell.end)
        for pod, workload in self._on(machine):
            if workload.eviction_delay == delay and workload.evictable and workload.controller != "daemonset":
                delete = partial(self._delete, pod, machine, confirmed, f"evicted from {machine}")
                self._at(confirmed if obstacle(workload) else now, delete)

    def _collect_orphans(self, machine: str, now: float) -> None:
        stopped = self._control.pods_known(machine, now)
        for pod, workload in self._on(machine):
            if workload.mobility == "zone":
                self._detached[pod] = min(stopped, now + self._parameters.value("volume.force-detach"))
            self._delete(pod, machine, stopped, f"deleted with the Node {machine}", now)

    def _shut_down(self, machine: str, now: float) -> None:
        for pod, workload in self._on(machine):
            if workload.mobility != "none":
                self._delete(pod, machine, now, f"terminated for the reboot of {machine}", now)

    def _delete(self, pod: Pod, machine: str, stopped: float, cause: str, now: float) -> None:
        if pod in self._state.pods[self._cluster.node_index[machine]]:
            self._state.remove(pod)
            self._stop(pod, stopped, cause)
            if self._cluster.workloads[pod[0]].controller != "none":
                self._pending.add(pod)
                self._schedule_from(now)

    def _stop(self, pod: Pod, time: float, cause: str) -> None:
        last = self._bindings.setdefault(pod, self._history(pod))[-1]
        last.stopped = time
        last.cause = f"a pod was {cause}"

    def _schedule_from(self, time: float) -> None:
        creating = unless(self._control.answers, self._control.no_pods)
        due = first_common(time, self._controllers, creating)
        if due not in self._cycles:
            self._cycles.add(due)
            self._at(due, self._schedule)

    def _schedule(self, now: float) -> None:
        from meshlab.model.scheduling import Placement

        self._cycles.remove(now)
        if not self._pending:
            return
        state = self._state
        cluster = self._cluster
        state.open[:] = self._joined
        state.open[[cluster.node_index[m] for start, end, m in self._closed if start <= now < end]] = False
        tried = state.run(sorted(self._pending))
        for pod in tried:
            if pod not in self._pending:
                self._stop(pod, now, "preempted by a pod of higher priority")
            if pod not in state.homes:
                workload = cluster.workloads[pod[0]]
                machine = cluster.names[state.where[pod[0]][pod[1]]]
                starts = self._control.pods_known(machine, max(now, self._detached.pop(pod, now)))
                self._bindings[pod].append(_Binding(machine, starts + self._startup(workload)))
        self._pending = tried.keys() & state.homes.keys()
        new = {pod: tried[pod] for pod in self._pending - self._reported}
        self.events += [
            Event(now, p.workload, f"Pending: {p}", "pending") for p in Placement(state, new, {}).pending
        ]
        self._reported = set(self._pending)

    def _startup(self, workload: Workload) -> float:
        default = self._parameters.distribution("pod.start")
        return workload.startup or float(default.sample(self._streams.of(f"{workload.name}/start")))

    def _history(self, pod: Pod) -> list[_Binding]:
        home = self._initial.nodes[self._cluster.workloads[pod[0]].name][pod[1]]
        return self._bindings.get(pod) or ([_Binding(home)] if home else [])

    def nodes(self, workload: Workload) -> Track[tuple[str, ...]]:
        """Return the machines on which a workload's pods were last ready."""
        workload_id = self._cluster.workload_index[workload.name]
        nodes = list(self._initial.nodes[workload.name])
        track = Track(tuple(nodes))
        moves = (
            (b.ready, i, b.machine)
            for i in range(len(nodes))
            for b in self._bindings.get((workload_id, i), ())
        )
        for time, replica, machine in sorted(moves):
            nodes[replica] = machine
            track.set(time, tuple(nodes))
        return track

    def intervals(self, workload: Workload) -> list[Interval]:
        """Return a workload's states, without regard to its dependencies."""
        workload_id = self._cluster.workload_index[workload.name]
        homes = self._initial.nodes[workload.name]
        failed = workload.name in self._faults.broken
        complete = all(homes) and len(homes) >= workload.min_ready
        if complete and not failed and workload_id not in self._moved and self._disturbed.isdisjoint(homes):
            return Lane(workload.name).until(self._horizon)
        changes = [(0.0, 0, 0, "")]
        for replica in range(len(homes)):
            for binding in self._history((workload_id, replica)):
                for start, end, cause in self._ready_periods(workload, binding):
                    started = f"a pod is ready on {binding.machine}" if start else ""
                    changes += [(start, 1, replica, started), (end, -1, replica, cause)]
        lane = Lane(workload.name)
        needed = required_pods(workload, len(homes))
        ready: Counter[int] = Counter()
        for now, group in groupby(sorted(changes), key=lambda change: change[0]):
            first = ""
            for _, step, replica, cause in group:
                ready[replica] += step
                first = first or cause
            pods = sum(map(bool, ready.values()))
            if pods < needed:
                state = State.DOWN
            else:
                state = State.DEGRADED if pods < len(homes) else State.UP
            lane.at(now, state, f"{pods} of {len(homes)} pods ready: {first or 'pods are Pending'}")
        return lane.until(self._horizon)

    def _ready_periods(self, workload: Workload, binding: _Binding) -> Iterator[Window]:
        """Yield the periods in which a pod is ready, each with the cause of its end."""
        since = binding.ready
        outages = [*self._outages(workload, binding.machine), (binding.stopped, FOREVER, binding.cause)]
        for start, end, cause in merged(outages):
            if since <= start and since < FOREVER:
                yield since, start, cause
            since = max(since, end)

    def _outages(self, workload: Workload, machine: str) -> Iterator[Window]:
        faults = self._faults
        name = workload.name
        crashes = [(s, e, cause) for s, e, broken, cause in faults.broken_of(name).spans(FOREVER) if broken]
        for start, end, cause in (*crashes, *faults.ended_of(name, machine)):
            attempt = faults.with_kubelet(machine, next_attempt(start, end, self._parameters))
            yield start, attempt + self._startup(workload), cause
        if machine not in self._disturbed:
            return
        power = faults.power_of(machine)
        blocker = obstacle(workload)
        for start, end, state, cause in power.spans(FOREVER):
            if state is not State.UP:
                if power.at(end) is State.UP:
                    known = end if workload.controller == "static" else self._control.pods_known(machine, end)
                    end = known + self._startup(workload)
                yield start, end, f"{cause}; {REASONS[blocker]}" if blocker else cause
        stalled = paused(name, machine, faults)
        if any(claim.type == "local" for claim in workload.claims):
            stalled = either(stalled, faults.stalled_of(machine))
            for start, end, cause in faults.no_disk.get(machine, ()):
                yield start, end + self._startup(workload), f"{cause}; restoring the data is not simulated"
        yield from (
            (start, end, cause) for start, end, is_stalled, cause in stalled.spans(FOREVER) if is_stalled
        )
