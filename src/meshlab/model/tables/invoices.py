"""Read what the owner was charged, from tables with the columns ``month``, ``item`` and ``usd``."""

from collections import defaultdict
from datetime import date

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import sanitize_text
from meshlab.base.parsing import cells
from meshlab.base.parsing.table import CsvTable, TableRow, raise_problems
from meshlab.model.tables.loading import load_user_tables
from meshlab.model.tables.offers import require_usd
from meshlab.model.topology import Topology

Charges = dict[date, float]
"""The USD of one item, by the first day of each month."""


def load_invoices(topology: Topology) -> dict[str, Charges]:
    """Return the charges by item. A later table replaces the months of an item that it has too."""
    invoices: dict[str, Charges] = defaultdict(dict)
    for table in load_user_tables(topology, "invoices"):
        for item, charges in parse_invoices(table).items():
            invoices[item] |= charges
    return dict(invoices)


def parse_invoices(table: CsvTable) -> dict[str, Charges]:
    """Return the charges by item. The rows of one item and month add up, and a credit is negative.

    Raises
    ------
    InputError
        A row is invalid, or there is none.
    """
    if not table.rows:
        raise InputError.single(table.file, "the table has no invoices", "add a row for each month and item")
    invoices: dict[str, Charges] = defaultdict(lambda: defaultdict(float))
    spellings: dict[str, str] = {}
    problems = []
    dayfirst = cells.detect_day_first(row["month"] for row in table.rows)
    for row in table.rows:
        try:
            usd = _parse_usd(table, row)
            month = cells.parse_written_date(row["month"], dayfirst).date().replace(day=1)
            item = sanitize_text(row["item"], single_line=True)
            invoices[spellings.setdefault(item.lower(), item)][month] += usd
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
    raise_problems(problems)
    return invoices


def _parse_usd(table: CsvTable, row: TableRow) -> float:
    if empty := [column for column in ("month", "item", "usd") if not row[column]]:
        raise ValueError(f"`{empty[0]}` is empty; give it a value, or remove the row")
    if row["usd"].endswith(("-", ")")):
        raise ValueError(f"{row['usd'][:60]!r} is not a number; write a credit with a leading minus sign")
    usd, cell_unit = cells.parse_amount(row["usd"], table.decimal)
    for unit in (cell_unit, table.units.get("usd", ""), row["currency"]):
        require_usd(unit)
    return usd
