"""Preprocess Mermaid text and detect its diagram type."""

import re
from bisect import bisect_right
from itertools import accumulate

_FLOWCHART = re.compile(r"(?:graph|flowchart(?:-elk)?|swimlane-beta)(?![\w-])")
_KEYWORD = re.compile(
    r"(?:architecture(?:-beta)?|C4(?:Context|Container|Component|Dynamic|Deployment)|sequenceDiagram"
    r"|classDiagram(?:-v2)?|stateDiagram(?:-v2)?|erDiagram|gitGraph|requirement(?:Diagram)?|quadrantChart"
    r"|(?:sankey|xychart|block|packet|radar|treemap|treeView|venn|ishikawa|wardley|eventmodeling)(?:-beta)?"
    r"|gantt|pie|journey|mindmap|timeline|kanban|zenuml|info)(?![\w-])"
)


class MermaidSource:
    """Mermaid text without front matter, directives and comments, mapped to its original line numbers.

    `kind` is ``flowchart`` for all flowchart variants, otherwise the opening keyword or an empty string.
    """

    def __init__(self, text: str, first_line: int = 1) -> None:
        numbered_lines = _without_comments(text.replace("\r\n", "\n").replace("\r", "\n"), first_line)
        self.text = "\n".join(line for _, line in numbered_lines)
        self._lines = [number for number, _ in numbered_lines] or [first_line]
        self._starts = [0, *accumulate(len(line) + 1 for _, line in numbered_lines)]
        self.begin = len(self.text) - len(self.text.lstrip())  # The offset of the opening keyword.
        keyword = _KEYWORD.match(self.text, self.begin)
        self.kind = "flowchart" if _FLOWCHART.match(self.text, self.begin) else keyword[0] if keyword else ""

    def line(self, offset: int) -> int:
        """Return the file's line number for an offset in the text."""
        return self._lines[min(bisect_right(self._starts, offset), len(self._lines)) - 1]


def skip_whitespace(text: str, offset: int) -> int:
    while text[offset : offset + 1].isspace():
        offset += 1
    return offset


def find_line_end(text: str, offset: int) -> int:
    end = text.find("\n", offset)
    return end if end >= 0 else len(text)


def _without_comments(text: str, first_line: int) -> list[tuple[int, str]]:
    lines = _without_directives(text).split("\n")
    numbered_lines = list(enumerate(lines, first_line))
    begin = next((i for i, line in enumerate(lines) if line.strip()), 0)
    if lines[begin].strip() == "---":
        end = next((i for i in range(begin + 1, len(lines)) if lines[i].strip() == "---"), begin)
        numbered_lines = numbered_lines[end + 1 :]
    return [(number, line) for number, line in numbered_lines if not line.lstrip().startswith("%%")]


def _without_directives(text: str) -> str:
    """Remove `%%{init: …}%%` directives, keeping their line breaks."""
    parts = []
    offset = 0
    while (begin := text.find("%%{", offset)) >= 0 and (end := text.find("}%%", begin)) >= 0:
        parts += [text[offset:begin], "\n" * text.count("\n", begin, end)]
        offset = end + 3
    return "".join([*parts, text[offset:]])
