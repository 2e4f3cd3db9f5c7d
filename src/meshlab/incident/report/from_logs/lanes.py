"""What is known of each part over time: a lane for each, and an axis that leaves out stretches without news."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.report.from_logs.summary import period, seconds
from meshlab.model.states import State

MOST_LANES = 24
MOST_GAPS = 4
FAR = 4.0
"""A gap that is so many times as long as all shorter ones together is left out."""
EDGE = 0.04
"""What stands empty on both sides of a stretch, as a share of all that is shown."""


class Mark(NamedTuple):
    """A finding in its lane, by its number in the page; Unix seconds. `open`: no line shows its end."""

    number: int
    text: str
    start: float
    end: float
    open: bool
    state: State | None


class Lane(NamedTuple):
    """One part: from the first line to the last that tells of it, and what was found of it."""

    name: str
    heard: tuple[float, float] | None
    marks: tuple[Mark, ...]


def lanes(known: Mapping[str, Any], numbered: Sequence[tuple[int, Mapping[str, Any]]]) -> tuple[Lane, ...]:
    """Gives the lanes: changes first, then parts in the order in which something was found of them, then silent ones.

    Nothing is drawn where nothing is known: a part of which nothing was found is not said to be up.
    """
    last = min(seconds(known["to"]), period(known)[1])
    of: dict[str, list[Mark]] = {CHANGES_COMPONENT: []}
    for number, one in numbered:
        if one["began"]:
            begun = seconds(one["began"])
            end = seconds(one["ended"]) if one["ended"] else max(last, begun)
            state = State(one["state"]) if one["state"] else None
            mark = Mark(number, one["text"], begun, end, not one["ended"], state)
            of.setdefault(one["component"], []).append(mark)
    members = [name for group in known["members"] for name in (*group["voters"], *group["learners"])]
    for name in (*members, *known["silent"]):
        of.setdefault(name, [])
    made = [
        Lane("changes" if name == CHANGES_COMPONENT else name, _heard(known, name), tuple(marks))
        for name, marks in of.items()
    ]
    left = len(made) - MOST_LANES
    more = (Lane(f"and {left} more", None, ()),) if left > 0 else ()
    return (*made[:MOST_LANES], *more)


def _heard(known: Mapping[str, Any], name: str) -> tuple[float, float] | None:
    span = known["heard"].get(name)
    return (seconds(span[0]), seconds(span[1])) if span else None


class Axis:
    """Where instants stand between 0 and 1, stretches in which nothing begins or ends left out."""

    GAP = 0.05
    """The room that a gap takes."""

    def __init__(self, moments: Iterable[float], around: Iterable[float] = ()) -> None:
        """Takes when something begins or ends, and from when to when there is evidence at all."""
        evidence = sorted(around)
        times = sorted(set(moments)) or evidence or [0.0]
        gaps = sorted((b - a for a, b in pairwise(times)), reverse=True)
        far = [n for n in range(1, min(MOST_GAPS, len(gaps)) + 1) if gaps[n - 1] > FAR * sum(gaps[n:]) > 0]
        least = gaps[far[-1] - 1] if far else float("inf")
        parts = [[times[0]]]
        for before, time in pairwise(times):
            if time - before >= least:
                parts.append([])
            parts[-1].append(time)
        shown = sum(part[-1] - part[0] for part in parts)
        if evidence and evidence[0] < times[0]:
            parts[:1] = _joined([evidence[0]], parts[0], shown)
        if evidence and evidence[-1] > times[-1]:
            parts[-1:] = _joined(parts[-1], [evidence[-1]], shown)
        edge = max(EDGE * sum(part[-1] - part[0] for part in parts), 0.5)
        self.stretches = [(part[0] - edge, part[-1] + edge) for part in parts]
        shown = sum(end - start for start, end in self.stretches)
        self._scale = (1 - self.GAP * (len(parts) - 1)) / shown

    def __call__(self, time: float) -> float:
        """Gives where an instant stands; one in a gap stands in its middle."""
        at = 0.0
        for start, end in self.stretches:
            if time < start:
                return max(at - self.GAP / 2, 0.0)
            if time <= end:
                return at + (time - start) * self._scale
            at += (end - start) * self._scale + self.GAP
        return 1.0


def _joined(before: list[float], after: list[float], shown: float) -> list[list[float]]:
    """Gives two stretches as one, or as two where the gap between them is long beside all that is shown."""
    return [before, after] if after[0] - before[-1] > FAR * shown > 0 else [[*before, *after]]
