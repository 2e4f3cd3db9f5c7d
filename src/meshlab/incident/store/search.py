"""Search the original lines of an incident, whether or not a parser understood them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from meshlab.base.parsing.streams import matching_lines
from meshlab.incident.collect.files.store import SOURCES
from meshlab.incident.store.events import MAX_RAW_BYTES, SourceFiles
from meshlab.incident.store.events import StoredRecord as StoredRecord
from meshlab.incident.store.store import StoredEntry, is_in, iter_file_ranges, read_joined_batches

if TYPE_CHECKING:
    import numpy as np

_CHUNK_BYTES = 4 << 20


def search(folder: Path, expressions: Sequence[Any], kinds: Sequence[str]) -> Iterator[StoredRecord]:
    """Yield the records that have one of `kinds`, or a line that matches one of the compiled byte expressions."""
    import numpy as np

    with SourceFiles(folder) as sources:
        for batch in read_joined_batches(folder, StoredEntry._fields):
            is_selected = is_in(batch["kind"], *kinds)
            for name, file_rows in iter_file_ranges(batch):
                starts = batch["offset"][file_rows].to_numpy()
                ends = starts + batch["length"][file_rows].to_numpy()
                with (folder / SOURCES / name).open("rb") as file:
                    lines = _find_matching_ranges(file, int(starts.min()), int(ends.max()), expressions)
                # A record overlaps a matching line if more of them start before its end than end before its
                # start.
                started_before_end = np.searchsorted(lines[:, 0], ends)
                ended_before_start = np.searchsorted(lines[:, 1], starts, "right")
                is_selected[file_rows] |= started_before_end > ended_before_start
            is_selected &= batch["duplicate"].to_numpy() == 0
            for record in sources.iter_records(batch.filter(is_selected), originals=True):
                # Without a kind, a signature may need the unescaped message to recognize the line.
                yield record if record.entry.kind else record._replace(entry=record.parse_entry())


def _find_matching_ranges(
    file: BinaryIO, start: int, end: int, expressions: Sequence[Any]
) -> np.ndarray[Any, Any]:
    """Return the start and end offset of each matching line in a byte range, in order."""
    import numpy as np

    ranges: set[tuple[int, int]] = set()
    file.seek(start)
    while start < end and (chunk := file.read(min(_CHUNK_BYTES, end - start)) + file.readline(MAX_RAW_BYTES)):
        for expression in expressions:
            ranges.update((start + first, start + last) for first, last in matching_lines(expression, chunk))
        start += len(chunk)
    return np.array(sorted(ranges), np.int64).reshape(-1, 2)
