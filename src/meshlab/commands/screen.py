"""Fit a command's answer, its table, its notes and the next action on one screen."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import format_count, shorten
from meshlab.views.terminal import MAX_NOTES, SCREEN_LINES, count_screen_lines
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.api.result import Result

MIN_ROWS = 4


def format_result(
    result: Result,
    *,
    verbose: bool,
    opening: Sequence[str] = (),
    closing: Sequence[str] = (),
    notes: Sequence[str] | None = None,
    extra_columns: Mapping[str, Mapping[str, str]] | None = None,
    more: Sequence[str] = (),
    min_rows: int = MIN_ROWS,
) -> str:
    """Return the title, the table and the notes that a notebook shows for a result, on one screen.

    If it is `verbose`, return all rows and notes, and the result's further tables. The notes that the result shows
    above its table are never left out. A terminal has no fold to click, so the first notes show while they fit.

    Parameters
    ----------
    opening, closing
        The lines that only the command can write, such as the next command to run: above the table, and last.
    notes
        Replaces the result's notes.
    extra_columns
        What the command computed besides the result: for each heading, the cells by the name of their row.
    more
        What else the command itself prints with ``--verbose``.
    min_rows
        How many rows take precedence over notes.
    """
    from meshlab.api.result import MAX_TEXT_LENGTH, tabulate_frame
    from meshlab.base.messages.warning_note import WarningNote

    table = result._split_rows()
    columns, rows = tabulate_frame(result._display_frame() if verbose else table.shown)
    for heading, cells in (extra_columns or {}).items():
        columns.append(heading)
        for row in rows:
            row.append(cells[row[0]])
    details = {heading: frame for heading, frame in result._detail_frames().items() if len(frame)}
    if verbose:
        tables = [
            text_table(f"{heading.capitalize()}:", *tabulate_frame(details[heading])) for heading in details
        ]
        closing = [*closing, *(f"\n{table}" for table in tables)]
    else:  # One long row would leave no space on the screen for any.
        rows = [[shorten(cell, MAX_TEXT_LENGTH) for cell in row] for row in rows]
    if (paragraphs := result._list_paragraphs(verbose)) is not None:
        columns, rows = [], [[paragraph] for paragraph in paragraphs]
    notes = result.notes if notes is None else notes
    later_notes = list(notes[result._leading_note_count :])
    later_notes.sort(key=lambda note: not isinstance(note, WarningNote))
    return format_screen(
        [f"{result.title.removesuffix('.')}.", *notes[: result._leading_note_count], *opening],
        columns,
        rows,
        later_notes,
        verbose=verbose,
        closing=closing,
        more=", ".join([*table.counts, *details, *more]),
        max_notes=max(result._max_command_notes, len(result._split_notes()[0])),
        min_rows=min_rows,
    )


def format_screen(
    answer: Sequence[str],
    columns: Sequence[str] = (),
    rows: Sequence[Sequence[str]] = (),
    notes: Sequence[str] = (),
    *,
    verbose: bool,
    closing: Sequence[str] = (),
    more: str = "",
    reserved_lines: int = 0,
    max_notes: int = MAX_NOTES,
    min_rows: int = MIN_ROWS,
) -> str:
    """Return the text. Unless it is `verbose`, the last rows and then the last notes are left out until it fits.

    Parameters
    ----------
    answer, closing
        The first and the last lines, which are never left out. `closing` has the next action.
    rows, notes
        The most important come first. Without `columns`, each row is one paragraph.
    more
        What else the command prints with ``--verbose``, such as "the evidence".
    reserved_lines
        The number of lines that the command prints besides this text.
    max_notes
        How many notes are shown at most. Instructions and the state of a live cluster need `SCREEN_LINES`.
    min_rows
        How many rows take precedence over notes.
    """

    def render(row_count: int, note_count: int) -> str:
        if not row_count:
            table = []
        elif columns:
            table = ["", text_table("", columns, rows[:row_count]), ""]
        else:
            table = ["", *(paragraph for [paragraph] in rows[:row_count])]
        omitted = {"row": len(rows) - row_count, "note": len(notes) - note_count}
        counts = " and ".join(format_count(count, f"more {noun}") for noun, count in omitted.items() if count)
        hidden = ", plus ".join(filter(None, (counts, more)))
        footer = [f"--verbose shows {hidden}."] if hidden and not verbose else []
        return "\n".join([*answer, *table, *notes[:note_count], *closing, *footer]).rstrip()

    if verbose:
        return render(len(rows), len(notes))
    row_count = min(len(rows), SCREEN_LINES)
    note_count = min(len(notes), max_notes)
    while True:
        text = render(row_count, note_count)
        if count_screen_lines(text) + reserved_lines <= SCREEN_LINES or not (row_count or note_count):
            return text
        if row_count > min_rows or not note_count:
            row_count -= 1
        else:
            note_count -= 1
