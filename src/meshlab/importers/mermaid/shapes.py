"""The label in the brackets behind a node's id: `[square]`, `((circle))`, `[/slanted\\]` and all others.

Mermaid refuses a whole drawing for one bracket in a label without quotes; here such a label ends on its line.
"""

from __future__ import annotations

import re

from meshlab.importers.mermaid.labels import seen

LONGEST = 4000
"""Characters of a label at most; what is longer is a bracket or a quote that was never closed."""


class Unread(Exception):
    """The rest of a statement cannot be read: why, and from which place on."""

    def __init__(self, reason: str, at: int) -> None:
        super().__init__(reason)
        self.at = at


_QUOTED = r'(?>\s*+"([^"]*+)")?+'
_PLAIN = r'([^\[\](){}|"]*+)'
_LAZY = r'([^\[\](){}|"]*?)'
_SLANTED = r'((?>[^\\/\[\](){}"]|[\\/](?!\]))*+)'
# Opening, text and closing; the longer opening comes first, as in mermaid's own lexer.
_SHAPES = tuple(
    re.compile(rf"{opening}{_QUOTED}{text}{closing}")
    for opening, text, closing in (
        (r"\(\(\(", _PLAIN, r"\)\)\)"),
        (r"\(\(", _PLAIN, r"\)\)"),
        (r"\(\[", _PLAIN, r"\]\)"),
        (r"\(-", _LAZY, r"-\)"),
        (r"\[\[", _PLAIN, r"\]\]"),
        (r"\[\(", _PLAIN, r"\)\]"),
        (r"\[[\\/]", _SLANTED, r"[\\/]\]"),
        (r"\[\|[^|\n]*+\|", _PLAIN, r"\]"),
        (r"\{\{", _PLAIN, r"\}\}"),
        (r"\[", _PLAIN, r"\]"),
        (r"\(", _PLAIN, r"\)"),
        (r"\{", _PLAIN, r"\}"),
        (r">", _PLAIN, r"\]"),
    )
)
_GOES_ON = r"(?=[ \t]*+(?:$|[;&|]|:::|@\{|[xo<]?(?:--|==|-?\.+-)|~~~|\w+@))"
_TO_ITS_END = {
    opening: re.compile(rf"\{opening}([^\n]*?)\{closing}{_GOES_ON}", re.MULTILINE)
    for opening, closing in ("[]", "()", "{}")
}


def label(text: str, at: int) -> tuple[int, str | None]:
    """Gives the place behind a shape and the label in it; None where no shape begins.

    Raises
    ------
    Unread
        The shape has no end.
    """
    if text[at : at + 1] not in ("[", "(", "{", ">"):
        return at, None
    for shape in _SHAPES:
        if found := shape.match(text, at, at + LONGEST):
            return found.end(), seen((found[1] or "") + found[2])
    on_its_line = _TO_ITS_END[text[at]].match(text, at, at + LONGEST) if text[at] != ">" else None
    if not on_its_line:
        raise Unread(f"{text[at]!r} is not closed", at)
    return on_its_line.end(), seen(on_its_line[1])
