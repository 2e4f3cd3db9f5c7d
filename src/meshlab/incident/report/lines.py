"""The data of the log explorer: a histogram of all records, and a sample of the most important ones."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.reporting.blocks import Figure
from meshlab.incident.detect.formatting import shorten_text
from meshlab.incident.store.events import iter_events_at
from meshlab.incident.store.store import ENTRIES_FILE, RESOLUTIONS_FILE, EntryResolution, read_columns

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

MAX_LINES = 4000
TIME_SLOTS = 200
"""The sample is spread over this many periods of equal length."""
MAX_BINS = 20_000
MAX_LINE_LENGTH = 300
"""The characters shown of each line."""
SEVERITY_RANKS = {"fatal": 2, "critical": 2, "error": 2, "warning": 1}
"""The rank of each severity; all others have 0."""
EVERY_LINE = Figure(
    "lines",
    "Log records on one timeline",
    "Bars count each component's records: amber for warnings, red for errors. Drag over a period to zoom in.",
)


def lines(folder: Path) -> dict[str, Any]:
    """Return the log explorer's data as JSON; empty if no record has a time.

    Returns
    -------
    dict
        ``from`` and ``to`` (Unix seconds); ``parts``, the components, by their number of classified records;
        ``grains``, the histogram, as the columns ``at`` (in bins of ``width`` seconds after ``from``), ``part``,
        ``rank`` and ``count``; ``lines``, up to `MAX_LINES` records in time order, each ``[at, part, rank, text,
        location]`` with `at` in seconds after ``from``; and ``total``, the number of records.
    """
    import numpy as np

    entries = read_columns(folder / ENTRIES_FILE, ("kind", "level"))
    resolutions = read_columns(folder / RESOLUTIONS_FILE, EntryResolution._fields)
    earliest, latest = (resolutions[end].to_numpy() for end in ("earliest", "latest"))
    dated = np.flatnonzero(np.isfinite(earliest) & np.isfinite(latest))
    if not len(dated):
        return {}
    time = (earliest[dated] + latest[dated]) / 2
    begin = float(time.min())
    end = float(time.max())
    time -= begin
    levels, level = _encode_column(entries["level"].take(dated))
    kinds, kind = _encode_column(entries["kind"].take(dated))
    rank = np.array([SEVERITY_RANKS.get(name, 0) for name in levels])[level]
    is_classified = np.array([name != "" for name in kinds])[kind]
    names, part = _encode_column(resolutions["component"].take(dated))
    order = np.argsort(-np.bincount(part, weights=is_classified), kind="stable")
    part = np.argsort(order)[part]
    # Classified records first, then by severity. Ties are spread over components and time slots.
    slot = (time * (TIME_SLOTS / max(end - begin, 1e-3))).astype(np.int64) * len(names) + part
    chosen = np.lexsort((_count_predecessors(slot), -rank, ~is_classified))[:MAX_LINES]
    chosen = chosen[np.lexsort((chosen, time[chosen]))]
    events = iter_events_at(folder, dated[chosen])
    return {
        "from": begin,
        "to": end,
        "parts": [names[n] or "unattributed" for n in order],
        "grains": _build_histogram(time, part, rank),
        "lines": [
            [
                round(at, 3),
                component,
                severity,
                shorten_text(event["raw"], MAX_LINE_LENGTH),
                f"{event['file']}:{event['line']}",
            ]
            for at, component, severity, event in zip(
                *(column[chosen].tolist() for column in (time, part, rank)), events, strict=True
            )
        ],
        "total": len(dated),
    }


def _encode_column(column: pa.ChunkedArray) -> tuple[list[str], np.ndarray]:
    """Return the distinct values of a column, and the index of each row's value."""
    coded = column.combine_chunks().dictionary_encode()
    return coded.dictionary.to_pylist(), coded.indices.to_numpy()


def _count_predecessors(keys: np.ndarray) -> np.ndarray:
    """Return for each row how many earlier rows have the same key."""
    import numpy as np

    order = np.argsort(keys, kind="stable")
    _, first, count = np.unique(keys[order], return_index=True, return_counts=True)
    predecessors = np.empty(len(keys), np.int64)
    predecessors[order] = np.arange(len(keys)) - np.repeat(first, count)
    return predecessors


def _build_histogram(after: np.ndarray, part: np.ndarray, rank: np.ndarray) -> dict[str, Any]:
    """Count the records in the narrowest bins that `MAX_BINS` allows."""
    import numpy as np

    width = 0.001
    while True:
        cells = np.stack([(after // width).astype(np.int64), part, rank])
        bins, count = np.unique(cells, axis=1, return_counts=True)
        if bins.shape[1] <= MAX_BINS:
            at, parts, ranks = bins.tolist()
            return {"width": width, "at": at, "part": parts, "rank": ranks, "count": count.tolist()}
        width *= 4
