"""Parse flowcharts as Mermaid 11.17 does.

The grammar follows Mermaid's `flow.jison` and `flowDb.ts`, and a test compares the two parsers. Mermaid rejects
a whole diagram for one invalid statement. This parser skips the statement, or accepts it if it is unambiguous.
"""

import re
from dataclasses import dataclass, field, replace

from meshlab.base.errors import InputError
from meshlab.importers.mermaid.chart import ChartBuilder, Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.links import MermaidArrow, parse_arrow
from meshlab.importers.mermaid.shapes import MAX_LABEL_LENGTH, MermaidSyntaxError, parse_shape_label
from meshlab.importers.mermaid.source import MermaidSource, find_line_end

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
_ATTRIBUTES = re.compile(r'@\{([^}"]*+(?>"[^"]*+"[^}"]*+)*+)\}')
_QUOTED = re.compile(r'"[^"]*+"')
_KEY = r""""?(\w+)"?[ \t]*+:[ \t]*+(?:"((?>[^"\\]|\\.)*+)"|'((?>[^']|'')*+)'"""
_SINGLE_LINE_ATTRIBUTE = re.compile(rf'{_KEY}|([^,"]*+))')
# A YAML block scalar continues while lines keep the indentation of its first line.
_BLOCK_SCALAR = r"[|>][-+]?[ \t]*+\n(?P<pad>[ \t]++)([^\n]*+(?>\n(?P=pad)[^\n]*+)*+)"
_MULTILINE_ATTRIBUTE = re.compile(rf"{_KEY}|{_BLOCK_SCALAR}|([^\n]*+))")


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


class _FlowchartParser(ChartBuilder):
    def __init__(self, source: MermaidSource, file: str) -> None:
        super().__init__(file)
        self.source = source
        self.text = source.text
        self.edge_ids: set[str] = set()
        self.open_subgraphs = [_OpenSubgraph("", "", 0)]
        self.parents: dict[str, str] = {}
        self.closed: dict[str, _OpenSubgraph] = {}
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
                offset = find_line_end(self.text, error.at)
        while len(self.open_subgraphs) > 1:
            frame = self.open_subgraphs[-1]
            self._report_unparsed(frame.offset, f"subgraph {frame.label!r} has no `end`", "add one")
            self._close()
        for id_, frame in sorted(self.closed.items(), key=lambda item: item[1].offset):
            self.subgraphs[id_] = Subgraph(
                id_, frame.label, self.parents.get(id_, ""), self.source.line(frame.offset)
            )
            self.nodes.pop(id_, None)
        self.nodes = {
            id_: replace(node, parent=self.parents.get(id_, "")) for id_, node in self.nodes.items()
        }
        return self.build(direction)

    def _report_unparsed(self, offset: int, reason: str, hint: str = "") -> None:
        statement = self.text[offset : offset + 200].split("\n", 1)[0].strip()
        self.report(self.source.line(offset), f"{reason}, in {statement!r}", hint)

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
        self.closed.setdefault(name, frame)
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
            if attribute_label or (attribute_label == "" and not label_text):
                label_text = attribute_label
            nodes.append(_NodeReference(name[0], label_text, offset))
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


def parse_attributes(text: str, offset: int) -> tuple[int, str | None]:
    """Return the offset after `@{…}` and its label. A missing label is None, or "" for an icon or image.

    Raise `MermaidSyntaxError` if the brace is not closed.
    """
    if not text.startswith("@{", offset):
        return offset, None
    match = _ATTRIBUTES.match(text, offset, offset + MAX_LABEL_LENGTH)
    if not match:
        raise MermaidSyntaxError("'@{' is not closed", offset)
    body = _QUOTED.sub(lambda quoted: quoted[0].replace("\n", "<br>"), match[1])
    pattern = _MULTILINE_ATTRIBUTE if "\n" in body else _SINGLE_LINE_ATTRIBUTE
    values = {pair[1]: pair[pair.lastindex or 1] for pair in pattern.finditer(body)}
    if values.get("label", "").strip():
        return match.end(), render_label(
            values["label"].replace("''", "'").replace('\\"', '"'), markdown=True
        )
    return match.end(), "" if {"icon", "img"} & set(values) else None
