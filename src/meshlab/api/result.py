"""The base class of all results, which provides a DataFrame, a short text form and an HTML display.

A display has a title, a table and notes. The title is a "caveat" (a problem that invalidates the result, if there
is one) followed by the "answer". Less important rows and notes are "folded": HTML collapses them, and text only
counts them. A subclass implements `to_frame`, and overrides the private settings and hooks of `Result` that it needs.
"""

from __future__ import annotations

import math
import re
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import TYPE_CHECKING, Any, overload

from meshlab.api import arguments, saving
from meshlab.base.environment.manual import resolve_references
from meshlab.base.messages.guesses import suggest_by_meaning
from meshlab.base.messages.sanitize import format_count, join_truncated, shorten
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.units import humanize_duration
from meshlab.views.terminal import MAX_NOTES, SCREEN_LINES, SCREEN_WIDTH, count_screen_lines
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from pathlib import Path

    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.model.assumptions.scope import Scope

Columns = Mapping[str, tuple[Any, Callable[[Any], object]]]
"""The type of each column, and the function that gives its value for an item."""

SHOWN = ""
"""What `Result._fold_rows` gives for a row that is not folded."""
MAX_REPR_LENGTH = 1_900
MAX_HTML_ROWS = 40
MAX_TEXT_LENGTH = 300
_MAX_REPR_ROWS = 20
_MAX_TITLE_LENGTH = 700
_SMALLEST_SHOWN = 1e-9
_DURATION_COLUMN = re.compile(r"(?!(?:start|end)_s$)(?P<name>.+)(?<!_per)_(?P<unit>s|days)")
"""Matches names in ``_s`` or ``_days``, except rates and the ends of a period, which rounding would make equal."""
_MESSAGE_COLUMNS = frozenset(
    {
        "action",
        "answer",
        "cause",
        "change",
        "command",
        "detail",
        "fix",
        "fix or reason",
        "message",
        "what",
        "why",
    }
)
"""The columns that hold meshlab's messages, with code in backticks. Any other text is shown literally."""
_STYLE_BY_MARK = {
    "●": "font-weight:700;background:#009e7333",
    "▲": "font-weight:700;background:#e69f0033",
    "✖": "font-weight:700;background:#d55e0033",
    "◆": "font-weight:700",
}
"""A cell can start with a mark: good, a warning, bad, or merely different. The colours suit light and dark themes."""


def as_warnings(notes: Iterable[str]) -> list[WarningNote]:
    """Mark notes as warnings."""
    return [WarningNote(note) for note in notes]


def mark_warnings(notes: Iterable[str], warnings: Iterable[str]) -> list[str]:
    """Return `notes` in their order, with those marked that are among the `warnings`."""
    marked = set(warnings)
    return [WarningNote(note) if note in marked else note for note in notes]


def mark_scope_notes(scope: Scope) -> list[str]:
    """Return the notes on what an import covers. Those after the first say what it lacks, and are warnings."""
    return [*scope.notes[:1], *as_warnings(scope.notes[1:])]


def reword_note(note: str, text: str) -> str:
    """Return the new `text` of a note, which stays a warning if it was one."""
    return WarningNote(text) if isinstance(note, WarningNote) else text


@dataclass(frozen=True)
class DisplayRows:
    """A result's table, split into the rows that show at once and those that are folded."""

    shown: pd.DataFrame
    folded: pd.DataFrame
    counts: list[str]
    """What the folded rows are, such as "5 passed checks"."""


