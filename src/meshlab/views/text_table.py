"""Plain-text tables that fit the terminal width."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from functools import cache
from textwrap import wrap

from meshlab.model.sanitize import plain
from meshlab.views.terminal import GLUE, UNIT, glued, width

NAME_WIDTH = 24
"""Row names up to this length are never wrapped. Nor are words, if their column fits."""
GAP = 2
"""Characters between two columns."""
_NUMBER = r"[-+<>~±≤≥]?\s?\d[\d,]*(?:\.\d+)?(?:e[-+]?\d+)?"
_QUANTITY = re.compile(rf"{_NUMBER}\*?(?: ?{UNIT}){{0,2}}(?: ±.*| \(.*\))?")
_WORDS_FOR_NUMBERS = frozenset({"", "-", "never", "now", "not seen"})


def text_table(title: str, columns: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a table, right-aligning numbers, omitting empty columns and neutralising control characters.

    A number stays on the same line as its unit. If the columns do not fit side by side, each row becomes a
    block with one line per column.
    """
    cells = [[plain(cell, line=True) for cell in row] for row in rows]
    visible_columns = [
        index for index in range(len(columns)) if index == 0 or any(row[index] for row in cells)
    ]
    headings = [columns[index] for index in visible_columns]
    cells = [[row[index] for index in visible_columns] for row in cells]
    max_width = width()
    widths = _widths(
        [[name, *(row[index] for row in cells)] for index, name in enumerate(headings)], max_width
    )
    heading = [plain(title, line=True)] if title else []
    if widths is None:
        return "\n".join([*heading, *_blocks(headings, cells, max_width)])
    return "\n".join([*heading, _grid(headings, cells, widths)])


def _grid(columns: Sequence[str], rows: Sequence[Sequence[str]], widths: Sequence[int]) -> str:
    from io import StringIO

    from rich.box import Box
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    ruled = Box("    \n    \n ── \n    \n    \n    \n    \n    \n")
    grid = Table(box=ruled, show_edge=False, pad_edge=False, padding=(0, GAP - 1, 0, 0))
    for index, column in enumerate(columns):
        numbers = _numeric([row[index] for row in rows])
        grid.add_column(
            Text(_folded(column, widths[index])), justify="right" if numbers else "left", width=widths[index]
        )
    for row in rows:
        grid.add_row(
            *(Text(_folded(cell, column_width)) for cell, column_width in zip(row, widths, strict=True))
        )
    stream = StringIO()
    total_width = sum(widths) + GAP * len(widths)
    Console(file=stream, width=total_width, color_system=None, legacy_windows=False).print(grid)
    return "\n".join(line[: total_width - GAP].rstrip() for line in stream.getvalue().rstrip().splitlines())


def _blocks(columns: Sequence[str], rows: Sequence[Sequence[str]], room: int) -> list[str]:
    """Each row as lines of "heading: content", for terminals too narrow for columns."""
    lines: list[str] = []
    for row in rows:
        for index, (column, cell) in enumerate(zip(columns, row, strict=True)):
            if index == 0:
                lines += wrap(glued(cell), room) or [""]
            elif cell:
                lines += wrap(glued(f"{column}: {cell}"), room, initial_indent="  ", subsequent_indent="    ")
    return [line.replace(GLUE, " ") for line in lines]


def _numeric(cells: Sequence[str]) -> bool:
    """Return whether a column contains only quantities and placeholders."""
    values = [cell for cell in cells if cell not in _WORDS_FOR_NUMBERS]
    return bool(values) and all(_QUANTITY.fullmatch(cell) for cell in values)


def _folded(text: str, room: int) -> str:
    """Wrap a cell at word boundaries, keeping each number with its unit."""
    words = " ".join(piece for word in glued(text).split(" ") for piece in _pieces(word, room))
    return "\n".join(wrap(words, room, break_on_hyphens=False)).replace(GLUE, " ")


def _pieces(word: str, room: int) -> list[str]:
    """Split a word that does not fit, preferably after a hyphen, slash, dot or underscore."""
    pieces = []
    while len(word) > room:
        split_at = max(word.rfind(separator, 0, room) for separator in "-/._") + 1
        pieces.append(word[: split_at or room])
        word = word[split_at or room :]
    return [*pieces, word]


def _words(text: str) -> list[str]:
    return glued(text).split() or [""]


def _widths(columns: Sequence[Sequence[str]], room: int) -> list[int] | None:
    """Return column widths that fit `max_width`, splitting only very long words, or None if impossible."""
    room -= GAP * (len(columns) - 1)
    full_widths = [max(map(len, cells)) for cells in columns]
    if sum(full_widths) <= room:
        return full_widths
    longest = [max(len(word) for cell in cells for word in _words(cell)) for cells in columns]
    # Keep row names on one line so that they can be read and searched for.
    if max(len(cell) for cell in columns[0][1:] or [""]) <= NAME_WIDTH:
        longest[0] = full_widths[0]
    for word_limit in (2 * NAME_WIDTH, NAME_WIDTH, NAME_WIDTH * 2 // 3):
        min_widths = [min(word_limit, length) for length in longest]
        if sum(min_widths) <= room:
            return _widened(columns, min_widths, full_widths, room)
    return None


def _widened(
    columns: Sequence[Sequence[str]], least: Sequence[int], full: Sequence[int], room: int
) -> list[int]:
    """Greedily widen the columns that save the most lines per added character."""
    lengths = [Counter(tuple(map(len, _words(cell))) for cell in cells) for cells in columns]

    @cache
    def count_column_lines(column: int, wide: int) -> int:
        return sum(count * _lines(words, wide) for words, count in lengths[column].items())

    widths = list(least)
    while True:
        spare = room - sum(widths)
        gains = [
            (
                (count_column_lines(index, column_width) - count_column_lines(index, column_width + extra))
                / extra,
                index,
                extra,
            )
            for index, column_width in enumerate(widths)
            for extra in range(1, min(spare, full[index] - column_width) + 1)
        ]
        gain, column, extra = max(gains, default=(0.0, 0, 0))
        if gain <= 0:
            return widths
        widths[column] += extra


def _lines(words: Sequence[int], room: int) -> int:
    """Return the number of lines needed for words of the given lengths."""
    count = 1
    used = 0
    for length in words:
        if used and used + 1 + length > room:
            count = count + 1
            used = 0
        used += length + (1 if used else 0)
        count = count + (used - 1) // room
        used = (used - 1) % room + 1
    return count
