"""The views of a topology as networkx graphs. Their attributes are text, numbers and booleans, as GraphML requires.

A "place" is a site or a zone. A route to the internet consists of "hops", each a set of redundant uplinks or links.
The capacities of edges are set so that networkx's maximum flow between two machines is their real bandwidth.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from copy import copy
from itertools import chain, combinations, product
from typing import Any, NamedTuple, cast

import networkx as nx

from meshlab.model import Component, InputError, Link, Machine, Topology, Zone
from meshlab.model.components import Uplink
from meshlab.model.dependencies.edges import list_dependencies, list_dependency_notes
from meshlab.model.network.internet import get_internet_routes, list_chain_sites
from meshlab.model.network.reachability import path_components
from meshlab.simulate.paths.all_pairs import NEIGHBOUR
from meshlab.simulate.paths.network import WIREGUARD_DELAY

MAX_MACHINES = 1_000


def build_network_graph(topology: Topology) -> nx.Graph[str]:
    """Build the graph with one edge for each pair of machines that can reach each other directly."""
    if len(topology.machines) > MAX_MACHINES:
        message = f"the network graph is limited to {MAX_MACHINES:,} machines, since it has an edge per pair"
        raise InputError.single("to_networkx", message, "use to_networkx('physical')")
    graph: nx.Graph[str] = nx.Graph(name=topology.name)
    for machine in topology.machines:
        graph.add_node(machine.name, **_describe_machine(machine))
    tunnel_delay_s = WIREGUARD_DELAY.quantile(0.5) if topology.overlay else 0.0
    for source, destination in combinations(topology.machines, 2):
        link = topology.link_between(source.name, destination.name)
        if path_components(topology, source.name, destination.name) is None:
            continue
        # NEIGHBOUR is the default latency between unlinked machines of one site.
        latency_ms = 1000 * ((link.latency if link else NEIGHBOUR).quantile(0.5) + tunnel_delay_s)
        bandwidths = (source.network_rate, destination.network_rate, *_list_link_bandwidths(topology, link))
        graph.add_edge(
            source.name,
            destination.name,
            weight=latency_ms,
            latency_ms=latency_ms,
            bandwidth=min(filter(None, bandwidths), default=math.nan),
            capacity=0.0,
            loss=link.loss if link else 0.0,
            link=link.name if link else "",
            tunnel=topology.overlay is not None,
        )
    physical = build_physical_graph(topology)
    _set_capacities(graph, physical)
    graph.graph["note"] = physical.graph["note"]
    return graph


def _set_capacities(network: nx.Graph[str], physical: nx.Graph[str]) -> None:
    """Put `capacity` on the edges of a spanning tree, so that two neighbours have their flow in `physical`.

    Pairs share links, so a capacity on every edge would count a link once per pair. The edges of the cut tree are
    therefore joined from the widest to the narrowest. One that joins two sets of machines gives its capacity to an
    edge between them. An edge to a site or a zone only makes that node stand for a machine.
    """
    # The nodes that the tree's edges have joined so far, and the machines among them.
    joined: nx.utils.UnionFind[str] = nx.utils.UnionFind()
    members = {machine: [machine] for machine in network}
    # The machines that edges with a capacity connect. NAT can keep joined machines apart.
    connected: nx.utils.UnionFind[str] = nx.utils.UnionFind()
    # The nodes that stand for one machine, and that machine.
    nearest: nx.utils.UnionFind[str] = nx.utils.UnionFind()
    machine_of = {machine: machine for machine in network}
    for a, b, capacity_bps in sorted(_iter_cut_tree_edges(physical), key=lambda edge: -edge.capacity_bps):
        left, right = (members.pop(joined[end], []) for end in (a, b))
        joined.union(a, b)
        members[joined[a]] = left + right
        ends = [machine_of.get(nearest[end], "") for end in (a, b)]
        if not all(ends):
            nearest.union(a, b)
            machine_of[nearest[a]] = ends[0] or ends[1]
            continue
        for source, destination in chain([ends], product(left, right)):
            if network.has_edge(source, destination) and connected[source] != connected[destination]:
                connected.union(source, destination)
                network.edges[source, destination]["capacity"] = capacity_bps
                if math.isinf(capacity_bps):
                    del network.edges[source, destination]["capacity"]


class _TreeEdge(NamedTuple):
    a: str
    b: str
    capacity_bps: float


def _iter_cut_tree_edges(physical: nx.Graph[str]) -> Iterator[_TreeEdge]:
    """Yield the edges of a Gomory-Hu tree: the narrowest one between two nodes is their minimum cut."""
    edges = list(physical.edges(data="capacity", default=math.inf))
    # networkx needs finite capacities, and finds a cut reliably only with integers.
    unlimited = 1 + sum(round(capacity) for *_, capacity in edges if math.isfinite(capacity))
    core: nx.Graph[str] = nx.Graph()
    for a, b, capacity in edges:
        # The edge of a leaf is its own minimum cut. Most machines are leaves, and each would cost a flow computation.
        if physical.degree(a) == 1 or physical.degree(b) == 1:
            yield _TreeEdge(a, b, capacity)
        else:
            core.add_edge(a, b, capacity=round(min(capacity, unlimited)))
    if core:
        for a, b, capacity in nx.gomory_hu_tree(core).edges(data="weight"):
            yield _TreeEdge(a, b, float(capacity) if capacity < unlimited else math.inf)


def _list_link_bandwidths(topology: Topology, link: Link | None) -> list[float]:
    """Return the bandwidth of a link and of the fastest uplink at each of its ends; 0 if it is unknown."""
    hops = get_internet_routes(topology).list_transit_hops(link)
    rates = ([getattr(uplink, "bandwidth", 0.0) for uplink in hop] for hop in hops)
    return [link.bandwidth if link else 0.0, *(max(hop) for hop in rates if all(hop))]


def _describe_machine(machine: Machine) -> dict[str, Any]:
    return {
        "role": machine.role,
        "site": machine.site,
        "zone": machine.zone,
        "address": machine.address,
        "cores": machine.cores or math.nan,
        "memory_gib": machine.memory / 2**30 or math.nan,
    }


def build_physical_graph(topology: Topology) -> nx.Graph[str]:
    """Build the graph of machines, zones and sites, in which each link between two of them is one edge.

    A link within one place is a switch: it gives each machine there its bandwidth and half of its latency.
    Stated uplinks are nodes between a site and ``SITE border``, where its links across the internet start.
    """
    graph: nx.Graph[str] = nx.Graph(name=topology.name)
    local_links = {link.a: link for link in topology.links if link.a == link.b}
    for place in (*topology.sites, *topology.zones):
        local_link = local_links.get(place.name)
        graph.add_node(place.name, kind=place.kind, link=local_link.name if local_link else "")
    for zone in topology.zones:
        graph.add_edge(zone.name, zone.site, **_describe_zone_attachment(topology, zone))
    for machine in topology.machines:
        graph.add_node(machine.name, kind=machine.kind, **_describe_machine(machine))
        switch = local_links.get(machine.place) or local_links.get(machine.site)
        rates_bps = (machine.network_rate, switch.bandwidth if switch else 0.0)
        latency_s = (switch.latency if switch else NEIGHBOUR).quantile(0.5) / 2
        if machine.zone and not switch:
            latency_s = 0.0  # it is part of the latency between the zones
        bandwidth_bps = min(filter(None, rates_bps), default=math.inf)
        graph.add_edge(machine.name, machine.place, **_describe_edge(latency_s, bandwidth_bps))
    for uplink in topology.get_components(Uplink):
        graph.add_node(uplink.name, kind=uplink.kind)
        graph.add_node(border := f"{uplink.site} border", kind="border")
        attributes = _describe_edge(0.0, uplink.bandwidth or math.inf) | {"link": uplink.name}
        graph.add_edge(uplink.site, uplink.name, **attributes)
        graph.add_edge(uplink.name, border, **_describe_edge(0.0, math.inf))
    for site, link in _find_shared_uplinks(topology).items():
        graph.add_node(border := f"{site} border", kind="border")
        graph.add_edge(site, border, **_describe_edge(0.0, link.bandwidth or math.inf) | {"link": link.name})
    for link in topology.links:
        if link.a != link.b:
            _add_link(graph, link, *_find_link_ends(topology, link))
    _add_internet(graph, topology)
    inexact_sites = [site.name for site in topology.sites if not _balance_zones(graph, topology, site.name)]
    note = f"Flows from or to the zones of {', '.join(inexact_sites)} are approximate."
    graph.graph["note"] = note if inexact_sites else ""
    return graph


def _get_site(topology: Topology, place: str) -> str:
    return getattr(topology[place], "site", place)


def _add_link(graph: nx.Graph[str], link: Link, start: str, end: str) -> None:
    if graph.has_edge(start, end):  # a parallel link needs a node of its own
        graph.add_node(link.name, kind=link.kind)
        graph.add_edge(link.name, end, **_describe_edge(0.0, math.inf))
        end = link.name
    graph.add_edge(start, end, **_describe_edge(link.latency.quantile(0.5), link.bandwidth or math.inf, link))


def _find_shared_uplinks(topology: Topology) -> dict[str, Link]:
    """Return the link that is assumed to be a site's uplink, for each site where it also carries other links."""
    routes = get_internet_routes(topology)
    shared = {}
    for site, links in routes.assumed_links.items():
        uplink_hop, other_links = links[:1], links[1:]
        if any(uplink_hop in routes.list_transit_hops(link) for link in other_links):
            shared[site] = links[0]
    return shared


