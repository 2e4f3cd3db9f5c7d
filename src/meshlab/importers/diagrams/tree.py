"""The nesting of a diagram's elements. A frame is a subgraph, and a box is a node or a subgraph."""

from dataclasses import dataclass
from functools import cached_property

from meshlab.importers.mermaid import Flowchart, Node, Subgraph

Box = Node | Subgraph


@dataclass(frozen=True)
class DiagramTree:
    """Ancestor and descendant lookups for a flowchart."""

    chart: Flowchart

    @property
    def boxes(self) -> tuple[Box, ...]:
        """Nodes, then frames."""
        return (*self.chart.nodes, *self.chart.subgraphs)

    def ancestors(self, box: Box) -> list[Subgraph]:
        """Return the frames that enclose a box, innermost first."""
        frames: list[Subgraph] = []
        parent = box.parent
        while parent in self._frames and self._frames[parent] not in frames:
            frames.append(self._frames[parent])
            parent = self._frames[parent].parent
        return frames

    def descendants(self, frame: Subgraph) -> list[Box]:
        """Return the boxes inside a frame, at any depth."""
        return self._descendants_by_frame.get(frame.id, [])

    def find_ids_within(self, frame: Subgraph) -> set[str]:
        """Return the ids of a frame and of the boxes inside it."""
        return {frame.id, *(box.id for box in self.descendants(frame))}

    @cached_property
    def _frames(self) -> dict[str, Subgraph]:
        return {frame.id: frame for frame in self.chart.subgraphs}

    @cached_property
    def _descendants_by_frame(self) -> dict[str, list[Box]]:
        by_frame: dict[str, list[Box]] = {}
        for box in self.boxes:
            for frame in self.ancestors(box):
                by_frame.setdefault(frame.id, []).append(box)
        return by_frame
