"""The data model of a parsed diagram: nodes, subgraphs and edges with their line numbers."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from meshlab.base.errors import InputError, Problem


@dataclass(frozen=True)
class Node:
    """A node with its displayed label, including line breaks. `parent` is the id of its subgraph."""

    id: str
    label: str
    parent: str = ""
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Subgraph:
    """A group of nodes and other subgraphs."""

    id: str
    label: str
    parent: str = ""
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Edge:
    """An arrow between two nodes or subgraphs. A `bidirectional` one has a head at each end."""

    source: str
    target: str
    label: str = ""
    bidirectional: bool = False
    dotted: bool = False
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Flowchart:
    """A parsed diagram. `unread` lists the statements that could not be parsed."""

    direction: str = "TD"
    nodes: tuple[Node, ...] = ()
    subgraphs: tuple[Subgraph, ...] = ()
    edges: tuple[Edge, ...] = ()
    unread: tuple[Problem, ...] = field(default=(), compare=False)

    def normalize(self, file: str) -> Flowchart:
        """Drop dangling edges and nesting cycles. Raise `InputError` if the diagram contains only errors."""
        if self.unread and not self.nodes and not self.subgraphs:
            raise InputError(self.unread)
        parents = {subgraph.id: subgraph.parent for subgraph in self.subgraphs}
        parents = _break_cycles({id_: parent for id_, parent in parents.items() if parent in parents})
        defined_ids = {node.id for node in self.nodes} | {subgraph.id for subgraph in self.subgraphs}
        dangling = [edge for edge in self.edges if not {edge.source, edge.target} <= defined_ids]
        return replace(
            self,
            nodes=tuple(replace(n, parent=n.parent if n.parent in defined_ids else "") for n in self.nodes),
            subgraphs=tuple(
                replace(subgraph, parent=parents.get(subgraph.id, "")) for subgraph in self.subgraphs
            ),
            edges=tuple(edge for edge in self.edges if {edge.source, edge.target} <= defined_ids),
            unread=tuple(sorted([*self.unread, *_problems(dangling, file)])),
        )


def _problems(dangling: Iterable[Edge], file: str) -> Iterable[Problem]:
    for edge in dangling:
        yield Problem(
            file,
            edge.line,
            0,
            f"the arrow from {edge.source!r} to {edge.target!r} refers to an undefined node",
        )


def _break_cycles(parents: dict[str, str]) -> dict[str, str]:
    """Remove each parent link that closes a cycle of subgraphs."""
    acyclic = dict(parents)
    done = set[str]()
    for begin in parents:
        path = set[str]()
        current = begin
        while current in acyclic and current not in done:
            path.add(current)
            if acyclic[current] in path:
                del acyclic[current]
            else:
                current = acyclic[current]
        done |= path
    return acyclic
