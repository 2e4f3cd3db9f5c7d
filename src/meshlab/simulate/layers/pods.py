"""Simulate the controllers that delete, recreate and schedule the pods of application workloads.

`model.failover` decides which pods are replaced while their node is unreachable. The others are recreated when
the node returns or its Node object is deleted. A pod on a node that is only cut off keeps serving until its
kubelet learns of the eviction. A graceful reboot terminates pods first, so they are replaced without the
eviction delay. A pod with an attached volume starts once the old node has released it. Pods never move back.

A `Pod` is a (workload index, replica index) pair. A replicate is one random run. The base class
holds the scheduler's state, `_state`: `pods` has the pods of each node, `where` the node of each pod, `homes` the pods
without a node, and `open` whether each node accepts new pods. A `Binding` is one stay of a pod on a node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.components import Workload
from meshlab.model.constraints import tolerates
from meshlab.model.image_names import is_always_pulled
from meshlab.model.platform.pod_replacement import find_failover_blocker
from meshlab.model.providers import list_image_nodes
from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.simulate.layers.faults import list_windows
from meshlab.simulate.layers.nodes import NodeOutage, find_all_true_time
from meshlab.simulate.layers.pod_history import Binding, PodHistory
from meshlab.simulate.layers.processes import find_successful_retry
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.scheduling.scheduler import Pod
    from meshlab.simulate.layers.event_loop import Action, EventLoop
    from meshlab.simulate.layers.infrastructure import Infrastructure
    from meshlab.simulate.parameters import Parameters

_MIN_BACKOFF_S = 0.001
"""Keeps time advancing if a parameter is set to zero."""

_CORDON_TAINT = "node.kubernetes.io/unschedulable:NoSchedule"


@dataclass
class _WorkItem:
    """A workload in its controller's work queue."""

    callbacks: list[Action] = field(default_factory=list)
    """One for each pod to create."""
    failures: int = 0
    retry_at: float = 0.0


class PodAdmission:
    """Creates the pods of workloads that are subject to webhooks. A fail-closed one rejects them without a ready pod.

    The ReplicaSet and StatefulSet controllers retry with exponential backoff, and are not notified when the webhook
    recovers. Each change to one of their pods causes a further attempt, which doubles the backoff if it fails. A
    webhook that is down for seconds during a drain can therefore delay a replacement by minutes.

    Parameters
    ----------
    find_sync_time
        Returns the first time, from the given one, at which the controllers work and the API accepts pods.
    is_admitted
        Whether the webhooks admit a pod of the named workload at the given time.
    """

    def __init__(
        self,
        loop: EventLoop,
        parameters: Parameters,
        find_sync_time: Callable[[float], float],
        is_admitted: Callable[[str, float], bool],
    ) -> None:
        self._loop = loop
        self._parameters = parameters
        self._find_sync_time = find_sync_time
        self._is_admitted = is_admitted
        self._items: dict[str, _WorkItem] = {}

    def request_pod(self, workload: str, on_created: Action) -> None:
        """Create a pod as soon as possible. Pods that are evicted at the same instant are already gone by then."""
        self._items.setdefault(workload, _WorkItem()).callbacks.append(on_created)
        self.resync(workload, self._loop.now)

    def resync(self, workload: str, time: float) -> None:
        """Make an extra attempt at `time`, as a controller does when one of its pods changes."""
        self._loop.enqueue(time, partial(self._sync, workload))

    def _retry(self, workload: str, item: _WorkItem, now: float) -> None:
        if self._items.get(workload) is item:
            self._sync(workload, now)

    def _sync(self, workload: str, now: float) -> None:
        item = self._items.get(workload)
        if item is None:
            return
        due = self._find_sync_time(now)
        if due > now:
            self.resync(workload, due)
        elif self._is_admitted(workload, now):
            del self._items[workload]
            for on_created in item.callbacks:
                on_created(now)
        else:
            backoff_s = min(
                self._parameters.value("controller.backoff") * 2 ** min(item.failures, 60),
                self._parameters.value("controller.backoff-most"),
            )
            item.failures += 1
            # A work queue keeps only the earliest retry of an item.
            if item.retry_at <= now:
                item.retry_at = now + max(backoff_s, _MIN_BACKOFF_S)
                self._loop.enqueue(item.retry_at, partial(self._retry, workload, item))


