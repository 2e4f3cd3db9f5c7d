"""Read time series from Prometheus query results, Grafana exports, plain CSV files and DataFrames.

A table has a time column, numeric columns, and possibly text columns whose cells are labels. A wide table has a
numeric column for each series. A long one has several rows for each time, which its labels tell apart.
The unit of a value comes from its cell, else from its row's ``unit`` column, else from its column's header.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import lru_cache
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing import cells, parse_json_documents, read_bytes
from meshlab.base.parsing.table import CsvTable, TableRow, decode_table, parse_table
from meshlab.capacity.usage.request_units import (
    REQUEST_COUNT,
    REQUEST_RATE,
    RequestUnit,
    find_header_unit,
    names_requests,
    parse_requests,
)
from meshlab.capacity.usage.trend import Values
from meshlab.model.tables.validation import get_conversion_factor
from meshlab.prometheus.client import response_warnings
from meshlab.prometheus.clusters import REPLICA_LABELS, is_cluster_label, normalize_label

if TYPE_CHECKING:
    import pandas as pd

UNUSED = ": unused "
"""Marks a note on a series or a column that was not used, as in ``usage.csv:1: unused column ...``."""
METRICS_API = "metrics.k8s.io"
"""The ``job`` label of current samples from the Kubernetes metrics API."""
_COLUMN_ALIASES = {
    "time": ("timestamp", "datetime", "date/time", "ts"),
    "date": ("day", "month", "ds"),
    "metric": ("series",),
    "persistentvolumeclaim": ("pvc",),
    "unit": ("units",),
}
_LABEL_COLUMNS = {
    *_COLUMN_ALIASES,
    "instance",
    "node",
    "machine",
    "host",
    "pod",
    "workload",
    "component",
    "name",
    "namespace",
}
_NON_DATA_COLUMNS = ("time", "date", "unit", "note", "notes", "comment", "remarks", "source")
_GENERIC_HEADER_PATTERN = re.compile(r"(?i)^value( #.)?$")
"""Grafana's default headers, ``Value`` and ``Value #A``."""
_MOUNT_POINT_PATTERN = re.compile(r"(?:^|[\s:])(/[\w/.-]+|/$)")
_LABEL_PATTERN = re.compile(r'(\w+)\s*[=:]\s*"([^"]*)"')
_PLAIN_NUMBER_PATTERN = re.compile(r"[0-9]{1,30}(\.[0-9]{1,30})?")
_NORMALIZED_REPLICA_LABELS = frozenset(map(normalize_label, REPLICA_LABELS))
_AMOUNT_PATTERN = re.compile(
    r"(?!\d+(\.\d+){3}:)'?[+-]?[\d.,][\d.,\s'\u2019]*([eE][+-]?\d+)?([a-zA-Z%/][a-zA-Z%/\s]*)?"
)
"""A number with an optional unit, such as ``1,024.5 GiB``, but not an address such as ``10.0.0.1:9100``."""
_BYTE_RATE = "MB/s"
P99_PATTERN = re.compile(r"(?i)(?<![a-z0-9])(p99|99th)(?![0-9.])")
_MILLISECONDS = {"ms": 1.0, "milliseconds": 1.0, "s": 1e3, "sec": 1e3, "seconds": 1e3}
_MISTYPED_DAY_S = 12 * 3600.0
# Unit spelling -> (factor, base unit). A share is a fraction of the capacity.
_UNITS = {
    "": (1.0, ""),
    "ratio": (1.0, "share"),
    **dict.fromkeys(("%", "percent", "pct"), (0.01, "share")),
    **dict.fromkeys(("m", "millicores"), (1e-3, "cores")),
    **dict.fromkeys(("core", "cores", "vcpu"), (1.0, "cores")),
    # Grafana's "short" format
    "mil": (1e6, ""),
    "bil": (1e9, ""),
    "tri": (1e12, ""),
}
_SPACED_SIZE_UNIT_PATTERN = re.compile(
    r"(?i)(?<=[\s(\[])([kmgtp]i?|kilo|mega|giga|tera)\s+(?=(b|bytes?)\s*[)\]]?$)"
)
"""A prefix that a space separates from its unit at the end of a header, as in ``(giga bytes)``."""
_UNSUPPORTED_UNIT_PATTERN = re.compile(
    r"(?i).*/\s*(s|sec|min|h|d|day)|.*\b(pages|blocks|sectors|[kmgt]?bits?)"
    r"|(x\s*)?([\d.]+|thousands?|millions?)\s+(of )?[kmgtp]?i?b(ytes)?"
)
"""Rates, block counts and multiples in a header, which must not be read as plain bytes."""


