"""Simulation layer 3, overlay: when each direction of each tunnel of KubeSpan, the Talos WireGuard mesh,
carries packets. Results are tracks (values over time), and a flow is the track of one direction.

The rules follow WireGuard's timers and the Talos peer state machine:

- Session keys are renewed every 120 s and expire after 180 s. After a shorter partition, traffic resumes
  immediately. After a longer one it waits up to 5.33 s for the next handshake attempt by either side.
- A handshake needs both directions. In a one-way partition, the open direction works until the keys expire.
- A rebooted machine has its key on disk, but must fetch its peers from the discovery service. It then starts a
  handshake immediately (measured: 8 ms).
- A peer is marked down 275 s after its last handshake. With a check every 30 s, that is 155-305 s after it is lost,
  and its traffic is dropped meanwhile. Other endpoints are then tried, at 15-45 s per wrong endpoint.
- A cross-site pair may then stay down until its next change (Talos issue 13160). The probability,
  `kubespan.stuck-pair`, is unknown and defaults to 0.
- With `allow-down-peer-bypass`, down peers in one site use the direct, unencrypted path.
- Two peers behind NAT at different sites never connect, nor do two whose firewalls block the port.
- If the tunnel MTU (1420) plus 60 bytes of overhead exceeds the path MTU, only small packets pass. Talos reports the
  peers as up, but TLS connections hang.
- After an outage longer than the 30 min record TTL, discovery may return no peers, which drops the whole mesh.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.network.reachability import WIREGUARD_OVERHEAD, describe_blocker, exceeds_mtu
from meshlab.model.states import State
from meshlab.model.timeline import Event
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.layers.faults import FaultTracks, draw, windows_to_track
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.components import Link
    from meshlab.model.network.heartbeats import Heartbeat
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


@dataclass
class OverlayTimers:
    """WireGuard and KubeSpan timers in seconds. `p_stuck` is the probability that a pair stays down."""

    rekey_after: float
    reject_after: float
    peer_down: float
    """The time without a handshake after which Talos marks a peer down."""
    tick: float
    """The interval at which Talos re-evaluates its peers."""
    endpoint_timeout: float
    retry: float
    """The longest interval between handshake attempts."""
    p_stuck: float = 0.0

    @classmethod
    def from_parameters(cls, parameters: Parameters) -> OverlayTimers:
        value = parameters.value
        return cls(
            rekey_after=value("wireguard.rekey-after"),
            reject_after=value("wireguard.reject-after"),
            peer_down=value("kubespan.peer-down-interval"),
            tick=value("kubespan.reconcile-tick"),
            endpoint_timeout=value("kubespan.endpoint-timeout"),
            retry=parameters.distribution("wireguard.retry").quantile(0.999999),
            p_stuck=value("kubespan.stuck-pair"),
        )

    def compute_last_rekey(self, keyed_at: float, now: float) -> float:
        return keyed_at + self.rekey_after * ((now - keyed_at) // self.rekey_after)


class Tunnel(NamedTuple):
    """The history of the tunnel between two machines. `forward` starts at the one whose name sorts first."""

    forward: Track[bool]
    backward: Track[bool]
    events: list[Event]


class _PeerCondition(NamedTuple):
    """What all tunnels of one machine depend on, between two changes."""

    power: State
    is_up: bool
    power_cause: str
    is_frozen: bool
    frozen_cause: str
    has_discovered: bool


class _PathCondition(NamedTuple):
    """What all tunnels on one path depend on, between two changes."""

    directions: tuple[bool, bool]
    """Whether the path is open forward, and backward."""
    is_mesh_down: bool
    cause: str


class _FinalLoss(NamedTuple):
    """When a machine loses power for good, or infinity, and the flow of its tunnels."""

    time: float
    flow: Track[bool]


@dataclass
class OverlayHistory:
    """The mesh of one replicate (random run). Tunnels are simulated on demand and cached."""

    topology: Topology
    underlay: Underlay
    faults: FaultTracks
    streams: RandomStreams
    timers: OverlayTimers
    peers_discovered: dict[str, Track[bool]]
    """Whether each rebooted machine has fetched its peers from the discovery service."""
    mesh_down: Track[bool]
    _tunnels: dict[tuple[str, str], Tunnel] = field(default_factory=dict)
    _conditions: dict[str, Track[_PeerCondition]] = field(default_factory=dict)
    _path_conditions: dict[tuple[Track[bool], Track[bool]], Track[_PathCondition]] = field(
        default_factory=dict
    )

    @property
    def events(self) -> list[Event]:
        """The events of the tunnels that have been simulated so far."""
        return [event for tunnel in self._tunnels.values() for event in tunnel.events]

    def get_tunnel(self, a: str, b: str) -> Tunnel:
        pair = (a, b) if a <= b else (b, a)
        tunnel = self._tunnels.get(pair)
        if tunnel is None:
            tunnel = self._tunnels[pair] = self._simulate_pair(*pair)
        return tunnel

    def get_flow(self, a: str, b: str) -> Track[bool]:
        """Return when packets from machine a reach machine b."""
        tunnel = self.get_tunnel(a, b)
        return tunnel.forward if a <= b else tunnel.backward

    def get_heartbeat_flow(self, a: str, b: str, heartbeat: Heartbeat, connection: str) -> Track[bool]:
        """Return when heartbeats from machine a reach machine b in time. `connection` names their random stream."""
        flow = self.get_flow(a, b)
        if not self.underlay.can_stall(heartbeat):
            return flow
        return subtract_track(flow, self.underlay.draw_stalls(a, b, heartbeat, self.streams, connection))

    def is_always_up(self, a: str, b: str) -> bool:
        """Return whether nothing affects the tunnel in this replicate."""
        power, frozen = self.faults.power, self.faults.frozen
        if a in power or b in power or a in frozen or b in frozen or any(self.mesh_down.values):
            return False
        class_a = self.underlay.class_of[a]
        class_b = self.underlay.class_of[b]
        return self.underlay.always_open[class_a][class_b] and not _find_blocker(self.topology, a, b)

    def update_machine(self, machine: str, parameters: Parameters) -> None:
        """Follow a change of one machine's power in `faults`. The other machines' tunnels stay as they are."""
        self.peers_discovered[machine] = _build_discovery_track(
            machine, self.topology, parameters, self.faults, self.streams
        )
        self._conditions.pop(machine, None)
        self._final_losses.pop(machine, None)
        for pair in [pair for pair in self._tunnels if machine in pair]:
            del self._tunnels[pair]

    def get_conditions(self, machine: str) -> Track[_PeerCondition]:
        """Return a machine's power, pauses and discovery as one track."""
        if machine not in self._conditions:
            power, frozen = self.faults.get_power(machine), self.faults.get_frozen(machine)
            discovered = self.peers_discovered.get(machine, _ALWAYS_OPEN)

            def read(now: float) -> _PeerCondition:
                state = power.at(now)
                return _PeerCondition(
                    power=state,
                    is_up=state is State.UP,
                    power_cause=power.cause_at(now),
                    is_frozen=frozen.at(now),
                    frozen_cause=frozen.cause_at(now),
                    has_discovered=discovered.at(now),
                )

            track = self._conditions[machine] = Track(read(0.0))
            for now in sorted({*power.times, *frozen.times, *discovered.times})[1:]:
                track.set(now, read(now))
        return self._conditions[machine]

    def get_path_conditions(self, forward: Track[bool], backward: Track[bool]) -> Track[_PathCondition]:
        """Return both directions of a path and the outages of the mesh as one track."""
        if (forward, backward) not in self._path_conditions:
            track = self._path_conditions[forward, backward] = Track(_PathCondition((True, True), False, ""))
            for now in collect_change_times([forward, backward, self.mesh_down]):
                is_mesh_down = self.mesh_down.at(now)
                if is_mesh_down:
                    cause = self.mesh_down.cause_at(now)
                elif not forward.at(now):
                    cause = forward.cause_at(now)
                elif not backward.at(now):
                    cause = backward.cause_at(now)
                else:
                    cause = forward.cause_at(now) or backward.cause_at(now)
                track.set(now, _PathCondition((forward.at(now), backward.at(now)), is_mesh_down, cause))
        return self._path_conditions[forward, backward]

    def _simulate_pair(self, a: str, b: str) -> Tunnel:
        if self.is_always_up(a, b):
            return Tunnel(_ALWAYS_OPEN, _ALWAYS_OPEN, [])
        if blocker := _find_blocker(self.topology, a, b):
            closed = Track(False, blocker)
            return Tunnel(closed, closed, [])
        return self._simulate_loss(a, b) or _TunnelSimulation(self, a, b).run()

    def _simulate_loss(self, a: str, b: str) -> Tunnel | None:
        """Return the tunnel if nothing happens to it but that machines lose power for good, or else None.

        This is a shortcut with the same result as `_TunnelSimulation`, for the many tunnels of a lost site.
        """
        losses = self._final_losses
        if a not in losses or b not in losses:
            return None
        if not self.underlay.always_open[self.underlay.class_of[a]][self.underlay.class_of[b]]:
            return None
        lost_at, flow = losses[a] if losses[a].time <= losses[b].time else losses[b]
        rng, timers = self.streams.borrow(f"tunnel/{a}/{b}"), self.timers
        keyed_at = timers.compute_last_rekey(-rng.random() * timers.rekey_after, lost_at)
        marked_down_at = keyed_at + timers.peer_down + rng.random() * timers.tick
        events = [_create_peer_down_event(a, b, keyed_at, marked_down_at)]
        return Tunnel(flow, flow, events if lost_at <= marked_down_at else [])

    @cached_property
    def _final_losses(self) -> dict[str, _FinalLoss]:
        """The machines that have no fault, or only one loss of power from which they never return."""
        losses: dict[str, _FinalLoss] = {}
        if self.topology.overlay is None or any(self.mesh_down.values):
            return losses
        for name in {machine.name for machine in self.topology.machines} - self.faults.frozen.keys():
            power = self.faults.get_power(name)
            flow = Track(True, self.underlay.causes[0])
            if power.values == [State.UP, State.DOWN]:
                flow.set(power.times[1], False, power.causes[1])
                losses[name] = _FinalLoss(power.times[1], flow)
            elif name not in self.faults.power:
                losses[name] = _FinalLoss(FOREVER, flow)
        return losses


