"""Parse CSV tables from spreadsheets or text editors, keeping the line number of every row."""

import csv
import io
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from pathlib import Path

from meshlab.base.errors import InputError, Problem
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing.cells import detect_decimal_mark
from meshlab.base.parsing.files import decode_text, read_bytes
from meshlab.base.parsing.limits import JSON_LIMITS, make_limit_error

Columns = Mapping[str, Sequence[str]]
"""Expected columns, each with its other accepted names."""

MAX_PROBLEMS = 20
_SEPARATORS = ",;\t|"
_HEADER_SEARCH_ROWS = 30
_MAX_RESTARTS = 1000
"""After an open quote, reading starts again at the next line. This limits how often the same text is read."""
_END_SENTINEL = "\n\x1a"
"""Appended to the text. It comes back as an empty record of its own, unless a quote is left open."""
_HEADER_UNIT_PATTERN = re.compile(r"(?P<name>.*\S)\s*[(\[](?P<unit>[^()\[\]]{1,30})[)\]]")
_FULL_WIDTH_TO_ASCII = {code + 0xFEE0: code for code in range(0x21, 0x7F) if chr(code) not in ',;|"'}
_BLANKS = " \t\r\n\u00a0\u202f\u200b\ufeff\x1a"


@dataclass(frozen=True, slots=True)
class TableRow:
    """One row: its line in the file and its trimmed cells. ``row[column]`` is empty for an absent column."""

    line: int
    cells: Mapping[str, str]

    def __getitem__(self, column: str) -> str:
        return self.cells.get(column, "")


@dataclass(frozen=True, eq=False)
class CsvTable:
    """A parsed table.

    `columns` are the normalised names and `headers` the same columns as written. `units` has the units that
    headers state, such as ``GiB`` for ``Memory (GiB)``. For `skipped`, see `parse_table`.
    """

    file: str
    columns: tuple[str, ...]
    headers: tuple[str, ...]
    units: Mapping[str, str]
    rows: tuple[TableRow, ...]
    header_line: int = 1
    separator: str = ","
    skipped: list[Problem] | None = field(default=None, repr=False)

    @cached_property
    def decimal(self) -> str:
        """The decimal mark for `cells.parse_number_cell`; empty if the table does not determine it."""
        mark = detect_decimal_mark(cell for row in self.rows for cell in row.cells.values())
        return mark or ("" if self.separator == ";" else ".")

    def problem(self, row: TableRow, message: str, hint: str = "") -> Problem:
        """Return a problem located at a row."""
        return Problem(self.file, row.line, 0, message, hint)

    def reject(self, problems: Sequence[Problem]) -> None:
        """Add the problems of invalid rows or cells to `skipped`, or raise them if the table may not skip any."""
        if self.skipped is None:
            raise_problems(problems)
        else:
            self.skipped.extend(problems)


def read_table(path: str | Path, columns: Columns | None = None, required: Sequence[str] = ()) -> CsvTable:
    """Read a CSV or TSV file; see `parse_table`."""
    return parse_table(decode_table(read_bytes(path), str(path)), str(path), columns, required)


def decode_table(data: bytes, file: str) -> str:
    """Decode a table as `decode_text` does, but give a workbook a message of its own."""
    if data.startswith((b"PK\x03\x04", b"\xd0\xcf\x11\xe0")):  # The signatures of zip (.xlsx) and .xls
        raise InputError.single(file, "is a workbook or an archive, not a text table", "save it as CSV")
    return decode_text(data, file)


