"""What an incident's folder keeps, as rows: in the order of time, each with the line that says it."""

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
"""Bytes of a record that are shown as it was written."""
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
        when = self.concluded
        return Row(
            when.earliest,
            when.latest,
            entry.stream,
            when.component,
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
    """The files of an incident's folder, from which records are read again."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder / SOURCES
        self._open: dict[str, BinaryIO] = {}

    def record(self, file: str, offset: int, length: int) -> bytes:
        """Gives a record as it was written."""
        if file not in self._open:
            if len(self._open) >= _MAX_OPEN:
                self._open.pop(next(iter(self._open))).close()
            self._open[file] = (self._folder / file).open("rb")
        self._open[file].seek(offset)
        return self._open[file].read(length)

    def stored(self, batch: pa.RecordBatch, *, originals: bool = False) -> Iterator[Candidate]:
        """Yield the records of a batch with all columns. Without `originals`, read only the lines stored as shapes."""
        entries = map(Entry._make, values(batch, Entry._fields))
        for entry, when in zip(entries, values(batch, Concluded._fields), strict=True):
            length = entry.length if entry.reader else min(entry.length, LONGEST_RAW)
            wanted = entry.reader or (originals and entry.form != OBJECT)
            original = self.record(entry.file, entry.offset, length) if wanted else b""
            # A Kubernetes object on one line also holds its spec and past states.
            if not entry.reader and original[:1] == b"{" and b'"metadata":' in original and entry.kind:
                original = b""
            yield Candidate(entry, Concluded._make(when), entry.program or program_of(entry.file), original)

    def __enter__(self) -> SourceFiles:
        return self

    def __exit__(self, *_: object) -> None:
        for file in self._open.values():
            file.close()


def rows(
    folder: Path, *, of_note: bool = True, bursts: bool = False, whose: tuple[str, str] | None = None
) -> Iterator[Row]:
    """Gives what was said, in the order in which it was read: everything, or only what is of note.

    Of `bursts` of lines that say the same, only the first is given, and how many they were. `whose` is the
    component and the program that alone are listened to.
    """

    def kept(names: Sequence[str]) -> Iterator[pa.RecordBatch]:
        for batch in joined(folder, names):
            if of_note:
                batch = batch.filter(~among(batch["kind"], "") & (batch["duplicate"].to_numpy() == 0))
            yield batch.filter(among(batch["component"], whose[0])) if whose else batch

    def lines() -> Iterator[Line]:
        for batch in kept(("kind", "file", "text")):
            timed = batch.append_column("time", midpoints(batch))
            yield from values(timed, ("component", "kind", "file", "text", "time"))

    suffixes = folded(lines()) if bursts else {}
    end = 0
    with SourceFiles(folder) as sources:
        for batch in kept(Entry._fields):
            begin, end = end, end + batch.num_rows
            places = [place for place in range(begin, end) if not bursts or place in suffixes]
            records = sources.stored(batch.take([place - begin for place in places])) if places else ()
            for place, one in zip(places, records, strict=True):
                if whose is None or whose[1] == one.program:
                    yield one.row(suffixes.get(place, ""))


def speakers(folder: Path) -> set[tuple[str, str]]:
    """Gives the component and the program of all that said anything."""
    import pyarrow as pa

    names = ["component", "program", "file"]
    tables = (pa.table(batch) for batch in joined(folder, names[1:]))
    groups = (one.group_by(names, use_threads=False).aggregate([]) for one in tables)
    distinct = (row for one in groups for row in values(one, names))
    return {(component, program or program_of(file)) for component, program, file in distinct}


def events(folder: Path) -> Iterator[dict[str, Any]]:
    """Gives everything that was said in the order of time, for `meshlab incident events`.

    What has no time of its own stands after what was said before it in the same file.

    Raises
    ------
    InputError
        The folder keeps no lines, or a file of it was changed since it was read.
    """
    import numpy as np

    files = table(folder / FILE, ("file",))["file"]
    insist_unchanged(folder)
    yield from said_at(
        folder, np.argsort(_keys(files, table(folder / CONCLUDED, Concluded._fields)), kind="stable")
    )


def insist_unchanged(folder: Path) -> None:
    """Refuses a folder in which a place no longer means what it did: a file, by its hash, and bytes in it.

    Raises
    ------
    InputError
        It is such a one; names the first file.
    """
    for name in changed(folder)[:1]:
        hint = "read the evidence again: meshlab incident ingest"
        raise InputError.single(folder / SOURCES / name, "is missing or was changed since it was read", hint)


def said_at(folder: Path, places: np.ndarray) -> Generator[dict[str, Any], None, None]:
    """Gives what stands at some places of what is kept, in their order, each with its line as it was written."""
    kept = table(folder / FILE, _SHOWN)
    concluded = table(folder / CONCLUDED, Concluded._fields)
    with SourceFiles(folder) as sources:
        for begin in range(0, len(places), _AT_ONCE):
            now = places[begin : begin + _AT_ONCE]
            some = kept.take(now).to_pylist(), concluded.take(now).to_pylist()
            for one, when in zip(*some, strict=True):
                text = one["text"]
                reader = one["reader"]
                length = one["length"] if reader else min(one["length"], LONGEST_RAW)
                record = sources.record(one["file"], one["offset"], length)
                yield {
                    "from": rfc3339(when["earliest"]),
                    "to": rfc3339(when["latest"]),
                    "component": when["component"],
                    "kind": one["kind"],
                    "text": reparse(reader, record, one["line"]).text if reader else text,
                    "file": one["file"],
                    "line": one["line"],
                    "raw": record[:LONGEST_RAW].decode("utf-8", "replace"),
                }


def _keys(files: pa.ChunkedArray, concluded: pa.Table) -> list[float]:
    """Gives the place of each thing said in the order of time."""
    keys: list[float] = []
    before = ""
    last = math.inf
    names = chain.from_iterable(chunk.to_pylist() for chunk in files.chunks)
    times = (concluded[end].to_numpy().tolist() for end in ("earliest", "latest"))
    for file, earliest, latest in zip(names, *times, strict=True):
        if file != before:
            before = file
            last = math.inf
        if latest < math.inf:
            last = (earliest + latest) / 2
        keys.append(last)
    return keys
