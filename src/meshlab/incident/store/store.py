"""What was read, kept in columns: written while it is read, so that memory does not grow with the evidence."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, Generic, NamedTuple, TypeVar, get_type_hints

import orjson

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Piece, Run
from meshlab.incident.store.origin import Origin
from meshlab.model import InputError
from meshlab.model.formats import check_format, marker

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

FILE = "evidence.parquet"
CONCLUDED = "concluded.parquet"
_BATCH = 50_000
_ROWS = 1_000
"""Rows that wait as objects: the garbage collector looks at each, again and again."""
_ENCODINGS = {int: "DELTA_BINARY_PACKED", float: "BYTE_STREAM_SPLIT", float | None: "BYTE_STREAM_SPLIT"}
_TEXTS = ("text", "fields")
"""Columns of texts; the others of that type have few different words."""
_ADDED: dict[str, str | int] = {"form": "", "writer": "", "node": "", "duplicate": 0}
"""Columns that stores of earlier releases lack, with the value that readers get instead."""
T = TypeVar("T", bound=tuple)  # type: ignore[type-arg]


class Entry(NamedTuple):
    """One thing that was said, as it is kept: nothing is concluded yet.

    `seconds` is the stamp as written (None where there is none) on the clock `stream`; `of` is what it is about in
    the words of who wrote it; `fields` is JSON, empty where nothing of note was said. `reader` is who gives text and
    fields of a line that was only glanced at: they are not kept. `form` is `Piece.form`; `writer` is `Origin.writer`.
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


def entry(piece: Piece, file: str, stream: str, origin: Origin) -> Entry:
    """Return the row that is stored for a record."""
    said = piece.said
    glanced = piece.glanced is not None
    stamp = said.stamp
    of = said.of
    program = said.program
    for layer in reversed(piece.outer):
        if stamp is None:
            stamp = layer.stamp
        of = of or layer.of
        program = program or layer.program
    seconds, resolution, lacks = stamp if stamp is not None else (None, 0.0, "")
    return Entry(
        file,
        piece.line,
        piece.lines,
        piece.offset,
        piece.length,
        stream,
        seconds,
        resolution,
        lacks,
        said.took,
        program or origin.program,
        of or origin.subject,
        said.level,
        said.kind,
        "" if glanced else said.text,
        fields_of(said),
        piece.reader if glanced else "",
        piece.form,
        origin.writer,
    )


def entries(run: Run, file: str, streams: pa.Array, origin: Origin) -> list[pa.Array]:
    """Gives what `entry` does for many lines, column by column; what hangs on the shape is looked at once for each."""
    import numpy as np
    import pyarrow as pa

    block = run.block
    glances = run.glances
    some = run.some
    number = run.end - run.begin
    codes = pa.array(glances.codes[some])
    edges = block.edges[run.begin : run.end + 1]

    def words(each: list[str]) -> pa.Array:
        """Gives a column of what each shape has."""
        return pa.array(each).dictionary_encode().take(codes)

    def always(word: str) -> pa.Array:
        return pa.DictionaryArray.from_arrays(np.zeros(number, np.int32), [word])

    shapes = glances.shapes
    nothing = pa.repeat("", number)
    return [
        always(file),
        pa.array(np.arange(block.number + run.begin, block.number + run.end)),
        pa.repeat(1, number),
        pa.array(edges[:-1] + block.offset),
        pa.array(np.diff(edges) - 1),
        streams,
        pa.array(glances.seconds[some]),
        pa.array([shape.resolution for shape in shapes]).take(codes),
        words([shape.lacks for shape in shapes]),
        pa.array(glances.took[some]),
        words([shape.program or origin.program for shape in shapes]),
        pa.array([name or origin.subject for name in glances.names])
        .dictionary_encode()
        .take(pa.array(glances.about[some])),
        words([shape.level for shape in shapes]),
        words([shape.kind for shape in shapes]),
        nothing,
        nothing,
        words([shape.reader for shape in shapes]),
        always(""),
        always(origin.writer),
    ]


