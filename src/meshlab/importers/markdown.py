"""Finds the diagrams of a Markdown document, as CommonMark has its fences, and the words around them."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from meshlab.importers import plantuml
from meshlab.importers.mermaid.source import Source

_DRAWN = re.compile(r"\s*\{?\s*\.?(mermaid|plantuml|puml|uml)(?=[\s{},:]|$)", re.IGNORECASE)
_SUFFIXES = {".mmd", ".mermaid"}
_BARE = re.compile(r"^[ \t]*@startuml\b(?>(?!^[ \t]*@enduml\b)[\s\S])*+", re.MULTILINE)
"""A drawing of PlantUML that stands in no fence."""
_PLANTUML = re.compile(r"\A(?:\s*(?:'.*)?\n)*\s*@startuml")


@dataclass(frozen=True)
class Diagram:
    """One diagram: its text, the line of the file that this begins on, and its kind, as `Source` names it."""

    text: str
    line: int
    kind: str


@dataclass(frozen=True)
class Diagrams:
    """What a document has: its diagrams in order, and its words, in which the diagrams' lines are empty.

    So a line of `words` is the same line of the file.
    """

    diagrams: tuple[Diagram, ...]
    words: str


def diagrams(text: str, file: str = "") -> Diagrams:
    """Gives the diagrams of a document, and the words around them.

    A fence may be indented, stand in a list or a quotation, be of tildes, longer than three, and have attributes; one
    without an end goes to the end of what it stands in. A file that is a diagram itself, by its name or by its first
    line, is one.
    """
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    lines = text.split("\n")
    found = []
    for begin, end, content in _fences(text):
        found.append(Diagram(content, begin + 2, _kind(content)))
        lines[begin:end] = [""] * (end - begin)
    if not found and (bare := list(_BARE.finditer(text))):
        drawn = (Diagram(one[0], 1 + text.count("\n", 0, one.start()), plantuml.KIND) for one in bare)
        return Diagrams(tuple(drawn), _BARE.sub(lambda one: "\n" * one[0].count("\n"), text))
    if not found and (Path(file).suffix.lower() in _SUFFIXES or _begins_as_one(text)):
        return Diagrams((Diagram(text, 1, Source(text).kind),), "")
    return Diagrams(tuple(found), "\n".join(lines))


def _kind(content: str) -> str:
    return plantuml.KIND if _PLANTUML.match(content) else Source(content).kind


def _fences(text: str) -> list[tuple[int, int, str]]:
    """Each block with a drawing: its first line counted from 0, the line behind it, and what is in it."""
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
