"""The user's `facts` table: dated rows of versions, forks and prices, which replace the bundled ones."""

from dataclasses import replace
from datetime import date, timedelta
from functools import lru_cache

from meshlab.base.environment.clock import today
from meshlab.base.parsing import cells
from meshlab.base.parsing.table import CsvTable, TableRow, raise_problems, table_from_rows
from meshlab.model.tables.validation import COLUMNS, REQUIRED_COLUMNS, parse_checked

FACT_KINDS = ("versions", "forks", "prices")


@lru_cache
def split_facts(table: CsvTable) -> dict[str, CsvTable]:
    """Return a table for each of the `FACT_KINDS` that has rows. They keep their file and lines.

    Raises
    ------
    InputError
        A row is of no kind or has no valid date, or a column that its kind needs is missing.
    """
    rows_by_kind: dict[str, list[tuple[int, dict[str, str]]]] = {}
    problems = []
    headers = dict(zip(table.columns, table.headers, strict=True))
    dayfirst = cells.detect_day_first(row["checked"] for row in table.rows)
    # A colleague's time zone can be a day ahead, and today's date can be set to the past.
    last_valid_day = max(today(), date.today()) + timedelta(days=1)
    for row in table.rows:
        try:
            kind = _classify(row)
            checked = parse_checked(row["checked"], dayfirst)
            if not checked:
                raise ValueError("`checked` is empty; give the day on which you read the row's source")
            if checked > last_valid_day.isoformat():
                raise ValueError(f"`checked` is in the future: correct {checked}")
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
            continue
        # An empty cell of another kind's column could hide an alias, as `what` would hide `chain`.
        filled = {headers[column]: text for column, text in row.cells.items() if text and column != "checked"}
        rows_by_kind.setdefault(kind, []).append((row.line, filled | {"checked": checked}))
    raise_problems(problems)
    return {
        kind: replace(
            table_from_rows(table.file, rows, COLUMNS[kind], REQUIRED_COLUMNS[kind]),
            separator=table.separator,
        )
        for kind, rows in rows_by_kind.items()
    }


def _classify(row: TableRow) -> str:
    filled = {column for column, text in row.cells.items() if text.lower() not in cells.MISSING}
    if "item" in filled:
        return "prices"
    if filled & {"network", "fork"}:
        return "forks"
    if "what" in filled:
        return "versions"
    raise ValueError("the row needs `what` for a version, `network` for a fork or `item` for a price")
