"""Writes a drawing as a Mermaid flowchart."""

from __future__ import annotations

from meshlab.importers.mermaid.chart import Flowchart


def write(chart: Flowchart) -> str:
    """Gives the Mermaid text of a flowchart; `read` gives the same back, nodes in the order of their frames."""
    lines = [f"flowchart {chart.direction}"]

    def frame(parent: str, depth: int) -> None:
        pad = "    " * depth
        for node in (n for n in chart.nodes if n.parent == parent):
            lines.append(f"{pad}{node.id}[{_quoted(node.label)}]")
        for sub in (s for s in chart.subgraphs if s.parent == parent):
            lines.append(f"{pad}subgraph {sub.id}[{_quoted(sub.label)}]")
            frame(sub.id, depth + 1)
            lines.append(f"{pad}end")

    frame("", 1)
    for edge in chart.edges:
        arrow = ("-.-" if not edge.both else "<-.->") if edge.dotted else ("<-->" if edge.both else "-->")
        label = f"|{_quoted(edge.label)}|" if edge.label else ""
        lines.append(f"    {edge.source} {arrow}{label} {edge.target}")
    return "\n".join(lines) + "\n"


def _quoted(label: str) -> str:
    text = label.replace('"', "#quot;").replace("\n", "<br/>")
    return f'"{text}"'
