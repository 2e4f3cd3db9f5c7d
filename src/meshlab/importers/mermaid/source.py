"""The text of a diagram without what is never drawn, and what kind of diagram it is."""

from __future__ import annotations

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


class Source:
    """A diagram's text as mermaid reads it: front matter, directives and comments are gone, lines keep their numbers.

    `kind` is ``flowchart`` for everything that is one, else the keyword that the diagram begins with, "" without one.
    """

    def __init__(self, text: str, first_line: int = 1) -> None:
        numbered = _without_comments(text.replace("\r\n", "\n").replace("\r", "\n"), first_line)
        self.text = "\n".join(line for _, line in numbered)
        self._lines = [number for number, _ in numbered] or [first_line]
        self._starts = [0, *accumulate(len(line) + 1 for _, line in numbered)]
        self.begin = len(self.text) - len(self.text.lstrip())
        keyword = _KEYWORD.match(self.text, self.begin)
        self.kind = "flowchart" if _FLOWCHART.match(self.text, self.begin) else keyword[0] if keyword else ""

    def line(self, at: int) -> int:
        """The line of the file that a place of the text is on."""
        return self._lines[min(bisect_right(self._starts, at), len(self._lines)) - 1]


def _without_comments(text: str, first_line: int) -> list[tuple[int, str]]:
    lines = _without_directives(text).split("\n")
    numbered = list(enumerate(lines, first_line))
    begin = next((i for i, line in enumerate(lines) if line.strip()), 0)
    if lines[begin].strip() == "---":
        end = next((i for i in range(begin + 1, len(lines)) if lines[i].strip() == "---"), begin)
        numbered = numbered[end + 1 :]
    return [(number, line) for number, line in numbered if not line.lstrip().startswith("%%")]


def _without_directives(text: str) -> str:
    """Without `%%{init: …}%%`, which may go over lines; its line ends stay."""
    parts = []
    at = 0
    while (begin := text.find("%%{", at)) >= 0 and (end := text.find("}%%", begin)) >= 0:
        parts += [text[at:begin], "\n" * text.count("\n", begin, end)]
        at = end + 3
    return "".join([*parts, text[at:]])
