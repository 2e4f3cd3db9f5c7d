"""Read stored log records as evidence rows or chronological events, together with their original lines.

For routine lines, the store holds only the shape: the timestamp, level and position, without the message. These
lines are parsed again from the copied file when they are read.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Iterator, Sequence
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, NamedTuple

import orjson

from meshlab.incident.collect.files.store import SOURCES, find_changed_copies
from meshlab.incident.collect.times import format_rfc3339 as format_rfc3339
from meshlab.incident.parse.located import OBJECT, parse_deferred_bytes
from meshlab.incident.parse.names import infer_program
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.store.burst_folding import FoldableLine, fold_lines
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import (
    ENTRIES_FILE,
    RESOLUTIONS_FILE,
    EntryResolution,
    StoredEntry,
    compute_midpoints,
    is_in,
    iter_values,
    read_columns,
    read_joined_batches,
    serialize_fields,
)
from meshlab.model import InputError

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

MAX_RAW_BYTES = 64 << 10
"""The limit on the original text shown for one record."""
_EVENT_COLUMNS = ("file", "line", "offset", "length", "kind", "text", "reader")
_READERS = {reader.name: reader for reader in READERS}
_BATCH_ROWS = 10_000
_MAX_OPEN_FILES = 64
"""A support bundle can hold more files than a process may have open (256 by default on macOS)."""


def reparse(reader: str, original: bytes, line: int) -> LogRecord:
    """Parse a line of which only the shape was stored."""
    return parse_deferred_bytes(_READERS[reader], original, line)


class StoredRecord(NamedTuple):
    """A stored record and its original bytes, which are empty for a part of a YAML or JSON object."""

    entry: StoredEntry
    resolved: EntryResolution
    program: str
    original: bytes

    @property
    def searchable(self) -> bytes:
        """The parsed message, the original text and the parsed fields, each starting a line."""
        message, fields = (text.encode("utf-8", "replace") for text in (self.entry.text, self.entry.fields))
        return b"\n".join((message, self.original, fields))

    def parse_entry(self) -> StoredEntry:
        """Return the entry with its text and fields, parsing the line if only its shape was stored."""
        if not self.entry.reader:
            return self.entry
        record = reparse(self.entry.reader, self.original, self.entry.line)
        return self.entry._replace(text=record.text, fields=serialize_fields(record), reader="")

    def to_row(self, suffix: str = "") -> EvidenceRow:
        """Return the record as a row, with `suffix` appended to its text."""
        entry = self.parse_entry()
        resolution = self.resolved
        return EvidenceRow(
            resolution.earliest,
            resolution.latest,
            entry.stream,
            resolution.component,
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
        self._open_files: dict[str, BinaryIO] = {}

    def read_bytes(self, file: str, offset: int, length: int) -> bytes:
        """Return the original bytes of a record."""
        if file not in self._open_files:
            if len(self._open_files) >= _MAX_OPEN_FILES:
                self._open_files.pop(next(iter(self._open_files))).close()
            self._open_files[file] = (self._folder / file).open("rb")
        self._open_files[file].seek(offset)
        return self._open_files[file].read(length)

    def iter_records(self, batch: pa.RecordBatch, *, originals: bool = False) -> Iterator[StoredRecord]:
        """Yield the records of a batch with all columns. Without `originals`, read only the lines stored as shapes."""
        entries = map(StoredEntry._make, iter_values(batch, StoredEntry._fields))
        for entry, resolution in zip(entries, iter_values(batch, EntryResolution._fields), strict=True):
            length = entry.length if entry.reader else min(entry.length, MAX_RAW_BYTES)
            needs_original = entry.reader or (originals and entry.form != OBJECT)
            original = self.read_bytes(entry.file, entry.offset, length) if needs_original else b""
            # A Kubernetes object on one line also holds its spec and past states.
            if not entry.reader and original[:1] == b"{" and b'"metadata":' in original and entry.kind:
                original = b""
            yield StoredRecord(
                entry, EntryResolution._make(resolution), entry.program or infer_program(entry.file), original
            )

    def __enter__(self) -> SourceFiles:
        return self

    def __exit__(self, *_: object) -> None:
        for file in self._open_files.values():
            file.close()


def iter_evidence_rows(
    folder: Path,
    *,
    classified_only: bool = True,
    fold_bursts: bool = False,
    logged_by: tuple[str, str] | None = None,
) -> Iterator[EvidenceRow]:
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
        for batch in read_joined_batches(folder, names):
            if classified_only:
                batch = batch.filter(~is_in(batch["kind"], "") & (batch["duplicate"].to_numpy() == 0))
            yield batch.filter(is_in(batch["component"], logged_by[0])) if logged_by else batch

    def iter_lines() -> Iterator[FoldableLine]:
        for batch in iter_batches(("kind", "file", "text")):
            timed_batch = batch.append_column("time", compute_midpoints(batch))
            yield from iter_values(timed_batch, ("component", "kind", "file", "text", "time"))

    suffixes = fold_lines(iter_lines()) if fold_bursts else {}
    end = 0
    with SourceFiles(folder) as sources:
        for batch in iter_batches(StoredEntry._fields):
            begin, end = end, end + batch.num_rows
            indices = [index for index in range(begin, end) if not fold_bursts or index in suffixes]
            records = (
                sources.iter_records(batch.take([index - begin for index in indices])) if indices else ()
            )
            for index, record in zip(indices, records, strict=True):
                if logged_by is None or logged_by[1] == record.program:
                    yield record.to_row(suffixes.get(index, ""))


def find_log_writers(folder: Path) -> set[tuple[str, str]]:
    """Return the distinct component and program pairs in a store."""
    import pyarrow as pa

    names = ["component", "program", "file"]
    tables = (pa.table(batch) for batch in read_joined_batches(folder, names[1:]))
    groups = (chunk.group_by(names, use_threads=False).aggregate([]) for chunk in tables)
    distinct = (row for chunk in groups for row in iter_values(chunk, names))
    return {(component, program or infer_program(file)) for component, program, file in distinct}


def iter_events(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield all records chronologically, for `meshlab incident events`.

    A record without a timestamp follows its predecessor in the same file.

    Raises
    ------
    InputError
        The folder has no stored logs, or a file changed after ingestion.
    """
    import numpy as np

    files = read_columns(folder / ENTRIES_FILE, ("file",))["file"]
    require_unchanged_sources(folder)
    sort_keys = _compute_sort_keys(files, read_columns(folder / RESOLUTIONS_FILE, EntryResolution._fields))
    yield from iter_events_at(folder, np.argsort(sort_keys, kind="stable"))