@dataclass(frozen=True)
class Series:
    """Samples in time order. `name` is a metric name or a legend; `unit` is bytes, cores, share, a rate or empty."""

    name: str
    labels: Mapping[str, str]
    times: Values
    values: Values
    file: str
    line: int = 0
    """The line in `file`, for messages; 0 for JSON and query results."""
    unit: str = ""
    sample_lines: Sequence[int] = field(default=(), compare=False, repr=False)
    """The line of each sample, if `file` is a table."""
    local_zone: str | None = field(default=None, compare=False, repr=False)
    """None unless a table's times lack a zone and were read as UTC. Then it is the zone in their header, or empty."""

    def __str__(self) -> str:
        labels = ", ".join(f'{name}="{value}"' for name, value in self.labels.items())
        return (self.name + (f"{{{labels}}}" if labels else ""))[:160]


@dataclass(frozen=True)
class Usage:
    """Series that are not yet matched to components, with notes on their sources and on what is missing."""

    series: tuple[Series, ...] = ()
    notes: tuple[str, ...] = ()

    def __repr__(self) -> str:
        return f"<Usage: {len(self.series)} series, {len(self.notes)} notes>"


def read_series(path: str | Path, skipped: list[Problem] | None = None) -> Usage:
    """Read a file of Prometheus query results (JSON) or a table with a time column.

    With `skipped`, a table's invalid rows, cells and columns are added to that list, and the rest is read.

    Raises
    ------
    InputError
        The file is neither, or has invalid cells or no samples.
    """
    file = str(path)
    text = decode_table(read_bytes(path), file).lstrip("\ufeff")
    notes: list[str] = []
    if re.match(r"\s*[\[{]", text):
        documents = parse_json_documents(text, file)
        series = [item for document in documents for item in from_result(document, file)]
        notes = [f"{Path(file).name}: {note}" for item in documents for note in response_warnings(item)]
    else:
        series, notes = _from_table(parse_table(text, file, _COLUMN_ALIASES, skipped=skipped))
    if not series:
        raise InputError.single(file, "contains no samples", "check the query and its time range")
    return Usage(tuple(series), tuple(notes))


def format_series(usage: Usage) -> str:
    """Return series as a Prometheus range result, with any units. The notes become its warnings."""
    result = []
    for series in usage.series:
        entry: dict[str, Any] = {"metric": {"__name__": series.name, **series.labels}}
        if series.unit:
            entry["unit"] = series.unit
        samples = zip(series.times.tolist(), series.values.tolist(), strict=True)
        entry["values"] = [[round(time), f"{value:.15g}"] for time, value in samples]
        result.append(entry)
    data = {"resultType": "matrix", "result": result}
    document = {"status": "success", "warnings": usage.notes, "data": data}
    return json.dumps(document, separators=(",", ":")) + "\n"


