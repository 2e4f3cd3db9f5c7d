"""Simulate the lifecycle of Vault pods. A pod starts sealed, and operators or a KMS unseal it.

A track is a value over time. A window is a (start, end, cause) tuple in seconds.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.timeline import Event
from meshlab.simulate.layers.control_plane import ControlPlaneHistory
from meshlab.simulate.layers.faults import FaultTracks, draw, merge_windows, windows_to_track
from meshlab.simulate.layers.members import exclude_removals, get_removal_outages
from meshlab.simulate.layers.processes import find_restart_time, find_successful_retry, wait_for_image
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.components import Kms, RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters


@dataclass
class VaultPods:
    """For each Vault pod: when it runs unsealed, when it runs sealed and when it is a voter."""

    unsealed: dict[str, Track[bool]] = field(default_factory=dict)
    sealed: dict[str, Track[bool]] = field(default_factory=dict)
    voting: dict[str, Track[bool]] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)


class _Restart(NamedTuple):
    """A pod that is down from `down_since`, and starts again, sealed, at `started_at`."""

    started_at: float
    member: str
    down_since: float
    cause: str


class _Unseal(NamedTuple):
    time: float
    reason: str


def simulate_vault_pods(
    group: RaftGroup,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control: ControlPlaneHistory,
    streams: RandomStreams,
    horizon: float,
) -> VaultPods:
    """Return the history of a Vault cluster's pods.

    A pod starts once its machine is up and the kubelet has synced with the API. Crashed and evicted pods
    restart on the same machine. With a Shamir seal, operators unseal all pods that are sealed when they arrive.
    With ``awskms``, a pod unseals at the first of the kubelet's restarts at which it reaches KMS; it counts as sealed
    until then. A member that lost its disk or was removed is replaced manually, and is a non-voter for autopilot's
    stabilisation time.
    """
    pods = VaultPods()
    recovery = _PodRecovery(parameters, faults, control, streams)
    workload = next((w for w in topology.workloads if w.group == group.name), None)
    kms = topology.kms if workload and workload.seal == "awskms" else None
    image = workload.image if workload else ""
    outages: dict[str, list[Window]] = {
        m: _list_pod_outages(m, group, faults, workload.name if workload else "") for m in group.voters
    }
    data_loss_windows = recovery.build_disk_outages(group.voters)
    for member in group.voters:
        if removal_windows := get_removal_outages(group.name, member, faults, parameters):
            data_loss_windows[member] = sorted([*data_loss_windows.get(member, ()), *removal_windows])
    for member, windows in data_loss_windows.items():
        outages[member] += windows
    restarts: list[_Restart] = []
    for member in group.voters:
        evictions = [
            (evicted_at, evicted_at, f"the kubelet on {member} stopped its evicted pods")
            for _, evicted_at in control.evictions.get(member, ())
            if evicted_at < FOREVER
        ]
        for start, end, cause in merge_windows(
            [*outages[member], *faults.get_crashes(group.name, member), *evictions]
        ):
            machine_up = not any(since <= end and start <= until for since, until, _ in outages[member])
            started_at = recovery.draw_pod_start(member, start, fixed_at=end, machine_up=machine_up)
            if any(start <= evicted_at <= end for evicted_at, _, _ in evictions):
                replacement_delay, _ = control.get_replacement_delay(member, end)
                started_at += replacement_delay
            outage = (start, started_at, cause)
            _, started_at, cause = wait_for_image(image, member, outage, topology, faults, parameters)
            restarts.append(_Restart(started_at, member, down_since=start, cause=cause))
    unseal_schedule = recovery.schedule_unseals(restarts, kms, pods, horizon)
    for member in group.voters:
        member_restarts = [restart for restart in restarts if restart.member == member]
        is_unsealed, is_sealed = _build_seal_tracks(member_restarts, unseal_schedule)
        manual_seal = recovery.build_manual_seal_track(
            faults.effects.sealed.get((group.name, member), []), is_unsealed
        )
        pods.unsealed[member] = subtract_track(is_unsealed, manual_seal)
        pods.sealed[member] = union_tracks(is_sealed, manual_seal)
        if member in data_loss_windows:
            is_voter = recovery.build_voting_track(member, data_loss_windows[member], is_unsealed)
            pods.voting[member] = exclude_removals(is_voter, group.name, member, faults)
    return pods


def _build_seal_tracks(
    restarts: list[_Restart], unseals: dict[tuple[float, str], _Unseal]
) -> tuple[Track[bool], Track[bool]]:
    """Return when one member's pod runs unsealed, and when it runs sealed."""
    is_unsealed: Track[bool] = Track(True)
    is_sealed: Track[bool] = Track(False)
    restarts = sorted(restarts, key=lambda restart: restart.down_since)
    for index, (started_at, member, down_since, cause) in enumerate(restarts):
        next_outage = restarts[index + 1].down_since if index + 1 < len(restarts) else FOREVER
        is_unsealed.set(down_since, False, cause)
        is_sealed.set(down_since, False, cause)
        if started_at >= next_outage:
            continue
        is_sealed.set(started_at, True, f"the Vault pod on {member} started sealed")
        unsealed_at, reason = unseals[started_at, member]
        is_unsealed.set(started_at, False, f"the pod is sealed ({cause})")
        if unsealed_at < next_outage:
            is_sealed.set(unsealed_at, False, reason)
            is_unsealed.set(unsealed_at, True, reason)
    return is_unsealed, is_sealed


