"""Simulation layer 1, faults: convert a scenario into tracks of when components are off, paused, failed or booting.

A track is a value over time. A window is a (start, end, cause) tuple in seconds. A replicate is one random run.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.heartbeats import cuts_path
from meshlab.model.network.internet import Hop, cuts_off_gateway, get_internet_routes
from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.simulate.layers.traffic import TrafficHistory
from meshlab.simulate.scenario.kinds.interface import KUBELET, Effects, Process, Window
from meshlab.simulate.scenario.scenario import FOREVER, Scenario, collect_effects
from meshlab.simulate.tracks import Track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


@dataclass
class FaultTracks:
    """The direct effects of a scenario in one replicate. Unaffected components have no entries.

    - ``power``: whether a machine is up, down or booting.
    - ``frozen``, ``disk_stalled``: whether a machine is paused, and whether its disk writes block.
    - ``broken``: whether a component other than a machine has failed.
    - ``halted``: by workload, whether the external blockchain network has stopped.
    - ``disk_losses``, ``no_disk``: (machine, time, duration) of each loss, and the windows until replacement.
    - ``clean_stops``: the times of graceful shutdowns.
    - ``crashed``, ``paused``: faults of single processes on running machines.
    - ``over_quota``: whether an etcd cluster has exceeded its storage quota.
    - ``audit_blocked``: whether a Vault server cannot write its audit log.
    - ``mtu_blackhole``: whether large packets between a machine and the control plane are dropped.

    `Effects` describes the other fields.
    """

    power: dict[str, Track[State]] = field(default_factory=dict)
    powered_off: dict[str, list[Window]] = field(default_factory=dict)
    frozen: dict[str, Track[bool]] = field(default_factory=dict)
    broken: dict[str, Track[bool]] = field(default_factory=dict)
    halted: dict[str, Track[bool]] = field(default_factory=dict)
    disk_losses: list[tuple[str, float, float]] = field(default_factory=list)
    clean_stops: dict[str, set[float]] = field(default_factory=dict)
    crashed: dict[Process, list[Window]] = field(default_factory=dict)
    paused: dict[Process, Track[bool]] = field(default_factory=dict)
    disk_stalled: dict[str, Track[bool]] = field(default_factory=dict)
    over_quota: dict[str, Track[bool]] = field(default_factory=dict)
    kubelet_down: dict[str, Track[bool]] = field(default_factory=dict)
    removed: dict[Process, list[Window]] = field(default_factory=dict)
    """When a member is removed from its Raft group."""
    sealed: dict[Process, list[Window]] = field(default_factory=dict)
    audit_blocked: dict[Process, Track[bool]] = field(default_factory=dict)
    rewound: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    """By blockchain workload, the (time, seconds of blocks lost) of each rollback."""
    no_node: dict[str, list[Window]] = field(default_factory=dict)
    """When a machine's Node object is deleted."""
    dead_voters: dict[str, list[Window]] = field(default_factory=dict)
    """By Raft group, the windows of voters that were added but never start."""
    mtu_blackhole: dict[str, Track[bool]] = field(default_factory=dict)
    no_disk: dict[str, list[Window]] = field(default_factory=dict)
    no_pods: Track[bool] = field(default_factory=lambda: _NEVER)
    """Whether the API rejects pod creation."""
    evicted: dict[Process, list[Window]] = field(default_factory=dict)
    """When a pod of Vault or of a blockchain node is absent because a drain evicted it."""
    events: list[Event] = field(default_factory=list)
    offline: dict[str, Track[bool]] = field(default_factory=dict)
    """Whether a machine has no route to the internet."""
    saturated: dict[str, list[Window]] = field(default_factory=dict)
    """By site, when the uplinks that remain are too slow for its chain nodes."""
    traffic: TrafficHistory = field(default_factory=TrafficHistory)

    def get_offline(self, machine: str) -> Track[bool]:
        return self.offline.get(machine) or _NEVER

    def get_power(self, machine: str) -> Track[State]:
        return self.power.get(machine) or _ALWAYS_UP

    def get_frozen(self, machine: str) -> Track[bool]:
        return self.frozen.get(machine) or _NEVER

    def get_halted(self, chain: str) -> Track[bool]:
        return self.halted.get(chain) or _NEVER

    def get_broken(self, component: str) -> Track[bool]:
        return self.broken.get(component) or _NEVER

    def get_crashes(self, component: str, machine: str) -> list[Window]:
        """Return the windows in which a process cannot run. A single crash is a window of zero length."""
        return self.crashed.get((component, machine), [])

    def get_evictions(self, component: str, machine: str) -> list[Window]:
        return self.evicted.get((component, machine), [])

    def get_paused(self, component: str, machine: str) -> Track[bool]:
        return self.paused.get((component, machine)) or _NEVER

    def get_disk_stalled(self, machine: str) -> Track[bool]:
        return self.disk_stalled.get(machine) or _NEVER

    def get_over_quota(self, group: str) -> Track[bool]:
        return self.over_quota.get(group) or _NEVER

    def get_kubelet_down(self, machine: str) -> Track[bool]:
        return self.kubelet_down.get(machine) or _NEVER

    def find_kubelet_up_time(self, machine: str, time: float) -> float:
        """Return the first time at or after `time` when the kubelet is running and can start containers."""
        return self.get_kubelet_down(machine).next_at(time, False)