@cache_per_topology
def _find_blocker(topology: Topology, a: str, b: str) -> str:
    """Return why a tunnel never works, or an empty string."""
    link = topology.link_between(a, b)
    black_hole = describe_black_hole(topology, link) if link is not None else ""
    return describe_blocker(topology, topology.machine(a), topology.machine(b)) or black_hole


_ALWAYS_OPEN: Track[bool] = Track(True)


def describe_black_hole(topology: Topology, link: Link) -> str:
    """Explain why a link drops full-size tunnel packets, or return an empty string if they fit.

    This assumes that a firewall drops fragments or path MTU discovery messages. Otherwise the link is only slower.
    """
    mesh = topology.overlay
    if mesh is None or not exceeds_mtu(topology, link):
        return ""
    max_mtu = link.mtu - WIREGUARD_OVERHEAD
    return (
        f"full-size packets are dropped on {link.name}: tunnel MTU {mesh.mtu} plus {WIREGUARD_OVERHEAD} bytes of "
        f"overhead exceeds the link MTU {link.mtu} (set the mesh's mtu to {max_mtu}); "
        "KubeSpan peers are up, but TLS connections hang"
    )


def build_overlay(
    topology: Topology,
    parameters: Parameters,
    underlay: Underlay,
    faults: FaultTracks,
    streams: RandomStreams,
) -> OverlayHistory:
    """Build the overlay of one replicate, determining when each rebooted machine rediscovers its peers."""
    peers_discovered = {
        name: _build_discovery_track(name, topology, parameters, faults, streams) for name in faults.power
    }
    timers = OverlayTimers.from_parameters(parameters)
    mesh_down = _build_mesh_outages(topology, parameters, faults, streams)
    return OverlayHistory(
        topology, underlay, faults, streams, timers, peers_discovered=peers_discovered, mesh_down=mesh_down
    )


