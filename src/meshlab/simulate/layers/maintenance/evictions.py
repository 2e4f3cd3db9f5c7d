"""The eviction API, which deletes a pod only if its PodDisruptionBudget allows it.

The rules are those of `model.platform.budgets`.

Vault and blockchain nodes, the "managed" workloads, are simulated by their own layers, so their evictions are handed
to those. Their pods restart on the same machine, once it is uncordoned. A track is a value over time.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model.platform.budgets import Budget, find_budget
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.layers.event_loop import EventLoop, Routine, Wait
from meshlab.simulate.layers.seals import simulate_vault_pods
from meshlab.simulate.layers.workloads import simulate_chain_replica
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.model.components import Workload
    from meshlab.model.scheduling.scheduler import Pod
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.infrastructure import Infrastructure
    from meshlab.simulate.layers.pod_history import Binding
    from meshlab.simulate.layers.pods import PodSimulation
    from meshlab.simulate.streams import RandomStreams


@dataclass(frozen=True)
class NodePod:
    """A pod that a drain has to evict. Pods of Vault and blockchain nodes have no `pod` and no `binding`."""

    workload: Workload
    machine: str
    pod: Pod | None = None
    binding: Binding | None = None

    def has_started(self, now: float) -> bool:
        if self.pod and self.binding:
            _, replica = self.pod
            # `unready_replicas` says whether each pod that is not Ready has started.
            return self.binding.started_at <= now and self.workload.unready_replicas.get(replica, True)
        return self.machine not in self.workload.not_started


@dataclass(frozen=True)
class Refusal:
    """A budget's refusal of an eviction. Unless a pod is added, the answer stays the same until `valid_until`."""

    budget: str
    detail: str
    valid_until: float


class _CachedTracks(NamedTuple):
    """The Ready conditions of some managed pods, and the inputs from which they were simulated."""

    inputs: list[object]
    tracks: dict[object, Track[bool]]


