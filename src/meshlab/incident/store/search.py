"""Search the original lines of an incident, whether or not a parser understood them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.store.events import LONGEST_RAW, SourceFiles
from meshlab.incident.store.events import Candidate as Candidate
from meshlab.incident.store.store import (
    Entry,
    among,
    file_ranges,
    joined,
)
from meshlab.model.parsing.streams import matching_lines

if TYPE_CHECKING:
    import numpy as np

_CHUNK = 4 << 20


def search(folder: Path, expressions: Sequence[Any], kinds: Sequence[str]) -> Iterator[Candidate]:
    """Yield the records that have one of `kinds`, or a line that matches one of the compiled byte expressions."""
    import numpy as np

    with SourceFiles(folder) as sources:
        for batch in joined(folder, Entry._fields):
            chosen = among(batch["kind"], *kinds)
            for name, file_rows in file_ranges(batch):
                starts = batch["offset"][file_rows].to_numpy()
                ends = starts + batch["length"][file_rows].to_numpy()
                with (folder / SOURCES / name).open("rb") as file:
                    lines = _matching_lines(file, int(starts.min()), int(ends.max()), expressions)
                started_before_end = np.searchsorted(lines[:, 0], ends)
                ended_before_start = np.searchsorted(lines[:, 1], starts, "right")
                chosen[file_rows] |= started_before_end > ended_before_start
            chosen &= batch["duplicate"].to_numpy() == 0
            for record in sources.stored(batch.filter(chosen), originals=True):
                # Without a kind, a signature may need the unescaped message to recognize the line.
                yield record if record.entry.kind else record._replace(entry=record.parsed())


def _matching_lines(file: BinaryIO, start: int, end: int, expressions: Sequence[Any]) -> np.ndarray[Any, Any]:
    """Return the start and end offset of each matching line in a byte range, in order."""
    import numpy as np

    ranges: set[tuple[int, int]] = set()
    file.seek(start)
    while start < end and (chunk := file.read(min(_CHUNK, end - start)) + file.readline(LONGEST_RAW)):
        for expression in expressions:
            ranges.update((start + first, start + last) for first, last in matching_lines(expression, chunk))
        start += len(chunk)
    return np.array(sorted(ranges), np.int64).reshape(-1, 2)
