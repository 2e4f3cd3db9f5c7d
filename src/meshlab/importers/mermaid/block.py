"""Parse Mermaid block diagrams. Composite blocks become subgraphs; widths and spacers are ignored."""

import re

from meshlab.importers.mermaid.chart import ChartBuilder, Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.links import parse_arrow
from meshlab.importers.mermaid.shapes import MermaidSyntaxError, parse_shape_label
from meshlab.importers.mermaid.source import MermaidSource, find_line_end, skip_whitespace

_ID = re.compile(r"[^()\[\n\-{}\s<>:=]++")
_WIDTH = re.compile(r":\d++")
_IGNORED_STATEMENT = re.compile(
    r"(?:columns[ \t]++\w++|space(?::\d++)?(?![^\s]))|(?:style|classDef|class|accTitle|accDescr)\b[^\n]*+"
)
_COMPOSITE_BLOCK_START = re.compile(r"block(?::(?=[^\s\d])|(?::\d++)?(?![^\s]))")
_END = re.compile(r"end(?![^\s])")
_BLOCK_ARROW = re.compile(r'<\["[^"]*+"\]>[ \t]*+\([^)\n]*+\)')
"""A block arrow, which takes the place of a block."""


def read(source: MermaidSource, file: str) -> Flowchart:
    """Parse the diagram, listing invalid statements in `unread`. Raise `InputError` if all are invalid."""
    return _BlockParser(source, file).run()


class _BlockParser(ChartBuilder):
    def __init__(self, source: MermaidSource, file: str) -> None:
        super().__init__(file)
        self.source = source
        self.text = source.text

    def run(self) -> Flowchart:
        begin = re.compile(r"block(?:-beta)?").match(self.text, self.source.begin)
        offset = begin.end() if begin else len(self.text)
        while (offset := skip_whitespace(self.text, offset)) < len(self.text):
            offset = self._parse_statement(offset)
        self.nodes = {id_: node for id_, node in self.nodes.items() if id_ not in self.subgraphs}
        return self.build()

    def _parse_statement(self, offset: int) -> int:
        if _END.match(self.text, offset):
            self.open_ids = self.open_ids[:-1]
            return offset + len("end")
        if ignored := _IGNORED_STATEMENT.match(self.text, offset):
            return ignored.end()
        if frame := _COMPOSITE_BLOCK_START.match(self.text, offset):
            return self._open_subgraph(frame.end(), offset)
        id_, offset = self._parse_node(offset)
        while id_ and (arrow := parse_arrow(self.text, offset)):
            target_id, end = self._parse_node(arrow.end)
            if not target_id:
                break
            if arrow.shown:
                line = self.source.line(skip_whitespace(self.text, arrow.begin))
                self.edges.append(Edge(id_, target_id, arrow.label, arrow.bidirectional, arrow.dotted, line))
            id_ = target_id
            offset = end
        return offset

    def _open_subgraph(self, offset: int, begin: int) -> int:
        """Parse `block:id["label"]:2`. A block without an id is named after its offset."""
        line = self.source.line(begin)
        id_match = _ID.match(self.text, offset) if self.text[offset - 1] == ":" else None
        id_, title = (id_match[0], id_match[0]) if id_match else (f"block-{begin}", "")
        if id_match:
            offset, label_text = self._label(id_match.end())
            title = title if label_text is None else label_text
        self.subgraphs.setdefault(id_, Subgraph(id_, title, self.parent, line))
        self.open_ids.append(id_)
        return self._skip_width(offset)

    def _parse_node(self, offset: int) -> tuple[str, int]:
        """Register a block and return its id and end offset. The id is empty if there is no block."""
        match = _ID.match(self.text, offset)
        if match is None:
            end = find_line_end(self.text, offset)
            rest = self.text[offset:end].strip()[:200]
            self.report(self.source.line(offset), f"expected a block at {rest!r}")
            return "", max(end, offset + 1)
        if pointer := _BLOCK_ARROW.match(self.text, match.end()):
            return "", self._skip_width(pointer.end())
        end, label_text = self._label(match.end())
        node = Node(match[0], label_text or match[0], self.parent, self.source.line(offset))
        if match[0] not in self.nodes or (label_text and self.nodes[match[0]].label == match[0]):
            self.nodes[match[0]] = node
        return match[0], self._skip_width(end)

    def _label(self, offset: int) -> tuple[int, str | None]:
        try:
            return parse_shape_label(self.text, offset)
        except MermaidSyntaxError as error:
            self.report(self.source.line(error.at), str(error))
            return find_line_end(self.text, offset), None

    def _skip_width(self, offset: int) -> int:
        width = _WIDTH.match(self.text, offset)
        return width.end() if width else offset
