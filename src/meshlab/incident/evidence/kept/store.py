"""What was read, kept in columns: written while it is read, so that memory does not grow with the evidence."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from itertools import repeat
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Generic, NamedTuple, TypeVar, get_type_hints

import orjson

from meshlab.incident.evidence.pieces import Piece, Run
from meshlab.incident.evidence.readers.interface import Said
from meshlab.model import InputError

if TYPE_CHECKING:
    import pyarrow as pa

FILE, CONCLUDED = "evidence.parquet", "concluded.parquet"
_BATCH = 50_000
T = TypeVar("T", bound=tuple)  # type: ignore[type-arg]


class Entry(NamedTuple):
    """One thing that was said, as it is kept: nothing is concluded yet.

    `seconds` is the stamp as written (None where there is none) on the clock `stream`; `of` is what it is about in
    the words of who wrote it; `fields` is JSON, empty where nothing of note was said. `reader` is who gives text and
    fields of a line that was only glanced at: they are not kept.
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


def entry(piece: Piece, file: str, stream: str, own: str = "") -> Entry:
    """Gives a piece of a file as it is kept; `own` is the machine that the file is of, where its place says so."""
    said, glanced = piece.said, piece.glanced is not None
    stamp = said.stamp
    of, program = said.of, said.program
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
        program,
        of or own,
        said.level,
        said.kind,
        "" if glanced else said.text,
        fields_of(said),
        piece.reader if glanced else "",
    )


def entries(run: Run, file: str, streams: Sequence[str], own: str = "") -> list[Iterable[object]]:
    """Gives what `entry` does for many lines, column by column."""
    shapes, number = run.shapes, len(run.shapes)
    return [
        repeat(file, number),
        range(run.line, run.line + number),
        repeat(1, number),
        run.offsets,
        run.lengths,
        streams,
        run.seconds,
        [shape.resolution for shape in shapes],
        [shape.lacks for shape in shapes],
        run.took,
        [shape.program for shape in shapes],
        [shape.about(text) or own for shape, text in zip(shapes, run.texts, strict=True)],
        [shape.level for shape in shapes],
        [shape.kind for shape in shapes],
        repeat("", number),
        repeat("", number),
        [shape.reader for shape in shapes],
    ]


def fields_of(said: Said) -> str:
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

    What has no time of its own lies between minus and plus infinity.
    """

    component: str
    earliest: float
    latest: float


class Writer(Generic[T]):
    """Keeps rows of one kind in a Parquet file; a file that was not closed is none, and is written anew.

    One batch is encoded and packed by another thread while the next is read.
    """

    def __init__(self, path: Path, kind: type[T]) -> None:
        import pyarrow.parquet as parquet

        self._path = path
        self._part = path.with_name(path.name + ".part")
        self._schema = _schema(kind)
        words = [name for name, hint in get_type_hints(kind).items() if hint is str]
        self._file = parquet.ParquetWriter(
            self._part, self._schema, compression="zstd", use_dictionary=words, write_statistics=["line"]
        )
        self._beside = ThreadPoolExecutor(1, "meshlab-writes")
        self._writing: Future[None] | None = None
        self._columns: list[list[object]] = [[] for _ in self._schema]

    def add(self, one: T) -> None:
        """Keeps a row."""
        for column, value in zip(self._columns, one, strict=True):
            column.append(value)
        if len(self._columns[0]) >= _BATCH:
            self._flush()

    def extend(self, columns: Iterable[Iterable[object]]) -> None:
        """Keeps many rows, given as columns of plain values."""
        for column, values in zip(self._columns, columns, strict=True):
            column.extend(values)
        while len(self._columns[0]) >= _BATCH:
            self._flush()

    def put(self, columns: Sequence[pa.Array]) -> None:
        """Keeps many rows at once, given as arrays; not to be mixed with the other ways."""
        import pyarrow as pa

        self._written()
        batch = pa.record_batch(columns, schema=self._schema)
        self._writing = self._beside.submit(self._file.write_batch, batch, row_group_size=_BATCH)

    def _written(self) -> None:
        writing, self._writing = self._writing, None
        if writing is not None:
            writing.result()

    def _flush(self) -> None:
        import pyarrow as pa

        if self._columns[0]:
            self.put(
                [pa.array(c[:_BATCH], of.type) for c, of in zip(self._columns, self._schema, strict=True)]
            )
            for column in self._columns:
                del column[:_BATCH]

    def __enter__(self) -> Writer[T]:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            with self._file, self._beside:
                if kind is None:
                    self._flush()
                    self._written()
            if kind is None:
                self._part.replace(self._path)
        finally:
            self._part.unlink(missing_ok=True)


def columns(path: Path, names: Sequence[str]) -> Iterator[pa.RecordBatch]:
    """Gives columns of what a file keeps, in the order in which it was written, some rows at a time.

    Raises
    ------
    InputError
        It is not there, or is no such file.
    """
    import pyarrow.parquet as parquet

    with _readable(path):
        yield from parquet.ParquetFile(path).iter_batches(_BATCH, columns=list(names))


def table(path: Path, names: Sequence[str]) -> pa.Table:
    """Gives whole columns of what a file keeps; raises what `columns` does."""
    import pyarrow.parquet as parquet

    with _readable(path):
        return parquet.ParquetFile(path).read(columns=list(names))


@contextmanager
def _readable(path: Path) -> Iterator[None]:
    import pyarrow as pa

    if not path.exists():
        hint = "meshlab incident ingest PATH… makes a folder that has"
        raise InputError.single(path.parent, "is no folder of an incident that was made of files", hint)
    try:
        yield
    except (OSError, KeyError, pa.ArrowException) as error:
        raise InputError.single(
            path, f"cannot be read: {str(error)[:200]}", "read the evidence again: meshlab incident ingest"
        ) from None


def made(kind: type[T], batch: pa.RecordBatch) -> Iterator[T]:
    """Gives the rows of a batch that has all columns of their kind."""
    make = kind._make  # type: ignore[attr-defined]
    return map(make, zip(*(column.to_pylist() for column in batch.columns), strict=True))


def _schema(kind: type) -> pa.Schema:
    import pyarrow as pa

    types = {int: pa.int64(), float: pa.float64(), float | None: pa.float64(), str: pa.string()}
    return pa.schema([(name, types[hint]) for name, hint in get_type_hints(kind).items()])
