"""Simulation layer 7, objectives: state histories of the mesh and other components, and downtime statistics.

Statistics are taken over replicates (random runs), each of which lasts `horizon` seconds. The underlay is the
physical network, and an epoch is a period in which it does not change. The overlay is the WireGuard mesh. A track
is a value over time, and a flow is the track of whether one direction of a tunnel carries packets.
"""

import math
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, pairwise

from meshlab.model.components import Component, Service
from meshlab.model.health.serving import management_available, mesh_available, needs_internet, workers_by_site
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder, Timeline
from meshlab.model.topology import Topology
from meshlab.simulate.layers.clients import REQUEST_TYPES, get_client_intervals
from meshlab.simulate.layers.control_plane import build_contact_track
from meshlab.simulate.layers.faults import ClusterInstant, FaultTracks
from meshlab.simulate.layers.overlay import OverlayHistory, Tunnel
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.scenario.kinds.interface import KUBELET, Process, format_process_name
from meshlab.simulate.tracks import Track, collect_change_times


@dataclass(frozen=True)
class ServiceOutlook:
    """A service's downtime over the replicates, in seconds, and its mean availability over the horizon.

    `degraded_p50` is the median time, in seconds, for which it was serving but degraded, for example with a voter
    missing. `recovered` is the fraction of replicates in which it is serving at the horizon; below 1, the
    simulation ended during an outage and the downtime is a lower bound. `still_degraded` is the fraction in which
    it is degraded at the horizon.
    """

    mean: float
    p05: float
    p50: float
    p95: float
    availability: float
    degraded_p50: float = 0.0
    recovered: float = 1.0
    still_degraded: float = 0.0

    @property
    def truncated(self) -> bool:
        """Whether the horizon cut off an outage in any replicate."""
        return self.recovered < 1

    def to_dict(self) -> dict[str, object]:
        return {
            "downtime_s": {"mean": self.mean, "p05": self.p05, "p50": self.p50, "p95": self.p95},
            "availability": self.availability,
            "degraded_p50_s": self.degraded_p50,
            "recovered": self.recovered,
            "truncated": self.truncated,
            "still_degraded": self.still_degraded,
        }


def summarize_services(
    timelines: Sequence[Timeline], horizon: float, services: Iterable[str]
) -> dict[str, ServiceOutlook]:
    """Return the downtime statistics of each given service that appears in the timelines."""
    by_service: dict[str, ServiceOutlook] = {}
    for service in services:
        histories = [timeline.get_intervals(service) for timeline in timelines]
        if any(histories):
            by_service[service] = _summarize_histories(histories, horizon)
    return by_service


def measure_common_outage(timeline: Timeline, components: Sequence[str]) -> float:
    """Return the seconds in which none of the components serves; 0 if there are none."""
    changes = []
    for name in components:
        for interval in timeline.get_intervals(name):
            if not interval.state.serving:
                changes += [(interval.start, +1), (interval.end, -1)]
    down_count = 0
    durations = []
    for (start, step), (end, _) in pairwise(sorted(changes)):
        down_count += step
        if down_count == len(components):
            durations.append(end - start)
    return sum(durations)


def summarize_clients(timelines: Sequence[Timeline], horizon: float) -> dict[str, dict[str, ServiceOutlook]]:
    """Return client downtime statistics by service and request type, for the services in the timelines."""
    by_service: dict[str, dict[str, ServiceOutlook]] = {}
    for service, kinds in REQUEST_TYPES.items():
        if not any(service in timeline.components for timeline in timelines):
            continue
        by_service[service] = {
            kind: _summarize_histories(
                [get_client_intervals(timeline, service, kind) for timeline in timelines], horizon
            )
            for kind in kinds
        }
    return by_service


