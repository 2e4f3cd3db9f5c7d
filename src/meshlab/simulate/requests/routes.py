"""Divide a chain's requests among the replicas, and name the queues on their way.

Callers inside the cluster use all listed replicas equally, as kube-proxy does. Users outside fill the nearest site
first, and the requests to a site are spread evenly over its replicas. A queue is a replica, an uplink or a link.

An origin is a group of callers: the pods of one site, or outside users. Origins are identified by their position, here
`index`. A `ServiceState` has one `View` for each: the replicas (endpoints) that the Service lists for those callers.
A `Server` describes a queue, and its `limit` is in requests per second.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, lru_cache, partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.model import Distribution, Topology
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.internet import Hop, get_internet_routes
from meshlab.model.tables.loading import load_latency_table
from meshlab.model.topology_cache import cache_per_topology
from meshlab.simulate.paths.network import compute_hop_bandwidth, get_tunnel_rate
from meshlab.simulate.requests.queues import Server

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import QueuedProbe
    from meshlab.simulate.requests.endpoints import Endpoint, ServiceState, View
    from meshlab.simulate.requests.origins import Origin

_MIN_FREE_SHARE = 0.5
"""The part of an uplink that requests get at least, since other traffic slows down when they compete for it."""
_MIN_OWN_SHARE = 0.01
"""The part of an uplink's free bandwidth that even an idle chain gets."""
_BUFFERED_SHARE = 0.5
"""A full uplink or link holds messages for this share of the timeout, and drops the excess."""
_FALLBACK_SHARE = 1e-9
"""The share of a replica that gets an origin's requests only while the nearer ones are at a proxy's limit."""

Connections = tuple[tuple[tuple[str, float], ...], ...]
"""For each origin, the machines that it is connected to, and the share of each."""


class Path(NamedTuple):
    """What decides the network time of a request. Identical machines have the same paths.

    `origin` is the position of the callers, and `client` their machine, if any. `bandwidth` is in bits per second.
    """

    origin: int
    client: str
    server: str
    delay_s: float
    loss: float
    bandwidth: float


class Route(NamedTuple):
    """The `share` of an origin's requests that goes to the replica on `machine`.

    `queues` names the uplinks and links on the way, and then the replica. A route without them is dead. `failure` says
    why the share `errors` fails at once, or why a route that `is_unresponsive` never answers. `is_removed` is that of
    its `Endpoint`.

    `QueueDynamics` adds the `probe` that waits in the replica's queue, and the share `network_late` that the path
    makes late. A merged route stands for those to several equal `replicas`, and has the sum of their shares.
    """

    share: float
    machine: str = ""
    failure: str = ""
    errors: float = 0.0
    is_unresponsive: bool = False
    path: Path | None = None
    queues: tuple[str, ...] = ()
    is_removed: bool = False
    probe: QueuedProbe | None = None
    network_late: float = 0.0
    replicas: int = 1


@dataclass(frozen=True)
class Routing:
    """The routes of each origin in one state, and the `servers` of their queues.

    Attributes
    ----------
    load
        The factor by which a fault has changed the requests per second. `rate` includes it.
    weights
        Each origin's share of all requests. Pods whose site is down leave theirs to those of other sites.
    """

    rate: float
    load: float
    weights: tuple[float, ...]
    routes: tuple[tuple[Route, ...], ...]
    servers: Mapping[str, Server]

    def __hash__(self) -> int:
        # Every cached step hashes its routing, and hashing all routes would take longer than the lookup saves.
        return hash((self.rate, *self.servers))

    @property
    def connections(self) -> Connections:
        return tuple(tuple((route.machine, route.share) for route in routes) for routes in self.routes)


class _Way(NamedTuple):
    """How an origin reaches equal machines: the uplinks and links, and the requests per second that fill a port."""

    path: Path
    channels: dict[str, Server]
    port_limit: float