class Result(ABC):
    """The answer to one question.

    A display shows the title, the rows that matter and the warnings. The other rows and notes are folded in
    HTML, and counted in text.
    """

    _displayed_frame_method = "to_frame"
    """The name of the public method that returns the displayed rows unformatted. The display points to it."""
    _max_unfolded_notes: int | None = 0
    """How many notes follow the table besides the warnings. None where the notes are instructions or need approval."""
    _max_command_notes = MAX_NOTES
    """How many notes a command prints after the table if they fit, unless there are more warnings or instructions."""
    _min_notes_in_repr = MAX_NOTES
    """How many notes `repr` keeps even if it must drop rows to fit one screen."""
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
        """The title without the caveat."""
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

    def _display_frame(self) -> pd.DataFrame:
        """Return the table to display. An override may select and format columns and sort rows, but keeps every row."""
        frame: pd.DataFrame = getattr(self, self._displayed_frame_method)()
        return frame

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Return `SHOWN` for each row of `_display_frame`, or the noun that counts it as folded ("passed check")."""
        return [SHOWN] * len(frame)

    def _split_rows(self) -> DisplayRows:
        frame = self._display_frame()
        nouns = self._fold_rows(frame)
        shown = [position for position, noun in enumerate(nouns) if not noun]
        folded = [position for position, noun in enumerate(nouns) if noun]
        counts = [format_count(count, noun) for noun, count in Counter(filter(None, nouns)).items()]
        return DisplayRows(frame.iloc[shown], frame.iloc[folded], counts)

    def _split_notes(self) -> tuple[list[str], list[str]]:
        """Return the notes that follow the table, with the warnings first, and the notes that are folded."""
        notes = self.notes[self._leading_note_count :]
        warnings = [note for note in notes if isinstance(note, WarningNote)]
        others = [note for note in notes if not isinstance(note, WarningNote)]
        shown = others[: self._max_unfolded_notes]
        return [*warnings, *shown], others[len(shown) :]

    def _list_paragraphs(self, verbose: bool = False) -> list[str] | None:
        """The leading rows as text shows them, where a table would break a command across lines; None for a table."""
        return None

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        """The further tables that a command prints with ``--verbose``, by their heading in lower case."""
        return {}

    def __repr__(self) -> str:
        """Fill one screen with the title and the first notes, then with rows, and then with further notes."""
        rows = self._split_rows()
        frame, folded = rows.shown, rows.counts
        cells = _drop_empty_columns(_format_frame(frame.head(_MAX_REPR_ROWS)))
        paragraphs = self._list_paragraphs()
        title = shorten(self.title, _MAX_TITLE_LENGTH)
        all_notes = self.notes
        leading_notes = all_notes[: self._leading_note_count]
        shown_notes = [*leading_notes, *self._split_notes()[0]]
        notes = [f"Note: {shorten(note.strip(), MAX_TEXT_LENGTH)}" for note in shown_notes]

        def render(row_count: int, note_count: int) -> str:
            table = []
            if paragraphs is not None:
                table = paragraphs[:row_count]
            elif row_count:
                table = [format_text_table(cells.head(row_count))]
            above = min(note_count, len(leading_notes))
            lines = [title, *notes[:above], *table, *notes[above:note_count]]
            pointers = []
            if len(frame) or folded:
                pointers.append(describe_frame(self._displayed_frame_method, len(frame) - row_count, folded))
            if note_count < len(all_notes):
                pointers.append(f"{_count_notes(len(all_notes) - note_count, note_count)} in .notes")
            if pointers:
                lines.append(f"({'; '.join(pointers)})")
            return "\n".join(lines)

        row_count = len(cells if paragraphs is None else paragraphs)
        note_count = min(self._min_notes_in_repr, len(notes))
        while row_count and not fits_repr(render(row_count, note_count)):
            row_count -= 1
        while note_count < len(notes) and fits_repr(render(row_count, note_count + 1)):
            note_count += 1
        return resolve_references(render(row_count, note_count))

    def _repr_html_(self) -> str:
        from meshlab.base.reporting.html import keep_dates_whole, render_message
        from meshlab.views.links import link_manual

        caveat, answer = self._split_heading()
        warning = f"▲ {render_message(caveat)}.<br>" if caveat else ""
        heading = link_manual(f"<p>{warning}<strong>{render_message(answer)}</strong></p>")
        leading_notes = _render_list(self.notes[: self._leading_note_count])
        rows = self._split_rows()
        return keep_dates_whole(heading + leading_notes + render_table(rows.shown) + self._render_notes(rows))

    def _split_heading(self) -> tuple[str, str]:
        """Return the caveat with which the heading starts, if any, and the answer."""
        heading = self.title
        if self._caveat and heading.startswith(f"{self._caveat}. "):
            return self._caveat, heading.removeprefix(f"{self._caveat}. ")
        return "", heading

    def _render_notes(self, rows: DisplayRows | None = None) -> str:
        """Return the warnings as HTML, and then one fold with the other notes and the folded `rows`."""
        shown, folded = self._split_notes()
        counts = [_count_notes(len(folded), len(shown))] if folded else []
        content = _render_list(folded)
        if rows is not None and len(rows.shown) + len(rows.folded):
            counts = [*rows.counts, *counts]
            source = f"<p><small>{describe_frame(self._displayed_frame_method)}</small></p>"
            content = render_table(rows.folded) + content + source
        return _render_list(shown) + (render_fold(", ".join(counts), content) if counts else content)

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


class NotApplicable(Table):
    """The one-line answer to a question that does not apply to a cluster, such as one about chains if it has none."""

    def __init__(self, title: str) -> None:
        import pandas as pd

        super().__init__(title, pd.DataFrame())

    def plot(self, ax: Axes | None = None) -> NotApplicable:
        """Return the answer itself, since there is nothing to draw."""
        return self


def merge_caveats(caveats: Mapping[str, str]) -> str:
    """Return the first caveat of several labelled designs, and name those that have one."""
    affected = {label: caveat for label, caveat in caveats.items() if caveat}
    first = next(iter(affected.values()), "")
    if all(caveat == first for caveat in caveats.values()):
        return first
    text = f"For {format_name_list(label for label in affected if affected[label] == first)}: {first}"
    others = [label for label in affected if affected[label] != first]
    return f"{text}. Other errors or unknowns affect {format_name_list(others)}" if others else text


def merge_notes(
    notes: Sequence[tuple[str, Iterable[str]]], name_labels: Callable[[list[str]], str]
) -> list[str]:
    """Return each note of several labelled results once. One that holds only for some starts with their labels."""
    labels_by_note: dict[str, list[str]] = {}
    for label, own_notes in notes:
        for note in dict.fromkeys(own_notes):
            labels_by_note.setdefault(note, []).append(label)
    return [
        note if len(labels) == len(notes) else reword_note(note, f"{name_labels(labels)}: {note}")
        for note, labels in labels_by_note.items()
    ]


def describe_frame(method: str, omitted_rows: int = 0, folded: Sequence[str] = ()) -> str:
    """Name the method that returns a displayed table, and count the rows that the display leaves out."""
    counts = [format_count(omitted_rows, "more row"), *folded] if omitted_rows > 0 else folded
    return f"{', '.join(counts)} in .{method}()" if counts else f"DataFrame: .{method}()"


def _count_notes(count: int, shown_count: int) -> str:
    return format_count(count, "more note" if shown_count else "note")


def render_fold(label: str, content: str) -> str:
    """Return HTML that shows the text `label`, and the markup `content` after a click."""
    from meshlab.base.reporting.html import render_message

    return f"<details><summary>{render_message(label)}</summary>{content}</details>"


def _render_list(notes: Sequence[str]) -> str:
    from meshlab.views.links import link_manual
    from meshlab.views.tables import Prose

    return link_manual(Prose(notes)._repr_html_()) if notes else ""


def render_table(frame: pd.DataFrame) -> str:
    """Return the first rows as HTML, without the columns that are empty in them, and count the other rows."""
    from meshlab.base.reporting.html import Cell, html_table, make_message_cell
    from meshlab.views.links import link_manual

    if not len(frame):
        return ""
    headings, rows = _tabulate_cells(_drop_empty_columns(_format_frame(frame.head(MAX_HTML_ROWS))))

    def make_cell(heading: str, text: str) -> Cell | str:
        if heading in _MESSAGE_COLUMNS:
            return make_message_cell(text)
        return Cell(text, style=_STYLE_BY_MARK[text[0]]) if text[:1] in _STYLE_BY_MARK else text

    cells = [list(map(make_cell, headings, row, strict=True)) for row in rows]
    html = link_manual(html_table("dataframe", "", headings, cells, live=False))
    if len(frame) > MAX_HTML_ROWS:
        html += f"<p><small>{format_count(len(frame) - MAX_HTML_ROWS, 'more row')}</small></p>"
    return html


def build_frame(rows: Iterable[Sequence[object]], columns: Mapping[str, Any], index: int = 1) -> pd.DataFrame:
    """Build a frame that has its columns and types even without rows. The first `index` columns are the index."""
    import pandas as pd

    names = list(columns)
    return pd.DataFrame(list(rows), columns=names).astype(dict(columns)).set_index(names[:index])


def tabulate_items(items: Iterable[object], columns: Columns, index: int = 1) -> pd.DataFrame:
    """Build a frame with one row per item. The first `index` columns are the index."""
    rows = ([get_value(item) for _, get_value in columns.values()] for item in items)
    return build_frame(rows, {name: dtype for name, (dtype, _) in columns.items()}, index)


def build_text_frame(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> pd.DataFrame:
    """Build a frame of formatted cells for display. The first column is the index; empty columns are left out."""
    frame = build_frame(rows, dict.fromkeys(columns, str))
    return frame[[name for name in frame.columns if any(frame[name])]]


def tabulate_frame(frame: pd.DataFrame) -> tuple[list[str], list[list[str]]]:
    """Return the headings and the cells that a display shows for a frame, with the index first."""
    return _tabulate_cells(_format_frame(frame))


def _tabulate_cells(cells: pd.DataFrame) -> tuple[list[str], list[list[str]]]:
    flat = cells.reset_index(allow_duplicates=True)
    headings = [str(name).replace("_", " ") for name in flat.columns]
    if cells.index.names == [None]:
        headings[0] = ""
    return headings, [[str(cell) for cell in row] for row in flat.itertuples(index=False)]


def finish_plot(figure: Figure, ax: Axes | None = None, description: str = "") -> Figure | Axes:
    """Return the caller's axes if given, or else the figure, set up to display in a notebook without pyplot."""
    from meshlab.views.images import NotebookFigure

    if ax is not None:
        return ax
    figure._repr_mimebundle_ = NotebookFigure(figure, description)._repr_mimebundle_  # type: ignore[attr-defined]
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
    return join_truncated(names, limit)