def _summarize_histories(histories: Sequence[Sequence[Interval]], horizon: float) -> ServiceOutlook:
    import numpy as np

    downtimes = [sum(i.length for i in history if not i.state.serving) for history in histories]
    degraded_times = [sum(i.length for i in history if i.state is State.DEGRADED) for history in histories]
    final_states = [next((i.state for i in history if i.end >= horizon), State.UP) for history in histories]
    p05, p50, p95 = (float(q) for q in np.quantile(downtimes, [0.05, 0.5, 0.95]))
    mean = float(np.mean(downtimes))
    return ServiceOutlook(
        mean,
        p05,
        p50,
        p95,
        availability=1 - mean / horizon,
        degraded_p50=float(np.median(degraded_times)),
        recovered=sum(state.serving for state in final_states) / len(final_states),
        still_degraded=final_states.count(State.DEGRADED) / len(final_states),
    )


def build_machine_intervals(
    topology: Topology, faults: FaultTracks, overlay: OverlayHistory, horizon: float
) -> list[Interval]:
    """Return the machines' states. A running machine with no path to the control plane is `unreachable`."""
    intervals: list[Interval] = []
    control_plane = tuple(machine.name for machine in topology.control_plane)
    for machine in topology.machines:
        power = faults.get_power(machine.name)
        contact = build_contact_track(machine.name, control_plane, faults, overlay)
        builder = IntervalBuilder(machine.name, cause=power.cause_at(0.0))
        for now in sorted({*power.times, *contact.times}):
            if now >= horizon:
                break
            state = power.at(now)
            reason = power.cause_at(now)
            if state is State.UP and not contact.at(now):
                state = State.UNREACHABLE
                reason = contact.cause_at(now)
            elif state is State.UP and builder.state is State.UNREACHABLE:
                reason = "reachable from the control plane again"
            builder.set_state(now, state, reason)
        intervals += builder.build(horizon)
    return intervals


def build_failure_intervals(
    topology: Topology, faults: FaultTracks, horizon: float, always: Iterable[str]
) -> list[Interval]:
    """Return the states of failed places, uplinks, KMS and registry, and of the components in `always`."""
    intervals: list[Interval] = []
    kinds = ("site", "zone", "host", "uplink", "kms", "registry")
    component_names = {*always, *(name for name in faults.broken if topology[name].kind in kinds)}
    for name in sorted(component_names):
        builder = IntervalBuilder(name)
        for time, _, broken, cause in faults.get_broken(name).spans(horizon):
            builder.set_state(time, State.DOWN if broken else State.UP, cause)
        intervals += builder.build(horizon)
    return intervals


def build_process_intervals(
    faults: FaultTracks,
    running: Mapping[Process, Track[bool]],
    sealed: Mapping[Process, Track[bool]],
    horizon: float,
) -> list[Interval]:
    """Return the states of the processes in `running` that a fault targets."""
    intervals: list[Interval] = []
    stuck_kubelets = ((KUBELET, machine) for machine in faults.mtu_blackhole)
    targeted_processes = {
        *faults.crashed,
        *faults.paused,
        *faults.effects.removed,
        *faults.effects.sealed,
        *stuck_kubelets,
    }
    for process in sorted(running.keys() & targeted_processes):
        is_running = running[process]
        paused = faults.get_paused(*process)
        is_sealed = sealed.get(process, Track(False))
        builder = IntervalBuilder(format_process_name(*process))
        for now in collect_change_times([is_running, paused, is_sealed]):
            if now < horizon:
                if is_running.at(now) and not paused.at(now):
                    state = State.UP
                else:
                    state = State.SEALED if is_sealed.at(now) else State.DOWN
                reason = paused.cause_at(now) if paused.at(now) else is_running.cause_at(now)
                builder.set_state(now, state, reason or "the process resumed")
        intervals += builder.build(horizon)
    return intervals


