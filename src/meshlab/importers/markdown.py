"""Split a Markdown document into its diagrams (CommonMark code fences) and its prose."""

import re
from dataclasses import dataclass
from pathlib import Path

from meshlab.importers import plantuml
from meshlab.importers.mermaid.source import MermaidSource

_DIAGRAM_LANGUAGE = re.compile(r"\s*\{?\s*\.?(mermaid|plantuml|puml|uml)(?=[\s{},:]|$)", re.IGNORECASE)
_MERMAID_SUFFIXES = {".mmd", ".mermaid"}
_UNFENCED_PLANTUML = re.compile(r"^[ \t]*@startuml\b(?>(?!^[ \t]*@enduml\b)[\s\S])*+", re.MULTILINE)
_PLANTUML = re.compile(r"\A(?:\s*(?:'.*)?\n)*\s*@startuml")


@dataclass(frozen=True)
class Diagram:
    """A diagram's text, first line number and type."""

    text: str
    line: int
    kind: str


@dataclass(frozen=True)
class SplitDocument:
    """The diagrams of a document and its prose. Diagram lines are blanked in the prose to preserve line numbers."""

    diagrams: tuple[Diagram, ...]
    prose: str


def extract_diagrams(text: str, file: str = "") -> SplitDocument:
    """Return the diagrams of a document and the surrounding prose.

    A fence may be indented, nested in a list or quote, use tildes or more than three characters, and have
    attributes. An unclosed fence ends with its container. A file with a Mermaid suffix or header is a single
    diagram.
    """
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    lines = text.split("\n")
    fenced_diagrams = []
    for begin, end, content in _find_diagram_fences(text):
        # Add one for 1-based line numbers and one for the opening fence.
        fenced_diagrams.append(Diagram(content, begin + 2, _detect_diagram_type(content)))
        lines[begin:end] = [""] * (end - begin)
    if not fenced_diagrams and (plantuml_matches := list(_UNFENCED_PLANTUML.finditer(text))):
        unfenced_diagrams = (
            Diagram(match[0], 1 + text.count("\n", 0, match.start()), plantuml.KIND)
            for match in plantuml_matches
        )
        return SplitDocument(
            tuple(unfenced_diagrams), _UNFENCED_PLANTUML.sub(lambda match: "\n" * match[0].count("\n"), text)
        )
    if not fenced_diagrams and (Path(file).suffix.lower() in _MERMAID_SUFFIXES or _has_diagram_header(text)):
        return SplitDocument((Diagram(text, 1, MermaidSource(text).kind),), "")
    return SplitDocument(tuple(fenced_diagrams), "\n".join(lines))


def _detect_diagram_type(content: str) -> str:
    return plantuml.KIND if _PLANTUML.match(content) else MermaidSource(content).kind


def _find_diagram_fences(text: str) -> list[tuple[int, int, str]]:
    """Return the zero-based start line, exclusive end line and content of each diagram fence."""
    if not re.search(r"mermaid|uml", text, re.IGNORECASE):
        return []
    from markdown_it import MarkdownIt

    blocks = MarkdownIt("commonmark").disable("inline").parse(text)
    fences = [block for block in blocks if block.type == "fence"]
    fences = [
        block for block in fences if _DIAGRAM_LANGUAGE.match(block.info) or _PLANTUML.match(block.content)
    ]
    return [(fence.map[0], fence.map[1], fence.content) for fence in fences if fence.map]


def _has_diagram_header(text: str) -> bool:
    """Return whether the first line is a Mermaid header, such as `flowchart TD;` or `sequenceDiagram`."""
    source = MermaidSource(text)
    head = source.text[source.begin :].split("\n", 1)[0].split(";")[0]
    return bool(source.kind) and len(head.split()) <= 2