def _find_link_ends(topology: Topology, link: Link) -> tuple[str, str]:
    """Return the nodes that a link joins. One that crosses a site's uplinks starts at that site's border."""
    routes = get_internet_routes(topology)
    shared_uplinks = _find_shared_uplinks(topology)

    def find_end(place: str) -> str:
        site = _get_site(topology, place)
        crosses = routes.uplinks[site] in routes.list_transit_hops(link) or shared_uplinks.get(site) == link
        has_border = routes.stated_uplinks[site] or site in shared_uplinks
        return f"{site} border" if crosses and has_border else place

    return find_end(link.a), find_end(link.b)


def _find_exit(topology: Topology, site: str) -> str:
    """Return the node beyond a site's uplinks."""
    match get_internet_routes(topology).uplinks[site]:
        case (Link() as link,):
            end_a, end_b = _find_link_ends(topology, link)
            return end_b if _get_site(topology, link.a) == site else end_a
        case ():
            return site
    return f"{site} border"


def _add_internet(graph: nx.Graph[str], topology: Topology) -> None:
    """Attach the internet beyond the uplinks of each site that has blockchain nodes or states its route.

    Each exit gets a leaf of its own, because a shared node would be a free path past the links between the sites.
    A site's attribute ``internet`` names its leaf.
    """
    routes = get_internet_routes(topology)
    chain_sites = list_chain_sites(topology)
    first_name = "the internet" if "internet" in topology else "internet"
    leaves: dict[str, str] = {}
    for site, gateway in routes.gateways.items():
        if site in chain_sites or gateway or routes.stated_uplinks[site]:
            exit_node = _find_exit(topology, gateway or site)
            leaf = leaves.setdefault(exit_node, f"{gateway or site} internet" if leaves else first_name)
            graph.add_node(leaf, kind="internet")
            graph.add_edge(exit_node, leaf, **_describe_edge(0.0, math.inf))
            graph.nodes[site]["internet"] = leaf


