"""The Parquet evidence store. Rows are written during parsing, so memory use does not grow with the input."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, get_type_hints

import orjson

from meshlab.base.formats import check_format, make_format_marker
from meshlab.incident.parse.located import LineRun, LocatedRecord
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.store.origin import LogOrigin
from meshlab.model import InputError

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa
    from pyarrow.parquet import ParquetFile

ENTRIES_FILE = "evidence.parquet"
RESOLUTIONS_FILE = "concluded.parquet"
"""One `EntryResolution` for each row of `ENTRIES_FILE`, in the same order."""
_ROW_GROUP_SIZE = 50_000
_MAX_PENDING_ROWS = 1_000
"""Kept small because the garbage collector repeatedly scans rows that are still Python objects."""
_ENCODINGS = {int: "DELTA_BINARY_PACKED", float: "BYTE_STREAM_SPLIT", float | None: "BYTE_STREAM_SPLIT"}
_PROGRESS_FIELDS = frozenset({"block", "slot", "finalized", "sync_phase"})
_FREE_TEXT_COLUMNS = ("text", "fields")
"""All other string columns have few distinct values and are dictionary-encoded."""
_COLUMN_DEFAULTS: dict[str, str | int] = {"form": "", "writer": "", "node": "", "duplicate": 0}
"""Columns that stores of earlier releases lack, with the value that readers get instead."""


class StoredEntry(NamedTuple):
    """A log record as stored, before name resolution and clock correction. Field names are column names.

    Attributes
    ----------
    stream, seconds
        The clock, and the timestamp as written (None if absent).
    resolution, lacks
        See `ParsedTimestamp`.
    took
        The reported duration in seconds.
    of
        The subject, as the writer names it.
    fields
        JSON, or empty for a record with neither an event kind nor a block height.
    reader
        For a fast-path line, the parser that can restore `text` and `fields`, which are not stored.
    form, writer
        See `LocatedRecord` and `LogOrigin`.
    """

    file: str
    line: int
    lines: int
    offset: int
    length: int
    stream: str
    seconds: float | None
    resolution: float
    lacks: str
    took: float
    program: str
    of: str
    level: str
    kind: str
    text: str
    fields: str
    reader: str = ""
    form: str = ""
    writer: str = ""


def make_entry(entry: LocatedRecord, file: str, stream: str, origin: LogOrigin) -> StoredEntry:
    """Return the row that is stored for a record."""
    record = entry.record
    is_deferred = entry.deferred_parser is not None
    timestamp = record.timestamp
    subject = record.subject
    program = record.program
    for layer in reversed(entry.wrappers):
        if timestamp is None:
            timestamp = layer.timestamp
        subject = subject or layer.subject
        program = program or layer.program
    seconds, resolution, lacks = timestamp if timestamp is not None else (None, 0.0, "")
    return StoredEntry(
        file,
        entry.line,
        entry.lines,
        entry.offset,
        entry.length,
        stream,
        seconds,
        resolution,
        lacks,
        record.duration_s,
        program or origin.program,
        subject or origin.subject,
        record.level,
        record.kind,
        "" if is_deferred else record.text,
        serialize_fields(record),
        entry.reader if is_deferred else "",
        entry.form,
        origin.writer,
    )


def make_entry_columns(run: LineRun, file: str, streams: pa.Array, origin: LogOrigin) -> list[pa.Array]:
    """Return the `StoredEntry` columns for a run of fast-path lines."""
    import numpy as np
    import pyarrow as pa

    block = run.block
    matches = run.matches
    indices = run.indices
    count = run.end - run.begin
    codes = pa.array(matches.codes[indices])
    line_starts = block.line_starts[run.begin : run.end + 1]

    def expand(per_shape: list[str]) -> pa.Array:
        """Expand one value per shape to one per line."""
        return pa.array(per_shape).dictionary_encode().take(codes)

    def repeat(value: str) -> pa.Array:
        return pa.DictionaryArray.from_arrays(np.zeros(count, np.int32), [value])

    shapes = matches.shapes
    empty = pa.repeat("", count)
    return [
        repeat(file),
        pa.array(np.arange(block.number + run.begin, block.number + run.end)),
        pa.repeat(1, count),
        pa.array(line_starts[:-1] + block.offset),
        pa.array(np.diff(line_starts) - 1),
        streams,
        pa.array(matches.seconds[indices]),
        pa.array([shape.resolution for shape in shapes]).take(codes),
        expand([shape.lacks for shape in shapes]),
        pa.array(matches.durations_s[indices]),
        expand([shape.program or origin.program for shape in shapes]),
        pa.array([name or origin.subject for name in matches.names])
        .dictionary_encode()
        .take(pa.array(matches.subject_codes[indices])),
        expand([shape.level for shape in shapes]),
        expand([shape.kind for shape in shapes]),
        empty,
        empty,
        expand([shape.reader for shape in shapes]),
        repeat(""),
        repeat(origin.writer),
    ]


def serialize_fields(record: LogRecord) -> str:
    """Return a record's fields as JSON. Those of a routine record are kept only if they show a chain's progress."""
    if not (record.fields and (record.kind or not _PROGRESS_FIELDS.isdisjoint(record.fields))):
        return ""
    try:
        return orjson.dumps(record.fields, default=str, option=orjson.OPT_NON_STR_KEYS).decode()
    except TypeError:
        return orjson.dumps(_make_serializable(record.fields), default=str).decode()


def _make_serializable(value: object, depth: int = 20) -> object:
    """Replace integers beyond 64 bits and too deeply nested values with None."""
    if not depth or (isinstance(value, int) and value.bit_length() > 63):
        return None
    if isinstance(value, Mapping):
        return {str(key): _make_serializable(item, depth - 1) for key, item in value.items()}
    return (
        [_make_serializable(item, depth - 1) for item in value] if isinstance(value, (list, tuple)) else value
    )


class EntryResolution(NamedTuple):
    """The resolved component and corrected time interval of a `StoredEntry`.

    The interval of an undated entry is infinite. `node` is the machine that wrote the line, if known.
    `duplicate` is 1 if another log of that machine has the same event.
    """

    component: str
    earliest: float
    latest: float
    node: str = ""
    duplicate: int = 0


class ParquetRowWriter[T: tuple[Any, ...]]:
    """Write rows of one kind to a Parquet file. An unclosed file is invalid and must be rewritten."""

    def __init__(self, path: Path, row_type: type[T]) -> None:
        import pyarrow as pa
        import pyarrow.parquet as parquet

        self._path = path
        self._partial_path = path.with_name(path.name + ".part")
        self._schema = _build_schema(row_type)
        dictionary_columns = [field.name for field in self._schema if pa.types.is_dictionary(field.type)]
        numeric_encodings = {
            name: _ENCODINGS[hint] for name, hint in get_type_hints(row_type).items() if hint is not str
        }
        self._file = parquet.ParquetWriter(
            self._partial_path,
            self._schema,
            compression="zstd",
            use_dictionary=dictionary_columns,
            column_encoding=numeric_encodings,
            write_statistics=["line"],
            store_schema=False,  # dictionary columns read back as plain strings
        )
        self._file.add_key_value_metadata({"format": make_format_marker("evidence")})
        self._rows: list[T] = []
        self._batches: list[pa.RecordBatch] = []
        self._buffered_row_count = 0

    def add(self, row: T) -> None:
        """Append one row."""
        self._rows.append(row)
        if len(self._rows) >= _MAX_PENDING_ROWS:
            self._buffer_rows()

    def add_columns(self, columns: Sequence[pa.Array]) -> None:
        """Append many rows, given as one array per column."""
        self._buffer_rows()
        self._buffer_columns(columns)

    def _buffer_rows(self) -> None:
        import pyarrow as pa

        rows, self._rows = self._rows, []
        if rows:
            transposed = zip(zip(*rows, strict=True), self._schema, strict=True)
            self._buffer_columns([pa.array(column, field.type) for column, field in transposed])

    def _buffer_columns(self, columns: Sequence[pa.Array]) -> None:
        import pyarrow as pa

        typed_columns = [column.cast(field.type) for column, field in zip(columns, self._schema, strict=True)]
        self._batches.append(pa.record_batch(typed_columns, schema=self._schema))
        self._buffered_row_count += len(columns[0])
        while self._buffered_row_count >= _ROW_GROUP_SIZE:
            self._flush()

    def _flush(self) -> None:
        """Write one row group. All but the last have the same size, so that two files can be read in lockstep."""
        import pyarrow as pa

        buffered = pa.Table.from_batches(self._batches, self._schema)
        self._batches = buffered.slice(_ROW_GROUP_SIZE).to_batches()
        self._buffered_row_count = max(0, self._buffered_row_count - _ROW_GROUP_SIZE)
        if buffered.num_rows:
            self._file.write_table(buffered.slice(0, _ROW_GROUP_SIZE).unify_dictionaries())

    def __enter__(self) -> ParquetRowWriter[T]:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            with self._file:
                if kind is None:
                    self._buffer_rows()
                    self._flush()
            if kind is None:
                self._partial_path.replace(self._path)
        finally:
            self._partial_path.unlink(missing_ok=True)


def read_batches(path: Path, names: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Yield the named columns of a store file in batches, in write order.

    Columns with few distinct strings stay dictionary-encoded; use `is_in` and `iter_values` on them.

    Raises
    ------
    InputError
        The file is missing or is not a valid store file.
    """
    import pyarrow.parquet as parquet

    with _open_checked(path) as checked:
        encoded = [name for name in checked.schema_arrow.names if name not in _FREE_TEXT_COLUMNS]
        file = parquet.ParquetFile(path, metadata=checked.metadata, read_dictionary=encoded)
        for batch in file.iter_batches(_ROW_GROUP_SIZE, columns=list(names), use_threads=False):
            yield _with_defaults(batch, names)


