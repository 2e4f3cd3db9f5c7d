"""A topology's graph as JSON in networkx' node-link form, and as GraphML for yEd, Gephi and Cytoscape."""

import json
from dataclasses import fields, is_dataclass
from typing import Any

from meshlab.model.topology import Topology, get_component_fields


def to_node_link(topology: Topology) -> str:
    """Return JSON that ``networkx.node_link_graph(json.loads(text), edges="edges")`` loads as a MultiDiGraph.

    Nodes carry ``kind`` and the component's own fields, seconds and bytes; edges carry ``relation``.
    """
    import networkx as nx

    return json.dumps(nx.node_link_data(_build_plain_graph(topology), edges="edges"), indent=1)


def _build_plain_graph(topology: Topology) -> Any:
    """Return the topology's graph with components replaced by JSON-compatible attributes."""
    import networkx as nx

    graph: Any = nx.MultiDiGraph(name=topology.name)
    for name, data in topology.graph.nodes(data=True):
        component = data["component"]
        values = {key: plain_value(value) for key, value in get_component_fields(component).items()}
        values.pop("name")
        graph.add_node(
            name, kind=component.kind, **{k: v for k, v in values.items() if v not in (None, "", [])}
        )
    for source, target, key, data in topology.graph.edges(keys=True, data=True):
        graph.add_edge(source, target, key=key, relation=data["relation"])
    for edge in topology.drawn:
        graph.add_edge(
            edge.source, edge.target, key="drawn", relation="drawn", label=edge.label, both=edge.both
        )
    return graph


def plain_value(value: Any) -> Any:
    """Convert dataclasses and tuples to dicts and lists, recursively."""
    if is_dataclass(value) and not isinstance(value, type):
        return {f.name: plain_value(getattr(value, f.name)) for f in fields(value)}
    if isinstance(value, (tuple, list)):
        return [plain_value(item) for item in value]
    return value


def to_graphml(topology: Topology) -> str:
    """Return GraphML for ``networkx.parse_graphml``. Non-scalar values are encoded as JSON."""
    import networkx as nx

    graph = _build_plain_graph(topology)
    for _, data in graph.nodes(data=True):
        data.update({key: _scalar(value) for key, value in data.items()})
    return "\n".join(nx.generate_graphml(graph)) + "\n"


def _scalar(value: Any) -> Any:
    return value if isinstance(value, (bool, int, float, str)) else json.dumps(value)