_ALWAYS_UP: Track[State] = Track(State.UP)
_NEVER: Track[bool] = Track(False)


def apply_faults(
    topology: Topology,
    scenario: Scenario,
    parameters: Parameters,
    streams: RandomStreams,
) -> FaultTracks:
    """Build the fault tracks. Each boot draws its duration from ``machine.<name>.boot``."""
    sorted_faults = sorted(scenario.faults, key=lambda f: f.at)
    fault_effects = collect_effects(sorted_faults, topology)
    faults = FaultTracks(
        powered_off=fault_effects.powered_off,
        disk_losses=fault_effects.disks,
        clean_stops=fault_effects.clean_stops,
        removed=fault_effects.removed,
        sealed=fault_effects.sealed,
        audit_blocked={
            process: windows_to_track(periods) for process, periods in fault_effects.audit_blocked.items()
        },
        rewound=fault_effects.rewound,
        no_node=fault_effects.no_node,
        dead_voters=fault_effects.dead_voters,
        no_pods=windows_to_track(fault_effects.no_pods),
        traffic=TrafficHistory(fault_effects.requests, fault_effects.internet),
    )
    faults.events = [Event(fault.at, fault.names[0], str(fault), "fault") for fault in sorted_faults]
    for tracks, windows in (
        (faults.broken, fault_effects.failed),
        (faults.frozen, fault_effects.frozen),
        (faults.halted, fault_effects.halted),
        (faults.disk_stalled, fault_effects.stalled),
        (faults.over_quota, fault_effects.full),
        (faults.mtu_blackhole, fault_effects.mtu_black_holes),
    ):
        tracks.update({name: windows_to_track(periods) for name, periods in windows.items()})
    faults.crashed = {process: merge_windows(periods) for process, periods in fault_effects.crashed.items()}
    faults.paused = {process: windows_to_track(periods) for process, periods in fault_effects.paused.items()}
    faults.kubelet_down = _build_kubelet_tracks(fault_effects, parameters, streams)
    faults.no_disk = _build_disk_outages(fault_effects, topology, parameters, streams)
    discovery = topology.discovery
    # A discovery service fails with the component that hosts it, such as Omni.
    if discovery and discovery.within and discovery.within in faults.broken:
        faults.broken.setdefault(discovery.name, faults.broken[discovery.within])
    faults.offline = _build_offline_tracks(fault_effects, topology)
    for site, hops in get_chain_shortages(topology).narrowed_hops.items():
        faults.saturated[site] = [w for hop in hops.values() for w in list_hop_outages(hop, fault_effects)]
    for machine in topology.machines:
        if machine.name in faults.powered_off:
            _update_power(faults, machine.name, topology, parameters, streams)
    return faults