class _Target(NamedTuple):
    """A replica that answers an origin: the parts of its `Route`, and the servers of its `queues`."""

    failure: str
    errors: float
    path: Path
    queues: tuple[str, ...]
    channels: dict[str, Server]
    server: Server


class Router:
    """Routes the requests of one Service.

    Parameters
    ----------
    replicas
        The server on each machine.
    message_bits
        The larger of a request and its response. Networks are full duplex, so the smaller one does not count.
    own_traffic, other_traffic
        By site, the usual bits per second of its requests, and of those to other chains.
    """

    def __init__(
        self,
        topology: Topology,
        name: str,
        origins: Sequence[Origin],
        replicas: Mapping[str, Server],
        message_bits: float,
        own_traffic: Mapping[str, float],
        other_traffic: Mapping[str, float],
    ) -> None:
        self._topology = topology
        self._name = name
        self._origins = origins
        self._replicas = replicas
        self._has_proxy_limit = any(server.max_in_flight < math.inf for server in replicas.values())
        self._message_bits = message_bits
        self._internet = get_internet_routes(topology)
        self._own_traffic = own_traffic
        self._other_traffic = other_traffic
        self._peer_traffic: dict[str, float] = defaultdict(float)
        for load in get_chain_shortages(topology).loads:
            if load.quantity == "uplink":
                self._peer_traffic[load.subject] += sum(need.traffic for need in load.needs)
        self._representatives = _find_representatives(topology)
        self._sites = {machine.name: machine.site for machine in topology.machines}
        self._port_rates = {machine.name: machine.network_rate or math.inf for machine in topology.machines}
        self._targets: dict[Hashable, dict[Endpoint, _Target]] = defaultdict(dict)

    def route(self, state: ServiceState, peak_rate: float, kept: Connections = ()) -> Routing:
        """Return where the requests go. The `kept` connections move only if their replica has left the Service."""
        load = state.traffic.load
        rate = peak_rate * load
        if state.outage:
            failed = (Route(1.0, failure=state.outage, errors=1.0),)
            shares_of_origins = tuple(origin.share for origin in self._origins)
            return Routing(rate, load, shares_of_origins, routes=(failed,) * len(self._origins), servers={})
        weights = self._weigh_origins(state.views)
        site_shares = self._choose_sites(state, weights, rate)
        servers: dict[str, Server] = {}
        routes = []
        for index, view in enumerate(state.views):
            shares = self._spread(view.endpoints, site_shares.get(index))
            if kept:
                shares = _keep_connections(dict(kept[index]), shares)
            if self._has_proxy_limit:
                shares = _add_fallbacks(view.endpoints, shares)
            routes.append(self._list_routes(index, state, shares, servers))
        return Routing(rate, load, weights, tuple(routes), servers)

    def _weigh_origins(self, views: Sequence[View]) -> tuple[float, ...]:
        """Return each origin's share of the requests. Pods that are down leave theirs to the pods that still call."""
        weights = [origin.share for origin in self._origins]
        pods = [i for i, origin in enumerate(self._origins) if not (origin.is_outside or origin.is_assumed)]
        total = sum(weights[index] for index in pods)
        if calling := sum(weights[index] for index in pods if views[index].is_calling):
            for index in pods:
                weights[index] *= total / calling if views[index].is_calling else 0.0
        return tuple(weights)

    def _spread(
        self, endpoints: Sequence[Endpoint], site_shares: Mapping[str, float] | None
    ) -> dict[str, float]:
        """Return the share of an origin's new connections that each machine gets."""
        sites = {endpoint.machine: self._sites[endpoint.machine] for endpoint in endpoints}
        if site_shares is None:
            return {machine: 1 / len(sites) for machine in sites}
        # A proxy passes the share of a removed replica on to all others. That must not change the shares of the sites.
        counts = Counter(sites[endpoint.machine] for endpoint in endpoints if not endpoint.is_removed)
        parts = {machine: site_shares[site] / counts[site] for machine, site in sites.items()}
        total = sum(parts.values())
        return {machine: part / total for machine, part in parts.items()}

    def _list_routes(
        self, index: int, state: ServiceState, shares: Mapping[str, float], servers: dict[str, Server]
    ) -> tuple[Route, ...]:
        """Return the routes of one origin, and add their queues to `servers`."""
        view = state.views[index]
        if not view.is_calling:
            return (Route(1.0, failure=f"every client in {self._origins[index].name} is down", errors=1.0),)
        if not view.endpoints:
            return (Route(1.0, failure=f"the Service {self._name} lists no replica", errors=1.0),)
        # A target does not depend on the other replicas, so the states after most losses share it.
        targets = self._targets[index, view.client, state._replace(views=())]
        answering = (e for e in view.endpoints if shares[e.machine] and not e.failure)
        targets |= self._find_targets(index, state, [e for e in answering if e not in targets])
        routes = []
        for endpoint in (endpoint for endpoint in view.endpoints if shares[endpoint.machine]):
            machine, share = endpoint.machine, shares[endpoint.machine]
            if endpoint.failure:
                routes.append(_build_dead_route(share, endpoint))
                continue
            failure, errors, path, queues, channels, server = targets[endpoint]
            servers |= channels
            replica = queues[-1]
            if replica not in servers or server.limit < servers[replica].limit:
                servers[replica] = server
            routes.append(Route(share, machine, failure, errors, path=path, queues=queues))
        return tuple(routes)

    def _find_targets(
        self, index: int, state: ServiceState, endpoints: Sequence[Endpoint]
    ) -> dict[Endpoint, _Target]:
        ways: dict[Hashable, _Way] = {}
        targets = {}
        for endpoint in endpoints:
            machine = endpoint.machine
            key = (self._representatives[machine], endpoint.delay_s, endpoint.loss)
            if key not in ways:
                ways[key] = self._find_way(index, state, endpoint)
            path, channels, port_limit = ways[key]
            replica = f"{self._name}'s replica on {machine}"
            server = _slow_down(self._replicas[machine], state.traffic.get_slowdown(machine))
            if port_limit < server.limit:
                server = _limit_rate(server, port_limit)
            failure, errors = f"{replica} returns errors", state.traffic.get_error_share(machine)
            queues = (*channels, replica)
            targets[endpoint] = _Target(failure, errors, path, queues, channels=channels, server=server)
        return targets

    def _find_way(self, index: int, state: ServiceState, endpoint: Endpoint) -> _Way:
        machine = endpoint.machine
        # The client is empty for outside users. Callers that the spec does not state are put beside the replica.
        client = machine if self._origins[index].is_assumed else state.views[index].client
        bandwidths = self._find_channels(state, client, machine)
        machine_bps = self._port_rates[machine]
        if client:
            machine_bps = min(machine_bps, get_tunnel_rate(self._topology))
        delay_s, loss = endpoint.delay_s, endpoint.loss
        if not client:
            site = self._sites[machine]
            delay_s, loss = (
                2 * state.traffic.get_internet_latency(site),
                state.traffic.get_internet_loss(site),
            )
        path = Path(
            origin=index,
            client=self._representatives.get(client, ""),
            server=self._representatives[machine],
            delay_s=delay_s,
            loss=loss,
            bandwidth=min((machine_bps, *bandwidths.values())),
        )
        timeout_s = self._replicas[machine].timeout_s
        channels = {
            name: _build_channel(bps / self._message_bits, timeout_s) for name, bps in bandwidths.items()
        }
        return _Way(path, channels, port_limit=machine_bps / self._message_bits)

    def _find_channels(self, state: ServiceState, client: str, machine: str) -> dict[str, float]:
        """Return the bits per second that requests get on each uplink and link between sites, if that is limited."""
        site = self._sites[machine]
        if not client:
            channels = {f"the uplink of {site}": self._share_uplink(state, site, self._internet.hops[site])}
        elif self._sites[client] != site and (link := self._topology.link_between(client, machine)):
            channels = {f"link {link.name}": link.bandwidth or math.inf}
            for end in (self._sites[client], site):
                if (uplinks := self._internet.stated_uplinks[end]) in self._internet.list_transit_hops(link):
                    channels[f"the uplink of {end}"] = self._share_uplink(state, end, [uplinks])
        else:
            channels = {}
        return {name: bandwidth for name, bandwidth in channels.items() if bandwidth < math.inf}

    def _share_uplink(self, state: ServiceState, site: str, hops: Sequence[Hop]) -> float:
        """Return the bits per second of a site's uplink that the requests to this Service can use.

        Peer traffic is subtracted first. Each syncing replica then takes as much as the requests to all chains.
        If those do not fit, each chain gets a part in proportion to its traffic, so that all are equally overloaded.
        """
        bandwidth = compute_hop_bandwidth(hops, lambda part: part.name not in state.failed_links)
        free = max(bandwidth - self._peer_traffic[site], _MIN_FREE_SHARE * bandwidth)
        free /= 1 + state.syncing_sites.count(site)
        own, others = self._own_traffic.get(site, 0.0), self._other_traffic.get(site, 0.0)
        if not others:
            return free
        own_share = max(own / (own + others), _MIN_OWN_SHARE)
        return max(free - others, free * own_share)

    def _choose_sites(
        self, state: ServiceState, weights: Sequence[float], rate: float
    ) -> dict[int, dict[str, float]]:
        """Return the share of each site in the requests of each outside origin.

        All users ask their nearest site first. A site takes requests up to ``site-overflow`` of its
        capacity, or up to the mean utilisation if that is higher. So no site is overloaded unless all are.
        """
        replicas: dict[int, Counter[str]] = {}
        delays: dict[int, dict[str, float]] = {}
        demand: dict[int, float] = {}
        capacities: dict[str, float] = {}
        estimate_capacities = cache(partial(self._estimate_site_capacities, state))
        for index, origin in enumerate(self._origins):
            if not (origin.is_outside and state.views[index].endpoints):
                continue
            listed = [endpoint for endpoint in state.views[index].endpoints if not endpoint.is_removed]
            replicas[index] = Counter(self._sites[endpoint.machine] for endpoint in listed)
            delays[index] = {site: delay.quantile(0.5) for site, delay in origin.delays}
            # The shares of an idle Service are those of a very low rate.
            demand[index] = max(weights[index] * rate, 1e-9)
            capacities |= estimate_capacities(tuple(endpoint.machine for endpoint in listed))
        total_capacity = sum(capacities.values()) or math.inf
        level = max(load_latency_table()["site-overflow"].mid, sum(demand.values()) / total_capacity)
        free = {site: level * capacity for site, capacity in capacities.items()}
        sent = _fill_sites(demand, delays, replicas, free)
        return {index: _normalise(sent[index], replicas[index]) for index in demand}

    def _estimate_site_capacities(self, state: ServiceState, listed: Sequence[str]) -> dict[str, float]:
        """Return the requests per second that each site can take, if all its listed replicas serve."""
        machines = defaultdict(list)
        for machine in listed:
            machines[self._sites[machine]].append(machine)
        capacities = {}
        for site, names in machines.items():
            slowest_bps = min(self._port_rates[name] for name in names)
            uplink_bps = self._share_uplink(state, site, self._internet.hops[site])
            network_limit = min(len(names) * slowest_bps, uplink_bps) / self._message_bits
            replica_limit = len(names) * min(self._replicas[name].capacity for name in names)
            capacities[site] = min(replica_limit, network_limit)
        return capacities