def read_columns(path: Path, names: Sequence[str]) -> pa.Table:
    """Read the named columns at once. Raises the same errors as `read_batches`."""
    with _open_checked(path) as file:
        return _with_defaults(file.read(columns=list(names)), names)


def _with_defaults(data: Any, names: Sequence[str]) -> Any:
    import pyarrow as pa

    for name in set(names).difference(data.schema.names):
        data = data.append_column(name, pa.repeat(_COLUMN_DEFAULTS[name], data.num_rows))
    return data.select(list(names))


def read_joined_batches(folder: Path, names: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Yield batches with these columns of `StoredEntry` and all columns of `EntryResolution`."""
    import pyarrow as pa

    resolution_batches = read_batches(folder / RESOLUTIONS_FILE, EntryResolution._fields)
    for entries, resolutions in zip(
        read_batches(folder / ENTRIES_FILE, names), resolution_batches, strict=True
    ):
        yield pa.record_batch([*entries.columns, *resolutions.columns], [*names, *EntryResolution._fields])


@contextmanager
def _open_checked(path: Path) -> Iterator[ParquetFile]:
    """Open a store file of a supported format. Read errors within the block become an `InputError`."""
    import pyarrow as pa
    import pyarrow.parquet as parquet

    if not path.exists():
        hint = "create one with meshlab incident ingest PATH…"
        raise InputError.single(path.parent, "is not an incident folder with stored logs", hint)
    try:
        with parquet.ParquetFile(path) as file:
            check_format("evidence", (file.metadata.metadata or {}).get(b"format"), path)
            yield file
    except (OSError, KeyError, pa.ArrowException) as error:
        raise InputError.single(
            path, f"cannot be read: {str(error)[:200]}", "read the evidence again: meshlab incident ingest"
        ) from None


def is_in(column: pa.Array, *wanted: str) -> np.ndarray:
    """Return a mask of the rows whose value is one of `wanted`."""
    import numpy as np

    encoded = column.dictionary_encode()
    matches = np.array([value in wanted for value in encoded.dictionary.to_pylist()], bool)
    return matches.take(np.asarray(encoded.indices))


def iter_values(batch: pa.RecordBatch, names: Sequence[str]) -> Iterator[tuple[Any, ...]]:
    """Yield these columns of each row as Python values."""
    arrays = (batch[name] for name in names)
    return zip(
        *(column.to_pylist() if column.null_count else column.to_numpy(False).tolist() for column in arrays),
        strict=True,
    )


def iter_file_ranges(batch: pa.RecordBatch) -> Iterator[tuple[str, slice]]:
    """Yield each file of a batch with the range of its rows."""
    import numpy as np

    edges = np.flatnonzero(np.diff(batch["file"].indices.to_numpy(), prepend=-1, append=-1)).tolist()
    return ((batch["file"][begin].as_py(), slice(begin, end)) for begin, end in pairwise(edges))


def compute_midpoints(batch: pa.RecordBatch) -> np.ndarray:
    """Return the middle of each row's time interval in Unix seconds, or NaN if it has no timestamp."""
    import numpy as np

    with np.errstate(invalid="ignore"):
        return np.asarray(np.add(batch["earliest"], batch["latest"]) / 2)


def _build_schema(row_type: type) -> pa.Schema:
    import pyarrow as pa

    types = {
        int: pa.int64(),
        float: pa.float64(),
        float | None: pa.float64(),
        str: pa.dictionary(pa.int32(), pa.string()),
    }
    hints = get_type_hints(row_type).items()
    return pa.schema(
        [(name, pa.string() if name in _FREE_TEXT_COLUMNS else types[hint]) for name, hint in hints]
    )