def apply_reboot(
    faults: FaultTracks,
    machine: str,
    time: float,
    cause: str,
    topology: Topology,
    parameters: Parameters,
    streams: RandomStreams,
) -> None:
    """Add the graceful reboot of a rolling operation to `faults`."""
    faults.powered_off.setdefault(machine, []).append((time, time, cause))
    faults.clean_stops.setdefault(machine, set()).add(time)
    _update_power(faults, machine, topology, parameters, streams)


def _update_power(
    faults: FaultTracks, machine: str, topology: Topology, parameters: Parameters, streams: RandomStreams
) -> None:
    orchestrator = topology.orchestrator
    disks_locked = None
    if orchestrator and orchestrator.disk_encryption:
        offline = faults.get_offline(machine) if orchestrator.hosted == "saas" else _NEVER
        disks_locked = union_tracks(faults.get_broken(orchestrator.name), offline)
    boot = parameters.distribution(f"machine.{machine}.boot")
    rng = streams.borrow(f"{machine}/boot")
    faults.power[machine] = _build_power_track(
        faults.powered_off[machine], lambda: float(boot.sample(rng)), disks_locked
    )


def measure_halts(topology: Topology, scenario: Scenario) -> dict[str, float]:
    """Return the seconds for which the network of each affected chain is halted, within the horizon."""
    return {
        name: sum(min(end, scenario.horizon) - start for start, end, _ in merge_windows(windows))
        for name, windows in collect_effects(scenario.faults, topology).halted.items()
    }


def list_hop_outages(hop: Hop, fault_effects: Effects) -> list[Window]:
    """Return when all redundant components of one hop to the internet have failed. The last failure is the cause."""
    outages, *others = (merge_windows(fault_effects.failed.get(part.name, [])) for part in hop)
    for windows in others:
        outages = [
            (max(start, since), min(end, until), cause if start > since else other_cause)
            for start, end, cause in outages
            for since, until, other_cause in windows
            if max(start, since) < min(end, until)
        ]
    return outages


def _build_offline_tracks(fault_effects: Effects, topology: Topology) -> dict[str, Track[bool]]:
    routes = get_internet_routes(topology)
    cut_paths = [path for path in fault_effects.paths if cuts_path(path.loss, 2 * path.latency)]
    cut_uplinks = [fault for fault in fault_effects.internet if cuts_path(fault.loss, 2 * fault.latency)]
    tracks = {}
    for site, hops in routes.hops.items():
        outages = [window for hop in hops for window in list_hop_outages(hop, fault_effects)]
        outages += [fault.window for fault in cut_uplinks if site in fault.sites]
        # A partition matters only to a site that reaches the internet through another site.
        partitions = cut_paths if routes.gateways[site] else []
        if not (outages or partitions):
            continue
        for machine in topology.machines_in(site):
            cuts = (
                path.window for path in partitions if cuts_off_gateway(topology, machine.name, path.groups)
            )
            tracks[machine.name] = windows_to_track([*outages, *cuts])
    return tracks


def compute_service_restart(crashed_at: float, fixed_at: float, parameters: Parameters) -> float:
    """Return when Talos successfully restarts a service that crashes until `fixed_at`. It retries every 5 s."""
    if fixed_at == FOREVER:
        return FOREVER
    retry_interval_s = parameters.value("etcd.service-restart")
    return crashed_at + retry_interval_s * max(1, math.ceil((fixed_at - crashed_at) / retry_interval_s))


