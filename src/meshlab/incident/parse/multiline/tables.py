"""Tables of a terminal: columns under headings, as kubectl prints them, or in a box, as etcdctl and the AWS CLI do."""

from __future__ import annotations

import re
from collections.abc import Iterator

from meshlab.incident.parse.multiline.interface import Block, Record
from meshlab.model.parsing.columns import ColumnHeader, split_cells

_HEADING = re.compile(r"(?:[A-Z][A-Za-z0-9()%/-]*(?: [A-Z][A-Za-z0-9()%/-]*)*|\*)$")

_UNDERLINE = re.compile(r"--+(?: +--+)+$")
"""What vault prints below its headings."""


class Columns(Block):
    """Rows under a line of headings that at least two blanks part."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._header = ColumnHeader(text)
        self._names = [name.lower() for name in self._header.names]

    def _continues(self, text: str) -> object:
        return self._is_heading(text) or (text.strip() and self._cells(text))

    def _is_heading(self, text: str) -> bool:
        return text.strip() == self._lines[0].strip() or bool(_UNDERLINE.match(text))

    def records(self) -> Iterator[Record]:
        if not all(map(self._is_heading, self._lines)):
            for number, text in enumerate(self._lines):
                yield Record(number, 1, cells=None if self._is_heading(text) else self._cells(text))

    def _cells(self, text: str) -> dict[str, str]:
        """Gives a row's cells: as many as headings where the gaps tell, else what stands under each heading."""
        names = self._names
        parts = split_cells(text)
        if "*" in names and len(parts) == len(names) - 1:  # talosctl get -w: no mark is a blank
            parts.insert(names.index("*"), "")
        if len(parts) == len(names):
            return dict(zip(names, parts, strict=True))
        if len(parts) == 1 and " " in text.strip():  # a sentence, not a row
            return {}
        for start in self._header.starts[1:]:
            if start < len(text) and text[start - 1] != " ":
                return {}
        cells = self._header.slice_row(text)
        return dict(zip(names, cells, strict=True)) if cells[0] and any(cells[1:]) else {}


class Narrow(Block):
    """Rows whose cells only one blank may part, as ``df`` and ``iostat`` print them; the last cell may have blanks."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._heads = re.findall(r"mounted on|\S+", text.lower())

    def _continues(self, text: str) -> object:
        cells = text.split(None, len(self._heads) - 1)
        return 3 < len(cells) == len(self._heads) and (cells[3][0].isdigit() or cells[3] == "-")

    def records(self) -> Iterator[Record]:
        yield Record(0, 1)
        for number, line in enumerate(self._lines[1:], 1):
            cells = line.split(None, len(self._heads) - 1)
            yield Record(number, 1, cells=dict(zip(self._heads, cells, strict=True)))


class Box(Block):
    """A table in a box of ``+``, ``-`` and ``|``; a cell may go on in the next row.

    The AWS CLI begins it with a line of dashes and a title. Where the columns have no headings (its query gave a
    list), their places are the names: ``0``, ``1`` …
    """

    def _continues(self, text: str) -> object:
        return text[:1] in ("+", "|")

    def records(self) -> Iterator[Record]:
        heads: list[str] = []
        rows: list[tuple[int, int, list[str]]] = []
        start = 2 if self._lines[0][:1] == "-" else 0
        if start:
            if len(self._lines) < 4:  # a line of dashes alone is no table
                return
            yield from (Record(0, 1), Record(1, 1))
            if sum(line[:1] == "+" for line in self._lines) == 2:
                heads = [str(place) for place in range(self._lines[3].count("|") - 1)]
        for number, line in enumerate(self._lines[start:], start):
            if line[:1] != "|":
                yield Record(number, 1)
                continue
            cells = [cell.strip() for cell in line.strip().strip("|").split("|")]
            if not heads:
                heads = [cell.lower() for cell in cells]
                yield Record(number, 1)
            elif not cells[0] and rows and len(cells) == len(heads):
                first, lines, before = rows[-1]
                rows[-1] = first, lines + 1, [f"{a} {b}".strip() for a, b in zip(before, cells, strict=True)]
            elif len(cells) == len(heads):
                rows.append((number, 1, cells))
        for first, lines, cells in rows:
            yield Record(first, lines, cells=dict(zip(heads, cells, strict=True)))


def begin_columns(text: str) -> Columns | None:
    """Gives the table whose headings a line holds: at least two, each beginning with a capital."""
    heads = split_cells(text)
    return Columns(text) if len(heads) > 1 and all(_HEADING.match(head) for head in heads) else None


def begin_box(text: str) -> Box | None:
    """Gives the box whose upper edge a line is."""
    return Box(text) if re.match(r"(?:\+-[-+]+\+|-{6,})\s*$", text) else None


def begin_narrow(text: str) -> Narrow | None:
    """Gives the table of file systems or disks whose headings a line holds."""
    return Narrow(text) if re.match(r"Filesystem +.* Mounted on$|Device:? .*(?:/s|%util)", text) else None