def _describe_zone_attachment(topology: Topology, zone: Zone) -> dict[str, Any]:
    """Describe the edge from a zone to its site, so that it is no faster than the links between the zones."""
    siblings = {machine.place for machine in topology.machines_in(zone.site)} - {zone.name}
    zone_links = [
        link for link in topology.links if zone.name in (link.a, link.b) and {link.a, link.b} & siblings
    ]
    latency_s = max((link.latency.quantile(0.5) for link in zone_links), default=0.0) / 2
    local_links = {link.a: link for link in topology.links if link.a == link.b}
    if not zone_links and zone.name in local_links and zone.site in local_links:
        # The edges of the machines have the zone's own link, so this one has the rest of the site's.
        inner, outer = local_links[zone.name], local_links[zone.site]
        extra_s = max(0.0, outer.latency.quantile(0.5) - inner.latency.quantile(0.5))
        return _describe_edge(extra_s / 2, outer.bandwidth or math.inf)
    return _describe_edge(latency_s, math.inf)


def _balance_zones(graph: nx.Graph[str], topology: Topology, site: str) -> bool:
    """Keep a site's node from adding to the flow between its linked zones. Return whether all flows are exact.

    Each zone needs an edge to the site for its traffic to other sites. In an undirected graph, those edges also join
    the zones. With k zones and a capacity c on those edges, each link between two zones therefore gives up
    c / (k - 1) of its capacity, so that the cut around one zone is the sum of its links again.
    """
    zones = graph.subgraph(zone.name for zone in topology.zones if zone.site == site)
    links = [graph.edges[edge] for edge in zones.edges]
    linked = [zone for zone in graph if zone in zones and zones.degree(zone)]
    if not links:
        return True
    other_count = len(linked) - 1
    places = {machine.place for machine in topology.machines_in(site)}
    if len(links) < math.comb(len(linked), 2) or not places <= set(linked):
        return False  # places without a link reach each other through the site, at an unknown rate
    exits = [edge for neighbour, edge in graph[site].items() if neighbour not in zones]
    exit_bps = math.fsum(edge.get("capacity", math.inf) for edge in exits)
    rates_bps = {link.get("capacity", math.inf) for link in links}
    share_bps = min(exit_bps / other_count, *rates_bps)
    if math.isinf(share_bps):
        return True
    share_bps = float(math.ceil(share_bps))
    for link in links:
        if "capacity" in link:
            link["capacity"] = max(0.0, link["capacity"] - share_bps)
    for zone in linked:
        graph.edges[zone, site]["capacity"] = share_bps * other_count
        if math.isfinite(exit_bps):
            graph.edges[zone, site]["bandwidth"] = exit_bps
    # With four zones, the minimum cut between unequal links can have two zones on each side.
    return share_bps * other_count >= exit_bps and (len(linked) <= 3 or len(rates_bps) == 1)


