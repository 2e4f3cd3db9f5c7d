"""Simulation layer 1, faults: convert a scenario into tracks of when components are off, paused, failed or booting.

A track is a value over time. A window is a (start, end, cause) tuple in seconds. A replicate is one random run.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model.health.serving import BooleanConditions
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
    from numpy.random import Generator

    from meshlab.model.components import Component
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
    - ``no_disk``: the windows from the loss of a data disk until its replacement.
    - ``clean_stops``: the times of graceful shutdowns.
    - ``crashed``, ``paused``: faults of single processes on running machines.
    - ``over_quota``: whether an etcd cluster has exceeded its storage quota.
    - ``audit_blocked``: whether a Vault server cannot write its audit log.
    - ``mtu_blackhole``: whether large packets between a machine and the control plane are dropped.

    ``effects`` has the faults as the scenario states them, and the reboots of rolling operations.
    """

    effects: Effects
    power: dict[str, Track[State]] = field(default_factory=dict)
    frozen: dict[str, Track[bool]] = field(default_factory=dict)
    broken: dict[str, Track[bool]] = field(default_factory=dict)
    halted: dict[str, Track[bool]] = field(default_factory=dict)
    clean_stops: dict[str, set[float]] = field(default_factory=dict)
    crashed: dict[Process, list[Window]] = field(default_factory=dict)
    paused: dict[Process, Track[bool]] = field(default_factory=dict)
    disk_stalled: dict[str, Track[bool]] = field(default_factory=dict)
    over_quota: dict[str, Track[bool]] = field(default_factory=dict)
    kubelet_down: dict[str, Track[bool]] = field(default_factory=dict)
    audit_blocked: dict[Process, Track[bool]] = field(default_factory=dict)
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

    def list_power_outages(self, machine: str) -> list[Window]:
        """Return when a machine is off and when it is booting, as separate windows."""
        spans = self.get_power(machine).spans(FOREVER)
        return [(start, end, cause) for start, end, state, cause in spans if state is not State.UP]

    def list_failures(self, component: str) -> list[Window]:
        return list_windows(self.get_broken(component))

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


@dataclass
class ClusterInstant(BooleanConditions):
    """The cluster at one instant of a replicate, as the availability rules of `model.health.serving` query it."""

    topology: Topology
    faults: FaultTracks
    now: float

    def works(self, component: Component) -> bool:
        return not self.faults.get_broken(component.name).at(self.now)

    def running(self, machine: str) -> bool:
        return self.faults.get_power(machine).at(self.now) is State.UP

    def reaches_internet(self, machine: str) -> bool:
        return not self.faults.get_offline(machine).at(self.now)


def draw(parameters: Parameters, name: str, rng: Generator) -> float:
    """Return one random value of a parameter."""
    return float(parameters.distribution(name).sample(rng))


def apply_faults(
    topology: Topology, scenario: Scenario, parameters: Parameters, streams: RandomStreams
) -> FaultTracks:
    """Build the fault tracks. Each boot draws its duration from ``machine.<name>.boot``."""
    sorted_faults = sorted(scenario.faults, key=lambda f: f.at)
    effects = collect_effects(sorted_faults, topology)
    faults = FaultTracks(
        effects,
        clean_stops=effects.clean_stops,
        audit_blocked=_build_tracks(effects.audit_blocked),
        no_pods=windows_to_track(effects.no_pods),
        traffic=TrafficHistory(effects.requests, effects.internet),
        events=[Event(fault.at, fault.names[0], str(fault), "fault") for fault in sorted_faults],
        broken=_build_tracks(effects.failed),
        frozen=_build_tracks(effects.frozen),
        halted=_build_tracks(effects.halted),
        disk_stalled=_build_tracks(effects.stalled),
        over_quota=_build_tracks(effects.full),
        mtu_blackhole=_build_tracks(effects.mtu_black_holes),
        crashed={process: merge_windows(periods) for process, periods in effects.crashed.items()},
        paused=_build_tracks(effects.paused),
        kubelet_down=_build_kubelet_tracks(effects, parameters, streams),
        no_disk=_build_disk_outages(effects, topology, parameters, streams),
        offline=_build_offline_tracks(effects, topology),
    )
    discovery = topology.discovery
    # A discovery service fails with the component that hosts it, such as Omni.
    if discovery and discovery.within and discovery.within in faults.broken:
        faults.broken.setdefault(discovery.name, faults.broken[discovery.within])
    for site, hops in get_chain_shortages(topology).narrowed_hops.items():
        faults.saturated[site] = [w for hop in hops.values() for w in list_hop_outages(hop, effects)]
    for machine in topology.machines:
        if machine.name in faults.effects.powered_off:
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
    faults.effects.powered_off.setdefault(machine, []).append((time, time, cause))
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
        faults.effects.powered_off[machine], lambda: float(boot.sample(rng)), disks_locked
    )