def parse_table(
    text: str,
    file: str,
    columns: Columns | None = None,
    required: Sequence[str] = (),
    skipped: list[Problem] | None = None,
) -> CsvTable:
    r"""Parse a table separated by commas, semicolons, tabs or bars.

    Skips byte-order marks, Excel's ``sep=`` line, titles above the header, repeated headers, empty rows and
    ``#`` comments. Column names become lower case with hyphens.

    Parameters
    ----------
    columns
        Expected columns and their aliases. Other columns are kept under their own names.
    required
        Columns that must be present.
    skipped
        Pass a list for evidence, which its reader cannot correct. An invalid row is then added to the list, and the
        others are read. A row with several cells is never a comment.

    Raises
    ------
    InputError
        A column is missing or repeated, a row has too many cells, or the table exceeds the limits.

    Examples
    --------
    >>> table = parse_table("Inventory\n\nHost Name;RAM (GiB)\nwk-1; 64\n", "hosts.csv", {"memory": ["ram"]})
    >>> table.columns, table.units, table.rows[0].line, table.rows[0]["memory"]
    (('host-name', 'memory'), {'memory': 'GiB'}, 4, '64')
    """
    text = text.lstrip("\ufeff").translate(_FULL_WIDTH_TO_ASCII)
    separators = _SEPARATORS
    if sep_directive := re.match(r'"?sep=([^\r\n"\w ])"?(?=[\r\n])', text, re.IGNORECASE):
        text = text[sep_directive.end() :]
        separators = sep_directive[1]
    aliases = _index_aliases({**dict.fromkeys(required, ()), **(columns or {})})
    separator, header_line = _find_header(text, file, separators, aliases)
    all_records = _iter_records(text, file, separator, skipped)
    records = ((line, cells) for line, cells in all_records if line >= header_line)
    _, headers = next(records)
    return _build_table(
        file,
        headers,
        records,
        columns,
        required,
        header_line=header_line,
        separator=separator,
        skipped=skipped,
    )


def table_from_rows(
    file: str,
    rows: Iterable[tuple[int, Mapping[str, str]]],
    columns: Columns | None = None,
    required: Sequence[str] = (),
) -> CsvTable:
    """Build a table from (line, cells by column) pairs, such as the rows of a DataFrame or a spec."""
    aliases = _index_aliases(columns or {})
    # A column has the first of its spellings, so that a message can quote it.
    spellings: dict[str, str] = {}
    normalized_rows = []
    for line, row in rows:
        cells = {
            spellings.setdefault(aliases.get(_make_alias_key(name), name), name): cell.strip(_BLANKS)
            for name, cell in row.items()
        }
        normalized_rows.append((line, cells))
    first_line = next((line for line, _ in normalized_rows), 0)
    headers = list(spellings.values())
    records = (
        (line, [row.get(header, "") for header in headers])
        for line, row in normalized_rows
        if any(row.values())
    )
    return _build_table(file, headers, records, columns, required, header_line=first_line, separator=",")


def _build_table(
    file: str,
    headers: Sequence[str],
    records: Iterable[tuple[int, Sequence[str]]],
    columns: Columns | None,
    required: Sequence[str],
    header_line: int,
    separator: str,
    skipped: list[Problem] | None = None,
) -> CsvTable:
    aliases = _index_aliases({**dict.fromkeys(required, ()), **(columns or {})})
    names_and_units = [_parse_column_header(header, aliases) for header in headers]
    names = [name for name, _ in names_and_units]
    _check_header(file, header_line, [name for name in names if name], required)
    rows: list[TableRow] = []
    problems: list[Problem] = []
    limit = JSON_LIMITS.with_env_overrides().values
    for line, cells in records:
        if (len(rows) + len(problems)) * len(names) > limit:
            raise make_limit_error(file, f"has more than {limit:,} cells", "values", line)
        if any(cells[len(names) :]):
            message = f"the row has {len(cells)} cells, but the header has {len(names)}"
            problems.append(Problem(file, line, 0, message, f"quote cells that contain {separator!r}"))
        elif cells != headers:
            rows.append(TableRow(line, {n: cell for n, cell in zip(names, cells, strict=False) if n}))
    table = CsvTable(
        file,
        columns=tuple(filter(None, names)),
        headers=tuple(header for header, name in zip(headers, names, strict=True) if name),
        units={name: unit for name, unit in names_and_units if unit},
        rows=tuple(rows),
        header_line=header_line,
        separator=separator,
        skipped=skipped,
    )
    table.reject(problems)
    return table


def raise_problems(problems: Sequence[Problem]) -> None:
    """Raise an `InputError` with the first `MAX_PROBLEMS` problems, if there are any."""
    if omitted := problems[MAX_PROBLEMS:]:
        summary = Problem(
            omitted[0].file, omitted[0].line, 0, f"{len(omitted):,} more problems from this line on"
        )
        raise InputError([*problems[:MAX_PROBLEMS], summary])
    if problems:
        raise InputError(problems)


