"""Handle blackouts: periods in which no machine responds.

The observer cannot distinguish a cluster outage from the loss of its own connection, so these are left out.
"""

from dataclasses import replace
from itertools import pairwise

from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.collect.observe.timeline_builder import samples_to_timeline
from meshlab.model import Timeline, Topology

MIN_BLACKOUT_S = 5.0
"""A longer time without any response is a blackout. A probe times out after 2 s."""
BLACKOUT_MARGIN_S = 3.0
"""Probes are staggered, so single components appear to be down this long before and after a blackout."""


def find_blackouts(samples: WatchSamples) -> tuple[tuple[float, float], ...]:
    """Return the start and end of each blackout in seconds. One that ends at the horizon is ongoing."""
    now = samples.horizon  # read once: it scans all samples while the recording is running
    response_times = sorted(
        sample.received_at
        for sample in samples.items
        if sample.probe == "machine"
        and sample.outcome in ("answered", "refused")
        and sample.received_at < now
    )
    edges = [0.0, *response_times, now]
    return tuple((start, end) for start, end in pairwise(edges) if end - start > MIN_BLACKOUT_S)


def build_timeline_without_blackouts(samples: WatchSamples, topology: Topology) -> Timeline:
    """Return the observed timeline without its blackouts. During a blackout, it ends just before that began."""
    timeline = samples_to_timeline(samples, topology)
    blackouts = find_blackouts(samples)
    intervals = timeline.intervals
    for start, end in blackouts:
        cut_start = start - BLACKOUT_MARGIN_S
        cut_end = end + BLACKOUT_MARGIN_S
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
    return (
        trimmed.clipped(max(0.0, blackouts[-1][0] - BLACKOUT_MARGIN_S))
        if is_blackout_ongoing(samples)
        else trimmed
    )


def is_blackout_ongoing(samples: WatchSamples) -> bool:
    """Return whether no machine is responding at the end of the samples."""
    blackouts = find_blackouts(samples)
    return bool(blackouts) and blackouts[-1][1] == samples.horizon
