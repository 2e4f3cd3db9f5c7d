"""Parse PlantUML deployment and component diagrams into nodes, subgraphs and edges.

Follows plantuml.com/deployment-diagram, including standard library macros (C4, AWS): ``Node(a, "Master 1")``.
"""

import re
from collections.abc import Iterator

from meshlab.base.errors import InputError
from meshlab.importers.mermaid.chart import ChartBuilder, Edge, Flowchart, Node, Subgraph

KIND = "plantuml"

_ELEMENT_KEYWORD_REGEX = (
    r"(?:actor/?|agent|artifact|boundary|card|circle|cloud|collections|component|container|control|database|entity|file"
    r"|folder|frame|hexagon|interface|label|node|package|person|process|queue|rectangle|stack|storage|together|usecase/?)"
)
_ELEMENT_NAME_REGEX = (
    r"(?:\"[^\"]{0,400}\"|\[[^\]]{1,400}\]|\(\)\s*\w+"
    r"|\([^)]{1,200}\)|:[^:]{1,200}:|[\w@$]++(?>[-.][\w@$]++)*+)"
)
_ELEMENT_PATTERN = re.compile(
    rf"(?:(?P<kind>{_ELEMENT_KEYWORD_REGEX})\b\s*)?(?P<name>{_ELEMENT_NAME_REGEX})?(?:\s+as\s+(?P<as>{_ELEMENT_NAME_REGEX}))?(?P<rest>(?:\s*<<.{{1,80}}?>>|\s*#\S+"
    r"|\s*\$\w+|\s*\[\[.{1,300}?\]\])*)\s*(?P<open>[{\[])?"
)
# The group `given` is the argument list.
_MACRO = re.compile(r"(?P<macro>[A-Za-z]\w*)\((?P<given>.{0,2000})\)\s*(?P<open>\{)?")
_MACRO_ARGUMENT = re.compile(r"\s*(?:\$\w+\s*=\s*)?(?:\"([^\"]*)\"|([^,\"]*))\s*(?:,|$)")
# The groups `one` and `other` are the quoted labels at the ends `a` and `b`.
_ARROW = re.compile(
    rf"(?P<a>{_ELEMENT_NAME_REGEX})\s*(?:\"(?P<one>[^\"]{{0,80}})\"\s*)?(?P<arrow>[<*o|^+#0]{{0,2}}[-.=~]++(?:\[[^\]]{{0,80}}\])?"
    rf"(?:(?:left|right|up|down|le?|ri?|up?|do?)(?=[-.=~]))?[-.=~]*[>*o|^+#0]{{0,2}})\s*"
    rf"(?:\"(?P<other>[^\"]{{0,80}})\"\s*)?(?P<b>{_ELEMENT_NAME_REGEX})\s*(?:<<.{{1,80}}?>>|#\S+)?\s*(?::\s*(?P<label>.{{0,2000}}))?"
)
_IGNORED_STATEMENT = re.compile(
    r"@|!|skinparam|scale|hide|show|title|caption|header|footer|sprite|allow_?mixing|(?:left to right|top to bottom) "
    r"direction|SHOW_|HIDE_|LAYOUT_|UpdateElementStyle|AddElementTag|AddRelTag|Lay_|\}\s*$|note .*:",
    re.IGNORECASE,
)
_BLOCK_START = re.compile(r"(note|legend|skinparam|header|footer|title|<style>)\b", re.IGNORECASE)
_BLOCK_END = re.compile(r"end ?(?:note|legend|header|footer|title)|</style>|\}", re.IGNORECASE)
_UNSUPPORTED_DIAGRAM = re.compile(
    r"^[ \t]*(?:participant|activate|autonumber|class|state|object|start$|:.*;$|\[\*\])", re.MULTILINE
)
_COMMENT = re.compile(r"/'(?>[^']|'(?!/))*+'/")
_MARKUP = re.compile(r"</?[a-zA-Z$&][^>]{0,60}>|\*\*|__|~~")


def read(text: str, file: str = "<drawing>", first_line: int = 1) -> Flowchart:
    """Parse a diagram, listing invalid statements in `unread`.

    Raise `InputError` if the diagram type is unsupported or no statement can be parsed.
    """
    if unsupported := _UNSUPPORTED_DIAGRAM.search(text):
        line = first_line + text.count("\n", 0, unsupported.start())
        raise InputError.single(
            file, "the PlantUML diagram shows no machines", "draw a deployment diagram", line
        )
    return _PlantUmlParser(file).read(_iter_statements(text, first_line))


def _iter_statements(text: str, first_line: int) -> Iterator[tuple[int, str]]:
    """Yield each statement with its line number, skipping comments, notes and styles."""
    text = _COMMENT.sub(lambda comment: "\n" * comment[0].count("\n"), text)
    in_skipped_block = False
    for line_number, line in enumerate(text.split("\n"), first_line):
        line = line.strip()
        if in_skipped_block:
            in_skipped_block = not _BLOCK_END.match(line)
        elif (block := _BLOCK_START.match(line)) and (
            line.endswith("{") or line == block[0] or _is_multiline_note(line)
        ):
            in_skipped_block = True
        elif line and not line.startswith("'"):
            yield line_number, line[:4_000]