def fits_repr(text: str) -> bool:
    """Return whether text is short enough for the `repr` of a result."""
    return len(text) <= MAX_REPR_LENGTH and count_screen_lines(text) <= SCREEN_LINES


def format_text_table(frame: pd.DataFrame) -> str:
    """Format a frame as the commands do, within the width of one screen."""
    headings, rows = tabulate_frame(frame)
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
    cells = frame.astype(object).map(format_cell)
    for column in frame.select_dtypes("number"):
        if match := _DURATION_COLUMN.fullmatch(str(column)):
            seconds = frame[column].astype(float) * (86_400 if match["unit"] == "days" else 1)
            cells[column] = [format_seconds(value) for value in seconds]
            cells = cells.rename(columns={column: match["name"]})
    return cells


def _drop_empty_columns(cells: pd.DataFrame) -> pd.DataFrame:
    return cells.loc[:, ~cells.isin(["", "-"]).all().to_numpy()]


def format_cell(value: Any) -> str:
    """Format a value as a table shows it."""
    import pandas as pd

    if pd.isna(value) is True:
        return "-"
    if not isinstance(value, float):
        return str(value)
    if 0.99 < value < 1:  # an availability must not round to 1
        return f"{value:.{2 - math.floor(math.log10(1 - value))}f}".rstrip("0")
    if math.isinf(value):
        return "∞" if value > 0 else "-∞"
    if abs(value) >= 100:
        return f"{value:,.0f}"
    if 0 < abs(value) < _SMALLEST_SHOWN:
        return "about 0"
    return f"{Decimal(f'{value:.3g}'):f}"  # never with an exponent
