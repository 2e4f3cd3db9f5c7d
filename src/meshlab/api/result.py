"""The base class of all results, which provides a DataFrame, a short text form and an HTML display."""

from __future__ import annotations

import math
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any, overload

from meshlab.api import arguments, saving
from meshlab.model.environment.manual import resolve_references
from meshlab.model.messages.guesses import suggest_by_meaning
from meshlab.model.messages.sanitize import format_count
from meshlab.model.units import humanize_duration
from meshlab.views.terminal import MAX_NOTES, SCREEN_LINES, SCREEN_WIDTH, count_screen_lines
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from pathlib import Path

    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

MAX_REPR_LENGTH = 1_900
MAX_HTML_ROWS = 40
MAX_TEXT_LENGTH = 300
_MAX_REPR_ROWS = 20
_MAX_TITLE_LENGTH = 700
_DURATION_COLUMN = re.compile(r"(?!(?:start|end)_s$)(?P<name>.+)(?<!_per)_(?P<unit>s|days)")
"""Rates are no durations. Nor are the ends of a period, which rounding would make equal."""


class Result(ABC):
    """The answer to one question. A notebook and a command show the same title, table and notes."""

    _rows_method = "to_frame"
    """The method that returns the displayed rows, with numbers as numbers."""
    _max_notes: int | None = MAX_NOTES
    """How many notes follow the table; the rest is folded. None where the notes are instructions or need approval."""
    _min_repr_notes = MAX_NOTES
    """How many notes take precedence over rows."""
    _leading_note_count = 0
    """How many of the first notes are shown above the table."""

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        arguments.explain_method_call_errors(cls)

    @abstractmethod
    def to_frame(self) -> pd.DataFrame:
        """Return the result as a new DataFrame. Column names carry their units."""

    @overload
    def to_csv(self, file: None = None) -> str: ...

    @overload
    def to_csv(self, file: str | Path) -> Path: ...

    @arguments.explain_call_errors
    def to_csv(self, file: str | Path | None = None) -> str | Path:
        """Write `to_frame` as CSV to `file`, or return the text. No text becomes a formula; see `meshlab.to_csv`."""
        return saving.to_csv(self, file)

    @property
    def title(self) -> str:
        """The answer in one line, after any review error or unknown input that invalidates it."""
        return ". ".join(filter(None, (self._caveat, self._answer)))

    @property
    def _answer(self) -> str:
        return type(self).__name__

    @cached_property
    def _caveat(self) -> str:
        return self._describe_caveat()

    def _describe_caveat(self) -> str:
        """Return what invalidates the answer, unless the answer itself says so."""
        return ""

    @property
    def notes(self) -> Sequence[str]:
        """Assumptions and limits that apply to this answer, those with the most effect first."""
        return ()

    @property
    def _heading(self) -> str:
        """The title above the table; override it where the title repeats a row."""
        return self.title

    def _display_frame(self) -> pd.DataFrame:
        """The frame of `_rows_method`. An override may select and format columns and sort rows, but keeps every row."""
        frame: pd.DataFrame = getattr(self, self._rows_method)()
        return frame

    def _list_paragraphs(self, verbose: bool = False) -> list[str] | None:
        """The leading rows as text shows them, where a table would break a command across lines; None for a table."""
        return None

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        """The further tables that a command prints with ``--verbose``, by their heading in lower case."""
        return {}

    def _summary_frame(self) -> pd.DataFrame | None:
        """The rows of `summary`, which text shows in place of a table that does not fit; None to leave out rows."""
        return None

    def __repr__(self) -> str:
        text, has_all_rows = self._render_text(self._display_frame(), self._rows_method)
        summary = None if has_all_rows else self._summary_frame()
        return resolve_references(text if summary is None else self._render_text(summary, "summary")[0])

    def _render_text(self, frame: pd.DataFrame, method: str) -> tuple[str, bool]:
        """Fill one screen with the title and the first notes, then with rows, and then with further notes.

        Also return whether every row fits.
        """
        cells = _format_frame(frame.head(_MAX_REPR_ROWS))
        paragraphs = self._list_paragraphs()
        title = shorten(self._heading, _MAX_TITLE_LENGTH)
        notes = [f"Note: {shorten(note.strip(), MAX_TEXT_LENGTH)}" for note in self.notes]

        def render(row_count: int, note_count: int) -> str:
            if paragraphs is None:
                table = [_format_table(cells.head(row_count))] if row_count else []
            else:
                table = paragraphs[:row_count]
            above = min(note_count, self._leading_note_count)
            lines = [title, *notes[:above], *table, *notes[above:note_count]]
            pointers = [describe_frame(method, len(frame) - row_count)] if len(frame) else []
            if note_count < len(notes):
                pointers.append(f"{len(notes) - note_count} more in .notes")
            return "\n".join([*lines, f"({'; '.join(pointers)})"] if pointers else lines)

        row_count = len(cells if paragraphs is None else paragraphs)
        note_count = self._min_repr_notes
        max_note_count = self._leading_note_count + len(notes[self._leading_note_count :][: self._max_notes])
        while row_count and not fits_repr(render(row_count, note_count)):
            row_count -= 1
        while note_count < max_note_count and fits_repr(render(row_count, note_count + 1)):
            note_count += 1
        return render(row_count, note_count), row_count == len(frame)

    def _repr_html_(self) -> str:
        from meshlab.reporting.html import keep_dates_whole, render_message
        from meshlab.views.links import link_manual
        from meshlab.views.tables import Prose

        leading_notes = self.notes[: self._leading_note_count]
        heading = f"<p><strong>{render_message(self._heading)}</strong></p>"
        heading = link_manual(heading + (Prose(leading_notes)._repr_html_() if leading_notes else ""))
        table = render_frame(self._display_frame(), self._rows_method)
        return keep_dates_whole(heading + table + self._render_notes())

    def _render_notes(self) -> str:
        """Return the first notes as HTML, and the others folded."""
        from meshlab.views.links import link_manual
        from meshlab.views.tables import Prose

        notes = self.notes[self._leading_note_count :]
        shown = notes[: self._max_notes]
        html = Prose(shown)._repr_html_() if shown else ""
        if folded := notes[len(shown) :]:
            label = format_count(len(folded), "more note")
            html += f"<details><summary>{label}</summary>{Prose(folded)._repr_html_()}</details>"
        return link_manual(html)

    # Hidden from type checkers, which would otherwise accept any attribute name.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            return raise_missing_attribute(self, name)