def from_frame(frame: pd.DataFrame | pd.Series[float]) -> Usage:
    """Read a DataFrame laid out like a CSV file. The time may be its index."""
    import pandas as pd

    table = pd.DataFrame(frame).copy()
    if table.columns.nlevels > 1:
        table = table.set_axis([" ".join(map(str, levels)) for levels in table.columns], axis="columns")
    has_time_index = table.index.inferred_type in ("datetime64", "datetime", "date", "period")
    table = table.rename_axis("time") if has_time_index else table
    index_holds_data = any(name and name not in table.columns for name in table.index.names)
    text = table.to_csv(index=index_holds_data)
    series, notes = _from_table(parse_table(text, "usage", _COLUMN_ALIASES))
    if not series:
        raise InputError.single("usage", "the DataFrame contains no samples")
    return Usage(tuple(series), tuple(notes))


def from_result(document: Any, file: str, name: str = "") -> Iterator[Series]:
    """Yield the series of a Prometheus API response or of its ``result``. `name` replaces their metric name."""
    if isinstance(document, dict) and document.get("status") == "error":
        raise InputError.single(file, f"the query failed: {str(document.get('error'))[:200]}")
    for key in ("data", "result"):
        document = document.get(key, document) if isinstance(document, dict) else document
    for index, entry in enumerate(document if isinstance(document, list) else [document], 1):
        try:
            labels = {str(key): str(value) for key, value in entry["metric"].items()}
            pairs = entry["values"] if "values" in entry else [entry["value"]]
            times, values = _sort_finite_samples([(float(time), float(value)) for time, value in pairs])
            # Unix seconds stay below 1e11, so this rejects timestamps in milliseconds.
            if not np.all((times >= 0) & (times < 1e11)):
                raise ValueError
        except KeyError, TypeError, ValueError, AttributeError, OverflowError:
            hint = "save the response of /api/v1/query_range, with `metric` and `values` for each series"
            raise InputError.single(file, f"entry {index} is not a Prometheus series", hint) from None
        metric_name = labels.pop("__name__", "")
        if len(times):
            yield Series(name or metric_name, labels, times, values, file, unit=str(entry.get("unit", "")))


def _sort_finite_samples(samples: Sequence[tuple[float, float]]) -> tuple[Values, Values]:
    pairs = np.array(samples, dtype=float).reshape(-1, 2)
    pairs = pairs[np.isfinite(pairs[:, 1])]
    pairs = pairs[np.argsort(pairs[:, 0], kind="stable")]
    return pairs[:, 0], pairs[:, 1]


class _Columns(NamedTuple):
    """The data columns of a table by their use. `unused` has the reason for each that gives no series."""

    numeric: list[str]
    labels: list[str]
    unused: dict[str, str]


class _Sample(NamedTuple):
    time: float
    value: float
    line: int


def _from_table(table: CsvTable) -> tuple[list[Series], list[str]]:
    """Return one series per numeric column and combination of labels, and a note on each unused column."""
    times = _parse_times(table)
    if table.skipped is not None:
        strays = _find_stray_lines(times)
        message = "its date is far from those of the other rows"
        table.reject([Problem(table.file, line, 0, message) for line in strays])
        times = {line: time for line, time in times.items() if line not in strays}
    table = replace(table, rows=tuple(row for row in table.rows if row.line in times))
    reader = _TableReader(table, times)
    rows_by_labels: dict[tuple[str, ...], list[TableRow]] = {}
    for row in table.rows:
        rows_by_labels.setdefault(tuple(row[column] for column in reader.columns.labels), []).append(row)
    series = []
    for rows in rows_by_labels.values():
        for column in reader.columns.numeric:
            if one := reader.read_series(column, rows):
                series.append(one)
    table.reject(sorted(reader.problems))
    notes = []
    for column, reason in reader.columns.unused.items():
        message = reader.describe(column, reason)
        notes.append(f"{table.file}:{table.header_line}{UNUSED}{message}")
        if table.skipped is not None and column not in reader.columns.numeric:  # An empty one loses nothing.
            table.skipped.append(Problem(table.file, table.header_line, 0, message))
    return series, notes


