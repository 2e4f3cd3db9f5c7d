"""Helpers for the tables of a plan."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TypeVar

from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import Basis, Line, Table, numbered

MAX_ROWS = 30
Row = tuple[Line, ...]
T = TypeVar("T")


def build_row(cells: Iterable[str], basis: Basis) -> Row:
    """Return a row in which all numbers have one basis."""
    return tuple(numbered(cell, basis) for cell in cells)


def build_limited_table(
    caption: Line,
    headings: tuple[str, ...],
    items: Sequence[T],
    format_row: Callable[[T], Row],
    sources: Sources,
    command: str,
) -> Table:
    """Return a table of the first `MAX_ROWS` items. If there are more, the caption names the `command` with all."""
    if len(items) > MAX_ROWS:
        note = f"; {MAX_ROWS} of {len(items):,} rows, see `meshlab {command} --json` for all"
        caption = (*caption, *numbered(note, sources.get_count_basis()))
    return Table(caption, headings, tuple(map(format_row, items[:MAX_ROWS])))
