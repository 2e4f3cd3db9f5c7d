"""The data model of a parsed diagram: nodes, subgraphs and edges with their line numbers."""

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


class ChartBuilder:
    """The base of the parsers. It holds the elements found so far, and the ids of the subgraphs that are open."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.nodes: dict[str, Node] = {}
        self.subgraphs: dict[str, Subgraph] = {}
        self.edges: list[Edge] = []
        self.unread: list[Problem] = []
        self.open_ids: list[str] = []

    @property
    def parent(self) -> str:
        """The id of the innermost open subgraph."""
        return self.open_ids[-1] if self.open_ids else ""

    def report(self, line: int, message: str, hint: str = "") -> None:
        self.unread.append(Problem(self.file, line, 0, message, hint))

    def build(self, direction: str = "TD") -> Flowchart:
        """Return the chart without dangling edges and nesting cycles. Raise `InputError` if it has only errors."""
        if self.unread and not self.nodes and not self.subgraphs:
            raise InputError(self.unread)
        parents = _break_cycles(
            {id_: one.parent for id_, one in self.subgraphs.items() if one.parent in self.subgraphs}
        )
        defined_ids = self.nodes.keys() | self.subgraphs.keys()
        edges = []
        for edge in self.edges:
            if {edge.source, edge.target} <= defined_ids:
                edges.append(edge)
            else:
                self.report(
                    edge.line,
                    f"the arrow from {edge.source!r} to {edge.target!r} refers to an undefined node",
                )
        nodes = (one if one.parent in defined_ids else replace(one, parent="") for one in self.nodes.values())
        subgraphs = (replace(one, parent=parents.get(id_, "")) for id_, one in self.subgraphs.items())
        return Flowchart(direction, tuple(nodes), tuple(subgraphs), tuple(edges), tuple(sorted(self.unread)))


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
