"""Layer 1, faults: from the scenario to what is powered, frozen, broken or rebooting, and when."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import KUBELET, Effects, Process, Window
from meshlab.simulate.scenario.scenario import FOREVER, Scenario, effects
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.streams import Streams


@dataclass
class Faults:
    """What the scenario does to the parts.

    ``power`` holds up, down or booting for every machine that ever leaves ``up``; ``frozen`` the machines that are
    paused; ``broken`` the other components that fail; ``halted`` the chains (by workload) whose whole network makes no
    blocks, which is nothing that our own parts do; ``disks`` (machine, at, lasts) the lost ones; ``clean_stops`` when a
    machine's services are stopped in order (a restart, not a loss of power); ``ended`` when single processes cannot
    run, though their machines do, and ``held`` when they are paused; ``stalled`` when a machine's disks let every write
    wait; ``full`` when a group of etcd refuses writes; ``kubelets`` when the kubelet of a machine is away; ``no_disk``
    from the loss of a data disk to its replacement; the rest is that of `Effects`.
    Machines and components that a scenario does not touch are not in it.
    """

    power: dict[str, Track[State]] = field(default_factory=dict)
    frozen: dict[str, Track[bool]] = field(default_factory=dict)
    broken: dict[str, Track[bool]] = field(default_factory=dict)
    halted: dict[str, Track[bool]] = field(default_factory=dict)
    disks: list[tuple[str, float, float]] = field(default_factory=list)
    clean_stops: dict[str, set[float]] = field(default_factory=dict)
    ended: dict[Process, list[Window]] = field(default_factory=dict)
    held: dict[Process, Track[bool]] = field(default_factory=dict)
    stalled: dict[str, Track[bool]] = field(default_factory=dict)
    full: dict[str, Track[bool]] = field(default_factory=dict)
    kubelets: dict[str, Track[bool]] = field(default_factory=dict)
    removed: dict[Process, list[Window]] = field(default_factory=dict)
    sealed: dict[Process, list[Window]] = field(default_factory=dict)
    mute: dict[Process, Track[bool]] = field(default_factory=dict)
    rewound: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    no_node: dict[str, list[Window]] = field(default_factory=dict)
    dead_voters: dict[str, list[Window]] = field(default_factory=dict)
    narrow: dict[str, Track[bool]] = field(default_factory=dict)
    no_disk: dict[str, list[Window]] = field(default_factory=dict)
    no_pods: Track[bool] = field(default_factory=lambda: _NEVER)
    events: list[Event] = field(default_factory=list)

    def power_of(self, machine: str) -> Track[State]:
        return self.power.get(machine) or _ALWAYS_UP

    def frozen_of(self, machine: str) -> Track[bool]:
        return self.frozen.get(machine) or _NEVER

    def halted_of(self, chain: str) -> Track[bool]:
        return self.halted.get(chain) or _NEVER

    def broken_of(self, component: str) -> Track[bool]:
        return self.broken.get(component) or _NEVER

    def ended_of(self, component: str, machine: str) -> list[Window]:
        """Gives from when until when one process cannot run; a window without length where it only ended once."""
        return self.ended.get((component, machine), [])

    def held_of(self, component: str, machine: str) -> Track[bool]:
        return self.held.get((component, machine)) or _NEVER

    def stalled_of(self, machine: str) -> Track[bool]:
        return self.stalled.get(machine) or _NEVER

    def full_of(self, group: str) -> Track[bool]:
        return self.full.get(group) or _NEVER

    def kubelet_away(self, machine: str) -> Track[bool]:
        return self.kubelets.get(machine) or _NEVER

    def with_kubelet(self, machine: str, time: float) -> float:
        """Gives when a machine has its kubelet, from `time` on: nobody else starts its containers."""
        return self.kubelet_away(machine).next_at(time, False)


_ALWAYS_UP: Track[State] = Track(State.UP)
_NEVER: Track[bool] = Track(False)


def apply_faults(topology: Topology, scenario: Scenario, parameters: Parameters, streams: Streams) -> Faults:
    """Gives the faults' effects. Boot durations come from ``machine.<name>.boot``, one draw per boot."""
    in_time = sorted(scenario.faults, key=lambda f: f.at)
    done = effects(in_time, topology)
    found = Faults(
        disks=done.disks,
        clean_stops=done.clean_stops,
        removed=done.removed,
        sealed=done.sealed,
        mute={process: windows_track(parts) for process, parts in done.mute.items()},
        rewound=done.rewound,
        no_node=done.no_node,
        dead_voters=done.dead_voters,
        no_pods=windows_track(done.no_pods),
    )
    found.events = [Event(fault.at, fault.names[0], str(fault), "fault") for fault in in_time]
    for tracks, windows in (
        (found.broken, done.broken),
        (found.frozen, done.frozen),
        (found.halted, done.halted),
        (found.stalled, done.stalled),
        (found.full, done.full),
        (found.narrow, done.narrow),
    ):
        tracks.update({name: windows_track(parts) for name, parts in windows.items()})
    found.ended = {process: merged(parts) for process, parts in done.ended.items()}
    found.held = {process: windows_track(parts) for process, parts in done.held.items()}
    found.kubelets = _kubelets(done, parameters, streams)
    found.no_disk = _without_disks(done, topology, parameters, streams)
    discovery = topology.discovery
    orchestrator = topology.orchestrator
    if discovery and discovery.within and discovery.within in found.broken:
        found.broken.setdefault(discovery.name, found.broken[discovery.within])
    locked = found.broken.get(orchestrator.name) if orchestrator and orchestrator.disk_encryption else None
    for machine in topology.machines:
        if machine.name in done.off:
            boot = parameters.distribution(f"machine.{machine.name}.boot")
            rng = streams.of(f"{machine.name}/boot")
            found.power[machine.name] = _power_track(
                sorted(done.off[machine.name]), lambda boot=boot, rng=rng: float(boot.sample(rng)), locked
            )
    return found