def require_unchanged_sources(folder: Path) -> None:
    """Check the hashes of the copied files, because stored byte offsets are invalid after a change.

    Raises
    ------
    InputError
        A file is missing or changed. The error names the first one.
    """
    for name in find_changed_copies(folder)[:1]:
        hint = "read the evidence again: meshlab incident ingest"
        raise InputError.single(folder / SOURCES / name, "is missing or was changed since it was read", hint)


def iter_events_at(folder: Path, indices: np.ndarray) -> Generator[dict[str, Any]]:
    """Yield the events at these row indices, in the given order, each with its original text."""
    entries = read_columns(folder / ENTRIES_FILE, _EVENT_COLUMNS)
    resolutions = read_columns(folder / RESOLUTIONS_FILE, EntryResolution._fields)
    with SourceFiles(folder) as sources:
        for begin in range(0, len(indices), _BATCH_ROWS):
            batch_indices = indices[begin : begin + _BATCH_ROWS]
            batches = entries.take(batch_indices).to_pylist(), resolutions.take(batch_indices).to_pylist()
            for entry, resolution in zip(*batches, strict=True):
                text = entry["text"]
                reader = entry["reader"]
                length = entry["length"] if reader else min(entry["length"], MAX_RAW_BYTES)
                record = sources.read_bytes(entry["file"], entry["offset"], length)
                yield {
                    "from": format_rfc3339(resolution["earliest"]),
                    "to": format_rfc3339(resolution["latest"]),
                    "component": resolution["component"],
                    "kind": entry["kind"],
                    "text": reparse(reader, record, entry["line"]).text if reader else text,
                    "file": entry["file"],
                    "line": entry["line"],
                    "raw": record[:MAX_RAW_BYTES].decode("utf-8", "replace"),
                }


def _compute_sort_keys(files: pa.ChunkedArray, resolutions: pa.Table) -> list[float]:
    """Return the time to sort each record by. Undated records inherit the previous time in their file."""
    keys: list[float] = []
    previous_file = ""
    last_time = math.inf
    names = chain.from_iterable(chunk.to_pylist() for chunk in files.chunks)
    times = (resolutions[end].to_numpy().tolist() for end in ("earliest", "latest"))
    for file, earliest, latest in zip(names, *times, strict=True):
        if file != previous_file:
            previous_file = file
            last_time = math.inf
        if latest < math.inf:
            last_time = (earliest + latest) / 2
        keys.append(last_time)
    return keys