def _build_kubelet_tracks(
    fault_effects: Effects, parameters: Parameters, streams: RandomStreams
) -> dict[str, Track[bool]]:
    """Return when each kubelet is down. Talos restarts a kubelet that exits, but not one that hangs."""
    outages: dict[str, list[Window]] = {}
    for (component, machine), windows in fault_effects.crashed.items():
        if component == KUBELET:
            outages[machine] = [
                (at, compute_service_restart(at, until, parameters), reason)
                for at, until, reason in merge_windows(windows)
            ]
    for (component, machine), windows in fault_effects.paused.items():
        if component == KUBELET:
            outages.setdefault(machine, []).extend(windows)
    for machine, windows in fault_effects.mtu_black_holes.items():
        for at, until, reason in merge_windows(windows):
            # The kubelet's connection stalls at its next large message, which is a node status update.
            status_phase = parameters.distribution("node.status-phase")
            next_status_at = at + float(status_phase.sample(streams.get(f"{machine}/status")))
            if next_status_at < until:
                outages.setdefault(machine, []).append(
                    (next_status_at, until, f"{reason}: node status updates hang")
                )
    return {machine: windows_to_track(windows) for machine, windows in outages.items()}


def _build_disk_outages(
    fault_effects: Effects, topology: Topology, parameters: Parameters, streams: RandomStreams
) -> dict[str, list[Window]]:
    """Return when machines lack their data disk. The replacement time is random unless the fault specifies it."""
    outages: dict[str, list[Window]] = {}
    for machine, at, duration_s in fault_effects.disks:
        if duration_s == FOREVER:
            blockchain_nodes = (
                service.main.name
                for service in topology.platform.chain_services
                if machine in service.machines
            )
            stream = streams.get(f"{next(blockchain_nodes, machine)}/disk")
            duration_s = float(parameters.distribution("disk.replace").sample(stream))
        outages.setdefault(machine, []).append(
            (at, at + duration_s, f"{machine} lost its data disk at {humanize_duration(at)}")
        )
    return outages


def windows_to_track(windows: list[Window]) -> Track[bool]:
    """Return a track that is true during the windows."""
    track: Track[bool] = Track(False)
    for start, end, cause in merge_windows(windows):
        track.set(start, True, cause)
        if end < FOREVER:
            track.set(end, False, f"repaired at {humanize_duration(end)} ({cause})")
    return track


def merge_windows(windows: list[Window]) -> list[Window]:
    """Sort and merge overlapping windows. A merged window keeps its earliest cause."""
    union: list[Window] = []
    for start, end, cause in sorted(windows):
        if union:
            last_start, last_end, last_cause = union[-1]
            if start <= last_end:
                union[-1] = (last_start, max(end, last_end), last_cause)
                continue
        union.append((start, end, cause))
    return union


def _build_power_track(
    windows: list[Window], boot: Callable[[], float], disks_locked: Track[bool] | None
) -> Track[State]:
    """Return a machine's states, given the windows in which it is off.

    `boot` samples a boot duration. No boot completes while `disks_locked` is true; None means that the disks do
    not depend on Omni.
    """
    track: Track[State] = Track(State.UP)
    outages = merge_windows(windows)
    next_starts = [start for start, _, _ in outages[1:]] + [FOREVER]
    for (start, end, cause), next_outage in zip(outages, next_starts, strict=False):
        if end > start:  # A reboot is a window of zero length.
            track.set(start, State.DOWN, cause)
        if end == FOREVER:
            break
        boot_s = boot()
        track.set(end, State.BOOTING, f"power is back at {humanize_duration(end)}" if end > start else cause)
        ready_at = end + boot_s
        reason = f"booted in {humanize_duration(boot_s)}"
        if disks_locked is not None:
            unlocked_at = disks_locked.next_at(ready_at, False)
            if unlocked_at > ready_at:
                reason = "booted once Omni could unlock its disks"
            ready_at = unlocked_at
        if ready_at < next_outage and ready_at < FOREVER:
            track.set(ready_at, State.UP, reason)
    return track
