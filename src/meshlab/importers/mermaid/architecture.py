"""Parse Mermaid architecture diagrams. Groups become subgraphs; services and junctions become nodes."""

import re

from meshlab.base.errors import Problem
from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.source import MermaidSource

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
    nodes: dict[str, Node] = {}
    groups: dict[str, Subgraph] = {}
    edges = []
    problems = []
    begin = source.text.find("\n", source.begin)
    offset = begin if begin >= 0 else len(source.text)
    for text in source.text[offset:].split("\n"):
        line = source.line(offset)
        statement = text.strip()
        offset += len(text) + 1
        if element := _ELEMENT.fullmatch(statement):
            label = render_label(element["label"] or ("" if element["what"] == "junction" else element["id"]))
            if element["what"] == "group":
                groups.setdefault(
                    element["id"], Subgraph(element["id"], label, element["parent"] or "", line)
                )
            else:
                nodes.setdefault(element["id"], Node(element["id"], label, element["parent"] or "", line))
        elif edge := _EDGE.fullmatch(statement):
            edges.append((edge, line))
        elif statement and not _IGNORED_STATEMENT.fullmatch(statement):
            problems.append(
                Problem(file, line, 0, f"expected a group, service or edge in {statement[:200]!r}")
            )
    parsed_edges = tuple(_edge(edge, nodes, line) for edge, line in edges)
    return Flowchart(
        "TD", tuple(nodes.values()), tuple(groups.values()), parsed_edges, tuple(problems)
    ).normalize(file)


def _edge(edge: re.Match[str], nodes: dict[str, Node], line: int) -> Edge:
    """Build an edge. `a{group}` means the group of `a`, and an edge with only a left arrowhead is reversed."""
    a, b = (
        nodes[edge[end]].parent or edge[end] if edge[f"{end}_group"] and edge[end] in nodes else edge[end]
        for end in ("a", "b")
    )
    if edge["back"] and not edge["head"]:
        a, b = b, a
    return Edge(a, b, render_label(edge["label"] or ""), bool(edge["back"] and edge["head"]), line=line)
