"""Arrows between nodes: `-->`, `<-->`, `-.->`, `==>`, `~~~`, with their words in pipes or within the line."""

from __future__ import annotations

import re
from dataclasses import dataclass

from meshlab.importers.mermaid.labels import seen
from meshlab.importers.mermaid.shapes import LONGEST


@dataclass(frozen=True)
class Link:
    """An arrow as written; an invisible one (`shown` is false) only moves nodes, `id` is what `@{…}` calls it."""

    begin: int
    end: int
    label: str
    both: bool
    dotted: bool
    shown: bool
    id: str


_ID = re.compile(r'([^\s"@\[\](){}|;]{1,100}+)@(?=\s*+[xo<]?[-=.~])')
_LINE = re.compile(r"([xo<]?)(--+[-xo>]|==+[=xo>]|-?\.+-[xo>]?)|~~~+")
_PIPES = re.compile(r'\s*+\|(?:\s*+"([^"]*+)"\s*+|([^|"\[\](){}]*+)|([^|\n]*+))\|')
_OPENING = re.compile(r"([xo<]?)(--|==|-\.)\s*+")
# Words within an arrow go on to its next piece, over line ends too. Mermaid refuses the arrow's own sign in them; here
# it may stand in them as long as the arrow ends on the same line.
_WORDS = {
    sign: re.compile(rf'(?:"([^"]*+)"\s*+{tail}|((?>{word})*+))({line})|([^\n]*?)({line})')
    for sign, tail, word, line in (
        ("--", "[xo<]?", "[^-]|-(?!-)", "--+[-xo>]"),
        ("==", "[xo<]?", "[^=]", "==+[=xo>]"),
        ("-.", "[xo<]?-?", "[^.]", r"\.+-[xo>]?"),
    )
}
_HEADS = {"": "", "<": ">", "x": "x", "o": "o"}


def link(text: str, at: int) -> Link | None:
    """Gives the arrow that stands behind a node, on the next lines too; None where there is none."""
    begin = at = _skip(text, at)
    called = _ID.match(text, at)
    if called:
        at = _skip(text, called.end())
    if line := _LINE.match(text, at):
        tail = line[1] or ""
        drawn = line[2] or ""
        end = line.end()
        said = _PIPES.match(text, end, end + LONGEST)
        words = (said[1] or said[2] or said[3] or "") if said else ""
        end = said.end() if said else end
    elif (opening := _OPENING.match(text, at)) and (
        said := _WORDS[opening[2]].match(text, opening.end(), opening.end() + LONGEST)
    ):
        tail = opening[1]
        drawn = said[3] or said[5]
        end = said.end()
        words = said[1] if said[1] is not None else _without_tail(said[2] or said[4] or "", opening[2])
    else:
        return None
    both = bool(tail) and drawn[-1] == _HEADS[tail]
    return Link(
        begin, _skip(text, end), seen(words), both, "." in drawn, bool(drawn), called[1] if called else ""
    )


def _skip(text: str, at: int) -> int:
    while text[at : at + 1].isspace():
        at += 1
    return at


def _without_tail(words: str, sign: str) -> str:
    """The second piece of an arrow may begin with a head, `x-- words x--x`, and a dotted one with a line."""
    if sign == "-.":
        words = words.removesuffix("-")
    return words[:-1] if words.endswith(("x", "o", "<")) else words
