"""Parse and write Mermaid diagrams without interpreting them. Start at `read` and `Flowchart`."""

from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.parsers import read
from meshlab.importers.mermaid.write import write

__all__ = ["Edge", "Flowchart", "Node", "Subgraph", "read", "write"]
