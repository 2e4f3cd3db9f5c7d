"""Fit an answer, its table and its notes on one screen."""

from __future__ import annotations

import textwrap
from collections.abc import Sequence
from typing import Annotated

import typer

from meshlab.commands.output import table

Verbose = Annotated[bool, typer.Option("--verbose", "-v", help="show every table, row and note")]
_MAX_LINES = 24
_WIDTH = 116
"""The screen has 120 columns, but wrapped lines are indented."""
_MIN_ROWS = 6


def format_screen(
    answer: Sequence[str], columns: list[str], rows: list[list[str]], notes: Sequence[str], *, verbose: bool
) -> str:
    """Return the text. Unless it is `verbose`, the last rows and then the last notes are left out until it fits."""
    row_count, note_count = (
        len(items) if verbose else min(len(items), _MAX_LINES) for items in (rows, notes)
    )
    while True:
        lines = [
            *answer,
            *(["", table("", columns, rows[:row_count]), ""] if rows else []),
            *notes[:note_count],
        ]
        omitted = {"rows": len(rows) - row_count, "notes": len(notes) - note_count}
        if counts := [f"{noun} ({count})" for noun, count in omitted.items() if count]:
            lines.append(f"--verbose shows the other {' and '.join(counts)}.")
        text = "\n".join(lines).rstrip()
        height = sum(len(textwrap.wrap(line, _WIDTH)) or 1 for line in text.splitlines())
        if verbose or height <= _MAX_LINES or (row_count <= _MIN_ROWS and not note_count):
            return text
        if row_count > _MIN_ROWS:
            row_count -= 1
        else:
            note_count -= 1
