"""Serialize a `Flowchart` as Mermaid."""

from meshlab.importers.mermaid.chart import Flowchart


def write(chart: Flowchart) -> str:
    """Return Mermaid text that `read` parses to the same chart, with nodes ordered by subgraph."""
    lines = [f"flowchart {chart.direction}"]

    def write_children(parent: str, depth: int) -> None:
        indent = "    " * depth
        for node in (n for n in chart.nodes if n.parent == parent):
            lines.append(f"{indent}{node.id}[{_quote(node.label)}]")
        for subgraph in (s for s in chart.subgraphs if s.parent == parent):
            lines.append(f"{indent}subgraph {subgraph.id}[{_quote(subgraph.label)}]")
            write_children(subgraph.id, depth + 1)
            lines.append(f"{indent}end")

    write_children("", 1)
    for edge in chart.edges:
        if edge.dotted:
            arrow = "<-.->" if edge.bidirectional else "-.-"
        else:
            arrow = "<-->" if edge.bidirectional else "-->"
        label = f"|{_quote(edge.label)}|" if edge.label else ""
        lines.append(f"    {edge.source} {arrow}{label} {edge.target}")
    return "\n".join(lines) + "\n"


def _quote(label: str) -> str:
    text = label.replace('"', "#quot;").replace("\n", "<br/>")
    return f'"{text}"'
