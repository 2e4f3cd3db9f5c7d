"""Parse Mermaid architecture diagrams. Groups become subgraphs; services and junctions become nodes."""

import re

from meshlab.importers.mermaid.chart import ChartBuilder, Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.source import MermaidSource, find_line_end

_ID = r"\w(?:[\w-]*\w)?"
_ELEMENT = re.compile(
    rf"""(?P<what>group|service|junction)\s++(?P<id>{_ID})\s*+(?:\([^()\n]*\)|"[^"\n]*")?\s*+"""
    rf"""(?:\[(?P<label>[^\[\]\n]*|\s*+"[^"\n]*"\s*+)\])?(?:\s*+\bin\s++(?P<parent>{_ID}))?"""
)
_EDGE = re.compile(
    rf"(?P<a>{_ID})(?P<a_group>\{{group\}})?\s*+:\s*+[LRTB]\s*+(?P<back><)?\s*+-(?:\[(?P<label>[^\[\]\n]*)\])?-"
    rf"\s*+(?P<head>>)?\s*+[LRTB]\s*+:\s*+(?P<b>{_ID})(?P<b_group>\{{group\}})?"
)
_IGNORED_STATEMENT = re.compile(r"(?:title|accTitle|accDescr|align)\b.*")


def read(source: MermaidSource, file: str) -> Flowchart:
    """Parse the diagram, listing invalid statements in `unread`. Raise `InputError` if all are invalid."""
    chart = ChartBuilder(file)
    edges = []
    offset = find_line_end(source.text, source.begin)
    for text in source.text[offset:].split("\n"):
        line = source.line(offset)
        statement = text.strip()
        offset += len(text) + 1
        if element := _ELEMENT.fullmatch(statement):
            id_, parent = element["id"], element["parent"] or ""
            label = render_label(element["label"] or ("" if element["what"] == "junction" else id_))
            if element["what"] == "group":
                chart.subgraphs.setdefault(id_, Subgraph(id_, label, parent, line))
            else:
                chart.nodes.setdefault(id_, Node(id_, label, parent, line))
        elif edge := _EDGE.fullmatch(statement):
            edges.append((edge, line))
        elif statement and not _IGNORED_STATEMENT.fullmatch(statement):
            chart.report(line, f"expected a group, service or edge in {statement[:200]!r}")
    chart.edges = [_edge(edge, chart.nodes, line) for edge, line in edges]
    return chart.build()


def _edge(edge: re.Match[str], nodes: dict[str, Node], line: int) -> Edge:
    """Build an edge. `a{group}` means the group of `a`, and an edge with only a left arrowhead is reversed."""
    a, b = (
        nodes[edge[end]].parent or edge[end] if edge[f"{end}_group"] and edge[end] in nodes else edge[end]
        for end in ("a", "b")
    )
    if edge["back"] and not edge["head"]:
        a, b = b, a
    return Edge(a, b, render_label(edge["label"] or ""), bool(edge["back"] and edge["head"]), line=line)
