"""Extract the label from a node's attribute block, `@{ shape: cyl, label: "…" }`, which may span lines."""

import re

from meshlab.importers.mermaid.labels import render_label
from meshlab.importers.mermaid.shapes import MAX_LABEL_LENGTH, MermaidSyntaxError

_ATTRIBUTES = re.compile(r'@\{([^}"]*+(?>"[^"]*+"[^}"]*+)*+)\}')
_QUOTED = re.compile(r'"[^"]*+"')
_KEY = r""""?(\w+)"?[ \t]*+:[ \t]*+(?:"((?>[^"\\]|\\.)*+)"|'((?>[^']|'')*+)'"""
_SINGLE_LINE_ATTRIBUTE = re.compile(rf'{_KEY}|([^,"]*+))')
# A YAML block scalar continues while lines keep the indentation of its first line.
_BLOCK_SCALAR = r"[|>][-+]?[ \t]*+\n(?P<pad>[ \t]++)([^\n]*+(?>\n(?P=pad)[^\n]*+)*+)"
_MULTILINE_ATTRIBUTE = re.compile(rf"{_KEY}|{_BLOCK_SCALAR}|([^\n]*+))")


def parse_attributes(text: str, offset: int) -> tuple[int, str | None]:
    """Return the offset after `@{…}` and its label. A missing label is None, or "" for an icon or image.

    Raise `MermaidSyntaxError` if the brace is not closed.
    """
    if not text.startswith("@{", offset):
        return offset, None
    match = _ATTRIBUTES.match(text, offset, offset + MAX_LABEL_LENGTH)
    if not match:
        raise MermaidSyntaxError("'@{' is not closed", offset)
    body = _QUOTED.sub(lambda quoted: quoted[0].replace("\n", "<br>"), match[1])
    pattern = _MULTILINE_ATTRIBUTE if "\n" in body else _SINGLE_LINE_ATTRIBUTE
    values = {pair[1]: pair[pair.lastindex or 1] for pair in pattern.finditer(body)}
    if values.get("label", "").strip():
        return match.end(), render_label(
            values["label"].replace("''", "'").replace('\\"', '"'), markdown=True
        )
    return match.end(), "" if {"icon", "img"} & set(values) else None
