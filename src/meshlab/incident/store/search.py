"""Search the original lines of an incident, whether or not a parser understood them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, NamedTuple

import orjson

from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.parse.names import program_of
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import again
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import CONCLUDED, FILE, Concluded, Entry, columns, fields_of, made

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_CHUNK = 4 << 20
_MAX_RECORD = 64 << 10
"""Bytes of one record that signatures see."""
_READERS = {reader.name: reader for reader in READERS}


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

    def row(self) -> Row:
        """Return the record as a row, parsing it in full if only its shape was stored."""
        entry, when = self.entry, self.concluded
        text, fields = entry.text, entry.fields
        if entry.reader:
            record = again(_READERS[entry.reader], self.original, entry.line)
            text, fields = record.text, fields_of(record)
        return Row(
            when.earliest,
            when.latest,
            entry.stream,
            when.component,
            entry.kind,
            text,
            entry.file,
            entry.line,
            severity=entry.level or "info",
            actor=self.program,
            keys=orjson.loads(fields) if fields else {},
            took=entry.took,
        )


def search(folder: Path, expressions: Sequence[Any], kinds: Sequence[str]) -> Iterator[Candidate]:
    """Yield the records that have one of `kinds`, or a line that matches one of the compiled byte expressions."""
    import numpy as np

    batches = columns(folder / FILE, Entry._fields), columns(folder / CONCLUDED, Concluded._fields)
    for entries, concluded in zip(*batches, strict=True):
        files = entries["file"].dictionary_encode().indices.to_numpy()
        starts = np.flatnonzero(np.diff(files, prepend=-1)).tolist()
        for start, end in zip(starts, [*starts[1:], len(files)], strict=False):
            yield from _search_file(folder, entries[start:end], concluded[start:end], expressions, kinds)


def _search_file(
    folder: Path,
    entries: pa.RecordBatch,
    concluded: pa.RecordBatch,
    expressions: Sequence[Any],
    kinds: Sequence[str],
) -> Iterator[Candidate]:
    import numpy as np
    import pyarrow as pa
    import pyarrow.compute as compute

    name = entries["file"][0].as_py()
    program, starts = program_of(name), entries["offset"].to_numpy()
    ends = starts + entries["length"].to_numpy()
    chosen = compute.is_in(entries["kind"], pa.array(kinds, pa.string())).to_numpy(zero_copy_only=False)
    with (folder / SOURCES / name).open("rb") as file:
        lines = _matching_lines(file, int(starts.min()), int(ends.max()), expressions)
        chosen = chosen | (np.searchsorted(lines[:, 0], ends) > np.searchsorted(lines[:, 1], starts, "right"))
        mask = pa.array(chosen)
        for entry, when in zip(
            made(Entry, entries.filter(mask)), made(Concluded, concluded.filter(mask)), strict=True
        ):
            if when.duplicate:
                continue
            original = b""
            if entry.reader or entry.form != "object":
                file.seek(entry.offset)
                original = file.read(entry.length if entry.reader else min(entry.length, _MAX_RECORD))
                # A Kubernetes object on one line also holds its spec and past states.
                if not entry.reader and original[:1] == b"{" and b'"metadata":' in original and entry.kind:
                    original = b""
            yield Candidate(entry, when, entry.program or program, original)


def _matching_lines(file: BinaryIO, start: int, end: int, expressions: Sequence[Any]) -> np.ndarray[Any, Any]:
    """Return the start and end offset of each matching line in a byte range, in order."""
    import numpy as np

    found = set()
    file.seek(start)
    while start < end and (chunk := file.read(min(_CHUNK, end - start)) + file.readline(_MAX_RECORD)):
        for expression in expressions:
            position = 0
            while position < len(chunk) and (match := expression.search(chunk, position)):
                position = chunk.find(b"\n", match.end()) + 1 or len(chunk)
                found.add((start + chunk.rfind(b"\n", 0, match.start()) + 1, start + position))
        start += len(chunk)
    return np.array(sorted(found), np.int64).reshape(-1, 2)