class _UnschedulablePeriod(NamedTuple):
    """A period in which a fault keeps new pods off a node."""

    start: float
    end: float
    machine: str


class PodSimulation(PodHistory):
    """The controllers of one replicate. Run the loop and call `finish` before reading the history."""

    def __init__(self, infrastructure: Infrastructure, loop: EventLoop) -> None:
        super().__init__(infrastructure)
        self._topology = infrastructure.topology
        self._loop = loop
        self._initially_schedulable = self._state.open.copy()
        self._admission = PodAdmission(loop, self._parameters, self._find_creation_time, self._admit)
        self._pending: set[Pod] = set()
        self._reported_pending: set[Pod] = set()
        self._volume_release_times: dict[Pod, float] = {}
        self._pull_times: dict[tuple[str, str], float] = {}
        """When a new pod first has its image, by machine and image."""
        self._cordoned: set[str] = set()
        self._unschedulable: list[_UnschedulablePeriod] = []
        self._scheduling_times: set[float] = set()
        self._revision = 0
        """How often the infrastructure has changed. Responses to an earlier revision are dropped."""
        self._controllers = Track(True)
        """Whether a working controller-manager is leader, over time."""
        self._rejections: dict[str, str] = {}
        self._pending_reasons: dict[str, str] = {}
        self.terminating: dict[str, list[tuple[Workload, float]]] = {}
        """By machine, the workload of each deleted pod and the time at which the pod is gone."""
        self.events: list[Event] = []
        self._enqueue_faults()

    def finish(self) -> None:
        """Complete the infrastructure's history, on which the ready periods depend."""
        self._infrastructure.complete()
        self._update_faulted_machines()

    def cordon(self, machine: str) -> None:
        self._cordoned.add(machine)

    def uncordon(self, machine: str) -> None:
        self._cordoned.discard(machine)
        self._schedule_from(self._loop.now)
        self._loop.announce_change()

    def is_cordoned(self, machine: str) -> bool:
        return machine in self._cordoned

    def reboot(self, machine: str, cause: str) -> None:
        """Reboot a machine gracefully now, as a ``restart`` fault does."""
        self._faulted_machines.add(machine)
        if self._infrastructure.add_reboot(machine, self._loop.now, cause):
            self._enqueue_faults()
        else:
            self._enqueue_shutdown(machine, self._loop.now)
        self._loop.announce_change()

    def evict(self, pod: Pod, stop_by: float) -> float:
        """Evict a pod now and return when it is gone. A reboot at `stop_by` would cut its grace period short."""
        now = self._loop.now
        workload = self._get_workload(pod)
        binding = self.get_bindings(pod)[-1]
        machine = binding.machine
        stopped_at = self._control.find_pod_sync_time(machine, now)
        exited_at = (
            self.draw_exit_time(workload, machine, stop_by) if binding.started_at <= now else stopped_at
        )
        self._remove(pod, stopped_at, exited_at, f"evicted by the drain of {machine}")
        binding.is_stopped_gracefully = True
        gone_at = min(exited_at, self._find_orphan_deletion(machine, now))
        if workload.controller == "statefulset":
            self._loop.enqueue(gone_at, partial(self._recreate, pod))
        else:
            self._recreate(pod, now)
        return gone_at

    def draw_exit_time(self, workload: Workload, machine: str, stop_by: float) -> float:
        """Return when the kubelet confirms the exit of a pod that is deleted now."""
        signalled_at = self._control.find_pod_sync_time(machine, self._loop.now)
        exited_at = signalled_at + self.timing.draw_exit(workload)
        return self._control.find_pod_sync_time(machine, max(signalled_at, min(exited_at, stop_by)))

    def create_pod(self, workload: Workload, on_created: Action) -> None:
        """Call `on_created` once a new pod of a workload has passed its admission webhooks."""
        if self._topology.admission_webhooks_of(workload):
            self._admission.request_pod(workload.name, on_created)
        else:
            on_created(self._loop.now)

    def explain_missing_pods(self, workload: Workload) -> str:
        """Return why a replacement pod is rejected or Pending now, or an empty string."""
        if not self._pending.isdisjoint(self.list_pods(workload)):
            return self._pending_reasons.get(workload.name, "")
        return self._rejections.get(workload.name, "")

    def iter_node_pods(self, machine: str) -> Iterator[tuple[Pod, Workload]]:
        """Yield the ordinary pods on a machine, except for static pods and those that have been deleted."""
        for pod in self._state.pods[self._cluster.node_index[machine]]:
            workload = self._get_workload(pod)
            # `EvictionApi` lists the pods of Vault and the chains, which have layers of their own.
            if not workload.is_managed and workload.controller != "static":
                yield pod, workload

    def _enqueue_reaction(self, time: float, action: Action) -> None:
        if time >= self._loop.now:
            self._loop.enqueue(time, partial(self._react, self._revision, action))

    def _react(self, revision: int, action: Action, now: float) -> None:
        if revision == self._revision:
            action(now)

    def _enqueue_faults(self) -> None:
        """Enqueue the responses to all faults from now on, in place of any that are queued."""
        if not self._topology.applications:
            return
        control, faults = self._control, self._faults
        self._revision += 1
        failed = (faults.get_broken(s.name) for s in self._topology.services if s.role == "controller")
        self._controllers = subtract_track(control.controller, union_tracks(Track(False), *failed))
        unschedulable = []
        delays = sorted({workload.eviction_delay for workload in self._cluster.workloads})
        for outage in control.node_outages:
            unschedulable.append(_UnschedulablePeriod(outage.unknown_at, outage.end, outage.machine))
            for delay in delays:
                is_default = delay == Workload.eviction_delay
                toleration_s = self._parameters.value("node.toleration") if is_default else delay
                due = find_all_true_time(
                    outage.tainted_at + toleration_s, self._controllers, control.responding
                )
                if due < outage.end:
                    self._enqueue_reaction(due, partial(self._evict_unreachable, outage, delay))
        for machine, missing in control.no_node.items():
            unschedulable += [
                _UnschedulablePeriod(start, end, machine) for start, end, _ in list_windows(missing)
            ]
        for time, machine in control.orphaned:
            self._enqueue_reaction(time, partial(self._collect_orphans, machine))
        for machine, times in faults.clean_stops.items():
            for time in sorted(times):
                booted_at = faults.get_power(machine).next_at(time, State.UP)
                unschedulable.append(_UnschedulablePeriod(time, booted_at, machine))
                self._enqueue_shutdown(machine, time)
        self._unschedulable = [period for period in unschedulable if period.end >= self._loop.now]
        for end in sorted({period.end for period in self._unschedulable}):
            self._schedule_from(end)

    def _enqueue_shutdown(self, machine: str, time: float) -> None:
        # Pods are replaced early only if the kubelet could reach the API just before the shutdown.
        just_before = max(0.0, time - 1e-6)
        if time == 0 or self._control.find_pod_sync_time(machine, just_before) == just_before:
            self._enqueue_reaction(time, partial(self._shut_down, machine))

    def _evict_unreachable(self, outage: NodeOutage, delay: float, now: float) -> None:
        machine = outage.machine
        kubelet_synced_at = self._control.find_pod_sync_time(machine, outage.end)
        for pod, workload in self.iter_node_pods(machine):
            if workload.eviction_delay == delay and workload.evictable and workload.controller != "daemonset":
                delete = partial(self._delete, pod, machine, kubelet_synced_at, f"evicted from {machine}")
                # A ReplicaSet replaces a pod with an attached volume at once, but the new pod waits for the volume.
                is_replaced = find_failover_blocker(workload) in ("", "attached-volume")
                self._loop.enqueue(now if is_replaced else kubelet_synced_at, delete)

    def _collect_orphans(self, machine: str, now: float) -> None:
        stopped_at = self._control.find_pod_sync_time(machine, now)
        for pod, _ in self.iter_node_pods(machine):
            self._delete(pod, machine, stopped_at, f"deleted with the Node {machine}", now)

    def _shut_down(self, machine: str, now: float) -> None:
        for pod, workload in self.iter_node_pods(machine):
            if workload.mobility != "none":
                self._delete(pod, machine, now, f"terminated for the reboot of {machine}", now)

    def _delete(self, pod: Pod, machine: str, stopped_at: float, cause: str, now: float) -> None:
        if pod in self._state.pods[self._cluster.node_index[machine]]:
            self._remove(pod, stopped_at, stopped_at, cause)
            self._recreate(pod, now)

    def _remove(self, pod: Pod, stopped_at: float, exited_at: float, cause: str) -> None:
        """Take a pod off its node. It serves until `stopped_at`, and keeps its volume until `exited_at`."""
        workload = self._get_workload(pod)
        machine = self.get_bindings(pod)[-1].machine
        orphaned_at = self._find_orphan_deletion(machine, self._loop.now)
        self._state.remove(pod)
        self._stop(pod, stopped_at, cause)
        gone_at = min(exited_at, orphaned_at)
        self.terminating.setdefault(machine, []).append((workload, gone_at))
        if gone_at > self._loop.now and self._topology.admission_webhooks_of(workload):
            # The pod's exit makes its controller sync, and so retry a rejected pod, several times.
            exit_syncs = self._parameters.distribution("controller.exit-syncs")
            for _ in range(round(self._draw(exit_syncs, f"{workload.name}/syncs"))):
                self._admission.resync(workload.name, gone_at)
        if workload.has_attached_volume:
            released_at = min(exited_at, orphaned_at + self._parameters.value("volume.force-detach"))
            # A pod that never got the volume cannot release it.
            self._volume_release_times[pod] = max(released_at, self._volume_release_times.get(pod, 0.0))

    def _find_orphan_deletion(self, machine: str, now: float) -> float:
        """Return when the pod garbage collector next deletes a machine's pods, or infinity."""
        times = (time for time, name in self._control.orphaned if name == machine and time >= now)
        return min(times, default=FOREVER)

    def _stop(self, pod: Pod, time: float, cause: str) -> None:
        workload_id, _ = pod
        self._rescheduled_workloads.add(workload_id)
        binding = self.get_bindings(pod)[-1]
        binding.deleted_at = self._loop.now
        binding.stopped_at = time
        binding.cause = f"a pod was {cause}"

    def _recreate(self, pod: Pod, now: float) -> None:
        workload = self._get_workload(pod)
        if workload.controller != "none":
            self.create_pod(workload, partial(self._add_pending, pod))

    def _add_pending(self, pod: Pod, now: float) -> None:
        self._pending.add(pod)
        self._schedule_from(now)

    def _admit(self, name: str, now: float) -> bool:
        """Return whether the webhooks admit a pod of a workload. The first of a series of rejections is an event."""
        servers = self._topology.admission_webhooks_of(self._topology.workload(name))
        blocker = next((server for server in servers if not self._is_webhook_serving(server, now)), "")
        if not blocker:
            self._rejections.pop(name, None)
        elif name not in self._rejections:
            self._rejections[name] = f"the admission webhook {blocker} has no ready pod, so no pod is created"
            self.events.append(Event(now, name, self._rejections[name], "admission"))
            self._loop.announce_change()
        return not blocker

    def _is_webhook_serving(self, server: str, now: float) -> bool:
        group = self._topology.platform.get_group(server)
        pods = (pod for member in group.members for pod in self.list_pods(member))
        return sum(self._is_reachable(pod, now) for pod in pods) >= group.min_ready

    def _is_reachable(self, pod: Pod, now: float) -> bool:
        """Return whether a pod is ready and the API server can call it."""
        if not self.build_ready_track(pod).at(now):
            return False
        contact = self._control.contact.get(self.get_bindings(pod)[-1].machine)
        return contact is None or contact.at(now)

    def _find_creation_time(self, time: float) -> float:
        can_create_pods = subtract_track(self._control.responding, self._control.no_pods)
        return find_all_true_time(time, self._controllers, can_create_pods)

    def _schedule_from(self, time: float) -> None:
        due = self._find_creation_time(time)
        if due not in self._scheduling_times:
            self._scheduling_times.add(due)
            self._loop.enqueue(due, self._schedule)

    def _schedule(self, now: float) -> None:
        self._scheduling_times.remove(now)
        if not self._pending:
            return
        if self._find_creation_time(now) > now:  # a rolling operation has since rebooted the control plane
            self._schedule_from(now)
            return
        state = self._state
        attempts = self._run_scheduler(now)
        for pod in attempts:
            if pod not in self._pending:
                self._stop(pod, now, "preempted by a pod of higher priority")
            if pod not in state.homes:
                self._start(pod, now)
        self._pending = attempts.keys() & state.homes.keys()
        self._report_pending({pod: attempts[pod] for pod in self._pending - self._reported_pending}, now)
        self._reported_pending = set(self._pending)
        self._loop.announce_change()

    def _run_scheduler(self, now: float) -> dict[Pod, int]:
        """Schedule the Pending pods. Return the previous node of each, and of each pod that they preempt."""
        state, cluster = self._state, self._cluster
        failed_nodes = [cluster.node_index[m] for start, end, m in self._unschedulable if start <= now < end]
        cordoned_nodes = [cluster.node_index[machine] for machine in self._cordoned]
        state.open[:] = self._initially_schedulable
        state.open[failed_nodes + cordoned_nodes] = False
        attempts = state.run(sorted(self._pending))
        if not cordoned_nodes:
            return attempts
        # Pods that tolerate a cordon get a second attempt, on the cordoned nodes too.
        tolerant_pods = [
            pod
            for pod in attempts
            if pod in state.homes and tolerates(self._get_workload(pod).pod_tolerations, _CORDON_TAINT)
        ]
        if tolerant_pods:
            state.open[:] = self._initially_schedulable
            state.open[failed_nodes] = False
            attempts = state.run(tolerant_pods) | attempts
            state.open[cordoned_nodes] = False
        return attempts

    def _start(self, pod: Pod, now: float) -> None:
        workload = self._get_workload(pod)
        workload_id, replica = pod
        machine = self._cluster.names[self._state.where[workload_id][replica]]
        mounted_at = now
        if pod in self._volume_release_times:
            detach_s, attach_s = self.timing.draw_volume_move(workload)
            mounted_at = max(now, self._volume_release_times[pod] + detach_s) + attach_s
        started_at = self._pull_image(
            workload, machine, self._control.find_pod_sync_time(machine, mounted_at)
        )
        ready_at = started_at + self.timing.draw_startup(workload)
        self.get_bindings(pod).append(Binding(machine, started_at, ready_at))

    def _pull_image(self, workload: Workload, machine: str, time: float) -> float:
        """Return when the kubelet has the image of a new pod that it tries to start at `time`."""
        registry_down = self._faults.get_broken(self._topology.registry.name)
        pulled_at = find_successful_retry(time, registry_down, self._parameters)
        if not is_always_pulled(workload.image):
            first_pull = self._pull_times.setdefault((machine, workload.image or workload.name), pulled_at)
            pulled_at = time if first_pull <= time else pulled_at
        if pulled_at == time or machine in list_image_nodes(self._topology, workload):
            return time
        text = f"the pod on {machine} cannot pull its image: {registry_down.cause_at(time)}"
        self.events.append(Event(time, workload.name, text, "image-pull"))
        return pulled_at

    def _report_pending(self, previous_nodes: dict[Pod, int], now: float) -> None:
        from meshlab.model.scheduling import Placement

        for pending in Placement(self._state, previous_nodes, {}).pending:
            text = self._describe_cordons(f"Pending: {pending}", dict(pending.causes).get("node-down", 0))
            self._pending_reasons[pending.workload] = text
            self.events.append(Event(now, pending.workload, text, "pending"))

    def _describe_cordons(self, text: str, closed_nodes: int) -> str:
        """Correct the scheduler's description, which reports cordoned nodes as being down."""
        if not self._cordoned:
            return text
        state = "cordoned" if closed_nodes == len(self._cordoned) else "cordoned or down"
        return text.replace(f" {closed_nodes} down)", f" {closed_nodes} {state})")