@dataclass
class _PodRecovery:
    """Draws when the pods of one Vault cluster start, are unsealed and vote again."""

    parameters: Parameters
    faults: FaultTracks
    control: ControlPlaneHistory
    streams: RandomStreams

    def draw_pod_start(self, member: str, stopped_at: float, fixed_at: float, machine_up: bool) -> float:
        """Return when a pod runs again. If the machine stayed up, the kubelet restarts it without the API."""
        if fixed_at == FOREVER:
            return FOREVER
        rng = self.streams.get(f"{member}/vault-pod")
        if machine_up:
            restarted_at = find_restart_time(member, (stopped_at, fixed_at, ""), self.faults, self.parameters)
            return restarted_at + draw(self.parameters, "container.start", rng)
        synced_at = self.control.find_pod_sync_time(member, fixed_at)
        return synced_at + draw(self.parameters, "vault.pod-start", rng)

    def schedule_unseals(
        self, restarts: list[_Restart], kms: Kms | None, pods: VaultPods, horizon: float
    ) -> dict[tuple[float, str], _Unseal]:
        """Map each (pod start, member) to its unsealing, and record the events in `pods`."""
        unseals: dict[tuple[float, str], _Unseal] = {}
        operator_arrival = -FOREVER
        for started_at, member, _, _ in sorted(restarts):
            if started_at == FOREVER:
                unseals[started_at, member] = _Unseal(FOREVER, reason="")
                continue
            if kms:
                unseal_s = draw(self.parameters, "vault.unseal-by-kms", self.streams.get(f"{member}/kms"))
                unreachable = union_tracks(self.faults.get_broken(kms.name), self.faults.get_offline(member))
                if unreachable.at(started_at) and started_at < horizon:
                    text = f"the pod on {member} stays sealed without {kms.name}: {unreachable.cause_at(started_at)}"
                    pods.events.append(Event(started_at, "vault", text, "sealed"))
                unsealed_at = find_successful_retry(started_at, unreachable, self.parameters) + unseal_s
                reason = f"the KMS unsealed the pod on {member}"
            else:
                if started_at > operator_arrival:
                    wait = draw(self.parameters, "vault.unseal-by-people", self.streams.get("vault/people"))
                    operator_arrival = started_at + wait
                unsealed_at = operator_arrival
                sealed_for = humanize_duration(operator_arrival - started_at)
                reason = f"operators unsealed the pod on {member} {sealed_for} after it started"
            unseals[started_at, member] = _Unseal(unsealed_at, reason)
            if unsealed_at < horizon:
                pods.events.append(Event(unsealed_at, "vault", reason, "unseal"))
        return unseals

    def build_manual_seal_track(self, windows: list[Window], unsealed: Track[bool]) -> Track[bool]:
        """Return when a running pod is sealed by a fault.

        The seal lasts for the fault's duration, or until operators arrive if it has none. A process exit cuts it short.
        """
        sealed: list[Window] = []
        for at, until, cause in windows:
            if unsealed.at(at):
                # A fresh stream repeats the same draw, so pods that were sealed together are unsealed together.
                rng = RandomStreams(self.streams.seed, self.streams.replicate).get(f"vault/people/{at!r}")
                operators_arrive = at + draw(self.parameters, "vault.unseal-by-people", rng)
                unsealed_at = until if until < FOREVER else operators_arrive
                exits_at = unsealed.next_at(at, False)
                sealed.append((at, min(unsealed_at, exits_at), cause))
        return windows_to_track(sealed)

    def build_voting_track(self, member: str, windows: list[Window], is_unsealed: Track[bool]) -> Track[bool]:
        """Return when a wiped member is a voter. It has no vote from its replacement until autopilot promotes it."""
        track: Track[bool] = Track(True)
        for _, replaced_at, _ in windows:
            if replaced_at == FOREVER:
                continue
            reconcile_s = draw(self.parameters, "vault.reconcile", self.streams.get(f"{member}/autopilot"))
            promotion_delay_s = self.parameters.value("vault.stabilization") + reconcile_s
            track.set(replaced_at, False, f"{member} rejoined and is not a voter yet")
            joined_at = is_unsealed.next_at(replaced_at, True)
            if joined_at < FOREVER:
                track.set(joined_at + promotion_delay_s, True, f"autopilot promoted {member} to voter")
        return track

    def build_disk_outages(self, voters: tuple[str, ...]) -> dict[str, list[Window]]:
        windows: dict[str, list[Window]] = {}
        for machine, at, duration_s in self.faults.effects.disks:
            if machine not in voters:
                continue
            rng = self.streams.get(f"{machine}/vault-member")
            if duration_s == FOREVER:  # The fault leaves the time to replace the member open.
                duration_s = draw(self.parameters, "vault.member-replace", rng)
            replaced_at = at + duration_s
            cause = f"{machine} lost its disk at {humanize_duration(at)}"
            windows.setdefault(machine, []).append((at, replaced_at, cause))
        return windows


def _list_pod_outages(member: str, group: RaftGroup, faults: FaultTracks, workload: str) -> list[Window]:
    spans = faults.list_power_outages(member)
    for name in (workload, group.name):
        spans += faults.list_failures(name)
    spans += faults.get_evictions(group.name, member)
    outages = []
    for start, end, _ in merge_windows(spans):
        first_cause = next(cause for span_start, _, cause in spans if span_start == start)
        outages.append((start, end, first_cause))
    return outages
