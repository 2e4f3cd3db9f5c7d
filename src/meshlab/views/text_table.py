"""Plain-text tables that fit the terminal width."""

import re
from collections import Counter
from collections.abc import Sequence
from functools import cache
from itertools import zip_longest
from textwrap import wrap
from typing import Any

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.views.terminal import NO_BREAK_MARKER, UNIT_PATTERN, get_terminal_width, protect_quantities

NAME_WIDTH = 24
"""Row names up to this length are never wrapped. Words up to this length are not split if their column fits."""
COLUMN_GAP = 2
"""Characters between two columns."""
_NUMBER_PATTERN = r"(?:(?:at least|at most|about|over|under) )?[-+<>~±≤≥]?\s?\d[\d,]*(?:\.\d+)?(?:e[-+]?\d+)?"
_SUFFIX_PATTERN = r" \d+ (?:s|min|h|d)| ±.*| \(.*\)|(?<=%), .*"
_QUANTITY_PATTERN = re.compile(rf"{_NUMBER_PATTERN}\*?(?: ?{UNIT_PATTERN}){{0,2}}(?:{_SUFFIX_PATTERN})?")
_MARKERS = "✖▲▼◆● "
"""The symbols that rate a value, and stand before it."""
_NUMERIC_PLACEHOLDERS = frozenset({"", "-", "∞", "never", "none", "now", "not seen", "unknown"}) | {
    "none today",
    "nothing",
    "no replica left",
    "below min-ready",
}


def text_table(
    title: str, columns: Sequence[str], rows: Sequence[Sequence[str]], max_width: int | None = None
) -> str:
    """Format a table, right-aligning numbers, omitting empty columns and neutralising control characters.

    A number stays on the same line as its unit. If the columns do not fit side by side, each row becomes a
    block with one line per column. `max_width` defaults to the terminal's width.
    """
    cells = [[sanitize_text(cell, single_line=True) for cell in row] for row in rows]
    visible_columns = [
        index for index in range(len(columns)) if index == 0 or any(row[index] for row in cells)
    ]
    headings = [columns[index] for index in visible_columns]
    cells = [[row[index] for index in visible_columns] for row in cells]
    max_width = max_width or get_terminal_width()
    widths = _fit_column_widths(
        [[name, *(row[index] for row in cells)] for index, name in enumerate(headings)], max_width
    )
    heading = [sanitize_text(title, single_line=True)] if title else []
    if widths is None:
        return "\n".join([*heading, *_render_blocks(headings, cells, max_width)])
    return "\n".join([*heading, _render_grid(headings, cells, widths)])


def _render_grid(columns: Sequence[str], rows: Sequence[Sequence[str]], widths: Sequence[int]) -> str:
    """Return the headings, a rule and the rows. A wrapped heading ends at the rule."""
    cells_by_column = ([row[index] for row in rows] for index in range(len(columns)))
    aligners = [str.rjust if _is_numeric(cells) else _align_left for cells in cells_by_column]

    def wrap_cells(cells: Sequence[str]) -> list[list[str]]:
        return [_wrap_cell(cell, width) for cell, width in zip(cells, widths, strict=True)]

    def join(parts: Sequence[str]) -> str:
        aligned = (align(part, width) for align, part, width in zip(aligners, parts, widths, strict=True))
        return (" " * COLUMN_GAP).join(aligned).rstrip()

    headings_upwards = zip_longest(*map(reversed, wrap_cells(columns)), fillvalue="")
    lines = [join(parts) for parts in reversed(list(headings_upwards))]
    lines.append("─" * (sum(widths) + COLUMN_GAP * (len(widths) - 1)))
    for row in rows:
        lines += map(join, zip_longest(*wrap_cells(row), fillvalue=""))
    return "\n".join(lines).rstrip()


def _render_blocks(columns: Sequence[str], rows: Sequence[Sequence[str]], max_width: int) -> list[str]:
    """Each row as lines of "heading: content", for terminals too narrow for columns."""
    lines: list[str] = []
    for row in rows:
        for index, (column, cell) in enumerate(zip(columns, row, strict=True)):
            if index == 0:
                lines += _wrap(protect_quantities(cell), max_width) or [""]
            elif cell:
                text = protect_quantities(f"{column}: {cell}")
                lines += _wrap(text, max_width, initial_indent="  ", subsequent_indent="    ")
    return [line.replace(NO_BREAK_MARKER, " ") for line in lines]


