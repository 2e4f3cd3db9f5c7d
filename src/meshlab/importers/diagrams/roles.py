"""Boxes that are no machines and say what others are: "master node" and "worker node", with arrows to hosts."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.importers.diagrams.facts import addresses
from meshlab.importers.diagrams.names import Named, Role, host_like, machines_named, slug, unnumbered
from meshlab.importers.diagrams.tree import Tree
from meshlab.importers.mermaid import Node


def told_by_arrows(tree: Tree) -> tuple[frozenset[str], Mapping[str, Named]]:
    """Gives the ids of the boxes that only name a role, and the hosts that they point to, by their ids.

    Nothing where not both roles are drawn so: a lone "master node" with arrows to hosts is a machine itself.
    """
    nodes = {node.id: node for node in tree.chart.nodes}
    roles: dict[str, Role] = {}
    found: dict[str, Named] = {}
    for node in tree.chart.nodes:
        plain = unnumbered(node.label)
        if plain is None or not plain.role:
            continue
        ends = [
            nodes[edge.target] for edge in tree.chart.edges if edge.source == node.id and edge.target in nodes
        ]
        for end in ends:
            if name := _host(end):
                roles[node.id] = plain.role
                found[end.id] = Named((name,), plain.role)
    return (frozenset(roles), found) if len(set(roles.values())) == 2 else (frozenset(), {})


def _host(node: Node) -> str:
    """The name of a box that is a host by its look: one word with an address, or with a number at its end."""
    if machines_named(node.label) or unnumbered(node.label):
        return ""
    word = node.label.split("\n", 1)[0].strip()
    return host_like(node.label) or (slug(word) if addresses(node.label) and " " not in word else "")