def fields_of(said: LogRecord) -> str:
    """Gives the fields of what is of note, as JSON."""
    if not (said.kind and said.fields):
        return ""
    try:
        return orjson.dumps(said.fields, default=str, option=orjson.OPT_NON_STR_KEYS).decode()
    except TypeError:
        return orjson.dumps(_writable(said.fields), default=str).decode()


def _writable(value: object, depth: int = 20) -> object:
    """Gives a value without what is not written: whole numbers beyond 64 bits, and what stands too deep."""
    if not depth or (isinstance(value, int) and value.bit_length() > 63):
        return None
    if isinstance(value, Mapping):
        return {str(key): _writable(one, depth - 1) for key, one in value.items()}
    return [_writable(one, depth - 1) for one in value] if isinstance(value, (list, tuple)) else value


class Concluded(NamedTuple):
    """What is concluded of an entry when all evidence was read: who is meant, and when it was, as an interval.

    What has no time of its own lies between minus and plus infinity. `node` is the machine that wrote the line, if
    known. `duplicate` is 1 if another log of that machine has the same event.
    """

    component: str
    earliest: float
    latest: float
    node: str = ""
    duplicate: int = 0


class Writer(Generic[T]):
    """Write rows of one kind to a Parquet file. An unclosed file is invalid and must be rewritten."""

    def __init__(self, path: Path, kind: type[T]) -> None:
        import pyarrow as pa
        import pyarrow.parquet as parquet

        self._path = path
        self._part = path.with_name(path.name + ".part")
        self._schema = _schema(kind)
        words = [field.name for field in self._schema if pa.types.is_dictionary(field.type)]
        numbers = {name: _ENCODINGS[hint] for name, hint in get_type_hints(kind).items() if hint is not str}
        self._file = parquet.ParquetWriter(
            self._part,
            self._schema,
            compression="zstd",
            use_dictionary=words,
            column_encoding=numbers,
            write_statistics=["line"],
            store_schema=False,  # words are read as plain texts
        )
        self._file.add_key_value_metadata({"format": marker("evidence")})
        self._rows: list[T] = []
        self._held: list[pa.RecordBatch] = []
        self._count = 0

    def add(self, one: T) -> None:
        """Keeps a row."""
        self._rows.append(one)
        if len(self._rows) >= _ROWS:
            self._hold_rows()

    def put(self, columns: Sequence[pa.Array]) -> None:
        """Keeps many rows at once, given as arrays."""
        self._hold_rows()
        self._hold(columns)

    def _hold_rows(self) -> None:
        import pyarrow as pa

        rows, self._rows = self._rows, []
        if rows:
            self._hold(
                [
                    pa.array(one, of.type)
                    for one, of in zip(zip(*rows, strict=True), self._schema, strict=True)
                ]
            )

    def _hold(self, columns: Sequence[pa.Array]) -> None:
        import pyarrow as pa

        typed = [one.cast(field.type) for one, field in zip(columns, self._schema, strict=True)]
        self._held.append(pa.record_batch(typed, schema=self._schema))
        self._count += len(columns[0])
        while self._count >= _BATCH:
            self._flush()

    def _flush(self) -> None:
        """Writes a group of rows; all but the last are of one size, so that two files are read in step."""
        import pyarrow as pa

        held = pa.Table.from_batches(self._held, self._schema)
        self._held, self._count = held.slice(_BATCH).to_batches(), max(0, self._count - _BATCH)
        if held.num_rows:
            self._file.write_table(held.slice(0, _BATCH).unify_dictionaries())

    def __enter__(self) -> Writer[T]:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            with self._file:
                if kind is None:
                    self._hold_rows()
                    self._flush()
            if kind is None:
                self._part.replace(self._path)
        finally:
            self._part.unlink(missing_ok=True)


