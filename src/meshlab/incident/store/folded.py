"""What was said, folded: of lines that say the same over and over only the first are told one by one."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.model.units import duration

ALONE = 500
"""So many lines that say the same stay as they are: what is counted in them is right."""
GAP_S = 10.0
"""Later ones within so many seconds of each other are one burst."""
_VARIES = re.compile(r"[0-9a-f]*\d[0-9a-f]*(?:[.:]\d+)*")
Line = tuple[str, str, str, str, float]
"""Of what was said: component, kind, file, words, and the middle of its time."""


def folded(lines: Iterable[Line]) -> dict[int, str]:
    """Gives the places of those lines that are told, each with what is added to its words.

    Of later bursts that is the first line, and how many were like it. Lines say the same where component, kind, file
    and words are the same, whatever the numbers in them; the words of those that were only glanced at do not count.
    """
    told: dict[int, str] = {}
    counts: dict[tuple[str, ...], int] = defaultdict(int)
    bursts: dict[tuple[str, ...], _Burst] = {}
    for place, (component, kind, file, text, time) in enumerate(lines):
        if kind == "state":  # each describes another object
            told[place] = ""
            continue
        key = component, kind, file, text and _VARIES.sub("#", text[:200])
        burst = bursts.get(key)
        if burst is not None and abs(time - burst.last) <= GAP_S:
            burst.last = time
            burst.count += 1
        elif counts[key] < ALONE:
            counts[key] += 1
            told[place] = ""
        else:  # without a time, too
            if burst is not None:
                told[burst.place] = str(burst)
            bursts[key] = _Burst(place, time, time)
    return told | {burst.place: str(burst) for burst in bursts.values()}


@dataclass(slots=True)
class _Burst:
    place: int
    first: float
    last: float
    count: int = 1

    def __str__(self) -> str:
        return (
            f" ({self.count} similar lines in {duration(self.last - self.first)})" if self.count > 1 else ""
        )