def build_link_intervals(topology: Topology, underlay: Underlay, horizon: float) -> list[Interval]:
    """Return the states of the links that a scenario affects. A link is down when it passes no traffic."""
    intervals: list[Interval] = []
    if underlay.fault_free:
        return intervals
    for index, link in enumerate(topology.links):
        pairs = underlay.link == index  # A mask of the pairs of machines whose traffic uses the link.
        if not pairs.any():
            continue
        epochs = range(len(underlay.times))
        all_open = [bool(underlay.open[epoch, pairs].all()) for epoch in epochs]
        any_open = [bool(underlay.open[epoch, pairs].any()) for epoch in epochs]
        normal_loss = link.loss + 1e-12  # The margin absorbs rounding errors.
        is_impaired = [
            (underlay.latency[epoch, pairs] > 0).any() or (underlay.loss[epoch, pairs] > normal_loss).any()
            for epoch in epochs
        ]
        if all(all_open) and not any(is_impaired):
            continue
        builder = IntervalBuilder(link.name, cause=underlay.causes[0])
        for epoch, time in enumerate(underlay.times):
            if time >= horizon:
                break
            if not any_open[epoch]:
                state = State.DOWN
            elif is_impaired[epoch] or not all_open[epoch]:
                state = State.DEGRADED
            else:
                state = State.UP
            builder.set_state(time, state, underlay.causes[epoch])
        intervals += builder.build(horizon)
    return intervals


@dataclass
class _MeshInstant(ClusterInstant):
    """An instant at which a path between running machines also needs its WireGuard session.

    `valid_until` is the next change of any machine or tunnel that has been read. Until then, answers stay the same.
    """

    overlay: OverlayHistory
    valid_until: float = math.inf

    def _read[V](self, track: Track[V]) -> V:
        index = bisect_right(track.times, self.now)
        if index < len(track.times) and track.times[index] < self.valid_until:
            self.valid_until = track.times[index]
        return track.values[index - 1]

    def running(self, machine: str) -> bool:
        return self._read(self.faults.get_power(machine)) is State.UP

    def path(self, a: str, b: str) -> bool:
        if self.running(a) and self.running(b):
            forward, backward, _ = self.overlay.get_tunnel(a, b)
            return self._read(forward) and self._read(backward)
        underlay = self.overlay.underlay
        return (
            super().path(a, b)
            and underlay.get_path(a, b).at(self.now)
            and underlay.get_path(b, a).at(self.now)
        )

    def works(self, component: Component) -> bool:
        if component is self.topology.overlay:
            return not self.overlay.mesh_down.at(self.now)
        return super().works(component)


def build_mesh_intervals(
    name: str,
    topology: Topology,
    underlay: Underlay,
    faults: FaultTracks,
    overlay: OverlayHistory,
    horizon: float,
) -> list[Interval]:
    """Return the mesh's states: down by `mesh_available`, degraded while any two running machines cannot talk."""
    service = next((s for s in topology.services if s.name == name), Service(name=name, role="mesh"))
    sites = workers_by_site(topology, underlay.class_of.get)
    key_machines = [*(m.name for m in topology.control_plane), *(worker for site in sites for worker in site)]
    broken = faults.get_broken(name)
    network_times = {*underlay.times, *broken.times, *overlay.mesh_down.times}
    power_times = collect_change_times(faults.power.values())
    # By time, the pairs that disconnect, each with the flow that is down, and those that reconnect, with None.
    changes: dict[float, list[tuple[tuple[str, str], Track[bool] | None]]] = {}
    power = {machine.name: faults.get_power(machine.name) for machine in topology.machines}
    for a, b in _select_pairs(key_machines, underlay, faults, overlay):
        for time, down_flow in _iter_disconnections(overlay.get_tunnel(a, b), power[a], power[b]):
            changes.setdefault(time, []).append(((a, b), down_flow))
    disconnected: dict[tuple[str, str], Track[bool]] = {}
    builder = IntervalBuilder(name)
    is_available, valid_until = True, 0.0
    for now in sorted(time for time in {*network_times, *power_times, *changes} if time < horizon):
        for pair, down_flow in changes.get(now, ()):
            if down_flow:
                disconnected[pair] = down_flow
            else:
                del disconnected[pair]
        if now >= valid_until or now in network_times:
            instant = _MeshInstant(topology, faults, now, overlay)
            is_available, valid_until = mesh_available(instant, service, sites), instant.valid_until
        state = State.DOWN
        if is_available:
            state = State.DEGRADED if disconnected else State.UP
        if state is builder.state:
            continue
        broken_pairs = sorted(disconnected)
        reasons = (
            _explain_disconnection(overlay, underlay, a, b, flow=disconnected[a, b], now=now)
            for a, b in broken_pairs
        )
        reason = next(filter(None, reasons), "")
        if state is State.DOWN:
            if broken.at(now):
                reason = broken.cause_at(now)
            elif not any(power[machine.name].at(now) is State.UP for machine in topology.control_plane):
                reason = "no control-plane node is running"
            reason = reason or "a site has no network path to a majority of the control plane"
        elif state is State.DEGRADED:
            reason = (
                f"{len(broken_pairs)} pair{'s' if len(broken_pairs) > 1 else ''} disconnected "
                f"({' and '.join(broken_pairs[0])}: {reason})"
            )
        builder.set_state(now, state, reason or "all running machines can reach each other")
    return builder.build(horizon)