def _describe_edge(latency_s: float, bandwidth_bps: float, link: Link | None = None) -> dict[str, Any]:
    attributes: dict[str, Any] = {"weight": 1000 * latency_s, "latency_ms": 1000 * latency_s}
    if math.isfinite(bandwidth_bps):  # networkx takes a missing capacity as unlimited
        attributes |= {"bandwidth": bandwidth_bps, "capacity": bandwidth_bps}
    attributes["loss"] = link.loss if link else 0.0
    attributes["link"] = link.name if link else ""
    return attributes


def build_dependency_graph(topology: Topology) -> nx.DiGraph[str]:
    """Build the graph with an edge from each workload or service to what it needs."""
    graph: nx.DiGraph[str] = nx.DiGraph(name=topology.name, note=" ".join(list_dependency_notes(topology)))
    for component in (*topology.raft_groups, *topology.services, *topology.all_workloads):
        graph.add_node(component.name, kind=component.kind)
    for edge in list_dependencies(topology):
        graph.add_edge(edge.client, edge.service, source=edge.source, optional=edge.optional)
    # A Raft group needs its pods, but they already have an edge to it. Its clients get the edge instead.
    for pods in (workload for workload in topology.all_workloads if workload.group in graph):
        for client in list(graph.predecessors(pods.group)):
            optional = graph.edges[client, pods.group]["optional"]
            if not graph.has_edge(client, pods.name) and not nx.has_path(graph, pods.name, client):
                graph.add_edge(client, pods.name, source=f"pods of {pods.group}", optional=optional)
    return graph


class _NodeAttributes(dict[str, Any]):
    """Attributes in which ``component`` can be looked up but is not listed, because GraphML cannot hold an object."""

    component: Component | None = None

    def __contains__(self, key: object) -> bool:
        return super().__contains__(key) or (key == "component" and self.component is not None)

    def __missing__(self, key: str) -> Component | None:
        if key not in self:
            raise KeyError(key)
        return self.component

    def get(self, key: str, default: Any = None) -> Any:
        return self[key] if key in self else default

    def copy(self) -> _NodeAttributes:
        return copy(self)


class _ComponentGraph(nx.MultiGraph):  # type: ignore[type-arg]
    """A graph whose copies keep the ``component`` of each node."""

    node_attr_dict_factory = _NodeAttributes

    def add_nodes_from(self, nodes_for_adding: Iterable[Any], **attributes: Any) -> None:
        nodes = list(nodes_for_adding)
        super().add_nodes_from(nodes, **attributes)
        for node in nodes:
            match node:
                case (name, _NodeAttributes(component=component)):
                    cast("_NodeAttributes", self.nodes[name]).component = component

    def to_directed_class(self) -> type[_DirectedComponentGraph]:
        return _DirectedComponentGraph

    def to_undirected_class(self) -> type[_ComponentGraph]:
        return _ComponentGraph


class _DirectedComponentGraph(_ComponentGraph, nx.MultiDiGraph):  # type: ignore[type-arg]
    """The directed form of `_ComponentGraph`."""


def build_component_graph(topology: Topology) -> nx.Graph[str]:
    """Build the graph of all components and their typed relations."""
    graph: Any = _DirectedComponentGraph(name=topology.name)
    for component in topology:
        graph.add_node(component.name, kind=component.kind)
        graph.nodes[component.name].component = component
    graph.add_edges_from(topology.graph.edges(keys=True, data=True))
    return cast("nx.Graph[str]", graph)


VIEWS: dict[str, Callable[[Topology], nx.Graph[str]]] = {
    "network": build_network_graph,
    "physical": build_physical_graph,
    "dependencies": build_dependency_graph,
    "components": build_component_graph,
}
