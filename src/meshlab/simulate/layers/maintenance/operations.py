"""Carry out drains and rolling operations.

A drain follows ``kubectl drain --ignore-daemonsets --force``, which talosctl and Omni also use: it cordons the
node, asks to evict every pod at once, repeats refused requests every 5 s, and ends when all pods are gone.

A rolling operation takes control-plane nodes one at a time. It does not wait for workloads between nodes, so
only disruption budgets protect them.

Operations are generators on an `EventLoop`: each ``yield Wait(t)`` suspends one until the simulated time t. A `Block`
records a period in which a blocker holds an operation up.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.simulate.layers.event_loop import EventLoop, Routine, Wait
from meshlab.simulate.layers.maintenance.evictions import EvictionApi, NodePod, Refusal
from meshlab.simulate.layers.maintenance.records import Block, BlockReason, NodeMaintenance
from meshlab.simulate.layers.nodes import find_all_true_time
from meshlab.simulate.scenario.kinds.maintenance import MaintenanceKind
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario
from meshlab.simulate.tracks import Track, subtract_track

if TYPE_CHECKING:
    from meshlab.model.components import Machine, Workload
    from meshlab.simulate.layers.infrastructure import Infrastructure
    from meshlab.simulate.layers.pods import PodSimulation

MIN_REPORTED_WAIT_S = 120.0
"""Shorter waits for a node, the API or a terminating pod are part of normal operation, and are not blocks."""
_MIN_RETRY_S = 0.001


def list_operations(scenario: Scenario) -> list[Fault]:
    """Return a scenario's drains and rolling operations, by start time."""
    operations = (fault for fault in scenario.faults if isinstance(KINDS[fault.kind], MaintenanceKind))
    return sorted(operations, key=lambda fault: fault.at)


@dataclass
class _Rollout:
    """The progress of a rolling operation."""

    fault: Fault
    active_machines: list[Machine] = field(default_factory=list)
    is_stopped: bool = False

    def can_start(self, machine: Machine) -> bool:
        is_serial = any(other.role == "control-plane" for other in (machine, *self.active_machines))
        return len(self.active_machines) < (1 if is_serial else self.fault.parallel)


