"""Collapse bursts of similar log lines into their first line and a count."""

import re
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.base.units import humanize_duration

MAX_UNFOLDED_LINES = 500
"""This many similar lines are kept individually, so counts up to this limit are exact."""
BURST_GAP_S = 10.0
"""Further lines belong to one burst while they are at most this far apart."""
_NUMBER_OR_ID = re.compile(r"[0-9a-f]*\d[0-9a-f]*(?:[.:]\d+)*")
FoldableLine = tuple[str, str, str, str, float]
"""Component, kind, file, text and time."""


def fold_lines(lines: Iterable[FoldableLine]) -> dict[int, str]:
    """Map the index of each line to keep to a text suffix, which reports the size of its burst.

    Lines are similar if component, kind, file and text match, ignoring numbers. Fast-path lines have no stored
    text, so only the other attributes count.
    """
    suffixes: dict[int, str] = {}
    counts: dict[tuple[str, ...], int] = defaultdict(int)
    bursts: dict[tuple[str, ...], _Burst] = {}
    for index, (component, kind, file, text, time) in enumerate(lines):
        if kind == "state":  # each describes another object
            suffixes[index] = ""
            continue
        key = component, kind, file, text and _NUMBER_OR_ID.sub("#", text[:200])
        burst = bursts.get(key)
        if burst is not None and abs(time - burst.last_time) <= BURST_GAP_S:
            burst.last_time = time
            burst.count += 1
        elif counts[key] < MAX_UNFOLDED_LINES:
            counts[key] += 1
            suffixes[index] = ""
        else:  # undated lines also end up here
            if burst is not None:
                suffixes[burst.index] = str(burst)
            bursts[key] = _Burst(index, time, time)
    return suffixes | {burst.index: str(burst) for burst in bursts.values()}


@dataclass(slots=True)
class _Burst:
    """A run of similar lines. `index` identifies its first line, which is the only line kept."""

    index: int
    first_time: float
    last_time: float
    count: int = 1

    def __str__(self) -> str:
        if self.count == 1:
            return ""
        return f" ({self.count} similar lines in {humanize_duration(self.last_time - self.first_time)})"
