"""Simulation layer 5, control plane: the Kubernetes API, the controller-manager and contact with nodes. Results
are tracks (values over time). KubePrism is the API load balancer that Talos runs on every node.

An API server serves while it is running and its etcd member follows a leader that has quorum. KubePrism lists
an unresponsive server for another 15-35 s; some new connections then fail and the API is `degraded`. Requests
in flight to a lost etcd leader wait for etcd's 7 s timeout. `nodes` handles unreachable nodes.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model.health.serving import kubernetes_api
from meshlab.model.network.heartbeats import NODE_LEASE
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, IntervalBuilder
from meshlab.simulate.layers.faults import FaultTracks, draw, list_windows
from meshlab.simulate.layers.nodes import (
    NodeOutage,
    build_missing_node_track,
    find_all_true_time,
    simulate_node_lifecycle,
)
from meshlab.simulate.layers.overlay import OverlayHistory
from meshlab.simulate.layers.processes import build_api_server_outages, is_listening_but_failing
from meshlab.simulate.layers.quorums import RaftHistory
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.components import Service
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


@dataclass
class ControlPlaneHistory:
    """The history of the control plane in one replicate (random run).

    - ``intervals``, ``responding``: the state of the API, and whether any server responds.
    - ``evictions``: by machine, when its pods are evicted and when its kubelet learns of it.
    - ``contact``: whether a node reaches the control plane.
    - ``kube_proxy_contact``: the same for kube-proxy, on the nodes whose kubelet stops. It runs on without one.
    - ``servers``, ``running``, ``listed``: whether each API server serves, has a live process, and is in KubePrism.
    - ``no_pods``, ``no_node``: whether pod creation is rejected, and whether a machine lacks its Node object.
    - ``controller``: whether a controller-manager works and is leader.
    - ``node_outages``, ``node_events``: the periods in which nodes are unreachable, and the responses to them.
    - ``orphaned``: when the pods of a deleted Node are garbage-collected.
    """

    intervals: list[Interval] = field(default_factory=list)
    responding: Track[bool] = field(default_factory=lambda: Track(True))
    evictions: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    contact: dict[str, Track[bool]] = field(default_factory=dict)
    kube_proxy_contact: dict[str, Track[bool]] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)
    servers: dict[str, Track[bool]] = field(default_factory=dict)
    running: dict[str, Track[bool]] = field(default_factory=dict)
    listed: dict[str, Track[bool]] = field(default_factory=dict)
    no_pods: Track[bool] = field(default_factory=lambda: Track(False))
    no_node: dict[str, Track[bool]] = field(default_factory=dict)
    controller: Track[bool] = field(default_factory=lambda: Track(True))
    node_outages: list[NodeOutage] = field(default_factory=list)
    node_events: list[Event] = field(default_factory=list)
    orphaned: list[tuple[float, str]] = field(default_factory=list)
    known_outages: dict[tuple[str, Track[bool]], list[tuple[NodeOutage, Event]]] = field(
        default_factory=dict, repr=False
    )
    """The cache of `simulate_node_lifecycle`."""

    def get_replacement_delay(self, machine: str, deleted: float) -> tuple[float, str]:
        """Return the seconds, possibly infinite, until a deleted pod can be recreated, and the cause."""
        blocked = union_tracks(self.no_pods, self.no_node.get(machine, self.no_pods))
        if deleted == FOREVER or not blocked.at(deleted):
            return 0.0, ""
        return blocked.next_at(deleted, False) - deleted, blocked.cause_at(deleted)

    def find_pod_sync_time(self, machine: str, time: float) -> float:
        """Return when a kubelet that starts at `time` receives its pods from the API, or infinity.

        After a reboot, a kubelet without API access starts only static pods.
        """
        contact = self.contact.get(machine)
        return find_all_true_time(time, *filter(None, (contact, self.responding)))


def run_control_plane(
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    overlay: OverlayHistory,
    etcd: RaftHistory | None,
    streams: RandomStreams,
    horizon: float,
    unchanged: Mapping[str, Track[bool] | None] | None = None,
) -> ControlPlaneHistory:
    """Derive the control plane's history from that of etcd. `unchanged` is a result of `find_unchanged_contact`."""
    history = ControlPlaneHistory()
    api = kubernetes_api(topology)
    if api is not None:
        _ApiSimulation(api, parameters, faults, etcd, streams, horizon=horizon).record(history, topology)
    if api is not None or topology.applications or topology.platform.chain_services:
        for machine in topology.machines:
            if not unchanged or machine.name not in unchanged:
                update_contact(history, machine.name, faults, overlay)
            elif contact := unchanged[machine.name]:
                history.contact[machine.name] = contact
        watch_nodes(history, topology, parameters, faults, streams, horizon)
    return history