def _build_discovery_track(
    name: str, topology: Topology, parameters: Parameters, faults: FaultTracks, streams: RandomStreams
) -> Track[bool]:
    """Return when a machine knows its peers. It fetches them after each boot."""
    discovery = topology.discovery
    discovery_down = faults.get_broken(discovery.name) if discovery else Track(False)
    omni = topology.orchestrator
    is_self_hosted = discovery and discovery.within and omni and omni.hosted == "self"
    unreachable = discovery_down if is_self_hosted else union_tracks(discovery_down, faults.get_offline(name))
    rng = streams.borrow(f"{name}/discovery")
    power = faults.get_power(name)
    track: Track[bool] = Track(power.at(0.0) is State.UP, power.cause_at(0.0))
    for time, state, cause in power.changes():
        if state is not State.UP or topology.overlay is None:
            track.set(time, state is State.UP, cause)
        elif (queried_at := unreachable.next_at(time, False)) < FOREVER:
            blocker = "down" if discovery_down.at(time) else "unreachable"
            suffix = f" (the discovery service was {blocker})" if queried_at > time else ""
            discovered_at = queried_at + draw(parameters, "discovery.fetch", rng)
            track.set(discovered_at, True, f"{name} discovered its KubeSpan peers{suffix}")
    return track


def _build_mesh_outages(
    topology: Topology, parameters: Parameters, faults: FaultTracks, streams: RandomStreams
) -> Track[bool]:
    """Return when the whole mesh is down because the overlay failed or all peers were dropped."""
    if topology.overlay is None:
        return Track(False)
    windows = faults.list_failures(topology.overlay.name)
    if topology.discovery is not None:
        ttl = parameters.value("discovery.ttl")
        for start, end, _ in faults.list_failures(topology.discovery.name):
            if end < FOREVER and end - start > ttl:
                outage_s = draw(parameters, "discovery.empty-drop", streams.get("discovery/drop"))
                downtime = humanize_duration(end - start)
                cause = f"{topology.discovery.name} restarted with no peer records after {downtime}"
                windows.append((end, end + outage_s, cause))
    return windows_to_track(windows, "peers have re-registered")


