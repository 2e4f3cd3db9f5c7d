"""Terminal tables: aligned columns (kubectl) and boxed tables (etcdctl, AWS CLI)."""

import re
from collections.abc import Iterator

from meshlab.base.parsing.columns import ColumnHeader, split_cells
from meshlab.incident.parse.multiline.interface import BlockRecord, MultilineBlock

_HEADING_PATTERN = re.compile(r"(?:[A-Z][A-Za-z0-9()%/-]*(?: [A-Z][A-Za-z0-9()%/-]*)*|\*)$")

_UNDERLINE_PATTERN = re.compile(r"--+(?: +--+)+$")
"""The dashes that vault prints below its headings."""


class AlignedTableBlock(MultilineBlock):
    """Rows under headings that are separated by at least two spaces."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._header = ColumnHeader(text)
        self._names = [name.lower() for name in self._header.names]

    def _continues(self, text: str) -> object:
        return self._is_heading(text) or (text.strip() and self._split_row(text))

    def _is_heading(self, text: str) -> bool:
        return text.strip() == self._lines[0].strip() or bool(_UNDERLINE_PATTERN.match(text))

    def iter_records(self) -> Iterator[BlockRecord]:
        if not all(map(self._is_heading, self._lines)):
            for number, text in enumerate(self._lines):
                yield BlockRecord(number, 1, cells=None if self._is_heading(text) else self._split_row(text))

    def _split_row(self, text: str) -> dict[str, str]:
        """Split a row at its gaps, or by heading position if that gives the wrong number of cells."""
        names = self._names
        gap_separated_cells = split_cells(text)
        # talosctl get -w leaves this column blank.
        if "*" in names and len(gap_separated_cells) == len(names) - 1:
            gap_separated_cells.insert(names.index("*"), "")
        if len(gap_separated_cells) == len(names):
            return dict(zip(names, gap_separated_cells, strict=True))
        if len(gap_separated_cells) == 1 and " " in text.strip():  # a sentence, not a row
            return {}
        for start in self._header.starts[1:]:
            if start < len(text) and text[start - 1] != " ":
                return {}
        cells = self._header.slice_row(text)
        return dict(zip(names, cells, strict=True)) if cells[0] and any(cells[1:]) else {}


class CompactTableBlock(MultilineBlock):
    """Rows with as little as one space between cells, as in ``df`` and ``iostat``.

    Only the last cell may contain spaces.
    """

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._headings = re.findall(r"mounted on|\S+", text.lower())

    def _continues(self, text: str) -> object:
        cells = text.split(None, len(self._headings) - 1)
        # The fourth column is numeric in both `df` and `iostat`, which distinguishes a row from other text.
        return 3 < len(cells) == len(self._headings) and (cells[3][0].isdigit() or cells[3] == "-")

    def iter_records(self) -> Iterator[BlockRecord]:
        yield BlockRecord(0, 1)
        for number, line in enumerate(self._lines[1:], 1):
            cells = line.split(None, len(self._headings) - 1)
            yield BlockRecord(number, 1, cells=dict(zip(self._headings, cells, strict=True)))


class BoxTableBlock(MultilineBlock):
    """A table drawn with ``+``, ``-`` and ``|``. A cell may continue in the next row.

    The AWS CLI starts with a line of dashes and a title. If its query returns a list, the columns have no
    headings and are named ``0``, ``1`` and so on.
    """

    def _continues(self, text: str) -> object:
        return text[:1] in ("+", "|")

    def iter_records(self) -> Iterator[BlockRecord]:
        headings: list[str] = []
        rows: list[tuple[int, int, list[str]]] = []
        start = 2 if self._lines[0][:1] == "-" else 0
        if start:
            if len(self._lines) < 4:  # just a separator line
                return
            yield from (BlockRecord(0, 1), BlockRecord(1, 1))
            # Only a top and a bottom border, so there is no heading row. Line 3 is the first data row.
            if sum(line[:1] == "+" for line in self._lines) == 2:
                headings = [str(index) for index in range(self._lines[3].count("|") - 1)]
        for number, line in enumerate(self._lines[start:], start):
            if line[:1] != "|":
                yield BlockRecord(number, 1)
                continue
            cells = [cell.strip() for cell in line.strip().strip("|").split("|")]
            if not headings:
                headings = [cell.lower() for cell in cells]
                yield BlockRecord(number, 1)
            elif not cells[0] and rows and len(cells) == len(headings):
                first, lines, previous_cells = rows[-1]
                merged = [
                    f"{upper} {lower}".strip() for upper, lower in zip(previous_cells, cells, strict=True)
                ]
                rows[-1] = first, lines + 1, merged
            elif len(cells) == len(headings):
                rows.append((number, 1, cells))
        for first, lines, cells in rows:
            yield BlockRecord(first, lines, cells=dict(zip(headings, cells, strict=True)))


def begin_aligned_table(text: str) -> AlignedTableBlock | None:
    """Start a block if the line has at least two capitalized headings."""
    headings = split_cells(text)
    is_header = len(headings) > 1 and all(map(_HEADING_PATTERN.match, headings))
    return AlignedTableBlock(text) if is_header else None


def begin_box_table(text: str) -> BoxTableBlock | None:
    """Start a block if the line is the top border of a table."""
    return BoxTableBlock(text) if re.match(r"(?:\+-[-+]+\+|-{6,})\s*$", text) else None


def begin_compact_table(text: str) -> CompactTableBlock | None:
    """Start a block if the line is a ``df`` or ``iostat`` header."""
    is_header = re.match(r"Filesystem +.* Mounted on$|Device:? .*(?:/s|%util)", text)
    return CompactTableBlock(text) if is_header else None
