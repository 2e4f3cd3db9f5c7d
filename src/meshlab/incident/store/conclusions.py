"""Resolve the component and corrected time of each stored record, after all evidence has been read."""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.clocks import Settled
from meshlab.incident.parse.names import Names
from meshlab.incident.parse.timestamps import LONGEST_S
from meshlab.incident.parse.timestamps import span as parse_duration
from meshlab.incident.store.duplicates import Duplicates
from meshlab.incident.store.store import (
    CONCLUDED,
    FILE,
    Concluded,
    Writer,
    among,
    columns,
    values,
)

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_WHO = ("of", "file", "program")
_WHEN = ("stream", "seconds", "resolution", "took")
_AGE = re.compile(r"\((\S+) ago\)$")
_HISTORY_S = 5.0
"""Assumed uncertainty of a time that is derived from an age in a ``.state`` file."""


def conclude(folder: Path, names: Names, clocks: Settled) -> None:
    """Store the component, the time interval and the node of each record, and whether it is a duplicate.

    The interval of a record with a duration is that of its beginning.
    """
    import numpy as np
    import pyarrow as pa

    history, duplicate_rows = _talos_events(folder, names, clocks)
    history_rows = np.array(list(history), np.int64)
    times = np.array(list(history.values()))
    first = 0
    with Writer(folder / CONCLUDED, Concluded) as output:
        for batch in columns(folder / FILE, (*_WHO, *_WHEN, "writer")):
            components = _components([batch[name] for name in _WHO], names)
            earliest, latest = _intervals([batch[name] for name in _WHEN], clocks)
            end = first + batch.num_rows
            in_batch = (first <= history_rows) & (history_rows < end)
            earliest[history_rows[in_batch] - first] = times[in_batch] - _HISTORY_S
            latest[history_rows[in_batch] - first] = times[in_batch] + _HISTORY_S
            writers = batch["writer"].dictionary_encode()
            nodes = [name and names.meant(name).component for name in writers.dictionary.to_pylist()]
            node = pa.array(nodes, pa.string()).dictionary_encode().take(writers.indices)
            duplicate = np.isin(np.arange(first, end), duplicate_rows).astype(np.int64)
            output.put([components, pa.array(earliest), pa.array(latest), node, pa.array(duplicate)])
            first = end


def _talos_events(folder: Path, names: Names, clocks: Settled) -> tuple[dict[int, float], list[int]]:
    """Return the time of each event in a ``.state`` file, and the duplicate events, both by row number.

    Such a file gives only ages. apid and machined log the calls that collect the bundle, so the logs beside it end at
    the time from which the ages count.
    """
    import numpy as np

    duplicates = Duplicates()
    log_end_times = dict[str, float]()
    ages = []
    first = 0
    for unfiltered in columns(folder / FILE, (*_WHO, *_WHEN, "level", "text")):
        wanted = among(unfiltered["program"], "talos", "kernel") & ~among(unfiltered["level"], "debug")
        rows = (np.flatnonzero(wanted) + first).tolist()
        batch = unfiltered.filter(wanted)
        first = first + unfiltered.num_rows
        earliest, latest = _intervals([batch[name] for name in _WHEN], clocks)
        candidates = zip(
            rows, earliest.tolist(), latest.tolist(), values(batch, (*_WHO, "text")), strict=True
        )
        for row, low, high, (subject, file, program, text) in candidates:
            time = (low + high) / 2
            node, resolved_by = names.meant(subject, file, program)
            directory, _, name = file.rpartition("/")
            if not math.isfinite(time):
                if name.endswith(".state") and (age := _AGE.search(text)):
                    ages.append((row, node, file, text, directory, parse_duration(age[1])))
                continue
            if name in ("apid.log", "machined.log"):
                log_end_times[directory] = max(time, log_end_times.get(directory, time))
            if text and resolved_by != "program" and not name.endswith(".yaml"):
                duplicates.add(row, node, file, text, time)
    history = {}
    for row, node, file, text, directory, seconds in ages:
        if directory in log_end_times and seconds is not None and seconds < LONGEST_S:
            history[row] = log_end_times[directory] - seconds
            duplicates.add(row, node, file, text, history[row])
    return history, duplicates.rows()


def span(folder: Path) -> tuple[list[str], float, float]:
    """Return the components and the first and last time in a store. The times are infinite if nothing is dated."""
    import pyarrow.compute as compute

    components: set[str] = set()
    begin = math.inf
    end = -math.inf
    for batch in columns(folder / CONCLUDED, Concluded._fields):
        components.update(compute.unique(batch["component"]).to_pylist())
        dated = batch.filter(compute.less(batch["latest"], math.inf))
        if dated.num_rows:
            begin = min(begin, compute.min(dated["earliest"]).as_py())
            end = max(end, compute.max(dated["latest"]).as_py())
    return sorted(components - {""}), begin, end


def _components(who: Sequence[pa.Array], names: Names) -> pa.Array:
    """Return the component of each row, resolving each distinct subject, file and program only once."""
    import numpy as np
    import pyarrow as pa

    codes = np.zeros(len(who[0]), np.int64)
    dictionaries = []
    for column in who:
        encoded = column.dictionary_encode()
        dictionaries.append(encoded.dictionary.to_pylist())
        codes = codes * len(dictionaries[-1]) + encoded.indices.to_numpy()
    combinations, rows = np.unique(codes, return_inverse=True)
    components = []
    for combination in combinations.tolist():
        combination, program = divmod(combination, len(dictionaries[2]))
        subject, file = divmod(combination, len(dictionaries[1]))
        components.append(
            names.meant(dictionaries[0][subject], dictionaries[1][file], dictionaries[2][program]).component
        )
    return pa.array(components, pa.string()).dictionary_encode().take(pa.array(rows))


def _intervals(
    when: Sequence[pa.Array], clocks: Settled
) -> tuple[np.ndarray[Any, Any], np.ndarray[Any, Any]]:
    """Return the earliest and latest possible start time of each row."""
    import numpy as np

    stream, seconds, resolution, duration = when
    encoded = stream.dictionary_encode()
    codes = encoded.indices.to_numpy()
    stamps, resolutions, durations_s = (
        column.fill_null(0.0).to_numpy() for column in (seconds, resolution, duration)
    )
    earliest = np.empty(len(codes))
    latest = np.empty(len(codes))
    for code, name in enumerate(encoded.dictionary.to_pylist()):
        rows = np.flatnonzero(codes == code)
        earliest[rows], latest[rows] = clocks.intervals(name, stamps[rows], resolutions[rows])
    undated = seconds.is_null().to_numpy(zero_copy_only=False)
    earliest[undated], latest[undated] = -math.inf, math.inf
    return earliest - durations_s, latest - durations_s