class _TunnelSimulation:
    """The WireGuard session between two machines, evaluated at every change that affects them.

    Between two changes, a tunnel is in one of five cases: a peer is not ready; it has a session, and the path is
    blocked or open; it has no session, and the path is open or blocked. `keyed_at` is the time of the last
    handshake, `lost_at` the time at which contact was lost, and `established_at` that of the next handshake, if drawn.
    """

    def __init__(self, overlay: OverlayHistory, a: str, b: str) -> None:
        self.overlay = overlay
        self.timers = overlay.timers
        self.names = (a, b)
        self.machines = (overlay.topology.machine(a), overlay.topology.machine(b))
        self.rng = overlay.streams.borrow(f"tunnel/{a}/{b}")
        self.events: list[Event] = []
        self.same_site = self.machines[0].site == self.machines[1].site
        mesh = overlay.topology.overlay
        self.bypass = mesh is not None and mesh.allow_down_peer_bypass and self.same_site
        """Whether traffic takes the direct, unencrypted path while the peer is marked down."""
        self.peer_down_times: dict[float, float] = {}
        """When Talos marks the peer down, keyed by the time of the last handshake."""
        self.without_overlay = overlay.topology.overlay is None

    def run(self) -> Tunnel:
        overlay = self.overlay
        a, b = self.names
        conditions_a, conditions_b = overlay.get_conditions(a), overlay.get_conditions(b)
        paths = (overlay.underlay.get_path(a, b), overlay.underlay.get_path(b, a))
        path_conditions = overlay.get_path_conditions(*paths)
        times = sorted({*conditions_a.times, *conditions_b.times, *path_conditions.times})
        # Unless a partition is one-way, one track serves both directions.
        flows = (Track(True),) if paths[0] is paths[1] else (Track(True), Track(True))
        # The last handshake was at a random point of the rekey period before time 0.
        keyed_at = -float(self.rng.random()) * self.timers.rekey_after
        has_session = bidirectional = True
        both_blocked = False
        rebooted_machine = ""
        established_at = FOREVER
        lost_at = 0.0
        for now, until in zip(times, [*times[1:], FOREVER], strict=True):
            peer_a, peer_b, path = conditions_a.at(now), conditions_b.at(now), path_conditions.at(now)
            down_machine = ""
            if not peer_a.is_up:
                down_machine = a
            elif not peer_b.is_up:
                down_machine = b
            is_discovered = peer_a.has_discovered and peer_b.has_discovered
            ready = not down_machine and is_discovered and not path.is_mesh_down
            directions = (False, False) if peer_a.is_frozen or peer_b.is_frozen else path.directions
            # A tunnel without a session carries nothing, so a further blocker changes nothing.
            stays_down = not (has_session or self.bypass)
            cause = "" if stays_down else self._find_cause(peer_a, peer_b, path)
            if down_machine:
                rebooted_machine = down_machine
            if self.without_overlay:
                for track, is_open in zip(flows, directions, strict=False):
                    track.set(now, is_open and not down_machine, cause)
                continue
            if not ready:
                if has_session:
                    keyed_at = self.timers.compute_last_rekey(keyed_at, now) if bidirectional else keyed_at
                    lost_at = now
                has_session = False
                bidirectional = False
                established_at = FOREVER
                if not stays_down:
                    _set_both(flows, now, False, cause)
                self._record_peer_down(keyed_at, now, until)
                if self.bypass and not down_machine and all(directions):
                    self._start_bypass(flows, keyed_at, now, until)
                continue
            if has_session and not all(directions):
                if bidirectional:
                    keyed_at = self.timers.compute_last_rekey(keyed_at, now)
                    lost_at = now
                    bidirectional = False
                for track, is_open in zip(flows, directions, strict=False):
                    track.set(now, is_open, cause)
                expires_at = keyed_at + self.timers.reject_after
                if expires_at < until:
                    has_session = False
                    _set_both(flows, max(expires_at, now), False, f"WireGuard session keys expired ({cause})")
            elif has_session:
                if not bidirectional:
                    keyed_at = now
                    bidirectional = True
                _set_both(flows, now, True, cause)
            elif all(directions):
                if established_at == FOREVER:
                    endpoint_rotated = now > keyed_at + self.timers.peer_down + self.timers.tick
                    just_discovered = bool(rebooted_machine) and self._discovers_at(now)
                    established_at = now + self._draw_handshake_delay(
                        rebooted_machine, endpoint_rotated, just_discovered, both_blocked
                    )
                    if established_at < FOREVER:
                        rebooted_machine = ""
                if established_at < until:
                    _set_both(flows, established_at, True, self._record_handshake(established_at, lost_at))
                    has_session = bidirectional = True
                    keyed_at = established_at
                    established_at = FOREVER
            else:
                established_at = FOREVER
                _set_both(flows, now, False, cause)
            if not bidirectional:
                self._record_peer_down(keyed_at, now, until)
            both_blocked = not any(directions)
        return Tunnel(flows[0], flows[-1], self.events)

    def _start_bypass(
        self, flows: tuple[Track[bool], ...], keyed_at: float, now: float, until: float
    ) -> None:
        marked_down_at = self._get_peer_down_time(keyed_at)
        if marked_down_at < until:
            cause = "KubeSpan peers are down: traffic bypasses the tunnel"
            _set_both(flows, max(now, marked_down_at), True, cause)

    def _discovers_at(self, now: float) -> bool:
        discovered = self.overlay.peers_discovered
        a, b = self.names
        return now in discovered.get(a, _ALWAYS_OPEN).times or now in discovered.get(b, _ALWAYS_OPEN).times

    def _draw_handshake_delay(
        self, rebooted_machine: str, endpoint_rotated: bool, just_discovered: bool, both_blocked: bool
    ) -> float:
        """Draw the seconds until the handshake that reconnects the pair.

        If ``just_discovered``, a rebooted machine has just fetched its peers and does not wait for a retry. If
        ``both_blocked``, both sides are retrying and the earlier attempt counts (contributing/validation.md). If
        ``endpoint_rotated``, Talos has marked the peer down and is trying its other endpoints.
        """
        timers = self.timers
        rng = self.rng
        first_attempt = min(rng.random(), rng.random()) if both_blocked else rng.random()
        retry = 0.0 if just_discovered else first_attempt * timers.retry
        wrong_endpoint_s = timers.endpoint_timeout + float(rng.random()) * timers.tick
        if self.same_site:
            return retry
        if endpoint_rotated and timers.p_stuck > 0 and rng.random() < timers.p_stuck:
            return FOREVER
        boots_behind_nat = any(m.name == rebooted_machine and m.nat for m in self.machines)
        if boots_behind_nat:
            return wrong_endpoint_s  # the peer's unreachable private address is tried first
        tries_wrong_endpoint = endpoint_rotated and not rebooted_machine and rng.random() < 0.5
        return wrong_endpoint_s if tries_wrong_endpoint else retry

    def _get_peer_down_time(self, keyed_at: float) -> float:
        if keyed_at not in self.peer_down_times:
            self.peer_down_times[keyed_at] = (
                keyed_at + self.timers.peer_down + float(self.rng.random()) * self.timers.tick
            )
        return self.peer_down_times[keyed_at]

    def _record_peer_down(self, keyed_at: float, now: float, until: float) -> None:
        """Record an event if Talos marks the peer down between `now` and `until`."""
        marked_down_at = self._get_peer_down_time(keyed_at)
        if now <= marked_down_at < until:
            self.events.append(_create_peer_down_event(*self.names, keyed_at, marked_down_at))

    def _record_handshake(self, now: float, lost_at: float) -> str:
        a, b = self.names
        text = f"handshake of {a} and {b}, {humanize_duration(now - lost_at)} after they lost contact"
        self.events.append(Event(now, a, text, "handshake"))
        return f"handshake of {a} and {b}"

    def _find_cause(self, a: _PeerCondition, b: _PeerCondition, path: _PathCondition) -> str:
        """Return the cause of the tunnel's current state. Of several blockers, the most fundamental one counts."""
        if path.is_mesh_down:
            return path.cause
        for peer in (a, b):
            if not peer.is_up:
                return peer.power_cause
        for peer in (a, b):
            if peer.is_frozen:
                return peer.frozen_cause
        for name, peer in zip(self.names, (a, b), strict=True):
            if not peer.has_discovered:
                return f"{name} has not discovered its peers yet"
        is_blocked = not all(path.directions)
        if is_blocked or path.cause:
            return path.cause
        # Nothing obstructs the tunnel. If a peer was frozen before, its track says why that ended.
        return a.frozen_cause or b.frozen_cause


def _create_peer_down_event(a: str, b: str, keyed_at: float, now: float) -> Event:
    text = f"peers {a} and {b} marked down: no handshake for {humanize_duration(now - keyed_at)}"
    return Event(now, a, text, "peer-down")


def _set_both(flows: tuple[Track[bool], ...], time: float, value: bool, cause: str) -> None:
    for track in flows:
        track.set(time, value, cause)
