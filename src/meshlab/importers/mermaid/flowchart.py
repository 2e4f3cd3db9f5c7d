"""Parse flowcharts as Mermaid 11.17 does.

The grammar follows Mermaid's `flow.jison` and `flowDb.ts`, and a test compares the two parsers. Mermaid rejects
a whole diagram for one invalid statement. This parser skips the statement, or accepts it if it is unambiguous.
"""

import re
from dataclasses import dataclass, field, replace

from meshlab.base.errors import InputError, Problem
from meshlab.importers.mermaid.attributes import parse_attributes
from meshlab.importers.mermaid.chart import Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.links import MermaidArrow, parse_arrow
from meshlab.importers.mermaid.shapes import MermaidSyntaxError, parse_shape_label
from meshlab.importers.mermaid.source import MermaidSource

_MAX_EDGES = 20_000
_MAX_ERRORS = 1_000
_DIRECTIONS = {"": "TD", "TB": "TD", "TD": "TD", "v": "TD", "BT": "BT", "^": "BT"}
_DIRECTIONS |= {"LR": "LR", ">": "LR", "BR": "LR", "RL": "RL", "<": "RL"}
_HEADER = re.compile(r"[\w-]++[ \t]*+([^\s;]*+)")
_STATEMENT_SEPARATOR = re.compile(r"(?>[\s;]++|%%[^\n]*+)*+")
_REST_OF_STATEMENT = r'(?>[^;\n"]++|"[^"]*+"|")*+'
_WORD_ENDS = r"(?=[\s;]|\Z)"
_IGNORED_STATEMENT = re.compile(
    rf"(?:direction\s++(?:TB|TD|BT|LR|RL)\b|(?:classDef|class|linkStyle|click)[ \t]++(?![-=~.<&])){_REST_OF_STATEMENT}"
    r"|acc(?:Title|Descr)[ \t]*+:[^\n]*+|accDescr\s*+\{[^}]*+\}"
)
_STYLE = re.compile(rf"style[ \t]++(?![-=~.<&])([^\s;]++){_REST_OF_STATEMENT}")
_END = re.compile(rf"end{_WORD_ENDS}")
_SUBGRAPH = re.compile(rf"subgraph{_WORD_ENDS}[ \t]?+")
_TITLE = re.compile(r'[ \t]*+"([^"]*+)"[ \t]*+(?=[;\n]|\Z)|([^\n;]*+)')
_SUBGRAPH_ID = re.compile(r'[ \t]*+(?:"([^"\n]*+)"[ \t]*+|([^\[\n;"]*+))(?=\[)')
_STATEMENT_ENDS = re.compile(r"(?>:::[\w,-]++)?+[ \t]*+(?>%%[^\n]*+)?+(?=[;\n]|\Z)")
# One lexer token of an id. A new token (after digits, a colon or a non-ASCII letter) may instead start an arrow
# with a circle or cross tail.
_ID_TOKEN = r"(?:[0-9]++|(?>[A-Za-z0-9!#$%&'*+.`?\\/_]|-(?=[^\-.]))++|:(?!::)|,|[^\W\d_a-zA-Z])"
_ID = re.compile(rf"{_ID_TOKEN}(?>(?![xo](?:--|==|-\.)){_ID_TOKEN})*+")
_SPACE_BEFORE_SHAPE = re.compile(r"[ \t]++(?=[\[({])")
_AND = re.compile(r"\s*+&\s*+")
_CLASS = re.compile(r":::[\w-]++(?>,[\w-]++)*+")


@dataclass
class _OpenSubgraph:
    """A subgraph that is not closed yet; `members` in the order in which they are named."""

    id: str
    label: str
    offset: int
    members: dict[str, None] = field(default_factory=dict)


@dataclass(frozen=True)
class _NodeReference:
    """One mention of a node, with an optional label."""

    id: str
    label: str | None
    offset: int


def read(source: MermaidSource, file: str) -> Flowchart:
    """Parse the flowchart, listing invalid statements in `unread`. Raise `InputError` if all are invalid."""
    return _FlowchartParser(source, file).read()