def columns(path: Path, names: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Gives columns of what a file keeps, in the order in which it was written, some rows at a time.

    Columns with few distinct strings stay dictionary-encoded; use `among` and `values` on them.

    Raises
    ------
    InputError
        It is not there, or is no such file.
    """
    import pyarrow.parquet as parquet

    with _readable(path):
        encoded = [name for name in parquet.read_schema(path).names if name not in _TEXTS]
        file = parquet.ParquetFile(path, read_dictionary=encoded)
        for batch in file.iter_batches(_BATCH, columns=list(names), use_threads=False):
            yield _with_defaults(batch, names)


def table(path: Path, names: Sequence[str]) -> pa.Table:
    """Gives whole columns of what a file keeps; raises what `columns` does."""
    import pyarrow.parquet as parquet

    with _readable(path):
        return _with_defaults(parquet.ParquetFile(path).read(columns=list(names)), names)


def _with_defaults(data: Any, names: Sequence[str]) -> Any:
    import pyarrow as pa

    for name in set(names).difference(data.schema.names):
        data = data.append_column(name, pa.repeat(_ADDED[name], data.num_rows))
    return data.select(list(names))


def joined(folder: Path, names: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Yield batches with these columns of `Entry` and all columns of `Concluded`."""
    import pyarrow as pa

    concluded = columns(folder / CONCLUDED, Concluded._fields)
    for left, right in zip(columns(folder / FILE, names), concluded, strict=True):
        yield pa.record_batch([*left.columns, *right.columns], [*names, *Concluded._fields])


@contextmanager
def _readable(path: Path) -> Iterator[None]:
    import pyarrow as pa
    import pyarrow.parquet as parquet

    if not path.exists():
        hint = "create one with meshlab incident ingest PATH…"
        raise InputError.single(path.parent, "is not an incident folder with stored logs", hint)
    try:
        check_format("evidence", (parquet.read_metadata(path).metadata or {}).get(b"format"), path)
        yield
    except (OSError, KeyError, pa.ArrowException) as error:
        raise InputError.single(
            path, f"cannot be read: {str(error)[:200]}", "read the evidence again: meshlab incident ingest"
        ) from None


def among(column: pa.Array, *wanted: str) -> np.ndarray:
    """Return a mask of the rows whose value is one of `wanted`."""
    import numpy as np

    encoded = column.dictionary_encode()
    return np.array([one in wanted for one in encoded.dictionary.to_pylist()], bool).take(
        np.asarray(encoded.indices)
    )


def values(batch: pa.RecordBatch, names: Sequence[str]) -> Iterator[tuple[Any, ...]]:
    """Yield these columns of each row as Python values."""
    each = (batch[name] for name in names)
    return zip(
        *(one.to_pylist() if one.null_count else one.to_numpy(False).tolist() for one in each), strict=True
    )


def file_ranges(batch: pa.RecordBatch) -> Iterator[tuple[str, slice]]:
    """Yield each file of a batch with the range of its rows."""
    import numpy as np

    edges = np.flatnonzero(np.diff(batch["file"].indices.to_numpy(), prepend=-1, append=-1)).tolist()
    return ((batch["file"][begin].as_py(), slice(begin, end)) for begin, end in pairwise(edges))


def midpoints(batch: pa.RecordBatch) -> np.ndarray:
    """Return the middle of each row's time interval in Unix seconds, or NaN if it has no timestamp."""
    import numpy as np

    with np.errstate(invalid="ignore"):
        return np.asarray(np.add(batch["earliest"], batch["latest"]) / 2)


def _schema(kind: type) -> pa.Schema:
    import pyarrow as pa

    types = {
        int: pa.int64(),
        float: pa.float64(),
        float | None: pa.float64(),
        str: pa.dictionary(pa.int32(), pa.string()),
    }
    hints = get_type_hints(kind).items()
    return pa.schema([(name, pa.string() if name in _TEXTS else types[hint]) for name, hint in hints])
