"""A capacity plan as data: sections of sentences, tables and figures in which every number has its basis."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from meshlab.planning.tables import SourceDocument
from meshlab.reporting.blocks import (
    Basis,
    Block,
    Figure,
    Line,
    Number,
    Section,
    Sentence,
    Table,
    Text,
    get_fragments,
    to_plain_text,
)

__all__ = ["Basis", "Block", "Figure", "Line", "Number", "Section", "Sentence", "Table", "to_plain_text"]

_NUMBER = re.compile(
    r"(?P<name>[Nn]\+1|\d+(?:\.\d+){3}(?:/\d+)?(?::\d+)?|=\s?[\w.,]+)"
    r"|\d{4}-\d\d-\d\d|(?<![\w.\-/])\d(?:[\d,.]*\d)?(?:[a-zA-Z]+|\s?%)?"
)
"""A number in running text, with the unit that is written to it; digits inside a name (worker-3, p95), of an address
(10.0.0.0/8) or of a setting (min = max = 1, masters=5) are none."""


@dataclass(frozen=True)
class Source:
    """One input of the plan: its location (a data table row or spec field), value and provenance.

    ``text`` is the provenance as stored; ``told`` is the same with source codes resolved to documents.
    """

    place: str
    value: str
    text: str
    told: tuple[str | SourceDocument, ...] = ()

    @property
    def tag(self) -> str:
        """The quality of the value, such as ``measured`` or ``estimate``; empty if it is not rated."""
        tags = re.findall(r"\[([SDREMT])[\] ]", self.text)
        return _GOODNESS[max(tags, key="MSTDRE".index)] if tags else ""


_GOODNESS = {
    "M": "measured",
    "S": "documented",
    "T": "user-specified",
    "D": "derived",
    "R": "unverified",
    "E": "estimate",
}


@dataclass(frozen=True)
class Method:
    """How a number is obtained from those that go in: a title and one paragraph, assumptions included."""

    title: str
    text: str


def numbered(text: str, basis: Basis) -> Line:
    """Attach `basis` to every number in `text`."""
    parts: list[str | Number] = []
    at = 0
    for found in _NUMBER.finditer(text):
        if found["name"]:
            continue
        if found.start() > at:
            parts.append(text[at : found.start()])
        parts.append(Number(found.group(), basis))
        at = found.end()
    return (*parts, text[at:]) if at < len(text) else tuple(parts)


@dataclass(frozen=True)
class Report:
    """A capacity plan as data. Render it with `html` or `markdown`."""

    title: str
    subtitle: Line
    sections: tuple[Section, ...]
    methods: Mapping[str, Method]
    sources: Mapping[str, Source]
    signed: str = ""

    def lines(self) -> Iterator[Text]:
        """Yield every paragraph, caption and table cell in order."""
        yield self.subtitle
        for section in self.sections:
            for block in section.blocks:
                if isinstance(block, Sentence):
                    yield block.line
                elif isinstance(block, Table | Figure):
                    yield block.caption
                if isinstance(block, Table):
                    for row in block.rows:
                        yield from row

    def bases(self) -> tuple[Basis, ...]:
        """Return the distinct provenances of all numbers, in order of appearance."""
        parts = (piece for line in self.lines() for piece in get_fragments(line))
        return tuple(dict.fromkeys(piece.basis for piece in parts if isinstance(piece, Number)))
