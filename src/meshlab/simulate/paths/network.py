"""The delay, packet loss, rate and MTU of the network path between two machines, and how busy its links are."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING

from meshlab.model import Distribution, Link, Topology
from meshlab.model.components import Component, Uplink
from meshlab.model.components.settings import VXLAN_OVERHEAD_BYTES
from meshlab.model.network.internet import Hop, get_internet_routes
from meshlab.model.network.reachability import WIREGUARD_OVERHEAD
from meshlab.model.tables.loading import load_latency_table
from meshlab.simulate.paths.all_pairs import NEIGHBOUR
from meshlab.simulate.paths.tcp import TcpPath, sample_transfer_time

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.paths.draws import CommonDraws
    from meshlab.simulate.paths.state import ClusterState

    Samples = NDArray[np.float64]
    Indices = NDArray[np.intp]

WIREGUARD_DELAY = Distribution.triangular(20e-6, 50e-6, 150e-6, source="E.wireguard added_latency_kernel [E]")
"""Seconds per direction, without load."""
LOOPBACK = Distribution.lognormal(20e-6, 0.3, source="loopback latency [E]")
ETHERNET_MTU = 1500
_LOOPBACK_MTU = 65_535


@dataclass(frozen=True)
class Direction:
    """One direction of a connection. `delays` has the named random parts of its one-way delay."""

    delays: tuple[tuple[str, Distribution], ...]
    added_delay_s: float
    tcp: TcpPath

    def sample_delivery(
        self, size_bytes: float, draws: CommonDraws, samples: Indices, message_gap_s: float = math.inf
    ) -> Samples:
        """Return the seconds until a whole message has arrived; see `sample_transfer_time`."""
        seconds = sample_transfer_time(self.tcp, size_bytes, draws, samples, message_gap_s)
        for name, delay in self.delays:
            seconds += draws.sample(name, delay, samples)
        return seconds + self.added_delay_s


@dataclass(frozen=True, eq=False)
class Connection:
    """Both directions between a client and a server. `links` is empty on one machine, or if the spec states none.

    `uplinks` has each site that the connection enters or leaves through its uplinks, with their bits per second.
    """

    request: Direction
    response: Direction
    links: tuple[Link, ...] = ()
    between_pods: bool = False
    is_local: bool = False
    uplinks: tuple[tuple[str, float], ...] = ()


_LOCAL_DIRECTION = Direction((("link 0", LOOPBACK),), 0.0, TcpPath(2 * LOOPBACK.mean, mtu=_LOOPBACK_MTU))
_LOCAL_CONNECTION = Connection(_LOCAL_DIRECTION, _LOCAL_DIRECTION, is_local=True)


class Network:
    """The connections of a cluster in one state. Machines of one network class share their `Connection` objects."""

    def __init__(self, state: ClusterState) -> None:
        self.state = state
        self._connections: dict[Hashable, Connection | None] = {}

    def find_connection(self, a: str, b: str, between_pods: bool = False) -> Connection | None:
        """Return how the path from a to b performs while it works, or None if no link joins their sites.

        `ClusterState.connected` says whether it works.
        """
        if a == b:
            return _LOCAL_CONNECTION
        key = (self.state.get_network_class(a), self.state.get_network_class(b), between_pods)
        if key not in self._connections:
            self._connections[key] = self.build_connection(a, b, between_pods)
        return self._connections[key]

    def build_connection(self, a: str, b: str, between_pods: bool) -> Connection | None:
        """Return a new connection. If a is b, it is the connection to a neighbour like it, not the loopback."""
        topology = self.state.topology
        machines = [topology.machine(name) for name in (a, *self.state.find_relays(a, b), b)]
        legs = list(pairwise(machine.name for machine in machines))
        delays = []
        links = []
        for index, (source, target) in enumerate(pairwise(machines)):
            link = topology.link_between(source.name, target.name)
            if link is None and source.site != target.site:
                return None
            if link:
                links.append(link)
            delays.append((f"link {index}", link.latency if link else NEIGHBOUR))
            if topology.overlay:
                delays.append((f"tunnel {index}", WIREGUARD_DELAY))
        request_delay_s, request_loss = self._combine_quality(legs)
        response_delay_s, response_loss = self._combine_quality([(target, source) for source, target in legs])
        round_trip_s = 2 * sum(delay.mean for _, delay in delays) + request_delay_s + response_delay_s
        rates = (*(machine.network_rate for machine in machines), *(link.bandwidth for link in links))
        uplinks = self._list_uplinks(links)
        rates += (*(bps for _, bps in uplinks), get_tunnel_rate(topology))
        rate_bps = min(rate for rate in rates if rate)  # 0 means not stated
        mtu, tunnel_bytes = _compute_packet_size(topology, links, between_pods)

        def build_direction(added_delay_s: float, loss: float, ack_loss: float) -> Direction:
            tcp = TcpPath(round_trip_s, loss, ack_loss, rate_bps, mtu, tunnel_bytes)
            return Direction(tuple(delays), added_delay_s, tcp)

        return Connection(
            build_direction(request_delay_s, request_loss, response_loss),
            build_direction(response_delay_s, response_loss, request_loss),
            tuple(links),
            between_pods,
            uplinks=uplinks,
        )

    def _list_uplinks(self, links: list[Link]) -> tuple[tuple[str, float], ...]:
        """Return `Connection.uplinks`. A hop is one stage of a route, with its redundant components."""
        uplinks = []
        for link in links:
            for hop in get_internet_routes(self.state.topology).list_transit_hops(link):
                if isinstance(first := hop[0], Uplink):
                    uplinks.append((first.site, compute_hop_bandwidth([hop], self.state.works)))
        return tuple(uplinks)

    def _combine_quality(self, legs: list[tuple[str, str]]) -> tuple[float, float]:
        """Return the added delay and the packet loss of some legs together."""
        qualities = [self.state.get_path_quality(*leg) for leg in legs]
        return sum(delay_s for delay_s, _ in qualities), 1 - math.prod(1 - loss for _, loss in qualities)


def get_tunnel_rate(topology: Topology) -> float:
    """Return the bits per second that KubeSpan can encrypt on one machine; infinite without it."""
    return load_latency_table()["tunnel-rate"].mid if topology.overlay else math.inf


def compute_hop_bandwidth(hops: Iterable[Hop], works: Callable[[Component], bool]) -> float:
    """Return the bits per second of the narrowest hop; infinite if none states a limit.

    A hop uses the fastest of its components that work. If none works, the caller finds that there is no path.
    """
    rates = []
    for hop in hops:
        parts = [part for part in hop if works(part)] or hop
        rates.append(max(getattr(part, "bandwidth", 0.0) or math.inf for part in parts))
    return min(rates, default=math.inf)


def _compute_packet_size(topology: Topology, links: list[Link], between_pods: bool) -> tuple[int, int]:
    """Return the sender's MTU, and the bytes that WireGuard and VXLAN add to each packet."""
    if topology.overlay is not None:
        mtu, tunnel_bytes = topology.overlay.mtu, WIREGUARD_OVERHEAD
    else:
        mtu, tunnel_bytes = min((link.mtu for link in links), default=ETHERNET_MTU), 0
    if not between_pods:
        return mtu, tunnel_bytes
    max_pod_mtu = mtu - VXLAN_OVERHEAD_BYTES
    return min(topology.networks.pod_mtu or max_pod_mtu, max_pod_mtu), tunnel_bytes + VXLAN_OVERHEAD_BYTES


