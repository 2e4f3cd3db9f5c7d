"""Parse arrows (`-->`, `<-->`, `-.->`, `==>`, `~~~`) and their piped or inline labels."""

import re
from dataclasses import dataclass

from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.shapes import MAX_LABEL_LENGTH
from meshlab.importers.mermaid.source import skip_whitespace


@dataclass(frozen=True)
class MermaidArrow:
    """A parsed arrow. One that is not `shown` only affects layout. `id` is the name used by `@{…}`."""

    begin: int
    end: int
    label: str
    bidirectional: bool
    dotted: bool
    shown: bool
    id: str


_ID = re.compile(r'([^\s"@\[\](){}|;]{1,100}+)@(?=\s*+[xo<]?[-=.~])')
_ARROW_PATTERN = re.compile(r"([xo<]?)(--+[-xo>]|==+[=xo>]|-?\.+-[xo>]?)|~~~+")
_PIPED_LABEL = re.compile(r'\s*+\|(?:\s*+"([^"]*+)"\s*+|([^|"\[\](){}]*+)|([^|\n]*+))\|')
_OPENING = re.compile(r"([xo<]?)(--|==|-\.)\s*+")
# An inline label runs to the arrow's second half, even across lines. Mermaid rejects the arrow's own symbol in
# the label; it is accepted here if the arrow ends on the same line.
_INLINE_LABELS = {
    sign: re.compile(rf'(?:"([^"]*+)"\s*+{tail}|((?>{word})*+))({line})|([^\n]*?)({line})')
    for sign, tail, word, line in (
        ("--", "[xo<]?", "[^-]|-(?!-)", "--+[-xo>]"),
        ("==", "[xo<]?", "[^=]", "==+[=xo>]"),
        ("-.", "[xo<]?-?", "[^.]", r"\.+-[xo>]?"),
    )
}
_HEADS = {"": "", "<": ">", "x": "x", "o": "o"}


def parse_arrow(text: str, offset: int) -> MermaidArrow | None:
    """Parse the arrow after a node, possibly on a later line. Return None if there is none."""
    begin = offset = skip_whitespace(text, offset)
    id_match = _ID.match(text, offset)
    if id_match:
        offset = skip_whitespace(text, id_match.end())
    if line := _ARROW_PATTERN.match(text, offset):
        tail = line[1] or ""
        stroke = line[2] or ""
        end = line.end()
        label_match = _PIPED_LABEL.match(text, end, end + MAX_LABEL_LENGTH)
        label = (label_match[1] or label_match[2] or label_match[3] or "") if label_match else ""
        end = label_match.end() if label_match else end
    elif (opening := _OPENING.match(text, offset)) and (
        label_match := _INLINE_LABELS[opening[2]].match(text, opening.end(), opening.end() + MAX_LABEL_LENGTH)
    ):
        tail = opening[1]
        stroke = label_match[3] or label_match[5]
        end = label_match.end()
        label = label_match[1]
        if label is None:
            label = _without_tail(label_match[2] or label_match[4] or "", opening[2])
    else:
        return None
    bidirectional = bool(tail) and stroke[-1] == _HEADS[tail]
    return MermaidArrow(
        begin,
        skip_whitespace(text, end),
        render_label(label),
        bidirectional,
        "." in stroke,
        bool(stroke),
        id_match[1] if id_match else "",
    )


def _without_tail(label: str, sign: str) -> str:
    """Strip the start of the arrow's second half from a label: a head (`x-- label x--x`) or a dotted arrow's dash."""
    if sign == "-.":
        label = label.removesuffix("-")
    return label[:-1] if label.endswith(("x", "o", "<")) else label
