"""Read stored records as evidence rows or chronological events, together with their original lines."""

from __future__ import annotations

import math
from collections.abc import Generator, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, NamedTuple

import orjson

from meshlab.incident.collect.files.store import SOURCES, changed
from meshlab.incident.collect.times import rfc3339 as rfc3339
from meshlab.incident.parse.names import program_of
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import OBJECT, again
from meshlab.incident.store.folded import Line, folded
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import (
    CONCLUDED,
    FILE,
    Concluded,
    Entry,
    among,
    fields_of,
    joined,
    midpoints,
    table,
    values,
)
from meshlab.model import InputError

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

LONGEST_RAW = 64 << 10
"""The limit on the original text shown for one record."""
_SHOWN = ("file", "line", "offset", "length", "kind", "text", "reader")
_READERS = {reader.name: reader for reader in READERS}
_AT_ONCE = 10_000
_MAX_OPEN = 64
"""A support bundle can hold more files than a process may have open (256 by default on macOS)."""


def reparse(reader: str, original: bytes, line: int) -> LogRecord:
    """Parse a line of which only the shape was stored."""
    return again(_READERS[reader], original, line)


class Candidate(NamedTuple):
    """A stored record and its original bytes, which are empty for a part of a YAML or JSON object."""

    entry: Entry
    concluded: Concluded
    program: str
    original: bytes

    @property
    def searchable(self) -> bytes:
        """The parsed message, the original text and the parsed fields, each starting a line."""
        message, fields = (text.encode("utf-8", "replace") for text in (self.entry.text, self.entry.fields))
        return b"\n".join((message, self.original, fields))

    def parsed(self) -> Entry:
        """Return the entry with its text and fields, parsing the line if only its shape was stored."""
        if not self.entry.reader:
            return self.entry
        record = reparse(self.entry.reader, self.original, self.entry.line)
        return self.entry._replace(text=record.text, fields=fields_of(record), reader="")

    def row(self, suffix: str = "") -> Row:
        """Return the record as a row, with `suffix` appended to its text."""
        entry = self.parsed()
        resolved = self.concluded
        return Row(
            resolved.earliest,
            resolved.latest,
            entry.stream,
            resolved.component,
            entry.kind,
            entry.text + suffix,
            entry.file,
            entry.line,
            severity=entry.level or "info",
            actor=self.program,
            keys=orjson.loads(entry.fields) if entry.fields else {},
            took=entry.took,
        )


