"""What an incident's folder keeps, as rows: in the order of time, each with the line that says it."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

import orjson

from meshlab.incident.collect.files.store import SOURCES, changed
from meshlab.incident.collect.times import rfc3339 as rfc3339
from meshlab.incident.parse.names import program_of
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import again
from meshlab.incident.store.folded import Line, folded
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import (
    CONCLUDED,
    FILE,
    Concluded,
    Entry,
    columns,
    fields_of,
    made,
    table,
)
from meshlab.model import InputError

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

    _Batches = tuple[pa.RecordBatch, pa.RecordBatch]

LONGEST_RAW = 64 << 10
"""Bytes of a record that are shown as it was written."""
_SHOWN = ("file", "line", "offset", "length", "kind", "text", "reader")
_READERS = {reader.name: reader for reader in READERS}
_AT_ONCE = 10_000
_MAX_OPEN = 64
"""A support bundle can hold more files than a process may have open (256 by default on macOS)."""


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
    kept = partial(_kept, folder, of_note, whose[0] if whose else None)
    told = folded(_lines(kept(("kind", "file", "text")))) if bursts else None
    with SourceFiles(folder) as sources:
        for one, when, more in _said(kept(Entry._fields), told):
            if whose is not None and whose[1] != (one.program or program_of(one.file)):
                continue
            text, fields = one.text, one.fields
            if one.reader:
                record = sources.record(one.file, one.offset, one.length)
                full = again(_READERS[one.reader], record, one.line)
                text, fields = full.text, fields_of(full)
            yield Row(
                when.earliest,
                when.latest,
                one.stream,
                when.component,
                one.kind,
                text + more,
                one.file,
                one.line,
                severity=one.level or "info",
                actor=one.program or program_of(one.file),
                keys=orjson.loads(fields) if fields else {},
                took=one.took,
            )


def speakers(folder: Path) -> set[tuple[str, str]]:
    """Gives the component and the program of all that said anything."""
    said = table(folder / FILE, ("program", "file"))
    said = said.append_column("component", table(folder / CONCLUDED, ("component",))["component"])
    distinct = (
        said.unify_dictionaries().group_by(said.column_names, use_threads=False).aggregate([]).to_pylist()
    )
    return {(one["component"], one["program"] or program_of(one["file"])) for one in distinct}


def _kept(folder: Path, of_note: bool, component: str | None, names: Sequence[str]) -> Iterator[_Batches]:
    """Gives columns of what was said, beside what was concluded of it."""
    import pyarrow.compute as compute

    conclusions = columns(folder / CONCLUDED, Concluded._fields)
    for said, concluded in zip(columns(folder / FILE, names), conclusions, strict=True):
        if of_note:
            noted = compute.and_(
                compute.not_equal(said["kind"], ""), compute.equal(concluded["duplicate"], 0)
            )
            said, concluded = said.filter(noted), concluded.filter(noted)
        if component is not None:
            there = compute.equal(concluded["component"], component)
            said, concluded = said.filter(there), concluded.filter(there)
        yield said, concluded


def _lines(batches: Iterable[_Batches]) -> Iterator[Line]:
    import pyarrow.compute as compute

    for said, concluded in batches:
        times = compute.divide(compute.add(concluded["earliest"], concluded["latest"]), 2)
        each = concluded["component"], said["kind"], said["file"], said["text"], times
        yield from zip(*(column.to_numpy(zero_copy_only=False).tolist() for column in each), strict=True)


def _said(
    batches: Iterable[_Batches], told: Mapping[int, str] | None
) -> Iterator[tuple[Entry, Concluded, str]]:
    """Gives all rows, or those at some places with what is added to their words."""
    import pyarrow as pa

    places, begin = sorted(told or ()), 0
    for said, concluded in batches:
        end, more = begin + said.num_rows, [""] * said.num_rows
        if told is not None:
            here = places[bisect_left(places, begin) : bisect_left(places, end)]
            chosen = pa.array([place - begin for place in here], pa.int64())
            said, concluded, more = said.take(chosen), concluded.take(chosen), [told[place] for place in here]
        yield from zip(made(Entry, said), made(Concluded, concluded), more, strict=True)
        begin = end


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
    kept, concluded = table(folder / FILE, _SHOWN), table(folder / CONCLUDED, Concluded._fields)
    with SourceFiles(folder) as sources:
        for begin in range(0, len(places), _AT_ONCE):
            now = places[begin : begin + _AT_ONCE]
            some = kept.take(now).to_pylist(), concluded.take(now).to_pylist()
            for one, when in zip(*some, strict=True):
                text, reader = one["text"], one["reader"]
                length = one["length"] if reader else min(one["length"], LONGEST_RAW)
                record = sources.record(one["file"], one["offset"], length)
                yield {
                    "from": rfc3339(when["earliest"]),
                    "to": rfc3339(when["latest"]),
                    "component": when["component"],
                    "kind": one["kind"],
                    "text": again(_READERS[reader], record, one["line"]).text if reader else text,
                    "file": one["file"],
                    "line": one["line"],
                    "raw": record[:LONGEST_RAW].decode("utf-8", "replace"),
                }


def words(folder: Path, lines: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Gives the words of lines, each of which is given by the columns that are kept of it."""
    with SourceFiles(folder) as sources:
        for one in lines:
            record = sources.record(one["file"], one["offset"], one["length"]) if one["reader"] else b""
            yield again(_READERS[one["reader"]], record, one["line"]).text if record else one["text"]


def _keys(files: pa.ChunkedArray, concluded: pa.Table) -> list[float]:
    """Gives the place of each thing said in the order of time."""
    keys: list[float] = []
    before, last = "", math.inf
    names = chain.from_iterable(chunk.to_pylist() for chunk in files.chunks)
    times = (concluded[end].to_numpy().tolist() for end in ("earliest", "latest"))
    for file, earliest, latest in zip(names, *times, strict=True):
        if file != before:
            before, last = file, math.inf
        if latest < math.inf:
            last = (earliest + latest) / 2
        keys.append(last)
    return keys
