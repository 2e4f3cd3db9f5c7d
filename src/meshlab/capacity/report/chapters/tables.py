"""Helpers for the tables of a plan."""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from meshlab.base.reporting.blocks import Basis, Line, Number, Table
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.document import numbered

MAX_ROWS = 30
Row = tuple[Line, ...]
"""The cells of a table row. Each is a line: a tuple of strings and numbers."""


class TextTable(NamedTuple):
    """A table whose numbers have no basis yet."""

    caption: str
    headings: tuple[str, ...]
    rows: Sequence[tuple[str, ...]]

    def cite(self, basis: Basis, sources: Sources, command: str) -> Table:
        """Return the table with all numbers linked to `basis`. For `command`, see `build_limited_table`."""
        caption = numbered(self.caption, basis)
        return build_limited_table(
            caption, self.headings, self.rows, lambda row: build_row(row, basis), sources, command
        )


def to_row(*cells: str | Number | Line) -> Row:
    """Return a row of these cells. A single string or number becomes a line of its own."""
    return tuple(cell if isinstance(cell, tuple) else (cell,) for cell in cells)


def build_row(cells: Iterable[str], basis: Basis) -> Row:
    """Return a row in which all numbers link to the same method and sources."""
    return tuple(numbered(cell, basis) for cell in cells)


def build_limited_table[T](
    caption: Line,
    headings: tuple[str, ...],
    rows: Sequence[T],
    format_row: Callable[[T], Row],
    sources: Sources,
    command: str = "capacity",
) -> Table:
    """Return a table of the first `MAX_ROWS` rows. If there are more, the caption names the `command` with all."""
    if len(rows) > MAX_ROWS:
        note = f"; {MAX_ROWS} of {len(rows):,} rows, see `meshlab {command} --json` for all"
        caption = (*caption, *numbered(note, sources.get_count_basis()))
    return Table(caption, headings, tuple(map(format_row, rows[:MAX_ROWS])))