class _FlowchartParser:
    def __init__(self, source: MermaidSource, file: str) -> None:
        self.source = source
        self.text = source.text
        self.file = file
        self.unread: list[Problem] = []
        self.nodes: dict[str, Node] = {}
        self.edges: list[Edge] = []
        self.edge_ids: set[str] = set()
        self.subgraphs: dict[str, _OpenSubgraph] = {}
        self.open_subgraphs = [_OpenSubgraph("", "", 0)]
        self.parents: dict[str, str] = {}
        self.closed_count = 0

    def read(self) -> Flowchart:
        header = _HEADER.match(self.text, self.source.begin)
        assert header is not None
        offset = header.end()
        direction = _DIRECTIONS.get(header[1], "")
        if not direction:
            self._report_unparsed(header.start(), "expected a direction, as in `flowchart TD`")
            direction = "TD"
        while (offset := self._skip(offset)) < len(self.text):
            if len(self.unread) == _MAX_ERRORS:
                self._report_unparsed(offset, "too many syntax errors; skipped the rest of the diagram")
                break
            try:
                offset = self._parse_statement(offset)
            except MermaidSyntaxError as error:
                self._report_unparsed(error.at, str(error))
                end = self.text.find("\n", error.at)
                offset = end if end >= 0 else len(self.text)
        while len(self.open_subgraphs) > 1:
            self._report_unparsed(
                self.open_subgraphs[-1].offset,
                f"subgraph {self.open_subgraphs[-1].label!r} has no `end`",
                "add one",
            )
            self._close()
        return self._chart(direction).normalize(self.file)

    def _chart(self, direction: str) -> Flowchart:
        parents = self.parents
        nodes = [
            replace(n, parent=parents.get(n.id, ""))
            for n in self.nodes.values()
            if n.id not in self.subgraphs
        ]
        frames = sorted(self.subgraphs.items(), key=lambda item: item[1].offset)
        subgraphs = [Subgraph(n, f.label, parents.get(n, ""), self.source.line(f.offset)) for n, f in frames]
        return Flowchart(direction, tuple(nodes), tuple(subgraphs), tuple(self.edges), tuple(self.unread))

    def _report_unparsed(self, offset: int, reason: str, hint: str = "") -> None:
        statement = self.text[offset : offset + 200].split("\n", 1)[0].strip()
        self.unread.append(
            Problem(self.file, self.source.line(offset), 0, f"{reason}, in {statement!r}", hint)
        )

    def _skip(self, offset: int) -> int:
        separator = _STATEMENT_SEPARATOR.match(self.text, offset)
        return separator.end() if separator else offset

    def _parse_statement(self, offset: int) -> int:
        """Parse one statement and return its end offset."""
        if ignored := _IGNORED_STATEMENT.match(self.text, offset):
            return ignored.end()
        if style := _STYLE.match(self.text, offset):
            if style[1] not in self.edge_ids:  # styling an unknown id creates a node
                self._register_nodes([_NodeReference(style[1], None, offset)])
            return style.end()
        if end := _END.match(self.text, offset):
            if len(self.open_subgraphs) == 1:
                raise MermaidSyntaxError("`end` without a subgraph", offset)
            self._close()
            return end.end()
        if subgraph := _SUBGRAPH.match(self.text, offset):
            return self._open_subgraph(offset, subgraph.end())
        return self._parse_chain(offset)

    def _open_subgraph(self, begin: int, offset: int) -> int:
        """Parse `subgraph id [label]`, `subgraph id`, or a multi-word label without an id."""
        if id_match := _SUBGRAPH_ID.match(self.text, offset):
            try:
                end, title = parse_shape_label(self.text, id_match.end())
            except MermaidSyntaxError:  # the bracket is part of the label
                end = offset
                title = None
            if title is not None and (statement_end := _STATEMENT_ENDS.match(self.text, end)):
                self.open_subgraphs.append(
                    _OpenSubgraph((id_match[1] or id_match[2] or "").strip(), title, begin)
                )
                return statement_end.end()
        match = _TITLE.match(self.text, offset)
        assert match is not None
        label_text = match[1] if match[1] is not None else match[2]
        name = label_text.removeprefix("`").removesuffix("`")
        self.open_subgraphs.append(
            _OpenSubgraph("" if re.search(r"\s", name) else name, render_label(label_text), begin)
        )
        return match.end()

    def _close(self) -> None:
        """Close the innermost subgraph. A node in several subgraphs belongs to the first one closed."""
        frame = self.open_subgraphs.pop()
        name = frame.id or f"subGraph{self.closed_count}"
        self.closed_count += 1
        for member in frame.members:
            self.parents.setdefault(member, name)
        self.subgraphs.setdefault(name, frame)
        self.open_subgraphs[-1].members[name] = None

    def _parse_chain(self, begin: int) -> int:
        """Parse a chain of nodes and arrows, keeping everything before a syntax error."""
        sources, offset = self._parse_node_group(begin)
        arrow = parse_arrow(self.text, offset)
        statement_end = _STATEMENT_ENDS.match(self.text, offset)
        if not arrow and not statement_end and all(node.label is None for node in sources):
            raise MermaidSyntaxError("expected an arrow", begin)  # the line is prose
        if arrow or sources[0].id not in self.edge_ids:  # otherwise `e1@{…}` styles an edge
            self._register_nodes(sources, member=True)
        while arrow:
            targets, offset = self._parse_node_group(arrow.end, arrow.begin)
            self._register_nodes(targets, member=True)
            self._connect([n.id for n in sources], [n.id for n in targets], arrow)
            sources = targets
            arrow = parse_arrow(self.text, offset)
            statement_end = _STATEMENT_ENDS.match(self.text, offset)
        if not statement_end:
            raise MermaidSyntaxError("expected an arrow", offset)
        return statement_end.end()

    def _parse_node_group(self, offset: int, arrow: int = -1) -> tuple[list[_NodeReference], int]:
        """Parse nodes joined by `&`. `arrow` is the offset of the preceding arrow, for error messages."""
        nodes = []
        while True:
            name = _ID.match(self.text, offset)
            if not name:
                raise MermaidSyntaxError("expected a node", offset if arrow < 0 else arrow)
            space = _SPACE_BEFORE_SHAPE.match(self.text, name.end())
            end, label_text = parse_shape_label(self.text, space.end() if space else name.end())
            end, attribute_label = parse_attributes(self.text, self._skip_class(end))
            nodes.append(
                _NodeReference(
                    name[0],
                    label_text
                    if attribute_label is None or (label_text and not attribute_label)
                    else attribute_label,
                    offset,
                )
            )
            offset = self._skip_class(end)
            ampersand = _AND.match(self.text, offset)
            if not ampersand:
                return nodes, offset
            offset = ampersand.end()

    def _skip_class(self, offset: int) -> int:
        match = _CLASS.match(self.text, offset)
        return match.end() if match else offset

    def _register_nodes(self, references: list[_NodeReference], member: bool = False) -> None:
        """Add or update nodes. The last label of a node wins. With `member`, they also join the open subgraph."""
        for node in references:
            existing = self.nodes.get(node.id)
            if existing is None or node.label or (node.label == "" and existing.label == node.id):
                label_text = node.id if node.label is None else node.label
                self.nodes[node.id] = Node(node.id, label_text, line=self.source.line(node.offset))
            if member:
                self.open_subgraphs[-1].members[node.id] = None

    def _connect(self, sources: list[str], targets: list[str], arrow: MermaidArrow) -> None:
        line = self.source.line(arrow.begin)
        if len(self.edges) + len(sources) * len(targets) > _MAX_EDGES:
            message = f"the diagram has more than {_MAX_EDGES} arrows"
            raise InputError.single(self.file, message, "simplify the diagram", line)
        pairs = [(source, target) for source in sources for target in targets]
        self.edge_ids |= {arrow.id, *(f"L_{source}_{target}_0" for source, target in pairs)}
        if arrow.shown:
            self.edges += [
                Edge(source, target, arrow.label, arrow.bidirectional, arrow.dotted, line)
                for source, target in pairs
            ]
