"""Resolve the component and corrected time of each stored record, after all evidence has been read."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.clocks import ClockCorrections
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.parse.timestamps import MAX_DURATION_S, parse_log_duration
from meshlab.incident.store.duplicates import DuplicateFinder
from meshlab.incident.store.store import (
    ENTRIES_FILE,
    RESOLUTIONS_FILE,
    EntryResolution,
    ParquetRowWriter,
    is_in,
    iter_values,
    read_batches,
    read_joined_batches,
)

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_SUBJECT_COLUMNS = ("of", "file", "program")
_TIME_COLUMNS = ("stream", "seconds", "resolution", "took")
_AGE_SUFFIX_PATTERN = re.compile(r"\((\S+) ago\)$")
_HISTORY_UNCERTAINTY_S = 5.0
"""Assumed uncertainty of a time that is derived from an age in a ``.state`` file."""


def resolve_entries(folder: Path, names: NameResolver, clocks: ClockCorrections) -> None:
    """Store the component, the time interval and the node of each record, and whether it is a duplicate.

    The interval of a record with a duration is that of its beginning.
    """
    import numpy as np
    import pyarrow as pa

    history, duplicate_rows = _resolve_talos_events(folder, names, clocks)
    history_rows = np.array(list(history), np.int64)
    times = np.array(list(history.values()))
    batch_start = 0
    with ParquetRowWriter(folder / RESOLUTIONS_FILE, EntryResolution) as output:
        for batch in read_batches(folder / ENTRIES_FILE, (*_SUBJECT_COLUMNS, *_TIME_COLUMNS, "writer")):
            components = _resolve_components([batch[name] for name in _SUBJECT_COLUMNS], names)
            earliest, latest = _compute_intervals([batch[name] for name in _TIME_COLUMNS], clocks)
            end = batch_start + batch.num_rows
            in_batch = (batch_start <= history_rows) & (history_rows < end)
            earliest[history_rows[in_batch] - batch_start] = times[in_batch] - _HISTORY_UNCERTAINTY_S
            latest[history_rows[in_batch] - batch_start] = times[in_batch] + _HISTORY_UNCERTAINTY_S
            writers = batch["writer"].dictionary_encode()
            nodes = [name and names.resolve(name).component for name in writers.dictionary.to_pylist()]
            node = pa.array(nodes, pa.string()).dictionary_encode().take(writers.indices)
            duplicate = np.isin(np.arange(batch_start, end), duplicate_rows).astype(np.int64)
            output.add_columns([components, pa.array(earliest), pa.array(latest), node, pa.array(duplicate)])
            batch_start = end


def _resolve_talos_events(
    folder: Path, names: NameResolver, clocks: ClockCorrections
) -> tuple[dict[int, float], list[int]]:
    """Return the time of each event in a ``.state`` file, and the duplicate events, both by row number.

    Such a file gives only ages. apid and machined log the calls that collect the bundle, so the logs beside it end at
    the time from which the ages count.
    """
    import numpy as np

    duplicates = DuplicateFinder()
    log_end_times = dict[str, float]()
    ages = []
    batch_start = 0
    for full_batch in read_batches(
        folder / ENTRIES_FILE, (*_SUBJECT_COLUMNS, *_TIME_COLUMNS, "level", "text")
    ):
        is_talos_event = is_in(full_batch["program"], "talos", "kernel") & ~is_in(
            full_batch["level"], "debug"
        )
        rows = (np.flatnonzero(is_talos_event) + batch_start).tolist()
        batch = full_batch.filter(is_talos_event)
        batch_start = batch_start + full_batch.num_rows
        earliest, latest = _compute_intervals([batch[name] for name in _TIME_COLUMNS], clocks)
        texts = iter_values(batch, (*_SUBJECT_COLUMNS, "text"))
        candidates = zip(rows, earliest.tolist(), latest.tolist(), texts, strict=True)
        for row, low, high, (subject, file, program, text) in candidates:
            time = (low + high) / 2
            node, resolved_by = names.resolve(subject, file, program)
            directory, _, name = file.rpartition("/")
            if not math.isfinite(time):
                if name.endswith(".state") and (age := _AGE_SUFFIX_PATTERN.search(text)):
                    ages.append((row, node, file, text, directory, parse_log_duration(age[1])))
                continue
            if name in ("apid.log", "machined.log"):
                log_end_times[directory] = max(time, log_end_times.get(directory, time))
            if text and resolved_by != "program" and not name.endswith(".yaml"):
                duplicates.add(row, node, file, text, time)
    history = {}
    for row, node, file, text, directory, seconds in ages:
        if directory in log_end_times and seconds is not None and seconds < MAX_DURATION_S:
            history[row] = log_end_times[directory] - seconds
            duplicates.add(row, node, file, text, history[row])
    return history, duplicates.find_rows()


def read_extent(folder: Path) -> tuple[list[str], float, float]:
    """Return the components and the first and last time in a store. The times are infinite if nothing is dated."""
    import pyarrow.compute as compute

    components: set[str] = set()
    begin = math.inf
    end = -math.inf
    for batch in read_joined_batches(folder, ("took",)):
        components.update(compute.unique(batch["component"]).to_pylist())
        dated_rows = batch.filter(compute.less(batch["latest"], math.inf))
        if dated_rows.num_rows:
            begin = min(begin, compute.min(dated_rows["earliest"]).as_py())
            end = max(end, compute.max(compute.add(dated_rows["latest"], dated_rows["took"])).as_py())
    return sorted(components - {""}), begin, end


def _resolve_components(subject_columns: Sequence[pa.Array], names: NameResolver) -> pa.Array:
    """Return the component of each row, resolving each distinct subject, file and program only once."""
    import numpy as np
    import pyarrow as pa

    codes = np.zeros(len(subject_columns[0]), np.int64)
    dictionaries = []
    for column in subject_columns:
        encoded = column.dictionary_encode()
        dictionaries.append(encoded.dictionary.to_pylist())
        # Pack the three dictionary indexes into one integer. The `divmod` calls below unpack it.
        codes = codes * len(dictionaries[-1]) + encoded.indices.to_numpy()
    combinations, rows = np.unique(codes, return_inverse=True)
    components = []
    for combination in combinations.tolist():
        combination, program = divmod(combination, len(dictionaries[2]))
        subject, file = divmod(combination, len(dictionaries[1]))
        components.append(
            names.resolve(dictionaries[0][subject], dictionaries[1][file], dictionaries[2][program]).component
        )
    return pa.array(components, pa.string()).dictionary_encode().take(pa.array(rows))


def _compute_intervals(
    time_columns: Sequence[pa.Array], clocks: ClockCorrections
) -> tuple[np.ndarray[Any, Any], np.ndarray[Any, Any]]:
    """Return the earliest and latest possible start time of each row."""
    import numpy as np

    stream, seconds, resolution, duration = time_columns
    encoded = stream.dictionary_encode()
    codes = encoded.indices.to_numpy()
    timestamps, resolutions, durations_s = (
        column.fill_null(0.0).to_numpy() for column in (seconds, resolution, duration)
    )
    earliest = np.empty(len(codes))
    latest = np.empty(len(codes))
    for code, name in enumerate(encoded.dictionary.to_pylist()):
        rows = np.flatnonzero(codes == code)
        earliest[rows], latest[rows] = clocks.correct_many(name, timestamps[rows], resolutions[rows])
    undated = seconds.is_null().to_numpy(zero_copy_only=False)
    earliest[undated], latest[undated] = -math.inf, math.inf
    return earliest - durations_s, latest - durations_s
