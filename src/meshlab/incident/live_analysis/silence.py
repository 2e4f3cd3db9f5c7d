"""Handle blackouts: periods in which no machine responds.

The observer cannot distinguish a cluster outage from the loss of its own connection, so these are left out.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.collect.observe.samples import Samples
from meshlab.model import Timeline, Topology

SILENT_S = 5.0
"""A longer time without any response is a blackout. A probe times out after 2 s."""
AROUND_S = 3.0
"""Probes are staggered, so single components appear to be down this long before and after a blackout."""


def silences(samples: Samples) -> tuple[tuple[float, float], ...]:
    """Return the start and end of each blackout in seconds. One that ends at the horizon is ongoing."""
    now = samples.horizon  # read once: it scans all samples while the recording is running
    response_times = sorted(
        sample.got
        for sample in samples.items
        if sample.probe == "machine" and sample.outcome in ("answered", "refused") and sample.got < now
    )
    edges = [0.0, *response_times, now]
    return tuple((start, end) for start, end in pairwise(edges) if end - start > SILENT_S)


def heard(samples: Samples, topology: Topology) -> Timeline:
    """Return the observed timeline without its blackouts. During a blackout, it ends just before that began."""
    timeline = observed(samples, topology)
    blackouts = silences(samples)
    intervals = timeline.intervals
    for start, end in blackouts:
        cut_start = start - AROUND_S
        cut_end = end + AROUND_S
        intervals = tuple(
            replace(interval, start=new_start, end=new_end)
            for interval in intervals
            for new_start, new_end in (
                (interval.start, min(interval.end, cut_start)),
                (max(interval.start, cut_end), interval.end),
            )
            if new_end > new_start
        )
    trimmed = replace(timeline, intervals=intervals)
    return trimmed.clipped(max(0.0, blackouts[-1][0] - AROUND_S)) if goes_on(samples) else trimmed


def goes_on(samples: Samples) -> bool:
    """Return whether no machine is responding at the end of the samples."""
    blackouts = silences(samples)
    return bool(blackouts) and blackouts[-1][1] == samples.horizon
