"""Reads a C4 diagram: boundaries and deployment nodes are frames, people, systems, containers and components boxes.

A label has the name, then the technology and the description, on lines of their own.
"""

from __future__ import annotations

import re

from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import seen
from meshlab.importers.mermaid.source import Source
from meshlab.model.errors import Problem

_ELEMENT = re.compile(
    r'\s*+(?P<what>\w++)[ \t]*+\((?P<said>(?>[^()"\n]++|"[^"]*+")*+)\)(?>(?P<opens>\s*+\{))?+'
)
_END = re.compile(r"\s*+\}")
_LINE = re.compile(r"\s*+([^\n]*+)")
_SAID = re.compile(r'\s*+(?>(\$\w++\s*+=))?+\s*+(?:"([^"]*+)"|([^,"]*+))[^,]*+(?:,|$)')
_BOX = re.compile(
    r"(?P<plain>Person|System(?:Db|Queue)?)(?:_Ext)?|(?:Container|Component)(?:Db|Queue)?(?:_Ext)?"
)
_FRAME = re.compile(r"(?P<machine>(?:Deployment_)?Node(?:_[LR])?)|(?:\w+_)?Boundary")
_RELATION = re.compile(
    r"(?P<both>Bi)?Rel(?:_(?:Up|U|Down|D|Left|L|Right|R|(?P<back>Back)))?|(?P<numbered>RelIndex)"
)
_NOT_DRAWN = re.compile(r"(?:(?:title|accTitle|accDescr|accDescription|direction|Update\w+)\b.*)?")


def read(source: Source, file: str) -> Flowchart:
    """Gives the drawing of a C4 diagram; what cannot be read of it is in `unread`, each with its line.

    Raises
    ------
    InputError
        It has statements, and none can be read.
    """
    return _Reader(source, file).read()


class _Reader:
    def __init__(self, source: Source, file: str) -> None:
        self.source = source
        self.file = file
        self.nodes: dict[str, Node] = {}
        self.frames: dict[str, Subgraph] = {}
        self.edges: list[Edge] = []
        self.unread: list[Problem] = []
        self.around = [""]

    def read(self) -> Flowchart:
        text = self.source.text
        at = self.source.begin + len(self.source.kind)
        while at < len(text):
            if element := _ELEMENT.match(text, at):
                at = element.end()
                self._element(element)
            elif (end := _END.match(text, at)) and len(self.around) > 1:
                at = end.end()
                self.around.pop()
            elif line := _LINE.match(text, at):
                at = line.end()
                if not _NOT_DRAWN.fullmatch(line[1]):
                    self._leave_out(line, line[1])
        return Flowchart(
            "TD",
            tuple(self.nodes.values()),
            tuple(self.frames.values()),
            tuple(self.edges),
            tuple(self.unread),
        ).whole(self.file)

    def _leave_out(self, found: re.Match[str], statement: str) -> None:
        line = self.source.line(found.end())
        self.unread.append(
            Problem(self.file, line, 0, f"unrecognised C4 statement: {statement.strip()[:200]!r}")
        )

    def _element(self, element: re.Match[str]) -> None:
        what = element["what"]
        said = _said(element["said"])
        line = self.source.line(element.start("what"))
        if (box := _BOX.fullmatch(what)) and said:
            words = _label(said[1 : 3 if box["plain"] else 4])
            self.nodes[said[0]] = Node(said[0], words, self.around[-1], line)
        elif (frame := _FRAME.fullmatch(what)) and said:
            words = _label(said[1 : 4 if frame["machine"] else 2])
            self.frames[said[0]] = Subgraph(said[0], words, self.around[-1], line)
        elif (relation := _RELATION.fullmatch(what)) and len(said) > 1 + bool(relation["numbered"]):
            a, b, *words_ = said[1:] if relation["numbered"] else said
            ends = (b, a) if relation["back"] else (a, b)
            self.edges.append(Edge(*ends, _label(words_[:2]), bool(relation["both"]), line=line))
        elif not _NOT_DRAWN.fullmatch(what):
            self._leave_out(element, element[0])
        if element["opens"]:
            self.around.append(said[0] if said and said[0] in self.frames else self.around[-1])


def _said(words: str) -> list[str]:
    """What stands between the brackets, without `$tags="…"` and the like."""
    found = []
    at = 0
    while at < len(words) and (word := _SAID.match(words, at)):
        at = word.end()
        if not word[1]:
            found.append((word[2] or word[3] or "").strip())
    return found


def _label(words: list[str]) -> str:
    return "\n".join(seen(word) for word in words if word)
