"""The views of a topology as networkx graphs. Their attributes are text, numbers and booleans, as GraphML requires."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from copy import copy
from itertools import combinations
from typing import Any, cast

import networkx as nx

from meshlab.model import Component, InputError, Link, Machine, Topology, Zone
from meshlab.model.components import Uplink
from meshlab.model.dependencies.edges import list_dependencies, list_dependency_notes
from meshlab.model.network.internet import get_internet_routes, list_chain_sites
from meshlab.model.network.reachability import path_components
from meshlab.planning.latency.all_pairs import NEIGHBOUR
from meshlab.planning.latency.network import WIREGUARD_DELAY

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
        bandwidths = (source.network_rate, destination.network_rate, link.bandwidth if link else 0.0)
        graph.add_edge(
            source.name,
            destination.name,
            weight=latency_ms,
            latency_ms=latency_ms,
            bandwidth=min(filter(None, bandwidths), default=math.nan),
            loss=link.loss if link else 0.0,
            link=link.name if link else "",
            tunnel=topology.overlay is not None,
        )
    return graph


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
        latency_s = switch.latency.quantile(0.5) / 2 if switch else 0.0
        bandwidth_bps = min(filter(None, rates_bps), default=math.inf)
        graph.add_edge(machine.name, machine.place, **_describe_edge(latency_s, bandwidth_bps))
    for uplink in topology.get_components(Uplink):
        graph.add_node(uplink.name, kind=uplink.kind)
        graph.add_node(border := _find_exit(topology, uplink.site), kind="border")
        attributes = _describe_edge(0.0, uplink.bandwidth or math.inf) | {"link": uplink.name}
        graph.add_edge(uplink.site, uplink.name, **attributes)
        graph.add_edge(uplink.name, border, **_describe_edge(0.0, math.inf))
    for link in topology.links:
        if link.a != link.b:
            attributes = _describe_edge(link.latency.quantile(0.5), link.bandwidth or math.inf, link)
            graph.add_edge(*_find_link_ends(topology, link), **attributes)
    _add_internet(graph, topology)
    return graph


def _get_site(topology: Topology, place: str) -> str:
    return getattr(topology[place], "site", place)


def _find_exit(topology: Topology, place: str) -> str:
    """Return the node from which a place's traffic enters the internet."""
    site = _get_site(topology, place)
    return f"{site} border" if get_internet_routes(topology).stated_uplinks[site] else place


def _find_link_ends(topology: Topology, link: Link) -> tuple[str, str]:
    if get_internet_routes(topology).list_transit_hops(link):
        return _find_exit(topology, link.a), _find_exit(topology, link.b)
    return link.a, link.b


def _add_internet(graph: nx.Graph[str], topology: Topology) -> None:
    """Attach the internet beyond the uplinks of each site that has blockchain nodes or states its route."""
    routes = get_internet_routes(topology)
    chain_sites = list_chain_sites(topology)
    internet = "the internet" if "internet" in topology else "internet"
    # With this weight, no shortest path between two machines leads through the node.
    attributes = _describe_edge(0.0, math.inf) | {"weight": graph.size("weight")}
    for name, gateway in routes.gateways.items():
        if name in chain_sites or gateway or routes.stated_uplinks[name]:
            site = gateway or name
            far_ends = [
                _find_link_ends(topology, link)[_get_site(topology, link.a) == site]
                for link in routes.uplinks[site]
                if isinstance(link, Link)
            ]
            graph.add_node(internet, kind="internet")
            graph.add_edges_from(
                ((end, internet) for end in far_ends or [_find_exit(topology, site)]), **attributes
            )


def _describe_zone_attachment(topology: Topology, zone: Zone) -> dict[str, Any]:
    """Describe the edge from a zone to its site, so that it is no shortcut past the links between the zones."""
    siblings = {machine.place for machine in topology.machines_in(zone.site)} - {zone.name}
    zone_links = [
        link for link in topology.links if zone.name in (link.a, link.b) and {link.a, link.b} & siblings
    ]
    latency_s = max((link.latency.quantile(0.5) for link in zone_links), default=0.0) / 2
    if not zone_links or len(zone_links) < len(siblings):
        return _describe_edge(latency_s, math.inf)
    # Only traffic to other sites needs this edge.
    uplinks = (link for link in topology.links if link.a != link.b and zone.site in (link.a, link.b))
    return _describe_edge(latency_s, math.fsum(link.bandwidth or math.inf for link in uplinks))


def _describe_edge(latency_s: float, bandwidth_bps: float, link: Link | None = None) -> dict[str, Any]:
    return {
        "weight": 1000 * latency_s,
        "latency_ms": 1000 * latency_s,
        # networkx takes a missing capacity as unlimited.
        **({"bandwidth": bandwidth_bps, "capacity": bandwidth_bps} if math.isfinite(bandwidth_bps) else {}),
        "loss": link.loss if link else 0.0,
        "link": link.name if link else "",
    }


def build_dependency_graph(topology: Topology) -> nx.DiGraph[str]:
    """Build the graph with an edge from each workload or service to what it needs."""
    graph: nx.DiGraph[str] = nx.DiGraph(name=topology.name, note=" ".join(list_dependency_notes(topology)))
    for component in (*topology.raft_groups, *topology.services, *topology.all_workloads):
        graph.add_node(component.name, kind=component.kind)
    for edge in list_dependencies(topology):
        graph.add_edge(edge.client, edge.service, source=edge.source, optional=edge.optional)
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
        return self[key] if key in self else default  # noqa: SIM401 - this is `get`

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