def _classify_columns(table: CsvTable, has_one_row_per_time: bool) -> _Columns:
    data = [column for column in table.columns if column not in _NON_DATA_COLUMNS]
    numeric = [column for column in data if not _is_label(column) and _is_numeric(table, column)]
    text = [column for column in dict.fromkeys(data) if column not in numeric]
    unused = {}
    for column in text:
        if has_one_row_per_time and _varies_by_row(table, column):
            unused[column] = "it has text instead of numbers"
    for column in numeric:
        if not any(_iter_filled_cells(table, column)):
            unused[column] = "it is empty"
    return _Columns(numeric, labels=[column for column in text if column not in unused], unused=unused)


class _TableReader:
    """Reads the series of one table, and collects its invalid cells in `problems`."""

    def __init__(self, table: CsvTable, times: Mapping[int, datetime]) -> None:
        self._table = table
        self._timestamps = {line: time.replace(tzinfo=UTC).timestamp() for line, time in times.items()}
        is_local = any(time.tzinfo is None for time in times.values())
        self._local_zone = table.units.get("time", "") if is_local else None
        has_one_row_per_time = len(set(self._timestamps.values())) == len(table.rows)
        self.columns = _classify_columns(table, has_one_row_per_time)
        self._decimal_marks = _find_decimal_marks(table, self.columns.numeric)
        self.headers = dict(zip(table.columns, table.headers, strict=True))
        self.problems: list[Problem] = []

    def read_series(self, column: str, rows: Sequence[TableRow]) -> Series | None:
        """Return the series in one column of rows with the same labels; None if it has no valid cell."""
        name, labels = self._read_name_and_labels(column, rows[0])
        samples, unit = self._read_samples(name, column, [row for row in rows if _is_filled(row[column])])
        if self._table.skipped is not None:
            for row in rows:
                if not _is_filled(row[column]) and row[column].lower() not in cells.NO_SAMPLE:
                    self._report(row, column, f"{row[column]!r} is not a number")
        if not samples:
            return None
        samples.sort(key=lambda sample: sample.time)
        times, values = _sort_finite_samples([(sample.time, sample.value) for sample in samples])
        return Series(
            name,
            labels,
            times,
            values,
            self._table.file,
            line=rows[0].line if self.columns.labels else self._table.header_line,
            unit=unit,
            sample_lines=[sample.line for sample in samples],
            local_zone=self._local_zone,
        )

    def _report(self, row: TableRow, column: str, reason: str) -> None:
        self.problems.append(self._table.problem(row, self.describe(column, reason)))

    def describe(self, column: str, reason: str) -> str:
        return f"column {self.headers[column][:60]!r}: {reason}"

    def _read_name_and_labels(self, column: str, row: TableRow) -> tuple[str, dict[str, str]]:
        """Read the header and the row's label cells. Any of them may hold labels, as in ``cpu{pod="web-0"}``."""
        label_cells = {name: row[name] for name in self.columns.labels}
        labels = {name: cell for name, cell in label_cells.items() if cell}
        header = _GENERIC_HEADER_PATTERN.sub("", self.headers[column])
        title = f"{labels.pop('metric', '')} {header}"
        for text in (title, *label_cells.values()):
            labels |= dict(_LABEL_PATTERN.findall(text))
        title_without_labels = re.sub(r"\{.*\}", "", title).strip()
        name = labels.pop("__name__", title_without_labels)
        if mount := _MOUNT_POINT_PATTERN.search(name):
            labels.setdefault("mountpoint", mount[1])
        return _SPACED_SIZE_UNIT_PATTERN.sub(r"\1", name), labels

    def _read_samples(self, name: str, column: str, rows: Sequence[TableRow]) -> tuple[list[_Sample], str]:
        """Return the valid samples and their unit. The first cell that has a unit sets it for the others."""
        bracketed_unit = self._table.units.get(column, "")
        header_unit = _find_header_unit(name, bracketed_unit)
        request_unit = _find_request_unit(name, rows, column)
        decimal = self._decimal_marks[column]
        samples = []
        unit = ""
        for row in rows:
            cell = row[column]
            try:
                if request_unit:
                    value, cell_unit = parse_requests(cell, row["unit"], request_unit, decimal)
                elif P99_PATTERN.search(name) and (duration := _parse_duration(cell, row["unit"], decimal)):
                    value, cell_unit = duration
                else:
                    value, cell_unit = _parse_value(cell, row["unit"] or header_unit, decimal)
                unit = unit or cell_unit
                if cell_unit and cell_unit != unit:
                    raise ValueError(f"the unit of {cell!r} does not match the earlier rows")
                samples.append(_Sample(self._timestamps[row.line], value, row.line))
            except ValueError as error:
                self._report(row, column, str(error))
        if unit in (REQUEST_RATE, _BYTE_RATE):
            return samples, unit
        if request_unit:
            return samples, REQUEST_COUNT
        if _UNSUPPORTED_UNIT_PATTERN.fullmatch(bracketed_unit):
            return samples, bracketed_unit
        return samples, unit