class MaintenanceSimulation:
    """Starts a scenario's operations on the loop. `nodes`, `blocks` and `events` fill as the loop runs."""

    def __init__(self, infrastructure: Infrastructure, pods: PodSimulation, loop: EventLoop) -> None:
        self._infrastructure = infrastructure
        self._pods = pods
        self._loop = loop
        self._api = EvictionApi(infrastructure, pods, loop)
        self._streams = infrastructure.create_streams()
        self.nodes: list[NodeMaintenance] = []
        self.blocks: list[Block] = []
        self.events: list[Event] = []
        topology = infrastructure.topology
        for fault in list_operations(infrastructure.scenario):
            names = dict.fromkeys(m.name for target in fault.targets for m in topology.machines_in(target))
            nodes = [NodeMaintenance(fault.kind, name) for name in names]
            self.nodes += nodes
            routine = self._run_drain(fault, nodes[0]) if fault.kind == "drain" else self._roll(fault, nodes)
            loop.start(fault.at, routine)

    def _run_drain(self, fault: Fault, node: NodeMaintenance) -> Routine:
        node.started_at, node.outcome = self._loop.now, "unfinished"
        yield from self._wait_for_api(node.machine, fault.until)
        if self._loop.now >= fault.until:
            node.ended_at, node.outcome = self._loop.now, "cancelled"
            return
        deadline = min(self._loop.now + fault.timeout, fault.until)
        is_drained = yield from self._drain(node, deadline, stop_by=FOREVER)
        node.ended_at = self._loop.now
        if is_drained:
            node.outcome = "done"
        elif self._loop.now >= fault.until:
            node.outcome = "cancelled"
        else:
            node.outcome = "timed-out"
        yield Wait(fault.until)
        yield from self._uncordon(node.machine)

    def _roll(self, fault: Fault, nodes: list[NodeMaintenance]) -> Routine:
        rollout = _Rollout(fault)
        for node in nodes:
            machine = self._infrastructure.topology.machine(node.machine)
            while not rollout.can_start(machine):
                yield Wait(FOREVER, wakes_on_change=True)
            if rollout.is_stopped:
                return
            rollout.active_machines.append(machine)
            self._loop.start(self._loop.now, self._take_turn(rollout, machine, node))

    def _take_turn(self, rollout: _Rollout, machine: Machine, node: NodeMaintenance) -> Routine:
        yield from self._maintain(rollout.fault, node)
        if node.outcome == "timed-out":
            rollout.is_stopped = True
        else:
            yield Wait(self._loop.now + rollout.fault.delay)
        rollout.active_machines.remove(machine)
        self._loop.announce_change()

    def _maintain(self, fault: Fault, node: NodeMaintenance) -> Routine:
        """Install, drain, reboot and uncordon one node."""
        loop, machine = self._loop, node.machine
        node.started_at, node.outcome = loop.now, "unfinished"
        yield from self._wait_for_node(machine)
        if fault.kind == "rolling-upgrade":
            yield from self._wait(machine, "registry-unavailable", self._find_registry_time)
            install_time = self._infrastructure.parameters.distribution("talos.install")
            yield Wait(loop.now + float(install_time.sample(self._streams.get(f"{machine}/install"))))
            yield from self._wait_for_node(machine)
        deadline = loop.now + fault.timeout
        stop_by = deadline if fault.on_timeout == "reboot" else FOREVER
        is_drained = yield from self._drain(node, deadline, stop_by)
        if not is_drained and fault.on_timeout == "stop":
            node.ended_at, node.outcome = loop.now, "timed-out"
            return
        yield from self._wait(machine, "node-not-ready", lambda: self._find_power_time(machine))
        node.rebooted_at = loop.now
        cause = (
            f"{machine} was rebooted by the {fault.kind.replace('-', ' ')} at {humanize_duration(loop.now)}"
        )
        self._record_event(machine, cause)
        self._pods.reboot(machine, cause)
        booted_at = self._infrastructure.faults.get_power(machine).next_at(loop.now, State.UP)
        yield Wait(booted_at if booted_at < FOREVER else loop.now)
        yield from self._wait_for_node(machine)
        yield from self._uncordon(machine)
        node.ended_at, node.outcome = loop.now, "done" if is_drained else "forced"

    def _drain(self, node: NodeMaintenance, deadline: float, stop_by: float) -> Generator[Wait, None, bool]:
        """Cordon a node and evict its pods. Return whether they are all gone by the deadline.

        `stop_by` is the time of a forced reboot, which would cut their grace periods short.
        """
        loop, machine = self._loop, node.machine
        node.cordoned_at = loop.now
        self._pods.cordon(machine)
        self._record_event(machine, f"{machine} is cordoned and its drain starts")
        exit_times = list(self._pods.terminating.get(machine, ()))
        remaining = self._api.list_pods(machine)
        open_blocks: dict[str, Block] = {}
        retry_s = max(_MIN_RETRY_S, self._infrastructure.parameters.value("drain.retry"))
        attempt = 0
        while loop.now < deadline:
            refusals = self._evict_pods(remaining, exit_times, stop_by)
            remaining = [target for target, _ in refusals]
            self._update_blocks(machine, open_blocks, refusals)
            if not refusals:
                break
            # Skip the retries that would get the same answer.
            yield Wait(min(deadline, *(refusal.valid_until for _, refusal in refusals)), wakes_on_change=True)
            yield from self._wait_for_api(machine, deadline)
            # Retries fall on multiples of `retry_s` after the cordon.
            attempt = max(attempt + 1, math.ceil((loop.now - node.cordoned_at) / retry_s))
            yield Wait(max(loop.now, min(deadline, node.cordoned_at + attempt * retry_s)))
            yield from self._wait_for_api(machine, deadline)
        for block in open_blocks.values():
            block.end = loop.now
        is_drained = not remaining and (yield from self._wait_for_exits(machine, exit_times, deadline))
        node.drained_at = loop.now
        self._record_event(
            machine, f"{machine} is drained" if is_drained else f"the drain of {machine} gives up"
        )
        return is_drained

    def _evict_pods(
        self, targets: list[NodePod], exit_times: list[tuple[Workload, float]], stop_by: float
    ) -> list[tuple[NodePod, Refusal]]:
        """Ask to evict each pod. Add those that are evicted to `exit_times`, and return the others."""
        refusals = []
        for target in targets:
            if self._api.is_deleted(target):
                terminating = self._pods.terminating.get(target.machine, ())
                exit_times += [(workload, at) for workload, at in terminating if workload is target.workload]
            elif refusal := self._api.find_refusal(target):
                refusals.append((target, refusal))
            else:
                exit_times.append((target.workload, self._api.evict(target, stop_by)))
        return refusals

    def _update_blocks(
        self, machine: str, open_blocks: dict[str, Block], refusals: list[tuple[NodePod, Refusal]]
    ) -> None:
        """Keep one open block for each workload with a refused eviction."""
        now = self._loop.now
        refusal_by_workload = {target.workload.name: refusal for target, refusal in refusals}
        for name in open_blocks.keys() - refusal_by_workload.keys():
            block = open_blocks.pop(name)
            block.end, block.is_cleared = now, True
        for name, refusal in refusal_by_workload.items():
            if name not in open_blocks:
                open_blocks[name] = Block(
                    machine,
                    reason="budget",
                    workload=name,
                    budget=refusal.budget,
                    detail=refusal.detail,
                    start=now,
                )
                self.blocks.append(open_blocks[name])
                self._record_event(machine, f"the budget {refusal.budget} blocks the drain of {machine}")
            elif refusal.valid_until == FOREVER:
                # A permanent blocker explains the block better than a pod that was still starting.
                open_blocks[name].detail = refusal.detail

    def _wait_for_exits(
        self, machine: str, exit_times: list[tuple[Workload, float]], deadline: float
    ) -> Generator[Wait, None, bool]:
        """Wait until the last pod is gone, and return whether that is before the deadline."""
        now = self._loop.now
        workload, gone_at = max(exit_times, key=lambda entry: entry[1], default=(None, now))
        end = max(now, min(gone_at, deadline))
        if workload and (end - now >= MIN_REPORTED_WAIT_S or gone_at >= deadline):
            grace_s = self._pods.timing.get_grace_period(workload)
            detail = (
                f"the kubelet on {machine} cannot confirm that the pod has stopped"
                if gone_at > now + grace_s
                else f"the pod is within its grace period of {humanize_duration(grace_s)}"
            )
            block = Block(
                machine, reason="pod-terminating", workload=workload.name, budget="", detail=detail, start=now
            )
            self.blocks.append(block)
            yield Wait(end)
            block.end, block.is_cleared = end, gone_at < deadline
        else:
            yield Wait(end)
        return gone_at < deadline

    def _uncordon(self, machine: str) -> Routine:
        yield from self._wait_for_api(machine, FOREVER)
        self._pods.uncordon(machine)
        self._record_event(machine, f"{machine} is uncordoned")

    def _wait_for_api(self, machine: str, deadline: float) -> Routine:
        return self._wait(machine, "api-unavailable", self._find_api_time, deadline)

    def _wait_for_node(self, machine: str) -> Routine:
        yield from self._wait(machine, "node-not-ready", lambda: self._find_power_time(machine))
        yield from self._wait_for_api(machine, FOREVER)
        yield from self._wait(machine, "node-not-ready", lambda: self._find_ready_time(machine))

    def _find_api_time(self) -> tuple[float, str]:
        """Return when the API next accepts writes, and why it does not now."""
        infrastructure = self._infrastructure
        over_quota = infrastructure.faults.get_over_quota(next(iter(infrastructure.etcd_groups), ""))
        accepts_writes = subtract_track(infrastructure.control.responding, over_quota)
        return accepts_writes.next_at(self._loop.now, True), accepts_writes.cause_at(self._loop.now)

    def _find_registry_time(self) -> tuple[float, str]:
        is_down = self._infrastructure.faults.get_broken(self._infrastructure.topology.registry.name)
        return is_down.next_at(self._loop.now, False), is_down.cause_at(self._loop.now)

    def _find_power_time(self, machine: str) -> tuple[float, str]:
        power = self._infrastructure.faults.get_power(machine)
        return power.next_at(self._loop.now, State.UP), power.cause_at(self._loop.now)

    def _find_ready_time(self, machine: str) -> tuple[float, str]:
        """Return when a node is next Ready, and why it is not now. A control-plane node also needs its API server."""
        control, now = self._infrastructure.control, self._loop.now
        no_node = control.no_node.get(machine)
        has_node_object = subtract_track(Track(True), no_node) if no_node else None
        conditions = (
            control.contact.get(machine),
            has_node_object,
            control.responding,
            control.servers.get(machine),
        )
        tracks = [track for track in conditions if track]
        cause = next((track.cause_at(now) for track in tracks if not track.at(now)), "")
        return find_all_true_time(now, *tracks), cause

    def _wait(
        self,
        machine: str,
        reason: BlockReason,
        find_time: Callable[[], tuple[float, str]],
        deadline: float = FOREVER,
    ) -> Routine:
        """Wait until `find_time` returns the present. It is called repeatedly, because a reboot can change the time."""
        loop = self._loop
        started_at = loop.now
        block = None
        while True:
            due, cause = find_time()
            if due == loop.now or loop.now >= deadline:
                break
            if block is None and (due - started_at >= MIN_REPORTED_WAIT_S or due > deadline):
                block = Block(machine, reason, workload="", budget="", detail=cause, start=started_at)
                self.blocks.append(block)
            yield Wait(min(due, deadline), wakes_on_change=True)
        if block:
            block.end, block.is_cleared = loop.now, due == loop.now

    def _record_event(self, machine: str, text: str) -> None:
        self.events.append(Event(self._loop.now, machine, text, "maintenance"))