def _iter_disconnections(
    tunnel: Tunnel, power_a: Track[State], power_b: Track[State]
) -> Iterator[tuple[float, Track[bool] | None]]:
    """Yield each time at which two running machines lose a flow, with that flow, or with None when that ends."""
    forward, backward, _ = tunnel
    previous = None
    for now in sorted({*forward.times, *backward.times, *power_a.times, *power_b.times}):
        down_flow = None
        if power_a.at(now) is State.UP and power_b.at(now) is State.UP:
            down_flow = next((flow for flow in (forward, backward) if not flow.at(now)), None)
        if down_flow is not previous:
            yield now, down_flow
        previous = down_flow


def _explain_disconnection(
    overlay: OverlayHistory, underlay: Underlay, a: str, b: str, flow: Track[bool], now: float
) -> str:
    for name in (a, b):
        if name in overlay.peers_discovered and not overlay.peers_discovered[name].at(now):
            return f"{name} has booted but has not discovered its KubeSpan peers yet"
    if underlay.get_path(a, b).at(now) and underlay.get_path(b, a).at(now):
        return f"no WireGuard handshake since {flow.cause_at(now)}"
    return flow.cause_at(now)


def _select_pairs(
    key_machines: list[str], underlay: Underlay, faults: FaultTracks, overlay: OverlayHistory
) -> list[tuple[str, str]]:
    """Return the machine pairs to check: class representatives with each other and with every faulted machine.

    A class is a set of machines that the underlay treats identically. Its second member covers the paths within it.
    """
    faulted_machines = sorted(faults.power.keys() | faults.frozen.keys())
    first_members = [members[0] for members in underlay.members]
    second_members = [members[1] for members in underlay.members if len(members) > 1]
    representatives = {*first_members, *second_members, *key_machines}
    names = sorted({*faulted_machines, *representatives})
    return [
        (a, b)
        for a, b in combinations(names, 2)
        if (a in representatives or b in representatives) and not overlay.is_always_up(a, b)
    ]


def build_management_intervals(topology: Topology, faults: FaultTracks, horizon: float) -> list[Interval]:
    """Return the states of the management services (Omni), which are degraded while a machine cannot reach them."""
    intervals: list[Interval] = []
    for service in topology.services:
        if service.role != "management":
            continue
        builder = IntervalBuilder(service.name)
        names = [service.name, *(m for m in service.members if m in topology)]
        offline = list(faults.offline.values()) if needs_internet(topology, service) else []
        tracks = [*offline, *(faults.get_broken(n) for n in names)]
        power_tracks = [faults.get_power(n) for n in names]
        change_times = {*collect_change_times(tracks), *collect_change_times(power_tracks)}
        for now in sorted(time for time in change_times if time < horizon):
            if not management_available(ClusterInstant(topology, faults, now), service):
                causes = [t.cause_at(now) for t in power_tracks if t.at(now) is not State.UP]
                causes += [t.cause_at(now) for t in tracks if t.at(now)]
                builder.set_state(now, State.DOWN, causes[-1])
            elif causes := [track.cause_at(now) for track in offline if track.at(now)]:
                builder.set_state(now, State.DEGRADED, f"some machines cannot reach Omni: {causes[0]}")
            elif now > 0:
                builder.set_state(now, State.UP, "responding again")
        intervals += builder.build(horizon)
    return intervals
