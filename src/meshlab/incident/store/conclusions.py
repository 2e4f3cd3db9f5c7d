"""What is concluded when all evidence was read, column by column: who is meant, and when it was."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.incident.clocks import Settled
from meshlab.incident.parse.names import Names
from meshlab.incident.store.store import CONCLUDED, FILE, Concluded, Writer, columns

if TYPE_CHECKING:
    import numpy as np
    import pyarrow as pa

_WHO = ("of", "file", "program")
_WHEN = ("stream", "seconds", "resolution", "took")


def conclude(folder: Path, names: Names, clocks: Settled) -> None:
    """Keeps who is meant by each thing said and when it was; what lasted until its stamp began before."""
    import pyarrow as pa

    with Writer(folder / CONCLUDED, Concluded) as concluded:
        for batch in columns(folder / FILE, (*_WHO, *_WHEN)):
            components = _components([batch[name] for name in _WHO], names)
            earliest, latest = _intervals([batch[name] for name in _WHEN], clocks)
            concluded.put([components, pa.array(earliest), pa.array(latest)])


def span(folder: Path) -> tuple[list[str], float, float]:
    """Gives the components that are meant, and from when to when they tell; infinity where nothing has a time."""
    import pyarrow.compute as compute

    components: set[str] = set()
    begin, end = math.inf, -math.inf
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

    codes, words = np.zeros(len(who[0]), np.int64), []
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
    earliest, latest = np.empty(len(codes)), np.empty(len(codes))
    for code, name in enumerate(encoded.dictionary.to_pylist()):
        rows = np.flatnonzero(codes == code)
        earliest[rows], latest[rows] = clocks.intervals(name, stamps[rows], last[rows])
    undated = seconds.is_null().to_numpy(zero_copy_only=False)
    earliest[undated], latest[undated] = -math.inf, math.inf
    return earliest - lasted, latest - lasted