def measure_halts(topology: Topology, scenario: Scenario) -> dict[str, float]:
    """Return the seconds for which the network of each affected chain is halted, within the horizon."""
    return {
        name: sum(min(end, scenario.horizon) - start for start, end, _ in merge_windows(windows))
        for name, windows in collect_effects(scenario.faults, topology).halted.items()
    }


def list_hop_outages(hop: Hop, effects: Effects) -> list[Window]:
    """Return when all redundant components of one hop to the internet have failed. The last failure is the cause."""
    outages, *others = (merge_windows(effects.failed.get(part.name, [])) for part in hop)
    for windows in others:
        outages = [
            (max(start, since), min(end, until), cause if start > since else other_cause)
            for start, end, cause in outages
            for since, until, other_cause in windows
            if max(start, since) < min(end, until)
        ]
    return outages


def _build_offline_tracks(effects: Effects, topology: Topology) -> dict[str, Track[bool]]:
    routes = get_internet_routes(topology)
    cut_paths = [path for path in effects.paths if cuts_path(path.loss, 2 * path.latency)]
    cut_uplinks = [fault for fault in effects.internet if cuts_path(fault.loss, 2 * fault.latency)]
    tracks = {}
    for site, hops in routes.hops.items():
        outages = [window for hop in hops for window in list_hop_outages(hop, effects)]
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
    effects: Effects, parameters: Parameters, streams: RandomStreams
) -> dict[str, Track[bool]]:
    """Return when each kubelet is down. Talos restarts a kubelet that exits, but not one that hangs."""
    outages: dict[str, list[Window]] = {}
    for (component, machine), windows in effects.crashed.items():
        if component == KUBELET:
            outages[machine] = [
                (at, compute_service_restart(at, until, parameters), reason)
                for at, until, reason in merge_windows(windows)
            ]
    for (component, machine), windows in effects.paused.items():
        if component == KUBELET:
            outages.setdefault(machine, []).extend(windows)
    for machine, windows in effects.mtu_black_holes.items():
        for at, until, reason in merge_windows(windows):
            # The kubelet's connection stalls at its next large message, which is a node status update.
            next_status_at = at + draw(parameters, "node.status-phase", streams.get(f"{machine}/status"))
            if next_status_at < until:
                outages.setdefault(machine, []).append(
                    (next_status_at, until, f"{reason}: node status updates hang")
                )
    return _build_tracks(outages)


def _build_disk_outages(
    effects: Effects, topology: Topology, parameters: Parameters, streams: RandomStreams
) -> dict[str, list[Window]]:
    """Return when machines lack their data disk. The replacement time is random unless the fault specifies it."""
    outages: dict[str, list[Window]] = {}
    for machine, at, duration_s in effects.disks:
        if duration_s == FOREVER:
            blockchain_nodes = (
                service.main.name
                for service in topology.platform.chain_services
                if machine in service.machines
            )
            stream = streams.get(f"{next(blockchain_nodes, machine)}/disk")
            duration_s = draw(parameters, "disk.replace", stream)
        outages.setdefault(machine, []).append(
            (at, at + duration_s, f"{machine} lost its data disk at {humanize_duration(at)}")
        )
    return outages


def windows_to_track(windows: list[Window], end_cause: str = "") -> Track[bool]:
    """Return a track that is true during the windows. `end_cause` says why they end, by default through a repair."""
    track: Track[bool] = Track(False)
    for start, end, cause in merge_windows(windows):
        track.set(start, True, cause)
        if end < FOREVER:
            track.set(end, False, end_cause or f"repaired at {humanize_duration(end)} ({cause})")
    return track


def list_windows(track: Track[bool], value: bool = True) -> list[Window]:
    """Return the windows in which a track has a value."""
    return [(start, end, cause) for start, end, current, cause in track.spans(FOREVER) if current == value]


def _build_tracks[K](windows: dict[K, list[Window]]) -> dict[K, Track[bool]]:
    return {key: windows_to_track(periods) for key, periods in windows.items()}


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
