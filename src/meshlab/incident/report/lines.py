"""All that was said, small enough for a page: how much of it when and by whom, and the lines that matter most."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.detect.formatting import shorten_text
from meshlab.incident.store.events import iter_events_at
from meshlab.incident.store.store import ENTRIES_FILE, RESOLUTIONS_FILE, EntryResolution, read_columns
from meshlab.reporting.blocks import Figure

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

MOST_LINES = 4000
MOMENTS = 200
"""Stretches of time that all get their share of the lines."""
MOST_GRAINS = 20_000
LONGEST = 300
"""Characters of a line that are shown."""
RANKS = {"fatal": 2, "critical": 2, "error": 2, "warning": 1}
"""How grave a level is; all others are 0."""
EVERY_LINE = Figure(
    "lines",
    "Log records on one timeline",
    "Bars count each component's records: amber for warnings, red for errors. Drag over a period to"
    " zoom in. `meshlab incident events` prints every line.",
)


def lines(folder: Path) -> dict[str, Any]:
    """Gives what a page shows of every line that has a time, for JSON; nothing where none has.

    Returns
    -------
    dict
        ``from`` and ``to`` (Unix seconds); ``parts``, who speaks, who says most of note first; ``grains``, how much
        was said, as columns: ``at`` (in ``width`` seconds after ``from``), ``part``, ``rank`` and ``count``; ``lines``,
        the `MOST_LINES` that matter most in the order of time, each ``[at, part, rank, text, place]`` with `at` in
        seconds after ``from``; ``total``, how many there are.
    """
    import numpy as np

    kept = read_columns(folder / ENTRIES_FILE, ("kind", "level"))
    when = read_columns(folder / RESOLUTIONS_FILE, EntryResolution._fields)
    earliest, latest = (when[end].to_numpy() for end in ("earliest", "latest"))
    dated = np.flatnonzero(np.isfinite(earliest) & np.isfinite(latest))
    if not len(dated):
        return {}
    time = (earliest[dated] + latest[dated]) / 2
    begin = float(time.min())
    end = float(time.max())
    time -= begin
    levels, level = _numbered(kept["level"].take(dated))
    kinds, kind = _numbered(kept["kind"].take(dated))
    rank = np.array([RANKS.get(name, 0) for name in levels])[level]
    noted = np.array([name != "" for name in kinds])[kind]
    names, part = _numbered(when["component"].take(dated))
    most = np.argsort(-np.bincount(part, weights=noted), kind="stable")
    part = np.argsort(most)[part]
    # Of note first, then the gravest; among equals some of everybody at every time.
    moment = (time * (MOMENTS / max(end - begin, 1e-3))).astype(np.int64) * len(names) + part
    chosen = np.lexsort((_turn(moment), -rank, ~noted))[:MOST_LINES]
    chosen = chosen[np.lexsort((chosen, time[chosen]))]
    said = iter_events_at(folder, dated[chosen])
    return {
        "from": begin,
        "to": end,
        "parts": [names[n] or "unattributed" for n in most],
        "grains": _grains(time, part, rank),
        "lines": [
            [round(at, 3), of, grave, shorten_text(one["raw"], LONGEST), f"{one['file']}:{one['line']}"]
            for at, of, grave, one in zip(
                *(column[chosen].tolist() for column in (time, part, rank)), said, strict=True
            )
        ],
        "total": len(dated),
    }


def _numbered(column: pa.ChunkedArray) -> tuple[list[str], np.ndarray]:
    """Gives the different values of a column, and for each row the number of its value."""
    coded = column.combine_chunks().dictionary_encode()
    return coded.dictionary.to_pylist(), coded.indices.to_numpy()


def _turn(of: np.ndarray) -> np.ndarray:
    """Gives for each row how many before it are of the same."""
    import numpy as np

    order = np.argsort(of, kind="stable")
    _, first, count = np.unique(of[order], return_index=True, return_counts=True)
    turn = np.empty(len(of), np.int64)
    turn[order] = np.arange(len(of)) - np.repeat(first, count)
    return turn


def _grains(after: np.ndarray, part: np.ndarray, rank: np.ndarray) -> dict[str, Any]:
    """Counts what was said, as finely as `MOST_GRAINS` allow."""
    import numpy as np

    width = 0.001
    while True:
        cells = np.stack([(after // width).astype(np.int64), part, rank])
        found, count = np.unique(cells, axis=1, return_counts=True)
        if found.shape[1] <= MOST_GRAINS:
            at, of, grave = found.tolist()
            return {"width": width, "at": at, "part": of, "rank": grave, "count": count.tolist()}
        width *= 4
