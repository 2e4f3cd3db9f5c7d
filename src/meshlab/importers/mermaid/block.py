"""Reads a block diagram: blocks with others in them are frames, all others boxes; widths and spaces say nothing."""

from __future__ import annotations

import re

from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.links import link
from meshlab.importers.mermaid.shapes import Unread, label
from meshlab.importers.mermaid.source import Source
from meshlab.model.errors import Problem

_ID = re.compile(r"[^()\[\n\-{}\s<>:=]++")
_WIDTH = re.compile(r":\d++")
_NOT_DRAWN = re.compile(
    r"(?:columns[ \t]++\w++|space(?::\d++)?(?![^\s]))|(?:style|classDef|class|accTitle|accDescr)\b[^\n]*+"
)
_FRAME = re.compile(r"block(?::(?=[^\s\d])|(?::\d++)?(?![^\s]))")
_END = re.compile(r"end(?![^\s])")
_POINTER = re.compile(r'<\["[^"]*+"\]>[ \t]*+\([^)\n]*+\)')
"""A thick arrow that stands in the place of a block."""


def read(source: Source, file: str) -> Flowchart:
    """Gives the drawing of a block diagram; what cannot be read of it is in `unread`, each with its line.

    Raises
    ------
    InputError
        It has statements, and none can be read.
    """
    return _Reading(source, file).run()


class _Reading:
    def __init__(self, source: Source, file: str) -> None:
        self.source = source
        self.text = source.text
        self.file = file
        self.nodes: dict[str, Node] = {}
        self.frames: dict[str, Subgraph] = {}
        self.edges: list[Edge] = []
        self.unread: list[Problem] = []
        self.around: list[str] = []

    def run(self) -> Flowchart:
        begin = re.compile(r"block(?:-beta)?").match(self.text, self.source.begin)
        at = begin.end() if begin else len(self.text)
        while (at := self._skip(at)) < len(self.text):
            at = self._statement(at)
        nodes = tuple(node for id_, node in self.nodes.items() if id_ not in self.frames)
        frames = tuple(self.frames.values())
        return Flowchart("TD", nodes, frames, tuple(self.edges), tuple(self.unread)).whole(self.file)

    def _statement(self, at: int) -> int:
        if _END.match(self.text, at):
            self.around = self.around[:-1]
            return at + len("end")
        if passed := _NOT_DRAWN.match(self.text, at):
            return passed.end()
        if frame := _FRAME.match(self.text, at):
            return self._frame(frame.end(), at)
        id_, at = self._node(at)
        while id_ and (found := link(self.text, at)):
            other, end = self._node(found.end)
            if not other:
                break
            if found.shown:
                line = self.source.line(self._skip(found.begin))
                self.edges.append(Edge(id_, other, found.label, found.both, found.dotted, line))
            id_ = other
            at = end
        return at

    def _frame(self, at: int, begin: int) -> int:
        """`block:id["label"]:2 … end`; one without an id is called by its place."""
        line = self.source.line(begin)
        called = _ID.match(self.text, at) if self.text[at - 1] == ":" else None
        id_, said = (called[0], called[0]) if called else (f"block-{begin}", "")
        if called:
            at, words = self._label(called.end())
            said = said if words is None else words
        self.frames.setdefault(id_, Subgraph(id_, said, self.around[-1] if self.around else "", line))
        self.around.append(id_)
        return self._behind(at)

    def _node(self, at: int) -> tuple[str, int]:
        """The id of a block, which is entered where it is new, and the place behind it; no id where none is there."""
        found = _ID.match(self.text, at)
        if found is None:
            end = self.text.find("\n", at)
            end = end if end >= 0 else len(self.text)
            rest = self.text[at:end].strip()[:200]
            self.unread.append(Problem(self.file, self.source.line(at), 0, f"expected a block at {rest!r}"))
            return "", max(end, at + 1)
        if pointer := _POINTER.match(self.text, found.end()):
            return "", self._behind(pointer.end())
        end, words = self._label(found.end())
        parent = self.around[-1] if self.around else ""
        node = Node(found[0], words or found[0], parent, self.source.line(at))
        if found[0] not in self.nodes or (words and self.nodes[found[0]].label == found[0]):
            self.nodes[found[0]] = node
        return found[0], self._behind(end)

    def _label(self, at: int) -> tuple[int, str | None]:
        try:
            return label(self.text, at)
        except Unread as unread:
            self.unread.append(Problem(self.file, self.source.line(unread.at), 0, str(unread)))
            return self.text.find("\n", at) % (len(self.text) + 1), None

    def _behind(self, at: int) -> int:
        width = _WIDTH.match(self.text, at)
        return width.end() if width else at

    def _skip(self, at: int) -> int:
        while self.text[at : at + 1].isspace():
            at += 1
        return at