@dataclass
class _ApiSimulation:
    """The servers of one API service, which keep their data in `etcd`."""

    api: Service
    parameters: Parameters
    faults: FaultTracks
    etcd: RaftHistory | None
    streams: RandomStreams
    horizon: float

    def record(self, history: ControlPlaneHistory, topology: Topology) -> None:
        """Record the API servers, KubePrism and the controller-manager."""
        etcd_name = self.etcd.spec.name if self.etcd else ""
        for member in self.api.members:
            server, stopped = self.simulate_server(member)
            history.servers[member] = server
            history.running[member] = subtract_track(
                Track(True), union_tracks(stopped, self.faults.get_broken(self.api.name))
            )
            history.listed[member] = self._simulate_kubeprism(member, etcd_name, server)
        self._record_api_states(history)
        over_quota = self.faults.get_over_quota(etcd_name)
        accepts_writes = {
            member: subtract_track(server, over_quota) for member, server in history.servers.items()
        }
        if manager := _find_controller_manager(topology):
            has_leader = self._simulate_controller(manager, servers=accepts_writes, history=history)
            history.controller = subtract_track(has_leader, self.faults.get_broken(manager.name))

    def _simulate_controller(
        self, service: Service, servers: dict[str, Track[bool]], history: ControlPlaneHistory
    ) -> Track[bool]:
        """Return when a controller-manager is leader. Its 15 s lease outlasts short API outages.

        ``servers`` tracks whether each API server accepts writes, which lease renewal needs. The first leader is
        random. A leader whose local API server stays unresponsive is replaced after 15-20 s.
        """
        members = [member for member in service.members if member in servers]
        has_leader: Track[bool] = Track(True)
        if not members:
            return has_leader
        rng = self.streams.borrow(f"{service.name}/leader")
        leader = members[int(rng.integers(len(members)))]
        now = 0.0
        while now < self.horizon:
            lost_at = servers[leader].next_at(now, False)
            restored_at = servers[leader].next_at(lost_at, True) if lost_at < FOREVER else FOREVER
            if lost_at >= self.horizon:
                break
            lease_expired_at = lost_at + draw(self.parameters, "controller.failover", rng)
            now = restored_at
            if restored_at > lease_expired_at:
                has_leader.set(lost_at, False, f"the {service.name} leader on {leader} is lost")
                available_at = {member: servers[member].next_at(lease_expired_at, True) for member in members}
                leader = min(available_at, key=lambda member: available_at[member])
                now = available_at[leader]
                if now < self.horizon:
                    has_leader.set(now, True, f"the {service.name} on {leader} is leader")
                    text = (
                        f"the {service.name} on {leader} is leader after {humanize_duration(now - lost_at)}"
                    )
                    history.events.append(Event(now, service.name, text, "controller"))
        return has_leader

    def simulate_server(self, machine: str) -> tuple[Track[bool], Track[bool]]:
        """Return when one API server is serving, and when its process is crashed or hung."""
        stopped = build_api_server_outages(self.api.name, machine, self.faults, self.parameters, self.streams)
        stream = f"{machine}/apiserver"
        power = self.faults.get_power(machine)
        broken = self.faults.get_broken(self.api.name)
        frozen = union_tracks(self.faults.get_frozen(machine), stopped)
        track: Track[bool] = Track(True)
        times = {
            *collect_change_times([power]),
            *collect_change_times([frozen, broken]),
            *(self.etcd.list_change_times() if self.etcd else ()),
        }
        transfers = (
            {event.time for event in self.etcd.log if event.kind == "transfer"} if self.etcd else set()
        )
        started_at: float | None = 0.0
        was_working = True
        transferring = False
        for now in sorted(t for t in times if t < self.horizon):
            if power.at(now) is not State.UP or broken.at(now):
                cause = power.cause_at(now) if power.at(now) is not State.UP else broken.cause_at(now)
                started_at = None
                track.set(now, False, cause)
                was_working = transferring = False
                continue
            if started_at is None:
                startup_s = draw(self.parameters, "apiserver.start", self.streams.get(stream))
                started_at = self.faults.find_kubelet_up_time(machine, now) + startup_s
            has_leader, reason = follows_leader(self.etcd, machine, now)
            is_working = has_leader and not frozen.at(now)
            if is_working and not was_working:
                reconnect_s = draw(self.parameters, "apiserver.etcd-return", self.streams.get(stream))
                restored_at = now if transferring else now + reconnect_s
                track.set(max(started_at, restored_at), True, f"the API server on {machine} is serving")
            elif not is_working:
                # Writes wait during a leadership transfer instead of failing, so no client backs off.
                if frozen.at(now):
                    transferring = False
                elif was_working:
                    transferring = now in transfers
                track.set(now, False, frozen.cause_at(now) if frozen.at(now) else reason)
            was_working = is_working
        return track, stopped

    def _simulate_kubeprism(self, machine: str, etcd_name: str, server: Track[bool]) -> Track[bool]:
        """Return when KubePrism lists an API server. An unresponsive one is removed after 15-35 s."""
        track: Track[bool] = Track(True)
        rng = self.streams.borrow(f"{machine}/kubeprism")
        for start, end, serving, cause in server.spans(FOREVER):
            if serving:
                track.set(start, True, cause)
                continue
            removed_at = start + draw(self.parameters, "kubeprism.removal", rng)
            is_listening = is_listening_but_failing(self.api.name, etcd_name, machine, self.faults, start)
            if removed_at < end and not is_listening:
                track.set(removed_at, False, f"KubePrism dropped {machine}")
        return track

    def _record_api_states(self, history: ControlPlaneHistory) -> None:
        servers, listed = history.servers, history.listed
        timeout_s = self.parameters.value("etcd.request-timeout")
        leaderships = self.etcd.leaderships if self.etcd else []
        leader_losses = [leadership.end for leadership in leaderships if leadership.end < self.horizon]
        over_quota = self.faults.get_over_quota(self.etcd.spec.name if self.etcd else "")
        changes = {
            *collect_change_times(servers.values(), listed.values(), [over_quota, self.faults.no_pods]),
            *leader_losses,
        }
        changes |= {end + timeout_s for end in leader_losses}
        builder = IntervalBuilder(self.api.name)
        for now in sorted(t for t in changes if t < self.horizon):
            serving_servers = [member for member, server in servers.items() if server.at(now)]
            unresponsive = [
                member for member in servers if member not in serving_servers and listed[member].at(now)
            ]
            if not serving_servers:
                state = State.DOWN
                server_cause = next((server.cause_at(now) for server in servers.values()), "")
                reason = _describe_etcd_outage(self.etcd, now) or server_cause
            elif over_quota.at(now):
                state = State.DOWN
                reason = f"reads succeed, writes are rejected: {over_quota.cause_at(now)}"
            elif self.faults.no_pods.at(now):
                state = State.DEGRADED
                reason = self.faults.no_pods.cause_at(now)
            elif unresponsive:
                state = State.DEGRADED
                slowest = max(unresponsive, key=lambda member: servers[member].next_at(now, True))
                reason = f"KubePrism still lists unresponsive {slowest}: {servers[slowest].cause_at(now)}"
            elif any(end <= now < end + timeout_s for end in leader_losses):
                state = State.DEGRADED
                reason = "requests in flight to the lost etcd leader wait for their 7 s timeout"
            else:
                state = State.UP
                reason = f"served by {', '.join(serving_servers)}"
            builder.set_state(now, state, reason)
            history.responding.set(now, bool(serving_servers), reason)
        history.intervals = builder.build(self.horizon)


