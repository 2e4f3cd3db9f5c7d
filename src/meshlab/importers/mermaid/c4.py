"""Parse Mermaid C4 diagrams. Boundaries and deployment nodes become subgraphs; other elements become nodes.

A label has the name, technology and description on separate lines.
"""

import re

from meshlab.importers.mermaid.chart import ChartBuilder, Edge, Flowchart, Node, Subgraph
from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.source import MermaidSource

_ELEMENT = re.compile(
    r'\s*+(?P<macro>\w++)[ \t]*+\((?P<arguments>(?>[^()"\n]++|"[^"]*+")*+)\)(?>(?P<opens>\s*+\{))?+'
)
_END = re.compile(r"\s*+\}")
_LINE = re.compile(r"\s*+([^\n]*+)")
_ARGUMENT = re.compile(r'\s*+(?>(\$\w++\s*+=))?+\s*+(?:"([^"]*+)"|([^,"]*+))[^,]*+(?:,|$)')
_NODE_MACRO = re.compile(
    r"(?P<plain>Person|System(?:Db|Queue)?)(?:_Ext)?|(?:Container|Component)(?:Db|Queue)?(?:_Ext)?"
)
_SUBGRAPH_MACRO = re.compile(r"(?P<machine>(?:Deployment_)?Node(?:_[LR])?)|(?:\w+_)?Boundary")
_RELATION = re.compile(
    r"(?P<both>Bi)?Rel(?:_(?:Up|U|Down|D|Left|L|Right|R|(?P<back>Back)))?|(?P<numbered>RelIndex)"
)
_IGNORED_STATEMENT = re.compile(r"(?:(?:title|accTitle|accDescr|accDescription|direction|Update\w+)\b.*)?")


def read(source: MermaidSource, file: str) -> Flowchart:
    """Parse the diagram, listing invalid statements in `unread`. Raise `InputError` if all are invalid."""
    return _C4Parser(source, file).read()


class _C4Parser(ChartBuilder):
    def __init__(self, source: MermaidSource, file: str) -> None:
        super().__init__(file)
        self.source = source

    def read(self) -> Flowchart:
        text = self.source.text
        offset = self.source.begin + len(self.source.kind)
        while offset < len(text):
            if element := _ELEMENT.match(text, offset):
                offset = element.end()
                self._add_element(element)
            elif (end := _END.match(text, offset)) and self.open_ids:
                offset = end.end()
                self.open_ids.pop()
            elif line := _LINE.match(text, offset):
                offset = line.end()
                if not _IGNORED_STATEMENT.fullmatch(line[1]):
                    self._report_unparsed(line, line[1])
        return self.build()

    def _report_unparsed(self, match: re.Match[str], statement: str) -> None:
        self.report(self.source.line(match.end()), f"unrecognised C4 statement: {statement.strip()[:200]!r}")

    def _add_element(self, element: re.Match[str]) -> None:
        macro = element["macro"]
        arguments = _parse_arguments(element["arguments"])
        line = self.source.line(element.start("macro"))
        # Argument 0 is the id. People and systems have no technology, and a boundary is labelled by its name only.
        if (box := _NODE_MACRO.fullmatch(macro)) and arguments:
            label = _label(arguments[1 : 3 if box["plain"] else 4])
            self.nodes[arguments[0]] = Node(arguments[0], label, self.parent, line)
        elif (frame := _SUBGRAPH_MACRO.fullmatch(macro)) and arguments:
            label = _label(arguments[1 : 4 if frame["machine"] else 2])
            self.subgraphs[arguments[0]] = Subgraph(arguments[0], label, self.parent, line)
        elif (relation := _RELATION.fullmatch(macro)) and len(arguments) > 1 + bool(relation["numbered"]):
            a, b, *label_parts = arguments[1:] if relation["numbered"] else arguments
            ends = (b, a) if relation["back"] else (a, b)
            self.edges.append(Edge(*ends, _label(label_parts[:2]), bool(relation["both"]), line=line))
        elif not _IGNORED_STATEMENT.fullmatch(macro):
            self._report_unparsed(element, element[0])
        if element["opens"]:
            self.open_ids.append(
                arguments[0] if arguments and arguments[0] in self.subgraphs else self.parent
            )


def _parse_arguments(text: str) -> list[str]:
    """Return the positional arguments, skipping named ones such as `$tags="…"`."""
    arguments = []
    offset = 0
    while offset < len(text) and (match := _ARGUMENT.match(text, offset)):
        offset = match.end()
        if not match[1]:
            arguments.append((match[2] or match[3] or "").strip())
    return arguments


def _label(words: list[str]) -> str:
    return "\n".join(render_label(word) for word in words if word)