def _measure(text: str) -> int:
    """Return the width in a terminal, where a Chinese character or an emoji takes two columns."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def _align_left(text: str, width: int) -> str:
    return text + " " * (width - _measure(text))


def _wrap(text: str, max_width: int, **options: Any) -> list[str]:
    """Wrap text for a terminal. `textwrap` counts characters, so wide ones need a lower limit."""
    for max_length in range(max_width, 1, -1):
        lines = wrap(text, max_length, **options)
        if all(_measure(line) <= max_width for line in lines):
            return lines
    return wrap(text, 1, **options)


def _is_numeric(cells: Sequence[str]) -> bool:
    """Return whether a column contains only quantities and their placeholders, or only dashes."""
    values = {cell.lstrip(_MARKERS) for cell in cells} - _NUMERIC_PLACEHOLDERS
    return all(map(_QUANTITY_PATTERN.fullmatch, values)) if values else "-" in cells


def _wrap_cell(text: str, max_width: int) -> list[str]:
    """Return the lines of a cell, wrapped at word boundaries, keeping each number with its unit."""
    if _measure(text) <= max_width:
        return [text.rstrip()]
    words = " ".join(
        fragment
        for word in protect_quantities(text).split(" ")
        for fragment in _split_long_word(word, max_width)
    )
    lines = _wrap(words, max_width, break_on_hyphens=False)
    return [line.replace(NO_BREAK_MARKER, " ") for line in lines] or [""]


def _split_long_word(word: str, max_width: int) -> list[str]:
    """Split a word that does not fit, preferably after a hyphen, slash, dot or underscore."""
    fragments = []
    while len(word) > max_width:
        split_at = max(word.rfind(separator, 0, max_width) for separator in "-/._") + 1
        fragments.append(word[: split_at or max_width])
        word = word[split_at or max_width :]
    return [*fragments, word]


def _split_words(text: str) -> list[str]:
    return protect_quantities(text).split() or [""]


def _fit_column_widths(columns: Sequence[Sequence[str]], max_width: int) -> list[int] | None:
    """Return column widths that fit `max_width`, splitting only very long words, or None if impossible."""
    max_width -= COLUMN_GAP * (len(columns) - 1)
    full_widths = [max(map(_measure, cells)) for cells in columns]
    if sum(full_widths) <= max_width:
        return full_widths
    longest_word_lengths = [
        max(_measure(word) for cell in cells for word in _split_words(cell)) for cells in columns
    ]
    # Keep row names on one line so that they can be read and searched for.
    if max(map(_measure, columns[0][1:]), default=0) <= NAME_WIDTH:
        longest_word_lengths[0] = full_widths[0]
    for word_limit in (2 * NAME_WIDTH, NAME_WIDTH, NAME_WIDTH * 2 // 3):
        min_widths = [min(word_limit, length) or 1 for length in longest_word_lengths]
        if sum(min_widths) <= max_width:
            return _distribute_spare_width(columns, min_widths, full_widths, max_width)
    return None


def _distribute_spare_width(
    columns: Sequence[Sequence[str]], min_widths: Sequence[int], full_widths: Sequence[int], max_width: int
) -> list[int]:
    """Greedily widen the columns that save the most lines per added character."""
    lengths = [Counter(tuple(map(_measure, _split_words(cell))) for cell in cells) for cells in columns]

    @cache
    def count_column_lines(column: int, column_width: int) -> int:
        return sum(
            count * _count_wrapped_lines(words, column_width) for words, count in lengths[column].items()
        )

    widths = list(min_widths)
    while True:
        spare_width = max_width - sum(widths)
        gains = []
        for index, width in enumerate(widths):
            line_count = count_column_lines(index, width)
            for extra_width in range(1, min(spare_width, full_widths[index] - width) + 1):
                saved_lines = line_count - count_column_lines(index, width + extra_width)
                gains.append((saved_lines / extra_width, index, extra_width))
        gain, column, extra_width = max(gains, default=(0.0, 0, 0))
        if gain <= 0:
            return widths
        widths[column] += extra_width


def _count_wrapped_lines(word_lengths: Sequence[int], max_width: int) -> int:
    """Return the number of lines needed for words of the given lengths."""
    count = 1
    used_width = 0
    for length in word_lengths:
        if used_width and used_width + 1 + length > max_width:
            count = count + 1
            used_width = 0
        used_width += length + (1 if used_width else 0)
        count = count + (used_width - 1) // max_width
        used_width = (used_width - 1) % max_width + 1
    return count
