"""What is concluded when all evidence was read, column by column: who is meant, and when it was."""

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

    history, copies = _talos_events(folder, names, clocks)
    dated = np.array(list(history), np.int64)
    times = np.array(list(history.values()))
    first = 0
    with Writer(folder / CONCLUDED, Concluded) as concluded:
        for batch in columns(folder / FILE, (*_WHO, *_WHEN, "writer")):
            components = _components([batch[name] for name in _WHO], names)
            earliest, latest = _intervals([batch[name] for name in _WHEN], clocks)
            end = first + batch.num_rows
            here = (first <= dated) & (dated < end)
            earliest[dated[here] - first] = times[here] - _HISTORY_S
            latest[dated[here] - first] = times[here] + _HISTORY_S
            writers = batch["writer"].dictionary_encode()
            nodes = [name and names.meant(name).component for name in writers.dictionary.to_pylist()]
            node = pa.array(nodes, pa.string()).dictionary_encode().take(writers.indices)
            duplicate = np.isin(np.arange(first, end), copies).astype(np.int64)
            concluded.put([components, pa.array(earliest), pa.array(latest), node, pa.array(duplicate)])
            first = end


def _talos_events(folder: Path, names: Names, clocks: Settled) -> tuple[dict[int, float], list[int]]:
    """Return the time of each event in a ``.state`` file, and the duplicate events, both by row number.

    Such a file gives only ages. apid and machined log the calls that collect the bundle, so the logs beside it end at
    the time from which the ages count.
    """
    import numpy as np

    duplicates = Duplicates()
    ends = dict[str, float]()
    ages = []
    first = 0
    for whole in columns(folder / FILE, (*_WHO, *_WHEN, "level", "text")):
        wanted = among(whole["program"], "talos", "kernel") & ~among(whole["level"], "debug")
        rows = (np.flatnonzero(wanted) + first).tolist()
        batch = whole.filter(wanted)
        first = first + whole.num_rows
        earliest, latest = _intervals([batch[name] for name in _WHEN], clocks)
        each = zip(rows, earliest.tolist(), latest.tolist(), values(batch, (*_WHO, "text")), strict=True)
        for row, low, high, (of, file, program, text) in each:
            time, (node, known_by) = (low + high) / 2, names.meant(of, file, program)
            directory, _, name = file.rpartition("/")
            if not math.isfinite(time):
                if name.endswith(".state") and (age := _AGE.search(text)):
                    ages.append((row, node, file, text, directory, parse_duration(age[1])))
                continue
            if name in ("apid.log", "machined.log"):
                ends[directory] = max(time, ends.get(directory, time))
            if text and known_by != "program" and not name.endswith(".yaml"):
                duplicates.add(row, node, file, text, time)
    history = {}
    for row, node, file, text, directory, seconds in ages:
        if directory in ends and seconds is not None and seconds < LONGEST_S:
            history[row] = ends[directory] - seconds
            duplicates.add(row, node, file, text, history[row])
    return history, duplicates.rows()


def span(folder: Path) -> tuple[list[str], float, float]:
    """Gives the components that are meant, and from when to when they tell; infinity where nothing has a time."""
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
    """Gives the component that is meant in each row. There are few ways to name one, and many rows."""
    import numpy as np
    import pyarrow as pa

    codes = np.zeros(len(who[0]), np.int64)
    words = []
    for column in who:
        encoded = column.dictionary_encode()
        words.append(encoded.dictionary.to_pylist())
        codes = codes * len(words[-1]) + encoded.indices.to_numpy()
    ways, rows = np.unique(codes, return_inverse=True)
    meant = []
    for way in ways.tolist():
        way, program = divmod(way, len(words[2]))
        of, file = divmod(way, len(words[1]))
        meant.append(names.meant(words[0][of], words[1][file], words[2][program]).component)
    return pa.array(meant, pa.string()).dictionary_encode().take(pa.array(rows))


def _intervals(
    when: Sequence[pa.Array], clocks: Settled
) -> tuple[np.ndarray[Any, Any], np.ndarray[Any, Any]]:
    """Gives the earliest and the latest time that each row may be of."""
    import numpy as np

    stream, seconds, resolution, took = when
    encoded = stream.dictionary_encode()
    codes = encoded.indices.to_numpy()
    stamps, last, lasted = (one.fill_null(0.0).to_numpy() for one in (seconds, resolution, took))
    earliest = np.empty(len(codes))
    latest = np.empty(len(codes))
    for code, name in enumerate(encoded.dictionary.to_pylist()):
        rows = np.flatnonzero(codes == code)
        earliest[rows], latest[rows] = clocks.intervals(name, stamps[rows], last[rows])
    undated = seconds.is_null().to_numpy(zero_copy_only=False)
    earliest[undated], latest[undated] = -math.inf, math.inf
    return earliest - lasted, latest - lasted