@cache_per_topology
def _find_representatives(topology: Topology) -> dict[str, str]:
    """The first machine of each place and network rate stands for the others, so that they share a `Path`."""
    link_ends = {end for link in topology.links for end in (link.a, link.b)}
    alike: dict[tuple[str, float], str] = {}
    return {
        m.name: alike.setdefault((m.name if m.name in link_ends else m.place, m.network_rate), m.name)
        for m in topology.machines
    }


def _build_dead_route(share: float, endpoint: Endpoint) -> Route:
    return Route(
        share,
        endpoint.machine,
        endpoint.failure,
        errors=0.0 if endpoint.is_unresponsive else 1.0,
        is_unresponsive=endpoint.is_unresponsive,
        is_removed=endpoint.is_removed,
    )


@lru_cache(maxsize=256)
def _limit_rate(server: Server, limit: float) -> Server:
    """Equal replicas get one object, which is quick to compare and computes its tables once."""
    return replace(server, limit=limit)


def _slow_down(server: Server, factor: float) -> Server:
    if factor == 1:
        return server
    return replace(server, limit=server.limit / factor, service_time=server.service_time.scaled(factor))


@lru_cache(maxsize=256)
def _build_channel(limit: float, timeout_s: float) -> Server:
    """Return an uplink or a link. It sends one message at a time, and its own delay is part of the `Path`."""
    buffered = max(_BUFFERED_SHARE * timeout_s * limit, 1.0)
    return Server(
        limit, Distribution.constant(1 / limit), math.inf, drops_abandoned=False, max_in_flight=buffered
    )