def tried_anew(ended: float, mended: float, parameters: Parameters) -> float:
    """Gives when Talos starts one of its services that ends again and again until `mended`: it tries every 5 s."""
    if mended == FOREVER:
        return FOREVER
    wait = parameters.value("etcd.service-restart")
    return ended + wait * max(1, math.ceil((mended - ended) / wait))


def _kubelets(done: Effects, parameters: Parameters, streams: Streams) -> dict[str, Track[bool]]:
    """Gives when kubelets are away: Talos starts one anew that ended, and none that hangs."""
    away: dict[str, list[Window]] = {}
    for (component, machine), windows in done.ended.items():
        if component == KUBELET:
            away[machine] = [
                (at, tried_anew(at, until, parameters), why) for at, until, why in merged(windows)
            ]
    for (component, machine), windows in done.held.items():
        if component == KUBELET:
            away.setdefault(machine, []).extend(windows)
    for machine, windows in done.narrow.items():
        for at, until, why in merged(windows):
            due = at + float(
                parameters.distribution("node.status-phase").sample(streams.of(f"{machine}/status"))
            )
            if due < until:
                away.setdefault(machine, []).append((due, until, f"{why}: node status updates hang"))
    return {machine: windows_track(windows) for machine, windows in away.items()}


def _without_disks(
    done: Effects, topology: Topology, parameters: Parameters, streams: Streams
) -> dict[str, list[Window]]:
    """Gives when machines have no data disk; where a fault does not say how long, the replacement is drawn."""
    found: dict[str, list[Window]] = {}
    for machine, at, lasts in done.disks:
        if lasts == FOREVER:
            own = (one.name for one in topology.workloads if one.is_blockchain and machine in one.machines)
            stream = streams.of(f"{next(own, machine)}/disk")
            lasts = float(parameters.distribution("disk.replace").sample(stream))
        found.setdefault(machine, []).append(
            (at, at + lasts, f"{machine} lost its data disk at {duration(at)}")
        )
    return found


def windows_track(windows: list[Window]) -> Track[bool]:
    """Gives a track that holds within the windows."""
    track: Track[bool] = Track(False)
    for start, end, cause in merged(windows):
        track.set(start, True, cause)
        if end < FOREVER:
            track.set(end, False, f"repaired at {duration(end)} ({cause})")
    return track


def merged(windows: list[Window]) -> list[Window]:
    """Gives the union of windows, in order; each keeps the cause of its first part."""
    found: list[Window] = []
    for start, end, cause in sorted(windows):
        if found and start <= found[-1][1]:
            found[-1] = (found[-1][0], max(end, found[-1][1]), found[-1][2])
        else:
            found.append((start, end, cause))
    return found


def _power_track(windows: list[Window], boot: object, locked: Track[bool] | None) -> Track[State]:
    track: Track[State] = Track(State.UP)
    ends = merged(windows)
    for index, (start, end, cause) in enumerate(ends):
        if end > start:
            track.set(start, State.DOWN, cause)
        if end == FOREVER:
            break
        draw = boot() if callable(boot) else 0.0
        track.set(end, State.BOOTING, f"power is back at {duration(end)}" if end > start else cause)
        ready = end + draw
        why = f"booted in {duration(draw)}"
        if locked is not None:
            unlocked = locked.next_at(ready, False)
            if unlocked > ready:
                why = "booted once Omni could unlock its disks"
            ready = unlocked
        following = ends[index + 1][0] if index + 1 < len(ends) else FOREVER
        if ready < following and ready < FOREVER:
            track.set(ready, State.UP, why)
    return track