def _find_request_unit(name: str, rows: Sequence[TableRow], column: str) -> RequestUnit | None:
    """Return the header's unit if the header or the first cell mentions requests; None for any other column."""
    first_cell = f"{rows[0][column]} {rows[0]['unit']}" if rows else ""
    return find_header_unit(name) if names_requests(name) or names_requests(first_cell) else None


def _find_decimal_marks(table: CsvTable, columns: Sequence[str]) -> dict[str, str]:
    """Return each column's decimal mark. A column without one takes the table's, unless the others disagree."""
    marks = {column: cells.detect_decimal_mark(_iter_filled_cells(table, column)) for column in columns}
    common = "" if {".", ","} <= set(marks.values()) else table.decimal
    return {column: mark or common for column, mark in marks.items()}


def _is_filled(cell: str) -> bool:
    return cell.lower() not in cells.MISSING


def _iter_filled_cells(table: CsvTable, column: str) -> Iterator[str]:
    return (row[column] for row in table.rows if _is_filled(row[column]))


def _varies_by_row(table: CsvTable, column: str) -> bool:
    """Return whether a text column would split the table into series of hardly any samples."""
    values = {row[column] for row in table.rows}
    return not _is_label(column) and 2 * len(values) > max(len(table.rows), 4)


def _is_label(column: str) -> bool:
    """Return whether a column identifies series, even if its values are numbers."""
    return (
        column in _LABEL_COLUMNS
        or is_cluster_label(column)
        or normalize_label(column) in _NORMALIZED_REPLICA_LABELS
    )


def _find_header_unit(name: str, bracketed_unit: str) -> str:
    """Return the unit that a header states in brackets or as its last word, if any."""
    if bracketed_unit and _parse_unit(bracketed_unit):
        return bracketed_unit
    last_word = re.split(r"[\s_(\[-]+", name.rstrip(")]"))[-1]
    is_lone_letter = len(last_word) <= 1 and last_word != "%" and not bracketed_unit  # as in "node b"
    return last_word if not is_lone_letter and _parse_unit(last_word) else ""


def _parse_times(table: CsvTable) -> dict[int, datetime]:
    """Return the time of each valid row, by line. It is in UTC, or naive if its cell has no zone."""
    if not {"time", "date"} & set(table.columns):
        raise InputError.single(table.file, "no time column", "name it `time` or `date`", table.header_line)
    texts = [
        # A time cell with four consecutive digits already includes the date.
        row["time"] if re.search(r"\d{4}", row["time"]) else f"{row['date']} {row['time']}".strip()
        for row in table.rows
    ]
    dayfirst = cells.detect_day_first(texts)
    problems = []
    timestamps_by_text: dict[str, datetime] = {}
    for row, text in zip(table.rows, texts, strict=True):
        try:
            if text not in timestamps_by_text:
                timestamps_by_text[text] = cells.parse_written_date(text, dayfirst)
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
    table.reject(problems)
    rows = zip(table.rows, texts, strict=True)
    return {row.line: timestamps_by_text[text] for row, text in rows if text in timestamps_by_text}


