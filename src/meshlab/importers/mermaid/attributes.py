"""What a node says of itself in `@{ shape: cyl, label: "…" }`, in one line or over several: the label is taken."""

from __future__ import annotations

import re

from meshlab.importers.mermaid.labels import seen
from meshlab.importers.mermaid.shapes import LONGEST, Unread

_ATTRIBUTES = re.compile(r'@\{([^}"]*+(?>"[^"]*+"[^}"]*+)*+)\}')
_QUOTED = re.compile(r'"[^"]*+"')
_KEY = r""""?(\w+)"?[ \t]*+:[ \t]*+(?:"((?>[^"\\]|\\.)*+)"|'((?>[^']|'')*+)'"""
_IN_ONE_LINE = re.compile(rf'{_KEY}|([^,"]*+))')
# A text after `|` goes on as long as its lines are indented as its first one is.
_TEXT = r"[|>][-+]?[ \t]*+\n(?P<pad>[ \t]++)([^\n]*+(?>\n(?P=pad)[^\n]*+)*+)"
_OVER_LINES = re.compile(rf"{_KEY}|{_TEXT}|([^\n]*+))")


def attributes(text: str, at: int) -> tuple[int, str | None]:
    """Gives the place behind `@{…}` and the label in it: None without one, "" for a picture without one.

    Raises
    ------
    Unread
        The brace has no end.
    """
    if not text.startswith("@{", at):
        return at, None
    found = _ATTRIBUTES.match(text, at, at + LONGEST)
    if not found:
        raise Unread("'@{' is not closed", at)
    words = _QUOTED.sub(lambda quoted: quoted[0].replace("\n", "<br>"), found[1])
    pattern = _OVER_LINES if "\n" in words else _IN_ONE_LINE
    said = {pair[1]: pair[pair.lastindex or 1] for pair in pattern.finditer(words)}
    if said.get("label", "").strip():
        return found.end(), seen(said["label"].replace("''", "'").replace('\\"', '"'), markdown=True)
    return found.end(), "" if {"icon", "img"} & set(said) else None