class SourceFiles:
    """Reads original records from the copied files of an incident folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder / SOURCES
        self._open: dict[str, BinaryIO] = {}

    def record(self, file: str, offset: int, length: int) -> bytes:
        """Return the original bytes of a record."""
        if file not in self._open:
            if len(self._open) >= _MAX_OPEN:
                self._open.pop(next(iter(self._open))).close()
            self._open[file] = (self._folder / file).open("rb")
        self._open[file].seek(offset)
        return self._open[file].read(length)

    def stored(self, batch: pa.RecordBatch, *, originals: bool = False) -> Iterator[Candidate]:
        """Yield the records of a batch with all columns. Without `originals`, read only the lines stored as shapes."""
        entries = map(Entry._make, values(batch, Entry._fields))
        for entry, resolved in zip(entries, values(batch, Concluded._fields), strict=True):
            length = entry.length if entry.reader else min(entry.length, LONGEST_RAW)
            wanted = entry.reader or (originals and entry.form != OBJECT)
            original = self.record(entry.file, entry.offset, length) if wanted else b""
            # A Kubernetes object on one line also holds its spec and past states.
            if not entry.reader and original[:1] == b"{" and b'"metadata":' in original and entry.kind:
                original = b""
            yield Candidate(
                entry, Concluded._make(resolved), entry.program or program_of(entry.file), original
            )

    def __enter__(self) -> SourceFiles:
        return self

    def __exit__(self, *_: object) -> None:
        for file in self._open.values():
            file.close()


def rows(
    folder: Path, *, of_note: bool = True, bursts: bool = False, whose: tuple[str, str] | None = None
) -> Iterator[Row]:
    """Yield stored records as rows, in ingestion order.

    Parameters
    ----------
    classified_only
        Skip duplicates and records without an event kind.
    fold_bursts
        Replace each burst of similar lines with its first line and a count.
    logged_by
        Keep only the records of this component and program.
    """

    def iter_batches(names: Sequence[str]) -> Iterator[pa.RecordBatch]:
        for batch in joined(folder, names):
            if of_note:
                batch = batch.filter(~among(batch["kind"], "") & (batch["duplicate"].to_numpy() == 0))
            yield batch.filter(among(batch["component"], whose[0])) if whose else batch

    def iter_lines() -> Iterator[Line]:
        for batch in iter_batches(("kind", "file", "text")):
            timed = batch.append_column("time", midpoints(batch))
            yield from values(timed, ("component", "kind", "file", "text", "time"))

    suffixes = folded(iter_lines()) if bursts else {}
    end = 0
    with SourceFiles(folder) as sources:
        for batch in iter_batches(Entry._fields):
            begin, end = end, end + batch.num_rows
            indices = [index for index in range(begin, end) if not bursts or index in suffixes]
            records = sources.stored(batch.take([index - begin for index in indices])) if indices else ()
            for index, record in zip(indices, records, strict=True):
                if whose is None or whose[1] == record.program:
                    yield record.row(suffixes.get(index, ""))


def speakers(folder: Path) -> set[tuple[str, str]]:
    """Return the distinct component and program pairs in a store."""
    import pyarrow as pa

    names = ["component", "program", "file"]
    tables = (pa.table(batch) for batch in joined(folder, names[1:]))
    groups = (chunk.group_by(names, use_threads=False).aggregate([]) for chunk in tables)
    distinct = (row for chunk in groups for row in values(chunk, names))
    return {(component, program or program_of(file)) for component, program, file in distinct}


def events(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield all records chronologically, for `meshlab incident events`.

    A record without a timestamp follows its predecessor in the same file.

    Raises
    ------
    InputError
        The folder has no stored logs, or a file changed after ingestion.
    """
    import numpy as np

    files = table(folder / FILE, ("file",))["file"]
    insist_unchanged(folder)
    sort_keys = _keys(files, table(folder / CONCLUDED, Concluded._fields))
    yield from said_at(folder, np.argsort(sort_keys, kind="stable"))


def insist_unchanged(folder: Path) -> None:
    """Check the hashes of the copied files, because stored byte offsets are invalid after a change.

    Raises
    ------
    InputError
        A file is missing or changed. The error names the first one.
    """
    for name in changed(folder)[:1]:
        hint = "read the evidence again: meshlab incident ingest"
        raise InputError.single(folder / SOURCES / name, "is missing or was changed since it was read", hint)


def said_at(folder: Path, places: np.ndarray) -> Generator[dict[str, Any], None, None]:
    """Yield the events at these row indices, in the given order, each with its original text."""
    entries = table(folder / FILE, _SHOWN)
    resolutions = table(folder / CONCLUDED, Concluded._fields)
    with SourceFiles(folder) as sources:
        for begin in range(0, len(places), _AT_ONCE):
            batch_indices = places[begin : begin + _AT_ONCE]
            batches = entries.take(batch_indices).to_pylist(), resolutions.take(batch_indices).to_pylist()
            for entry, resolved in zip(*batches, strict=True):
                text = entry["text"]
                reader = entry["reader"]
                length = entry["length"] if reader else min(entry["length"], LONGEST_RAW)
                record = sources.record(entry["file"], entry["offset"], length)
                yield {
                    "from": rfc3339(resolved["earliest"]),
                    "to": rfc3339(resolved["latest"]),
                    "component": resolved["component"],
                    "kind": entry["kind"],
                    "text": reparse(reader, record, entry["line"]).text if reader else text,
                    "file": entry["file"],
                    "line": entry["line"],
                    "raw": record[:LONGEST_RAW].decode("utf-8", "replace"),
                }


def _keys(files: pa.ChunkedArray, concluded: pa.Table) -> list[float]:
    """Return the time to sort each record by. Undated records inherit the previous time in their file."""
    keys: list[float] = []
    previous_file = ""
    last_time = math.inf
    names = chain.from_iterable(chunk.to_pylist() for chunk in files.chunks)
    times = (concluded[end].to_numpy().tolist() for end in ("earliest", "latest"))
    for file, earliest, latest in zip(names, *times, strict=True):
        if file != previous_file:
            previous_file = file
            last_time = math.inf
        if latest < math.inf:
            last_time = (earliest + latest) / 2
        keys.append(last_time)
    return keys