class Table(Result):
    """A result that is only a table."""

    def __init__(self, title: str, frame: pd.DataFrame, notes: Iterable[str] = ()) -> None:
        self._title = title
        self._frame = frame
        self._notes = tuple(notes)

    @property
    def _answer(self) -> str:
        return self._title

    @property
    def notes(self) -> Sequence[str]:
        """Assumptions and limits that apply to this answer."""
        return self._notes

    def to_frame(self) -> pd.DataFrame:
        """Return the result as a new DataFrame. Column names carry their units."""
        return self._frame.copy()


def merge_caveats(caveats: Mapping[str, str]) -> str:
    """Return the first caveat of several labelled designs, and name those that have one."""
    affected = {label: caveat for label, caveat in caveats.items() if caveat}
    first = next(iter(affected.values()), "")
    if all(caveat == first for caveat in caveats.values()):
        return first
    text = f"For {format_name_list(label for label in affected if affected[label] == first)}: {first}"
    others = [label for label in affected if affected[label] != first]
    return f"{text}. Other errors or unknowns affect {format_name_list(others)}" if others else text


def describe_frame(method: str, omitted_rows: int = 0) -> str:
    """Name the method that returns a displayed table."""
    if omitted_rows > 0:
        return f"{format_count(omitted_rows, 'more row')} in .{method}()"
    return f"DataFrame: .{method}()"


def render_frame(frame: pd.DataFrame, method: str) -> str:
    """Return the first rows as HTML, followed by the method that returns them all."""
    from meshlab.views.links import link_manual
    from meshlab.views.tables import Sheet

    if not len(frame):
        return ""
    cells = _format_frame(frame.head(MAX_HTML_ROWS))
    if cells.index.nlevels > 1:
        cells = cells.reset_index(list(range(1, cells.index.nlevels)))
    table = Sheet(cells.rename(columns=lambda name: str(name).replace("_", " ")))
    source = describe_frame(method, len(frame) - MAX_HTML_ROWS)
    return f"{link_manual(table._repr_html_())}<p><small>{source}</small></p>"


