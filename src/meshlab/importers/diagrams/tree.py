"""The boxes of a drawing as a tree of frames."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from meshlab.importers.mermaid import Flowchart, Node, Subgraph

Box = Node | Subgraph


@dataclass(frozen=True)
class Tree:
    """The boxes of a drawing with the frames around them."""

    chart: Flowchart

    @property
    def boxes(self) -> tuple[Box, ...]:
        """Nodes, then frames."""
        return (*self.chart.nodes, *self.chart.subgraphs)

    def around(self, box: Box) -> list[Subgraph]:
        """Gives the frames around a box, innermost first."""
        found: list[Subgraph] = []
        parent = box.parent
        while parent in self._frames and self._frames[parent] not in found:
            found.append(self._frames[parent])
            parent = self._frames[parent].parent
        return found

    def within(self, frame: Subgraph) -> list[Box]:
        """Gives the boxes and frames in a frame, at any depth."""
        return self._inside.get(frame.id, [])

    @cached_property
    def _frames(self) -> dict[str, Subgraph]:
        return {frame.id: frame for frame in self.chart.subgraphs}

    @cached_property
    def _inside(self) -> dict[str, list[Box]]:
        found: dict[str, list[Box]] = {}
        for box in self.boxes:
            for frame in self.around(box):
                found.setdefault(frame.id, []).append(box)
        return found