def _add_fallbacks(endpoints: Sequence[Endpoint], shares: dict[str, float]) -> dict[str, float]:
    """Give every replica that answers a route, because a proxy rejects a request only if all of them are full.

    Users who are still sent to a dead replica get none. How they leave it does not depend on that limit.
    """
    dead = (endpoint for endpoint in endpoints if endpoint.failure and not endpoint.is_removed)
    if any(shares[endpoint.machine] for endpoint in dead):
        return shares
    answering = (endpoint.machine for endpoint in endpoints if not endpoint.failure)
    return shares | {machine: _FALLBACK_SHARE for machine in answering if not shares[machine]}


def _keep_connections(before: Mapping[str, float], new: Mapping[str, float]) -> dict[str, float]:
    """Return each machine's share, if only the connections to the machines that have left are reopened."""
    kept = {machine: before.get(machine, 0.0) for machine in new}
    moving = sum(share for machine, share in before.items() if machine not in new)
    return {machine: kept[machine] + moving * share for machine, share in new.items()}


def _fill_sites(
    demand: Mapping[int, float],
    delays: Mapping[int, Mapping[str, float]],
    replicas: Mapping[int, Mapping[str, int]],
    free: dict[str, float],
) -> dict[int, dict[str, float]]:
    """Return the requests per second that each origin sends to each site, and reduce the sites' `free` capacity.

    In each round, all origins ask their nearest sites that are not full. A site that cannot take it all grants each of
    them the same part, so their order does not matter. Each round but the last fills a site.
    """
    sent = {index: dict.fromkeys(replicas[index], 0.0) for index in demand}
    unplaced = dict(demand)
    for _ in range(len(free)):
        asked: dict[str, dict[int, float]] = defaultdict(dict)
        for index, rate in unplaced.items():
            candidates = [site for site in replicas[index] if free[site] > 0]
            nearest_s = min((delays[index][site] for site in candidates), default=0.0)
            nearest = {site: replicas[index][site] for site in candidates if delays[index][site] == nearest_s}
            for site, count in nearest.items():
                asked[site][index] = rate * count / sum(nearest.values())
        unplaced = defaultdict(float)
        for site, rates in asked.items():
            total = sum(rates.values())
            granted = min(free[site] / total, 1.0)
            free[site] -= total
            for index, rate in rates.items():
                sent[index][site] += granted * rate
                if granted < 1:
                    unplaced[index] += (1 - granted) * rate
    return sent


def _normalise(sent: Mapping[str, float], replicas: Mapping[str, int]) -> dict[str, float]:
    """Return shares that add up to 1. Users who found every site full go to the sites by their replicas."""
    amounts: Mapping[str, float] = sent if any(sent.values()) else replicas
    return {site: amount / sum(amounts.values()) for site, amount in amounts.items()}