def build_frame(rows: Iterable[Sequence[object]], columns: Mapping[str, Any], index: int = 1) -> pd.DataFrame:
    """Build a frame that has its columns and types even without rows. The first `index` columns are the index."""
    import pandas as pd

    names = list(columns)
    return pd.DataFrame(list(rows), columns=names).astype(dict(columns)).set_index(names[:index])


def build_text_frame(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> pd.DataFrame:
    """Build a frame of formatted cells for display. The first column is the index; empty columns are left out."""
    frame = build_frame(rows, dict.fromkeys(columns, str))
    return frame[[name for name in frame.columns if any(frame[name])]]


def tabulate_frame(frame: pd.DataFrame) -> tuple[list[str], list[list[str]]]:
    """Return the headings and the cells that a display shows for a frame, with the index first."""
    flat = _format_frame(frame).reset_index(allow_duplicates=True)
    headings = [str(name).replace("_", " ") for name in flat.columns]
    return headings, [[str(cell) for cell in row] for row in flat.itertuples(index=False)]


def finish_plot(figure: Figure, ax: Axes | None = None, description: str = "") -> Figure | Axes:
    """Return the caller's axes if given, or else the figure, set up to display in a notebook without pyplot."""
    from meshlab.views.pictures import Picture

    if ax is not None:
        return ax
    figure._repr_mimebundle_ = Picture(figure, description)._repr_mimebundle_  # type: ignore[attr-defined]
    return figure


def raise_missing_attribute(owner: object, name: str) -> Any:
    """Raise the `AttributeError` for a wrong name, with the nearest public one."""
    if hasattr(type(owner), name):
        # A property raised AttributeError itself; raise that error rather than hide it.
        return object.__getattribute__(owner, name)
    hint = ""
    if not name.startswith("_"):
        known = [attribute for attribute in dir(owner) if not attribute.startswith("_")]
        suggestions = suggest_by_meaning(name, known)
        hint = f"; did you mean {suggestions[0]!r}?" if suggestions else f"; it has {', '.join(known)}"
    raise AttributeError(f"{type(owner).__name__} has no attribute {name!r}{hint}")


def format_name_list(names: Iterable[str], limit: int = 5) -> str:
    """Join names with commas, counting those past the first few."""
    items = list(names)
    return ", ".join(items[:limit]) + (f" and {len(items) - limit} more" if len(items) > limit else "")


def shorten(text: str, width: int) -> str:
    """Cut text to a width, marking the cut."""
    return text if len(text) <= width else text[: width - 1] + "…"


def fits_repr(text: str) -> bool:
    """Return whether text is short enough for the `repr` of a result."""
    return len(text) <= MAX_REPR_LENGTH and count_screen_lines(text) <= SCREEN_LINES


def _format_table(cells: pd.DataFrame) -> str:
    """Format a frame of text as pandas does, or with wrapped cells if that is wider than the screen."""
    text: str = cells.to_string()
    if max(map(len, text.splitlines())) <= SCREEN_WIDTH:
        return text
    headings, rows = tabulate_frame(cells)
    rows = [[shorten(cell, MAX_TEXT_LENGTH) for cell in row] for row in rows]
    return text_table("", headings, rows, SCREEN_WIDTH)


def format_seconds(seconds: float | None) -> str:
    """Format a duration of a result. Fractions of a second matter only below ten seconds."""
    if seconds is None or math.isnan(seconds):
        return "-"
    if math.isinf(seconds):
        return "∞"
    return humanize_duration(seconds if seconds < 10 else round(seconds))


def _format_frame(frame: pd.DataFrame) -> pd.DataFrame:
    """Format every cell. The unit of a duration moves from the column's name into its cells."""
    cells = frame.astype(object).map(_format_cell)
    for column in frame.select_dtypes("number"):
        if match := _DURATION_COLUMN.fullmatch(str(column)):
            seconds = frame[column].astype(float) * (86_400 if match["unit"] == "days" else 1)
            cells[column] = [format_seconds(value) for value in seconds]
            cells = cells.rename(columns={column: match["name"]})
    return cells


def _format_cell(value: Any) -> str:
    import pandas as pd

    if pd.isna(value) is True:
        return "-"
    if not isinstance(value, float):
        return str(value)
    if 0.99 < value < 1:  # an availability must not round to 1
        return f"{value:.{2 - math.floor(math.log10(1 - value))}f}".rstrip("0")
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