def _is_multiline_note(line: str) -> bool:
    return line.startswith(("note", "legend")) and ":" not in line and not line.startswith('note "')


class _PlantUmlParser(ChartBuilder):
    def __init__(self, file: str) -> None:
        super().__init__(file)
        self.boxes: dict[str, Node | Subgraph] = {}

    def read(self, lines: Iterator[tuple[int, str]]) -> Flowchart:
        for number, line in lines:
            if line.startswith("}"):
                self.open_ids = self.open_ids[:-1]
            elif arrow := _ARROW.fullmatch(line):
                self.add_arrow(arrow, number)
            elif _IGNORED_STATEMENT.match(line):
                continue
            elif macro := _MACRO.fullmatch(line):
                self.add_macro(macro, number)
            elif (box := _ELEMENT_PATTERN.fullmatch(line)) and (box["kind"] or box["name"] or "").strip():
                label = "\n".join(self.read_multiline_label(lines)) if box["open"] == "[" else ""
                self.add_box(box, label, number)
            else:
                self.report(number, f"unrecognised PlantUML statement {line[:40]!r}")
        self.nodes = {id_: box for id_, box in self.boxes.items() if isinstance(box, Node)}
        self.subgraphs = {id_: box for id_, box in self.boxes.items() if isinstance(box, Subgraph)}
        return self.build()

    def read_multiline_label(self, lines: Iterator[tuple[int, str]]) -> Iterator[str]:
        """Yield the lines of a label up to its closing bracket."""
        for _, line in lines:
            if line.endswith("]"):
                yield line[:-1]
                return
            if not re.fullmatch(r"[-=_.]{2,}", line):
                yield line

    def add_box(self, match: re.Match[str], label: str, line: int) -> None:
        name = match["name"] or ""
        alias = match["as"] or ""
        id_, title = (name, alias) if alias[:1] in '"[' and alias else (alias or name, name)
        kind = match["kind"] or ""
        stereotype = "\n".join(re.findall(r"<<\s*([^$>]{1,60}?)\s*>>", match["rest"] or ""))
        full_label = "\n".join(filter(None, (label or _strip_markup(title), stereotype)))
        self.add(_parse_id(id_) or f"{kind}-{line}", full_label, line, frame=match["open"] == "{")

    def add_macro(self, match: re.Match[str], line: int) -> None:
        """Add the node or edge of a standard library macro, whose arguments are ids followed by labels."""
        arguments = [
            argument[1] or argument[2].strip() for argument in _MACRO_ARGUMENT.finditer(match["given"])
        ]
        if re.match(r"(?:Bi)?Rel", match["macro"]) and len(arguments) > 1:
            source, target = map(_parse_id, arguments[:2])
            label = _strip_markup("\n".join(arguments[2:3]))
            self.edges.append(Edge(source, target, label, match["macro"].startswith("Bi"), line=line))
        elif arguments:
            label = (
                "\n".join(_strip_markup(argument) for argument in arguments[1:] if argument) or arguments[0]
            )
            self.add(_parse_id(arguments[0]), label, line, frame=bool(match["open"]))

    def add(self, id_: str, label: str, line: int, *, frame: bool = False) -> None:
        """Add a node or, with `frame`, open a subgraph that contains the following elements."""
        kind = Subgraph if frame else Node
        if frame or id_ not in self.boxes:
            self.boxes[id_] = kind(id_, label or id_, self.parent if self.parent != id_ else "", line)
        if frame:
            self.open_ids.append(id_)

    def add_arrow(self, match: re.Match[str], line: int) -> None:
        ends = [_parse_id(match["a"]), _parse_id(match["b"])]
        for end, raw_name in zip(ends, (match["a"], match["b"]), strict=True):
            if end not in self.boxes:
                self.add(end, _strip_markup(raw_name), line)
        points_left = match["arrow"][:1] == "<"
        points_right = match["arrow"][-1:] == ">"
        source, target = reversed(ends) if points_left and not points_right else ends
        label = _strip_markup("\n".join(filter(None, (match["label"], match["one"], match["other"]))))
        self.edges.append(
            Edge(source, target, label, points_left and points_right, "." in match["arrow"], line)
        )


def _parse_id(name: str) -> str:
    """Strip the shape delimiters from ``[etcd]``, ``:admin:``, ``() api`` or ``"etcd"``."""
    return re.sub(r"^\(\)\s*", "", name).strip('"[]():').strip()


def _strip_markup(text: str) -> str:
    return _MARKUP.sub("", _parse_id(text).replace("\\n", "\n").replace("\\l", "\n")).strip()
