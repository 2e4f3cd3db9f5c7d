"""Reads a flowchart as mermaid 11.17 does: which boxes, frames and arrows it draws.

The grammar is that of mermaid's own lexer and parser (`flow.jison`, `flowDb.ts`); a test holds the two together. Where
mermaid refuses the whole drawing for one statement, that statement alone is left out here, or read where it is plain.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace

from meshlab.importers.mermaid.attributes import attributes
from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import seen
from meshlab.importers.mermaid.links import Link, link
from meshlab.importers.mermaid.shapes import Unread, label
from meshlab.importers.mermaid.source import Source
from meshlab.model.errors import InputError, Problem

_MOST_EDGES = 20_000
_MOST_UNREAD = 1_000
_DIRECTIONS = {"": "TD", "TB": "TD", "TD": "TD", "v": "TD", "BT": "BT", "^": "BT"}
_DIRECTIONS |= {"LR": "LR", ">": "LR", "BR": "LR", "RL": "RL", "<": "RL"}
_HEADER = re.compile(r"[\w-]++[ \t]*+([^\s;]*+)")
_BETWEEN = re.compile(r"(?>[\s;]++|%%[^\n]*+)*+")
_REST = r'(?>[^;\n"]++|"[^"]*+"|")*+'
_WORD_ENDS = r"(?=[\s;]|\Z)"
_NOT_DRAWN = re.compile(
    rf"(?:direction\s++(?:TB|TD|BT|LR|RL)\b|(?:classDef|class|linkStyle|click)[ \t]++(?![-=~.<&])){_REST}"
    r"|acc(?:Title|Descr)[ \t]*+:[^\n]*+|accDescr\s*+\{[^}]*+\}"
)
_STYLE = re.compile(rf"style[ \t]++(?![-=~.<&])([^\s;]++){_REST}")
_END = re.compile(rf"end{_WORD_ENDS}")
_SUBGRAPH = re.compile(rf"subgraph{_WORD_ENDS}[ \t]?+")
_TITLE = re.compile(r'[ \t]*+"([^"]*+)"[ \t]*+(?=[;\n]|\Z)|([^\n;]*+)')
_FRAME_ID = re.compile(r'[ \t]*+(?:"([^"\n]*+)"[ \t]*+|([^\[\n;"]*+))(?=\[)')
_STATEMENT_ENDS = re.compile(r"(?>:::[\w,-]++)?+[ \t]*+(?>%%[^\n]*+)?+(?=[;\n]|\Z)")
# Characters of an id as the lexer takes them: a run that begins anew (after digits, a colon, a letter beyond ASCII) may
# also begin an arrow with a round or a crossed tail.
_RUN = r"(?:[0-9]++|(?>[A-Za-z0-9!#$%&'*+.`?\\/_]|-(?=[^\-.]))++|:(?!::)|,|[^\W\d_a-zA-Z])"
_ID = re.compile(rf"{_RUN}(?>(?![xo](?:--|==|-\.)){_RUN})*+")
_APART = re.compile(r"[ \t]++(?=[\[({])")
_AND = re.compile(r"\s*+&\s*+")
_CLASS = re.compile(r":::[\w-]++(?>,[\w-]++)*+")


@dataclass
class _Frame:
    """A subgraph that is not closed yet; `members` in the order in which they are named."""

    id: str
    label: str
    at: int
    members: dict[str, None] = field(default_factory=dict)


@dataclass(frozen=True)
class _Named:
    """A node as a statement names it, with a label or without."""

    id: str
    label: str | None
    at: int


def read(source: Source, file: str) -> Flowchart:
    """Gives the drawing of a flowchart; what cannot be read of it is in `unread`, each with its line.

    Raises
    ------
    InputError
        It has statements, and none can be read.
    """
    return _Reader(source, file).read()


class _Reader:
    def __init__(self, source: Source, file: str) -> None:
        self.source = source
        self.text = source.text
        self.file = file
        self.unread: list[Problem] = []
        self.nodes: dict[str, Node] = {}
        self.edges: list[Edge] = []
        self.edge_ids: set[str] = set()
        self.frames: dict[str, _Frame] = {}
        self.open = [_Frame("", "", 0)]
        self.parents: dict[str, str] = {}
        self.closed = 0

    def read(self) -> Flowchart:
        header = _HEADER.match(self.text, self.source.begin)
        assert header is not None
        at = header.end()
        direction = _DIRECTIONS.get(header[1], "")
        if not direction:
            self._leave_out(header.start(), "expected a direction, as in `flowchart TD`")
            direction = "TD"
        while (at := self._skip(at)) < len(self.text):
            if len(self.unread) == _MOST_UNREAD:
                self._leave_out(at, "too many syntax errors; skipped the rest of the diagram")
                break
            try:
                at = self._statement(at)
            except Unread as rest:
                self._leave_out(rest.at, str(rest))
                end = self.text.find("\n", rest.at)
                at = end if end >= 0 else len(self.text)
        while len(self.open) > 1:
            self._leave_out(self.open[-1].at, f"subgraph {self.open[-1].label!r} has no `end`", "add one")
            self._close()
        return self._chart(direction).whole(self.file)

    def _chart(self, direction: str) -> Flowchart:
        around = self.parents
        nodes = [
            replace(n, parent=around.get(n.id, "")) for n in self.nodes.values() if n.id not in self.frames
        ]
        frames = sorted(self.frames.items(), key=lambda item: item[1].at)
        subgraphs = [Subgraph(n, f.label, around.get(n, ""), self.source.line(f.at)) for n, f in frames]
        return Flowchart(direction, tuple(nodes), tuple(subgraphs), tuple(self.edges), tuple(self.unread))

    def _leave_out(self, at: int, reason: str, hint: str = "") -> None:
        statement = self.text[at : at + 200].split("\n", 1)[0].strip()
        self.unread.append(Problem(self.file, self.source.line(at), 0, f"{reason}, in {statement!r}", hint))

    def _skip(self, at: int) -> int:
        between = _BETWEEN.match(self.text, at)
        return between.end() if between else at

    def _statement(self, at: int) -> int:
        """Takes in the statement at a place and gives the place behind it."""
        if passed := _NOT_DRAWN.match(self.text, at):
            return passed.end()
        if style := _STYLE.match(self.text, at):
            if style[1] not in self.edge_ids:  # what is styled is drawn, even where nothing else names it
                self._take_in([_Named(style[1], None, at)])
            return style.end()
        if end := _END.match(self.text, at):
            if len(self.open) == 1:
                raise Unread("`end` without a subgraph", at)
            self._close()
            return end.end()
        if subgraph := _SUBGRAPH.match(self.text, at):
            return self._subgraph(at, subgraph.end())
        return self._chain(at)

    def _subgraph(self, begin: int, at: int) -> int:
        """Opens a frame: `subgraph id [label]`, `subgraph id`, or a label of several words, which has no id."""
        if named := _FRAME_ID.match(self.text, at):
            try:
                end, title = label(self.text, named.end())
            except Unread:  # the bracket is part of the label
                end = at
                title = None
            if title is not None and (closed := _STATEMENT_ENDS.match(self.text, end)):
                self.open.append(_Frame((named[1] or named[2] or "").strip(), title, begin))
                return closed.end()
        found = _TITLE.match(self.text, at)
        assert found is not None
        words = found[1] if found[1] is not None else found[2]
        name = words.removeprefix("`").removesuffix("`")
        self.open.append(_Frame("" if re.search(r"\s", name) else name, seen(words), begin))
        return found.end()

    def _close(self) -> None:
        """Ends the innermost frame. Who is in several belongs to the one that ends first."""
        frame = self.open.pop()
        name = frame.id or f"subGraph{self.closed}"
        self.closed += 1
        for member in frame.members:
            self.parents.setdefault(member, name)
        self.frames.setdefault(name, frame)
        self.open[-1].members[name] = None

    def _chain(self, begin: int) -> int:
        """Takes in nodes and the arrows between them, as far as they can be read."""
        sources, at = self._group(begin)
        arrow = link(self.text, at)
        ends = _STATEMENT_ENDS.match(self.text, at)
        if not arrow and not ends and all(node.label is None for node in sources):
            raise Unread("expected an arrow", begin)  # words, not a drawing
        if arrow or sources[0].id not in self.edge_ids:  # else it is `e1@{…}`, which says how an arrow looks
            self._take_in(sources, member=True)
        while arrow:
            targets, at = self._group(arrow.end, arrow.begin)
            self._take_in(targets, member=True)
            self._connect([n.id for n in sources], [n.id for n in targets], arrow)
            sources = targets
            arrow = link(self.text, at)
            ends = _STATEMENT_ENDS.match(self.text, at)
        if not ends:
            raise Unread("expected an arrow", at)
        return ends.end()

    def _group(self, at: int, arrow: int = -1) -> tuple[list[_Named], int]:
        """Nodes with `&` between them, behind the arrow that begins at a place."""
        nodes = []
        while True:
            name = _ID.match(self.text, at)
            if not name:
                raise Unread("expected a node", at if arrow < 0 else arrow)
            apart = _APART.match(self.text, name.end())
            end, words = label(self.text, apart.end() if apart else name.end())
            end, said = attributes(self.text, self._class(end))
            nodes.append(_Named(name[0], words if said is None or (words and not said) else said, at))
            at = self._class(end)
            more = _AND.match(self.text, at)
            if not more:
                return nodes, at
            at = more.end()

    def _class(self, at: int) -> int:
        called = _CLASS.match(self.text, at)
        return called.end() if called else at

    def _take_in(self, found: list[_Named], member: bool = False) -> None:
        """Of several labels of a node the last one holds."""
        for node in found:
            known = self.nodes.get(node.id)
            if known is None or node.label or (node.label == "" and known.label == node.id):
                words = node.id if node.label is None else node.label
                self.nodes[node.id] = Node(node.id, words, line=self.source.line(node.at))
            if member:
                self.open[-1].members[node.id] = None

    def _connect(self, sources: list[str], targets: list[str], arrow: Link) -> None:
        line = self.source.line(arrow.begin)
        if len(self.edges) + len(sources) * len(targets) > _MOST_EDGES:
            many = f"the diagram has more than {_MOST_EDGES} arrows"
            raise InputError.single(self.file, many, "simplify the diagram", line)
        pairs = [(s, t) for s in sources for t in targets]
        self.edge_ids |= {arrow.id, *(f"L_{s}_{t}_0" for s, t in pairs)}
        if arrow.shown:
            self.edges += [Edge(s, t, arrow.label, arrow.both, arrow.dotted, line) for s, t in pairs]
