"""The version table: `data/versions.csv`, overridden by the version rows of the user's `facts`.

Most rows say that the product `what`, in one `version`, works with the releases `lowest` to `highest` of the product
`needs`. A row whose `what` is ``latest`` instead gives a chain client's latest known release, in `lowest`.
"""

import re
from functools import cache, lru_cache

from meshlab.base.parsing import cells
from meshlab.base.parsing.table import CsvTable, TableRow, parse_table, raise_problems
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.tables.loading import load_clients, load_user_tables
from meshlab.model.topology import Topology

_VERSION_COLUMNS = ("version", "lowest", "highest")
_VERSION_PATTERN = re.compile(r"v?(?P<numbers>\d{1,4}(\.\d{1,4}){1,3})(-[\w.]+)?")


def load_version_rows(topology: Topology | None = None) -> tuple[TableRow, ...]:
    """Return the rows that are not about a fork.

    A row of the user's replaces the one with the same `what`, `version` and `needs`. In a ``latest`` row, `needs` is
    the client's own name, even if the file has that of its image.

    Raises
    ------
    InputError
        A row of the user's is invalid; each problem has its line.
    """
    return merge_version_rows(load_user_tables(topology, "versions"))


@lru_cache
def merge_version_rows(tables: tuple[CsvTable, ...]) -> tuple[TableRow, ...]:
    """Return the bundled rows, overridden by those of the user's `tables`."""
    rows = {_get_key(row): row for row in _load_bundled_rows()}
    for table in tables:
        rows |= _parse_user_rows(table)
    return tuple(rows.values())


@cache
def _load_bundled_rows() -> tuple[TableRow, ...]:
    table = parse_table(read_bundled_csv("versions.csv"), "versions.csv")
    return tuple(_with_client_name(row) for row in table.rows if not row["network"])


def _get_key(row: TableRow) -> tuple[str, ...]:
    return row["what"], row["version"], row["needs"]


def _with_client_name(row: TableRow) -> TableRow:
    if row["what"] != "latest":
        return row
    names = {image: client.name for client in load_clients() for image in client.images}
    return TableRow(row.line, {**row.cells, "needs": names.get(row["needs"], row["needs"])})


def _parse_user_rows(table: CsvTable) -> dict[tuple[str, ...], TableRow]:
    rows: dict[tuple[str, ...], TableRow] = {}
    problems = []
    for row in table.rows:
        try:
            parsed = _normalize_row(row, table.file)
            _check_against_bundled(parsed)
            if earlier := rows.get(_get_key(parsed)):
                raise ValueError(f"this row repeats line {earlier.line}; remove one of them")
            rows[_get_key(parsed)] = parsed
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
    raise_problems(problems)
    return rows


def _normalize_row(row: TableRow, file: str) -> TableRow:
    """Return a user's row as the bundled table would spell it, with its file and line as the source."""
    versions = {column: _normalize_version(column, row[column]) for column in _VERSION_COLUMNS}
    lowest = _parse_numbers(versions["lowest"])
    highest = _parse_numbers(versions["highest"])
    if not lowest and not highest:
        raise ValueError("the row needs `lowest` or `highest`")
    if highest and lowest[: len(highest)] > highest:
        raise ValueError("`lowest` is above `highest`; check that no spreadsheet has turned 1.40 into 1.4")
    names = {column: row[column].lower() for column in ("what", "needs")}
    source = ", ".join(filter(None, (f"{file}:{row.line}", row["source"])))
    return _with_client_name(TableRow(row.line, {**row.cells, **names, **versions, "source": source}))


def _normalize_version(column: str, text: str) -> str:
    if text.lower() in cells.MISSING:
        return ""
    if not _VERSION_PATTERN.fullmatch(text):
        raise ValueError(f"`{column}` must be a version such as 1.14 or 1.14.7; got {text[:60]!r}")
    return text.removeprefix("v")


def _parse_numbers(text: str) -> tuple[int, ...]:
    match = _VERSION_PATTERN.fullmatch(text)
    return tuple(map(int, match["numbers"].split("."))) if match else ()


def _check_against_bundled(row: TableRow) -> None:
    """Reject a row that nothing would read, because no bundled row has its form."""
    bundled = _load_bundled_rows()
    _require_known(row, "what", {other["what"] for other in bundled})
    if row["what"] == "latest":
        _require_known(row, "needs", {client.name for client in load_clients()})
        if row["version"] or len(_parse_numbers(row["lowest"])) < 3:
            raise ValueError("a `latest` row has the full version in `lowest`, and no `version`")
        return
    similar = {other["needs"]: other for other in bundled if other["what"] == row["what"]}
    _require_known(row, "needs", set(similar))
    example = similar[row["needs"]]
    for column in _VERSION_COLUMNS:
        if example[column] and not row[column]:
            raise ValueError(f"`{column}` is empty; give a version such as {example[column]}")
    if row["version"] and not example["version"]:
        raise ValueError(f"a `{row['what']}` row has no `version`; leave the cell empty")


def _require_known(row: TableRow, column: str, known: set[str]) -> None:
    if row[column] not in known:
        raise ValueError(f"unknown `{column}` {row[column][:60]!r}; use one of: {', '.join(sorted(known))}")
