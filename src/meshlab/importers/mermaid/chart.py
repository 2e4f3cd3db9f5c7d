"""A drawing as a value: boxes, frames and arrows, each with its line; no meaning is taken from them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from meshlab.model.errors import InputError, Problem


@dataclass(frozen=True)
class Node:
    """A box: `label` as a person reads it, with its line breaks; `parent` is the frame around it."""

    id: str
    label: str
    parent: str = ""
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Subgraph:
    """A frame around nodes and other frames."""

    id: str
    label: str
    parent: str = ""
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Edge:
    """An arrow between two nodes or subgraphs; `both` has a head at either end."""

    source: str
    target: str
    label: str = ""
    both: bool = False
    dotted: bool = False
    line: int = field(default=0, compare=False)


@dataclass(frozen=True)
class Flowchart:
    """A drawing as it was drawn; `unread` are the statements that were left out since they cannot be read."""

    direction: str = "TD"
    nodes: tuple[Node, ...] = ()
    subgraphs: tuple[Subgraph, ...] = ()
    edges: tuple[Edge, ...] = ()
    unread: tuple[Problem, ...] = field(default=(), compare=False)

    def whole(self, file: str) -> Flowchart:
        """Gives the drawing with every arrow between things that are drawn, and no frame within itself.

        Raises
        ------
        InputError
            Something was left out, and nothing else is there.
        """
        if self.unread and not self.nodes and not self.subgraphs:
            raise InputError(self.unread)
        around = {frame.id: frame.parent for frame in self.subgraphs}
        around = _without_circles({id_: parent for id_, parent in around.items() if parent in around})
        drawn = {node.id for node in self.nodes} | {frame.id for frame in self.subgraphs}
        loose = [edge for edge in self.edges if not {edge.source, edge.target} <= drawn]
        return replace(
            self,
            nodes=tuple(replace(n, parent=n.parent if n.parent in drawn else "") for n in self.nodes),
            subgraphs=tuple(replace(frame, parent=around.get(frame.id, "")) for frame in self.subgraphs),
            edges=tuple(edge for edge in self.edges if {edge.source, edge.target} <= drawn),
            unread=tuple(sorted([*self.unread, *_problems(loose, file)])),
        )


def _problems(loose: Iterable[Edge], file: str) -> Iterable[Problem]:
    for edge in loose:
        yield Problem(
            file,
            edge.line,
            0,
            f"the arrow from {edge.source!r} to {edge.target!r} refers to an undefined node",
        )


def _without_circles(parents: dict[str, str]) -> dict[str, str]:
    """Frames that name one another are in one another by the letter; the link that closes the circle is dropped."""
    kept = dict(parents)
    done = set[str]()
    for begin in parents:
        path = set[str]()
        at = begin
        while at in kept and at not in done:
            path.add(at)
            if kept[at] in path:
                del kept[at]
            else:
                at = kept[at]
        done |= path
    return kept