@dataclass
class Channel:
    """A link, uplink, network interface or tunnel. It is full duplex, so only a request's larger message counts.

    `busy_s` is its sending time per request of the hop, including requests that do not use it. `message_s` is the time
    for one message. `routes` identifies the samples that use it.
    """

    name: str
    busy_s: float = 0.0
    message_s: float = 0.0
    routes: set[int] = field(default_factory=set)


class HopTraffic:
    """The channels of one hop that have a stated rate."""

    def __init__(self, topology: Topology, payload_bytes: tuple[float, float]) -> None:
        self._topology = topology
        self._payload_bytes = payload_bytes
        self._tunnel_bps = get_tunnel_rate(topology)
        self._bits: dict[Connection, float] = {}
        self.channels: dict[str, Channel] = {}

    def add(self, route: int, fraction: float, machines: tuple[str, str], connection: Connection) -> None:
        """Record that a `fraction` of the requests passes between two machines."""
        if connection.is_local:
            return
        if connection not in self._bits:
            self._bits[connection] = connection.request.tcp.count_wire_bits(max(self._payload_bytes))
        rates = {f"link {link.name}": link.bandwidth for link in connection.links}
        rates |= {f"the uplink of {site}": rate_bps for site, rate_bps in connection.uplinks}
        for machine in machines:
            rates[f"{machine}'s network interface"] = self._topology.machine(machine).network_rate
            rates[f"KubeSpan on {machine}"] = self._tunnel_bps
        for name, rate_bps in rates.items():
            if not 0 < rate_bps < math.inf:
                continue
            if name not in self.channels:
                self.channels[name] = Channel(name)
            channel = self.channels[name]
            message_s = self._bits[connection] / rate_bps
            channel.busy_s += fraction * message_s
            channel.message_s = max(channel.message_s, message_s)
            channel.routes.add(route)
