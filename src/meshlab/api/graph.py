"""A topology as a weighted networkx graph of its machines."""

from __future__ import annotations

import math
from itertools import combinations
from typing import TYPE_CHECKING

from meshlab.model import InputError, Topology
from meshlab.model.reachability import can_never_connect
from meshlab.planning.latency.all_pairs import NEIGHBOUR
from meshlab.planning.latency.network import WIREGUARD_DELAY

if TYPE_CHECKING:
    import networkx as nx

MAX_MACHINES = 1_000


def build_network_graph(topology: Topology) -> nx.Graph[str]:
    """Build the graph with one edge for each pair of machines that can reach each other directly."""
    import networkx as nx

    if len(topology.machines) > MAX_MACHINES:
        message = f"the network graph is limited to {MAX_MACHINES:,} machines, since it has an edge per pair"
        raise InputError.single("to_networkx", message, "use to_networkx('components')")
    graph: nx.Graph[str] = nx.Graph(name=topology.name)
    for machine in topology.machines:
        sizes = {"cores": machine.cores or math.nan, "memory_gib": machine.memory / 2**30 or math.nan}
        graph.add_node(
            machine.name,
            role=machine.role,
            site=machine.site,
            zone=machine.zone,
            address=machine.address,
            **sizes,
        )
    tunnel_delay_s = WIREGUARD_DELAY.quantile(0.5) if topology.overlay else 0.0
    for source, destination in combinations(topology.machines, 2):
        link = topology.link_between(source.name, destination.name)
        if can_never_connect(topology, source, destination) or (
            link is None and source.site != destination.site
        ):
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