def normalize_column_name(name: str) -> str:
    """Return a name in lower case, with hyphens for spaces and underscores."""
    return re.sub(r"[\s_]+", "-", name.strip(_BLANKS).lower())


def _index_aliases(columns: Columns) -> dict[str, str]:
    return {_make_alias_key(alias): name for name, others in columns.items() for alias in (*others, name)}


def _make_alias_key(name: str) -> str:
    return re.sub(r"[\s_:*#-]+", "", name.lower())


def _parse_column_header(header: str, aliases: Mapping[str, str]) -> tuple[str, str]:
    """Return the column name and the unit in a header such as ``RAM (GiB)``. The unit may be empty."""
    name, unit = header, ""
    match = _HEADER_UNIT_PATTERN.fullmatch(header) if len(header) < 1_000 else None
    if match and re.fullmatch(r"[\w%$€£/ .-]+", match["unit"]):
        name, unit = match["name"], match["unit"].strip()
    return aliases.get(_make_alias_key(name), normalize_column_name(name)), unit


def _iter_records(
    text: str, file: str, separator: str, skipped: list[Problem] | None = None
) -> Iterator[tuple[int, list[str]]]:
    """Yield the first line and the trimmed cells of each row that is neither empty nor a comment."""
    lines = io.StringIO(text + _END_SENTINEL, newline=None).readlines()
    line = 1
    while line <= len(lines):
        first_line = line
        remaining_lines = (lines[index] for index in range(first_line - 1, len(lines)))
        reader = csv.reader(remaining_lines, delimiter=separator, skipinitialspace=True)
        try:
            for record in reader:
                if record and record[-1].endswith(_END_SENTINEL):
                    raise csv.Error("a quoted cell is not closed")
                cells = [cell.strip(_BLANKS) for cell in record]
                while cells and not cells[-1]:
                    cells.pop()
                if cells and not _is_comment(cells, is_evidence=skipped is not None):
                    yield line, cells
                line = first_line + reader.line_num
        except csv.Error as error:
            problem = Problem(file, line, 0, f"invalid CSV: {error}", "check the quotes in this row")
            if skipped is None or len(skipped) > _MAX_RESTARTS:
                raise InputError([problem]) from None
            skipped.append(problem)
            line += 1


def _is_comment(cells: Sequence[str], is_evidence: bool) -> bool:
    """Return whether a row is a comment or a Markdown fence. Before other cells, ``#`` and ``#12`` are cells."""
    if len(cells) > 1 and (is_evidence or re.match(r"#(?:$|\d+(?![\d./:-]))", cells[0])):
        return False
    return cells[0].startswith(("#", "```"))


def _find_header(text: str, file: str, separators: str, aliases: Mapping[str, str]) -> tuple[str, int]:
    """Return the separator and line of the first row with the most expected names, or else the most cells."""
    scores: dict[tuple[str, int], tuple[int, int, int]] = {}
    errors = []
    for separator in separators:
        try:
            for line, cells in islice(_iter_records(text[:4_000_000], file, separator), _HEADER_SEARCH_ROWS):
                text_cells = [cell for cell in cells if cell and not cell[0].isdigit()]
                names = {name for name, _ in (_parse_column_header(cell, aliases) for cell in text_cells)}
                expected_names = names & set(aliases.values())
                scores[separator, line] = (len(expected_names), len(text_cells), -line)
        except InputError as error:
            errors.append(error)
    if not scores:
        raise errors[0] if errors else InputError.single(file, "the table is empty", "add a header and rows")
    return max(scores, key=scores.__getitem__)


def _check_header(file: str, line: int, names: Sequence[str], required: Sequence[str]) -> None:
    problems = []
    seen = set()
    for name in names:
        if name in seen:
            problems.append(Problem(file, line, 0, f"the column {name!r} appears twice", "rename one"))
        seen.add(name)
    for name in required:
        if name not in seen:
            matches = suggest_names(name, (other for other in names if other not in required))
            hint = f"is {matches[0]!r} misspelt?" if matches else f"the header needs: {', '.join(required)}"
            problems.append(Problem(file, line, 0, f"the column {name!r} is missing", hint))
    raise_problems(problems)
