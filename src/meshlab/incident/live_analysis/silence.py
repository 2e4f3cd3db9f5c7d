"""When no machine answered, nobody can tell a cluster that is away from a way there that is."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import Samples
from meshlab.model import Timeline, Topology

SILENT_S = 5.0
"""A question is given up after two seconds; no machine answers when none was heard for longer."""
AROUND_S = 3.0
"""So long before and after that some parts seem away by themselves: they are asked one after the other."""


def silences(samples: Samples) -> tuple[tuple[float, float], ...]:
    """Gives the stretches in which no machine answered, in seconds; the last goes on where it ends with the watch."""
    now = samples.horizon  # looks at every sample while the watch goes on
    heard = sorted(
        one.got
        for one in samples.items
        if one.probe == "machine" and one.outcome in ("answered", "refused") and one.got < now
    )
    edges = [0.0, *heard, now]
    return tuple((start, end) for start, end in pairwise(edges) if end - start > SILENT_S)


def heard(samples: Samples, topology: Topology) -> Timeline:
    """Gives what was observed while machines answered; while none does, what was known before."""
    timeline = observed(samples, topology)
    quiet = silences(samples)
    kept = timeline.intervals
    for start, end in quiet:
        first = start - AROUND_S
        last = end + AROUND_S
        kept = tuple(
            replace(one, start=a, end=b)
            for one in kept
            for a, b in ((one.start, min(one.end, first)), (max(one.start, last), one.end))
            if b > a
        )
    told = replace(timeline, intervals=kept)
    return told.clipped(max(0.0, quiet[-1][0] - AROUND_S)) if goes_on(samples) else told


def goes_on(samples: Samples) -> bool:
    """Says whether no machine answers now."""
    quiet = silences(samples)
    return bool(quiet) and quiet[-1][1] == samples.horizon