class EvictionApi:
    """Evicts pods in one replicate (random run)."""

    def __init__(self, infrastructure: Infrastructure, pods: PodSimulation, loop: EventLoop) -> None:
        self._infrastructure = infrastructure
        self._pods = pods
        self._loop = loop
        self._known_tracks: dict[tuple[str, tuple[str, ...]], _CachedTracks] = {}
        """By workload and machines."""

    def list_pods(self, machine: str) -> list[NodePod]:
        """Return the pods that a drain evicts: all but those of DaemonSets and static pods."""
        ordinary_pods = [
            NodePod(workload, machine, pod, self._pods.get_bindings(pod)[-1])
            for pod, workload in self._pods.iter_node_pods(machine)
            if workload.controller != "daemonset"
        ]
        managed_pods = [
            NodePod(workload, machine)
            for workload in self._infrastructure.topology.workloads
            if machine in workload.machines[: workload.replicas]
        ]
        return [*ordinary_pods, *managed_pods]

    def is_deleted(self, target: NodePod) -> bool:
        """Return whether something else has deleted the pod since it was listed."""
        if target.binding:
            return target.binding.deleted_at < FOREVER
        windows = self._infrastructure.evicted.get(_get_process(target), ())
        return any(end > self._loop.now for _, end, _ in windows)

    def find_refusal(self, target: NodePod) -> Refusal | None:
        """Return why the pod's budget refuses its eviction now, or None if it may be evicted."""
        now = self._loop.now
        budget = _find_budget(self._infrastructure.topology, target.workload.name)
        if budget is None:
            return None
        by_workload = {workload.name: self._build_ready_tracks(workload) for workload in budget.workloads}
        tracks = {key: track for replicas in by_workload.values() for key, track in replicas.items()}
        healthy = sum(track.at(now) for track in tracks.values())
        desired = budget.count_desired_pods(lambda workload: len(by_workload[workload.name]))
        is_ready = tracks[target.pod or _get_process(target)].at(now)
        if budget.allows_eviction(healthy, desired, is_ready=is_ready, has_started=target.has_started(now)):
            return None
        change_times = (time for track in tracks.values() for time in track.times if time > now)
        detail = f"{healthy} of {len(tracks)} pods ready, {desired} required"
        if reason := self._explain_missing_pods(budget, tracks):
            detail += f"; {reason}"
        return Refusal(budget.name, budget.blocked or detail, min(change_times, default=FOREVER))

    def evict(self, target: NodePod, stop_by: float) -> float:
        """Evict a pod now and return when it is gone. A reboot at `stop_by` would cut its grace period short."""
        if target.pod:
            return self._pods.evict(target.pod, stop_by)
        stopped_at = self._infrastructure.control.find_pod_sync_time(target.machine, self._loop.now)
        gone_at = self._pods.draw_exit_time(target.workload, target.machine, stop_by)
        if stopped_at < FOREVER:
            windows = self._infrastructure.evicted.setdefault(_get_process(target), [])
            windows.append((stopped_at, FOREVER, f"the pod was evicted by the drain of {target.machine}"))
            self._loop.enqueue(gone_at, partial(self._recreate_managed_pod, target))
        return gone_at

    def _recreate_managed_pod(self, target: NodePod, now: float) -> None:
        self._pods.create_pod(
            target.workload, lambda created_at: self._loop.start(created_at, self._start_managed_pod(target))
        )

    def _start_managed_pod(self, target: NodePod) -> Routine:
        while self._pods.is_cordoned(target.machine):
            yield Wait(FOREVER, wakes_on_change=True)
        control = self._infrastructure.control
        delay_s, _ = control.get_replacement_delay(target.machine, self._loop.now)
        created_at = self._loop.now + delay_s
        windows = self._infrastructure.evicted[_get_process(target)]
        stopped_at, _, cause = windows[-1]
        windows[-1] = (stopped_at, control.find_pod_sync_time(target.machine, created_at), cause)
        self._loop.announce_change()

    def _build_ready_tracks(self, workload: Workload) -> dict[object, Track[bool]]:
        """Return the Ready condition of each replica, by `Pod` or, for a managed workload, by process."""
        pods = self._pods
        if workload.is_managed:
            return self._build_managed_tracks(workload)
        tracks: dict[object, Track[bool]] = {}
        for pod in pods.list_pods(workload):
            bindings = pods.get_bindings(pod)
            is_scheduled = bool(bindings) and bindings[-1].deleted_at == FOREVER
            if is_scheduled:
                tracks[pod] = pods.build_reported_track(bindings[-1].machine, pods.build_ready_track(pod))
            else:
                tracks[pod] = Track(False)
        return tracks

    def _build_managed_tracks(self, workload: Workload) -> dict[object, Track[bool]]:
        """Return the Ready conditions of a managed workload. Pods whose inputs have not changed keep theirs.

        Each chain pod has its own inputs, whereas operators unseal Vault's pods together. Pods that are evicted from
        lost nodes draw their restart times in turn from one stream, so they are never kept.
        """
        infrastructure = self._infrastructure
        faults, control = infrastructure.faults, infrastructure.control
        name = workload.group or workload.name
        machines = workload.machines[: workload.replicas]
        units = [(machine,) for machine in machines] if workload.is_blockchain else [tuple(machines)]
        streams = infrastructure.create_streams()
        tracks: dict[object, Track[bool]] = {}
        for unit in units:
            inputs: list[object] = [control.responding]
            for machine in unit:
                is_lost = machine in control.evictions
                inputs.append(object() if is_lost else faults.get_power(machine))  # object() equals nothing.
                inputs += faults.get_evictions(name, machine)
            known = self._known_tracks.get((workload.name, unit))
            if known is None or known.inputs != inputs:
                known = _CachedTracks(inputs, tracks={})
                for machine, is_ready in self._simulate_managed_pods(workload, unit, streams).items():
                    known.tracks[name, machine] = self._pods.build_reported_track(machine, is_ready)
                self._known_tracks[workload.name, unit] = known
            tracks |= known.tracks
        return tracks

    def _simulate_managed_pods(
        self, workload: Workload, machines: tuple[str, ...], streams: RandomStreams
    ) -> dict[str, Track[bool]]:
        """Return when each machine's pod is ready: Vault once it is unsealed, a chain node once it has caught up."""
        infrastructure = self._infrastructure
        topology, horizon = infrastructure.topology, self._loop.horizon
        layers = (infrastructure.parameters, infrastructure.faults, infrastructure.control)
        tracks = {machine: Track(True) for machine in machines}
        if workload.is_blockchain:
            for machine, track in tracks.items():
                states = simulate_chain_replica(workload, machine, topology, *layers, streams, horizon)
                for interval in states.build(horizon):
                    track.set(interval.start, interval.state.serving)
        elif workload.group in topology:
            group = topology.raft_group(workload.group)
            unsealed = simulate_vault_pods(group, topology, *layers, streams, horizon).unsealed
            tracks = {machine: unsealed.get(machine, track) for machine, track in tracks.items()}
        return tracks

    def _explain_missing_pods(self, budget: Budget, tracks: dict[object, Track[bool]]) -> str:
        now = self._loop.now
        if all(track.at(now) for track in tracks.values()):
            return "the budget never allows an eviction"
        for workload in budget.workloads:
            if reason := self._pods.explain_missing_pods(workload):
                return reason
        return "a Vault pod is ready only once it is unsealed" if budget.workloads[0].role == "vault" else ""


@cache_per_topology
def _find_budget(topology: Topology, workload: str) -> Budget | None:
    return find_budget(topology.platform, topology.workload(workload))


def _get_process(target: NodePod) -> tuple[str, str]:
    return target.workload.group or target.workload.name, target.machine
