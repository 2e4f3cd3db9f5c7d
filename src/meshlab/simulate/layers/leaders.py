"""Simulate services that need more than one ready pod, span several workloads, or have a leader.

A quorum store elects a new leader by itself. A database with an operator waits until Kubernetes marks the primary
NotReady, and then until the operator runs and reaches the API.

A `ServingGroup` is the workloads that provide one service together; it `needs_promotion` if an operator picks its
leader. A replica is an index into the group's pods. A track is a value over time. "Ordinary" workloads are all but
Vault and the blockchain nodes, which have layers of their own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.faults import windows_to_track
from meshlab.simulate.layers.nodes import find_all_true_time
from meshlab.simulate.layers.pod_history import iter_ready_counts
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.platform.platform import ServingGroup
    from meshlab.model.platform.profiles import PlatformProfile
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.layers.faults import FaultTracks
    from meshlab.simulate.layers.pod_history import PodHistory, ReadyPeriod
    from meshlab.simulate.scenario.kinds.interface import Window
    from meshlab.simulate.streams import RandomStreams

Replicas = Sequence[Sequence["ReadyPeriod"]]
"""The ready periods of each pod of a group."""


@dataclass
class GroupSimulation:
    """Derives the states of the ordinary workloads from the history of their pods."""

    topology: Topology
    pods: PodHistory
    faults: FaultTracks
    control_plane: ControlPlaneHistory
    streams: RandomStreams
    horizon: float
    primaries: dict[str, Track[int]] = field(default_factory=dict)
    """The replica that leads each group. `build_intervals` fills it in."""

    def build_intervals(self) -> list[Interval]:
        """Return the states of every ordinary service, without regard to its dependencies."""
        services = set(self.topology.service_names)
        intervals_by_group: dict[str, list[Interval]] = {}
        intervals = []
        for workload in self.topology.applications:
            if workload.name not in services:
                continue
            group = self.topology.platform.get_group(workload)
            if len(group.members) == 1 and group.min_ready == workload.min_ready and not group.has_leader:
                intervals += self.pods.build_intervals(workload)
                continue
            if group.name not in intervals_by_group:
                intervals_by_group[group.name] = self._build_group_intervals(group)
            intervals += [replace(i, component=workload.name) for i in intervals_by_group[group.name]]
        return intervals

    def find_primary(self, group: ServingGroup, now: float) -> str:
        """Return the machine of a group's primary; empty while there is none."""
        if group.name not in self.primaries:
            return group.stated_leader
        periods = self._list_replicas(group)[self.primaries[group.name].at(now)]
        return next((period.machine for period in periods if period.start <= now < period.end), "")

    def _list_replicas(self, group: ServingGroup) -> Replicas:
        return [periods for member in group.members for periods in self.pods.list_ready_periods(member)]

    def _build_group_intervals(self, group: ServingGroup) -> list[Interval]:
        replicas = self._list_replicas(group)
        ready_count = _count_ready_pods(replicas)
        leaderless = Track(False)
        if group.profile and group.has_leader:
            leaderless = windows_to_track(list(self._iter_leader_outages(group, group.profile, replicas)))
        builder = IntervalBuilder(group.name)
        for now in sorted({*ready_count.times, *leaderless.times}):
            count = ready_count.at(now)
            reason = ready_count.cause_at(now) or "pods are Pending or not Ready"
            cause = f"{count} of {len(replicas)} pods ready: {reason}"
            if count < group.count_required_pods(len(replicas)):
                builder.set_state(now, State.DOWN, cause)
            elif leaderless.at(now):
                builder.set_state(now, State.NO_LEADER, leaderless.cause_at(now))
            else:
                builder.set_state(now, State.DEGRADED if count < len(replicas) else State.UP, cause)
        return builder.build(self.horizon)

    def _iter_leader_outages(
        self, group: ServingGroup, profile: PlatformProfile, replicas: Replicas
    ) -> Iterator[Window]:
        """Yield each period from the loss of a leader until a pod leads again."""
        leader = self._choose_first_leader(group, replicas)
        if leader is None:
            return
        ready = [_build_ready_track(periods) for periods in replicas]
        can_promote = self._build_promotion_track(group)
        primary = self.primaries[group.name] = Track(leader)
        cut_off = [
            self._build_cut_off_track(periods) if group.needs_promotion else Track(False)
            for periods in replicas
        ]
        reachable = list(map(subtract_track, ready, cut_off, strict=True))
        leads_from = 0.0
        while True:
            others = [replica for replica in range(len(replicas)) if replica != leader]
            lost_at = ready[leader].next_at(leads_from, False)
            # The operator also replaces a primary that still runs, once its node is NotReady.
            deposed_at = find_all_true_time(
                leads_from,
                cut_off[leader],
                self._build_cut_off_track(replicas[leader], once_noticed=True),
                can_promote,
                union_tracks(Track(False), *(reachable[replica] for replica in others)),
            )
            if min(lost_at, deposed_at) >= self.horizon:
                return
            if deposed_at < lost_at:
                leader = next(replica for replica in others if reachable[replica].at(deposed_at))
                leads_from = deposed_at + profile.failover
                primary.set(deposed_at, leader)
                yield deposed_at, leads_from, "no leader: the primary's node is NotReady"
                continue
            period = max((p for p in replicas[leader] if p.end <= lost_at), key=lambda p: p.end)
            has_candidate = union_tracks(Track(False), *(ready[replica] for replica in others))
            noticed_at = self._find_detection_time(period) if group.needs_promotion else lost_at
            starts_at = find_all_true_time(max(noticed_at, lost_at), can_promote, has_candidate)
            duration = profile.switchover if period.is_graceful else profile.failover
            returns_at = ready[leader].next_at(lost_at, True)
            # An operator does not abandon a promotion, but an election timeout ends if the leader returns.
            latest_return = starts_at if group.needs_promotion else starts_at + duration
            if returns_at <= latest_return:
                leads_from = returns_at
            else:
                candidates = [replica for replica in others if ready[replica].at(starts_at)]
                preferred = [replica for replica in others if reachable[replica].at(starts_at)]
                leader = (preferred or candidates)[0]
                primary.set(starts_at, leader)
                leads_from = starts_at + duration
            waits = " until the operator can promote a replica" if starts_at > noticed_at else ""
            yield lost_at, leads_from, f"no leader{waits}: {period.cause}"
            if leads_from == FOREVER:
                return

    def _build_cut_off_track(self, periods: Sequence[ReadyPeriod], once_noticed: bool = False) -> Track[bool]:
        """Return when a replica is ready on a node that has lost contact with the control plane."""
        windows = []
        for period in periods:
            for outage in self.control_plane.node_outages:
                if outage.machine != period.machine:
                    continue
                start = max(period.start, outage.unknown_at if once_noticed else outage.start)
                end = min(period.end, outage.end)
                if start < end:
                    windows.append((start, end, ""))
        return windows_to_track(windows)

    def _choose_first_leader(self, group: ServingGroup, replicas: Replicas) -> int | None:
        """Return the replica that leads at the start; None if no pod runs. An elected one is drawn at random."""
        machines = {
            i: periods[0].machine for i, periods in enumerate(replicas) if periods and periods[0].start == 0
        }
        if not machines:
            return None
        if group.stated_leader or group.needs_promotion:
            leader_node = group.find_leader_node(machines.values())
            return next((i for i, machine in machines.items() if machine == leader_node), min(machines))
        rng = self.streams.get(f"{group.name}/leader")
        return list(machines)[int(rng.integers(len(machines)))]

    def _build_promotion_track(self, group: ServingGroup) -> Track[bool]:
        """Return whether a new leader can be chosen. An operator that is not in the spec is assumed to run."""
        if not group.needs_promotion:
            return Track(True)
        operators = self.topology.platform.list_operators(group)
        operator_pods = (periods for operator in operators for periods in self._list_replicas(operator))
        operator_runs = union_tracks(Track(not operators), *map(_build_ready_track, operator_pods))
        can_promote = Track(True)
        for now in collect_change_times([operator_runs, self.control_plane.responding]):
            can_promote.set(now, operator_runs.at(now) and self.control_plane.responding.at(now))
        return can_promote

    def _find_detection_time(self, period: ReadyPeriod) -> float:
        """Return when Kubernetes reports a pod NotReady. Without its kubelet, that takes the node's grace period."""
        machine = period.machine
        is_running = self.faults.get_power(machine).at(period.end) is State.UP
        if period.is_graceful or (is_running and not self.faults.get_frozen(machine).at(period.end)):
            return period.end
        outages = self.control_plane.node_outages
        return min(
            (o.unknown_at for o in outages if o.machine == machine and o.end > period.end), default=FOREVER
        )


def _build_ready_track(periods: Sequence[ReadyPeriod]) -> Track[bool]:
    return windows_to_track(
        [(period.start, period.end, "") for period in periods if period.start < period.end]
    )


def _count_ready_pods(replicas: Replicas) -> Track[int]:
    track = Track(0)
    for now, count, cause in iter_ready_counts(replicas):
        if now < FOREVER:
            track.set(now, count, cause)
    return track
