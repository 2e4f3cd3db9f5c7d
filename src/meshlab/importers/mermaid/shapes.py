"""Parse the label inside a node's shape brackets, such as `[square]` or `((circle))`.

Mermaid rejects a diagram with a bracket in an unquoted label. It is accepted here if the label ends on the same
line.
"""

from __future__ import annotations

import re

from meshlab.importers.mermaid.labels import seen

LONGEST = 4000
"""A longer label is assumed to have an unclosed bracket or quote."""


class Unread(Exception):
    """A statement cannot be parsed from offset `at` onwards."""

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
    """Return the offset after a shape and its label, which is None if there is no shape.

    Raise `MermaidSyntaxError` if the shape is not closed.
    """
    if text[at : at + 1] not in ("[", "(", "{", ">"):
        return at, None
    for shape in _SHAPES:
        if match := shape.match(text, at, at + LONGEST):
            return match.end(), seen((match[1] or "") + match[2])
    lenient_match = _TO_ITS_END[text[at]].match(text, at, at + LONGEST) if text[at] != ">" else None
    if not lenient_match:
        raise Unread(f"{text[at]!r} is not closed", at)
    return lenient_match.end(), seen(lenient_match[1])