def find_unchanged_contact(
    history: ControlPlaneHistory, overlay: OverlayHistory, rebooted: str, time: float
) -> dict[str, Track[bool] | None]:
    """Return the entries of `history.contact`, or None, for the nodes that a reboot at `time` does not affect.

    Such a node keeps its connection to another API server from then on.
    """
    server = next((name for name in history.servers if name != rebooted), None)
    if not server:
        return {}
    unchanged = {}
    for node in overlay.topology.workers:
        if node.name == rebooted or node.name in history.servers:
            continue
        flows = _get_lease_flows(node.name, server, overlay)
        if all(flow.next_at(time, False) == FOREVER for flow in flows):
            unchanged[node.name] = history.contact.get(node.name)
    return unchanged


def _get_lease_flows(machine: str, server: str, overlay: OverlayHistory) -> tuple[Track[bool], Track[bool]]:
    """Return when a kubelet's lease renewals reach an API server in time, and when the replies get back."""
    return overlay.get_heartbeat_flow(machine, server, NODE_LEASE, machine), overlay.get_flow(server, machine)


def update_contact(
    history: ControlPlaneHistory, machine: str, faults: FaultTracks, overlay: OverlayHistory
) -> None:
    """Record when a node reaches the control plane. A cluster without API servers has an external one."""
    contact = build_contact_track(machine, tuple(history.servers), faults, overlay)
    if machine in faults.kubelet_down:
        history.kube_proxy_contact[machine] = contact
    contact = subtract_track(contact, faults.get_kubelet_down(machine))
    if not all(contact.values):
        history.contact[machine] = contact


