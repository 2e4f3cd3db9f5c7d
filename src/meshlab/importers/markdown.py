"""Split a Markdown document into its diagrams (CommonMark code fences) and its prose."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from meshlab.importers import plantuml
from meshlab.importers.mermaid.source import Source

_DRAWN = re.compile(r"\s*\{?\s*\.?(mermaid|plantuml|puml|uml)(?=[\s{},:]|$)", re.IGNORECASE)
_SUFFIXES = {".mmd", ".mermaid"}
_BARE = re.compile(r"^[ \t]*@startuml\b(?>(?!^[ \t]*@enduml\b)[\s\S])*+", re.MULTILINE)
_PLANTUML = re.compile(r"\A(?:\s*(?:'.*)?\n)*\s*@startuml")


@dataclass(frozen=True)
class Diagram:
    """A diagram's text, first line number and type."""

    text: str
    line: int
    kind: str


@dataclass(frozen=True)
class Diagrams:
    """The diagrams of a document and its prose. Diagram lines are blanked in the prose to preserve line numbers."""

    diagrams: tuple[Diagram, ...]
    words: str


def diagrams(text: str, file: str = "") -> Diagrams:
    """Return the diagrams of a document and the surrounding prose.

    A fence may be indented, nested in a list or quote, use tildes or more than three characters, and have
    attributes. An unclosed fence ends with its container. A file with a Mermaid suffix or header is a single
    diagram.
    """
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    lines = text.split("\n")
    fenced = []
    for begin, end, content in _fences(text):
        fenced.append(Diagram(content, begin + 2, _kind(content)))
        lines[begin:end] = [""] * (end - begin)
    if not fenced and (bare := list(_BARE.finditer(text))):
        unfenced = (
            Diagram(match[0], 1 + text.count("\n", 0, match.start()), plantuml.KIND) for match in bare
        )
        return Diagrams(tuple(unfenced), _BARE.sub(lambda match: "\n" * match[0].count("\n"), text))
    if not fenced and (Path(file).suffix.lower() in _SUFFIXES or _begins_as_one(text)):
        return Diagrams((Diagram(text, 1, Source(text).kind),), "")
    return Diagrams(tuple(fenced), "\n".join(lines))


def _kind(content: str) -> str:
    return plantuml.KIND if _PLANTUML.match(content) else Source(content).kind


def _fences(text: str) -> list[tuple[int, int, str]]:
    """Return the zero-based start line, exclusive end line and content of each diagram fence."""
    if not re.search(r"mermaid|uml", text, re.IGNORECASE):
        return []
    from markdown_it import MarkdownIt

    blocks = MarkdownIt("commonmark").disable("inline").parse(text)
    fences = [block for block in blocks if block.type == "fence"]
    fences = [block for block in fences if _DRAWN.match(block.info) or _PLANTUML.match(block.content)]
    return [(fence.map[0], fence.map[1], fence.content) for fence in fences if fence.map]


def _begins_as_one(text: str) -> bool:
    """A first line like `flowchart TD;` or `sequenceDiagram`: a keyword, and a word at most."""
    source = Source(text)
    head = source.text[source.begin :].split("\n", 1)[0].split(";")[0]
    return bool(source.kind) and len(head.split()) <= 2
