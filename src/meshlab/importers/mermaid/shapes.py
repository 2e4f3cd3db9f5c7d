"""Parse the label inside a node's shape brackets, such as `[square]` or `((circle))`.

Mermaid rejects a diagram with a bracket in an unquoted label. It is accepted here if the label ends on the same
line.
"""

import re

from meshlab.importers.mermaid.labels import render_label

MAX_LABEL_LENGTH = 4000
"""A longer label is assumed to have an unclosed bracket or quote."""


class MermaidSyntaxError(Exception):
    """A statement cannot be parsed from offset `at` onwards."""

    def __init__(self, reason: str, at: int) -> None:
        super().__init__(reason)
        self.at = at


_QUOTED = r'(?>\s*+"([^"]*+)")?+'
_UNQUOTED_TEXT = r'([^\[\](){}|"]*+)'
_NON_GREEDY_TEXT = r'([^\[\](){}|"]*?)'
_PARALLELOGRAM_TEXT = r'((?>[^\\/\[\](){}"]|[\\/](?!\]))*+)'
# Opening, text and closing; the longer opening comes first, as in mermaid's own lexer.
_SHAPES = tuple(
    re.compile(rf"{opening}{_QUOTED}{text}{closing}")
    for opening, text, closing in (
        (r"\(\(\(", _UNQUOTED_TEXT, r"\)\)\)"),
        (r"\(\(", _UNQUOTED_TEXT, r"\)\)"),
        (r"\(\[", _UNQUOTED_TEXT, r"\]\)"),
        (r"\(-", _NON_GREEDY_TEXT, r"-\)"),
        (r"\[\[", _UNQUOTED_TEXT, r"\]\]"),
        (r"\[\(", _UNQUOTED_TEXT, r"\)\]"),
        (r"\[[\\/]", _PARALLELOGRAM_TEXT, r"[\\/]\]"),
        (r"\[\|[^|\n]*+\|", _UNQUOTED_TEXT, r"\]"),
        (r"\{\{", _UNQUOTED_TEXT, r"\}\}"),
        (r"\[", _UNQUOTED_TEXT, r"\]"),
        (r"\(", _UNQUOTED_TEXT, r"\)"),
        (r"\{", _UNQUOTED_TEXT, r"\}"),
        (r">", _UNQUOTED_TEXT, r"\]"),
    )
)
_AFTER_SHAPE = r"(?=[ \t]*+(?:$|[;&|]|:::|@\{|[xo<]?(?:--|==|-?\.+-)|~~~|\w+@))"
_LENIENT_SHAPES = {
    opening: re.compile(rf"\{opening}([^\n]*?)\{closing}{_AFTER_SHAPE}", re.MULTILINE)
    for opening, closing in ("[]", "()", "{}")
}


def parse_shape_label(text: str, offset: int) -> tuple[int, str | None]:
    """Return the offset after a shape and its label, which is None if there is no shape.

    Raise `MermaidSyntaxError` if the shape is not closed.
    """
    if text[offset : offset + 1] not in ("[", "(", "{", ">"):
        return offset, None
    for shape in _SHAPES:
        if match := shape.match(text, offset, offset + MAX_LABEL_LENGTH):
            return match.end(), render_label((match[1] or "") + match[2])
    lenient_shape = _LENIENT_SHAPES.get(text[offset])
    lenient_match = lenient_shape.match(text, offset, offset + MAX_LABEL_LENGTH) if lenient_shape else None
    if not lenient_match:
        raise MermaidSyntaxError(f"{text[offset]!r} is not closed", offset)
    return lenient_match.end(), render_label(lenient_match[1])