def watch_nodes(
    history: ControlPlaneHistory,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    streams: RandomStreams,
    horizon: float,
) -> None:
    """Derive the lost nodes and the evictions from `history.contact`, in place of any earlier ones."""
    controller = history.controller
    history.orphaned = []
    lifecycle = simulate_node_lifecycle(
        topology,
        parameters,
        history.contact,
        controller,
        history.responding,
        streams,
        horizon,
        history.known_outages,
    )
    history.evictions, history.node_outages = lifecycle.evictions, lifecycle.node_outages
    history.node_events = lifecycle.events
    history.no_pods = faults.no_pods
    history.no_node = {member: build_missing_node_track(member, faults) for member in faults.effects.no_node}
    for name, node_missing in history.no_node.items():
        for start, end, _ in list_windows(node_missing):
            wait_s = draw(parameters, "node.orphans", streams.get(f"{name}/orphans"))
            deleted_at = find_all_true_time(start + wait_s, controller, history.responding)
            if deleted_at >= end:
                continue
            history.orphaned.append((deleted_at, name))
            kubelet_learns_at = history.find_pod_sync_time(name, deleted_at)
            history.evictions.setdefault(name, []).append((deleted_at, kubelet_learns_at))
            history.node_events.append(
                Event(deleted_at, name, f"pods on {name} are deleted: their Node is gone", "eviction")
            )


def simulate_secondary_api(
    api: Service,
    parameters: Parameters,
    faults: FaultTracks,
    store: RaftHistory | None,
    streams: RandomStreams,
    horizon: float,
) -> list[Interval]:
    """Return the states of an API service other than the Kubernetes API, assuming the same start-up times."""
    simulation = _ApiSimulation(api, parameters, faults, store, streams, horizon=horizon)
    servers = [simulation.simulate_server(member)[0] for member in api.members]
    builder = IntervalBuilder(api.name)
    for start, _, serving, cause in union_tracks(*servers, Track(False)).spans(horizon):
        builder.set_state(start, State.UP if serving else State.DOWN, cause)
    return builder.build(horizon)


def _find_controller_manager(topology: Topology) -> Service | None:
    """Return the service named [kube-]controller-manager, or else the first controller."""
    controllers = [service for service in topology.services if service.role == "controller"]
    named = [service for service in controllers if service.name.removeprefix("kube-") == "controller-manager"]
    return next(iter(named or controllers), None)


def follows_leader(etcd: RaftHistory | None, machine: str, now: float) -> tuple[bool, str]:
    """Whether the etcd member that a machine's API server uses follows a leader that can commit; if not, why."""
    if etcd is None:
        return True, ""
    leadership = etcd.leader_at(now)
    if leadership is None:
        return False, "etcd has no leader that can commit"
    environment = etcd.environment
    if machine not in environment.members:
        return True, ""
    if environment.voting[machine].at(now) and environment.are_connected(leadership.leader, machine, now):
        return True, ""
    return False, f"the etcd member on {machine} does not follow {leadership.leader}"


def _describe_etcd_outage(etcd: RaftHistory | None, now: float) -> str:
    if etcd is None:
        return ""
    interval = next((i for i in etcd.intervals if i.start <= now < i.end), None)
    return "" if interval is None or interval.state.serving else f"etcd is {interval.state}: {interval.cause}"


def build_contact_track(
    machine: str, members: tuple[str, ...], faults: FaultTracks, overlay: OverlayHistory
) -> Track[bool]:
    """Return when a node has two-way connectivity with at least one control-plane node."""
    peers = [member for member in members if member != machine]
    power = faults.get_power(machine)
    frozen = faults.get_frozen(machine)
    flows = [_get_lease_flows(machine, member, overlay) for member in peers]
    if machine in members:  # A control-plane node reaches its own API server.
        flows = []
    track: Track[bool] = Track(True)
    for now in sorted({*power.times, *collect_change_times([frozen], *flows)}):
        if power.at(now) is not State.UP:
            track.set(now, False, power.cause_at(now))
            continue
        is_connected = not flows or any(outbound.at(now) and inbound.at(now) for outbound, inbound in flows)
        is_healthy = is_connected and not frozen.at(now)
        if is_healthy is not track.values[-1] or now == 0:
            causes = (flow.cause_at(now) for pair in flows for flow in pair if not flow.at(now))
            track.set(now, is_healthy, next(causes, frozen.cause_at(now)))
    return track