def _find_stray_lines(times: Mapping[int, datetime]) -> set[int]:
    """Return the rows with a mistyped date: far from most others, and in another year or out of order."""
    seconds = np.array([time.replace(tzinfo=UTC).timestamp() for time in times.values()])
    distinct = np.unique(seconds)
    if len(distinct) < 4:
        return set()
    trimmed_count = max(1, len(distinct) // 10)
    first, last = distinct[trimmed_count], distinct[-1 - trimmed_count]
    distances = np.maximum(first - seconds, seconds - last)
    is_far = distances > max(10 * (last - first), _MISTYPED_DAY_S)
    is_stray = is_far & (distances > cells.MISTYPED_YEAR.total_seconds())
    steps = np.diff(seconds[~is_far])
    if (steps >= 0).all() or (steps <= 0).all():
        start, end = np.flatnonzero(~is_far)[[0, -1]]
        is_stray[start:end] = is_far[start:end]
    return {line for line, is_skipped in zip(times, is_stray, strict=True) if is_skipped}


def _is_numeric(table: CsvTable, column: str) -> bool:
    """Return whether at least half of the first 50 values are numbers, optionally with a unit."""
    filled_cells = list(islice(_iter_filled_cells(table, column), 50))
    return 2 * sum(bool(_AMOUNT_PATTERN.fullmatch(cell[:80])) for cell in filled_cells) >= len(filled_cells)


@lru_cache(maxsize=256)
def _parse_unit(text: str) -> tuple[float, str] | None:
    """Return a unit's factor and base unit. The exact spelling comes first, so ``m`` means millicores."""
    if text in _UNITS:
        return _UNITS[text]
    if size := cells.parse_size_unit(text):
        return size, "bytes"
    return _UNITS.get(text.lower())


def _parse_byte_rate(text: str) -> tuple[float, str] | None:
    """Return the factor from a rate to MB/s, and that unit. Grafana writes bits with a small b, as in ``kb/s``."""
    text = re.sub(r"^([kKMG]?)b/s$", r"\1bps", text)
    if bit_rate := get_conversion_factor(text, "Mbps"):
        return bit_rate / 8, _BYTE_RATE
    factor = get_conversion_factor(text, _BYTE_RATE)
    return (factor, _BYTE_RATE) if factor else None


def parse_milliseconds(unit: str) -> float | None:
    """Return the milliseconds in a unit of latency; None for any other unit."""
    return _MILLISECONDS.get(unit.lower())


def _parse_duration(text: str, row_unit: str, decimal: str) -> tuple[float, str] | None:
    """Return a cell's milliseconds and that unit; None unless the cell or its row states a unit of time."""
    value, unit = cells.parse_amount(text, decimal)
    factor = parse_milliseconds(unit or row_unit)
    return (value * factor, "ms") if factor and value >= 0 else None


def _parse_value(text: str, default_unit: str, decimal: str) -> tuple[float, str]:
    """Return a cell's value in its base unit, and that unit."""
    is_plain = decimal == "." and _PLAIN_NUMBER_PATTERN.fullmatch(text)
    value, cell_unit = (float(text), "") if is_plain else cells.parse_amount(text, decimal)
    unit = _parse_unit(cell_unit or default_unit) or _parse_byte_rate(cell_unit or default_unit)
    if unit is None:
        raise ValueError(
            f"unknown unit {cell_unit or default_unit!r}; use bytes (such as GiB), cores, %, req/s or MB/s"
        )
    factor, base_unit = unit
    if value < 0 or not math.isfinite(value * factor):
        raise ValueError(f"{text!r} is out of range")
    return value * factor, base_unit
