"""Mermaid drawings as values, and back: boxes, frames and arrows; no meaning is taken from them."""

from __future__ import annotations

from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.reading import READERS, read
from meshlab.importers.mermaid.write import write

__all__ = ["READERS", "Edge", "Flowchart", "Node", "Subgraph", "read", "write"]
