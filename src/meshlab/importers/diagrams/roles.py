"""Detect diagram boxes, such as "master node", that only assign a role to the hosts that their arrows point to."""

from collections.abc import Mapping

from meshlab.importers.diagrams.label_fields import find_addresses
from meshlab.importers.diagrams.names import (
    MachineNames,
    Role,
    parse_hostname,
    parse_machine_names,
    parse_unnumbered_name,
    slug,
)
from meshlab.importers.diagrams.tree import DiagramTree
from meshlab.importers.mermaid import Node


def find_role_boxes(tree: DiagramTree) -> tuple[frozenset[str], Mapping[str, MachineNames]]:
    """Return the ids of the role boxes, and the hosts they point to by id.

    Both roles must be drawn this way. A lone "master node" with arrows to hosts is itself a machine.
    """
    nodes = {node.id: node for node in tree.chart.nodes}
    roles: dict[str, Role] = {}
    hosts: dict[str, MachineNames] = {}
    for node in tree.chart.nodes:
        role_label = parse_unnumbered_name(node.label)
        if role_label is None or not role_label.role:
            continue
        targets = [
            nodes[edge.target] for edge in tree.chart.edges if edge.source == node.id and edge.target in nodes
        ]
        for target in targets:
            if name := _host(target):
                roles[node.id] = role_label.role
                hosts[target.id] = MachineNames((name,), role_label.role)
    return (frozenset(roles), hosts) if len(set(roles.values())) == 2 else (frozenset(), {})


def _host(node: Node) -> str:
    """Return the hostname of a one-word box that has an address or ends in a digit."""
    if parse_machine_names(node.label) or parse_unnumbered_name(node.label):
        return ""
    word = node.label.split("\n", 1)[0].strip()
    return parse_hostname(node.label) or (
        slug(word) if find_addresses(node.label) and " " not in word else ""
    )
