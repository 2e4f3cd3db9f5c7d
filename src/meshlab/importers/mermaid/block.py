"""Parse Mermaid block diagrams. Composite blocks become subgraphs; widths and spacers are ignored."""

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
"""A block arrow, which takes the place of a block."""


def read(source: Source, file: str) -> Flowchart:
    """Parse the diagram, listing invalid statements in `unread`. Raise `InputError` if all are invalid."""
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
        offset = begin.end() if begin else len(self.text)
        while (offset := self._skip(offset)) < len(self.text):
            offset = self._statement(offset)
        nodes = tuple(node for id_, node in self.nodes.items() if id_ not in self.frames)
        frames = tuple(self.frames.values())
        return Flowchart("TD", nodes, frames, tuple(self.edges), tuple(self.unread)).whole(self.file)

    def _statement(self, at: int) -> int:
        if _END.match(self.text, at):
            self.around = self.around[:-1]
            return at + len("end")
        if ignored := _NOT_DRAWN.match(self.text, at):
            return ignored.end()
        if frame := _FRAME.match(self.text, at):
            return self._frame(frame.end(), at)
        id_, at = self._node(at)
        while id_ and (arrow := link(self.text, at)):
            other, end = self._node(arrow.end)
            if not other:
                break
            if arrow.shown:
                line = self.source.line(self._skip(arrow.begin))
                self.edges.append(Edge(id_, other, arrow.label, arrow.both, arrow.dotted, line))
            id_ = other
            at = end
        return at

    def _frame(self, at: int, begin: int) -> int:
        """Parse `block:id["label"]:2`. A block without an id is named after its offset."""
        line = self.source.line(begin)
        id_match = _ID.match(self.text, at) if self.text[at - 1] == ":" else None
        id_, title = (id_match[0], id_match[0]) if id_match else (f"block-{begin}", "")
        if id_match:
            at, label_text = self._label(id_match.end())
            title = title if label_text is None else label_text
        self.frames.setdefault(id_, Subgraph(id_, title, self.around[-1] if self.around else "", line))
        self.around.append(id_)
        return self._behind(at)

    def _node(self, at: int) -> tuple[str, int]:
        """Register a block and return its id and end offset. The id is empty if there is no block."""
        match = _ID.match(self.text, at)
        if match is None:
            end = self.text.find("\n", at)
            end = end if end >= 0 else len(self.text)
            rest = self.text[at:end].strip()[:200]
            self.unread.append(Problem(self.file, self.source.line(at), 0, f"expected a block at {rest!r}"))
            return "", max(end, at + 1)
        if pointer := _POINTER.match(self.text, match.end()):
            return "", self._behind(pointer.end())
        end, label_text = self._label(match.end())
        parent = self.around[-1] if self.around else ""
        node = Node(match[0], label_text or match[0], parent, self.source.line(at))
        if match[0] not in self.nodes or (label_text and self.nodes[match[0]].label == match[0]):
            self.nodes[match[0]] = node
        return match[0], self._behind(end)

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
