"""Format tables as CSV that a spreadsheet opens without evaluating any of the text."""

from __future__ import annotations

import csv
import io
import re
from numbers import Real
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pandas as pd

# Also the full-width signs, which East Asian spreadsheets convert, and signs after blanks, which an import may trim.
_FORMULA_PATTERN = re.compile(r"[\t\r\n]|[\s\x00\ufeff]*[=+\-@\uff1d\uff0b\uff0d\uff20]")


def escape_formula(text: str) -> str:
    """Put an apostrophe before text that a spreadsheet would read as a formula.

    Examples
    --------
    >>> escape_formula("=1+1"), escape_formula("a=1")
    ("'=1+1", 'a=1')
    """
    return f"'{text}" if _FORMULA_PATTERN.match(text) else text


def format_csv(frame: pd.DataFrame) -> str:
    """Return a frame as CSV. Text is quoted and escaped, numbers are unchanged, and missing values are empty.

    The index is written unless it only numbers the rows.
    """
    has_labels = any(frame.index.names) or frame.index.inferred_type not in ("integer", "empty")
    table = frame.reset_index(allow_duplicates=True) if has_labels else frame
    columns: list[object] = list(table.columns)
    headings = (
        " ".join(map(str, column)).strip() if isinstance(column, tuple) else str(column) for column in columns
    )
    stream = io.StringIO()
    writer = csv.writer(stream, quoting=csv.QUOTE_NONNUMERIC)
    writer.writerow(map(escape_formula, headings))
    cells = table.astype(object).where(table.notna(), "")
    writer.writerows(map(_format_cell, row) for row in cells.itertuples(index=False, name=None))
    return stream.getvalue()


def _format_cell(value: Any) -> Any:
    return value if isinstance(value, Real) else escape_formula(str(value))
