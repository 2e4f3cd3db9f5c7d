"""The live status of an incident: unhealthy components, events, causes and advice.

Everything is JSON data, because it is computed and displayed in different processes.

A blackout is a period in which no machine responds. The observer cannot distinguish a cluster outage from the loss of
its own connection, so blackouts are left out.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import pairwise
from typing import Any

from meshlab.capacity.advise import Advice
from meshlab.incident.advise.condition import advise_on_condition, infer_condition_from_recording
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.collect.observe.timeline_builder import describe_observer_overload, samples_to_timeline
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.observations import detect_recorded_findings
from meshlab.incident.episodes.grouping import Episode
from meshlab.incident.episodes.probed import build_probed_signal
from meshlab.incident.rank.hypotheses import Hypothesis, describe_cause, rank_episode
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import State, Timeline, Topology

MAX_SHOWN_CAUSES = 3
MIN_BLACKOUT_S = 5.0
"""A longer time without any response is a blackout. A probe times out after 2 s."""
BLACKOUT_MARGIN_S = 3.0
"""Probes are staggered, so single components appear to be down this long before and after a blackout."""


def _rank_causes(timeline: Timeline, topology: Topology) -> list[Hypothesis]:
    """Return the faults that the probes have shown so far, as the rules rank them."""
    signals = [build_probed_signal(one, timeline) for one in detect_recorded_findings(timeline, topology)]
    if not signals:
        return []
    ranking = rank_episode(Episode(tuple(signals)), Evidence((), topology))
    return [cause for cause in ranking.hypotheses if cause.lead.role != "symptom"][:MAX_SHOWN_CAUSES]


def summarize_state(samples: WatchSamples, timeline: Timeline, topology: Topology) -> dict[str, Any]:
    """Return the current state for JSON. `timeline` comes from `build_timeline_without_blackouts`.

    ``silent_since`` is when all machines stopped responding, or None. ``not_well`` holds the unhealthy
    components, and ``parts`` counts all observed ones.
    """
    epoch = samples.epoch
    causes = _rank_causes(timeline, topology)
    recommended_actions, prohibited_actions = (
        _merge_advice(*advise_on_condition(infer_condition_from_recording(timeline, topology), topology))
        if timeline.horizon > 0
        else ([], [])
    )
    return {
        "at": format_rfc3339(epoch + timeline.horizon),
        "watched_s": samples.horizon,
        "silent_since": format_rfc3339(epoch + find_blackouts(samples)[-1][0])
        if is_blackout_ongoing(samples)
        else None,
        "not_well": {
            interval.component: {
                "state": str(interval.state),
                "since": format_rfc3339(epoch + interval.start),
                "why": interval.cause,
            }
            for interval in timeline.intervals
            if interval.end >= timeline.horizon and interval.state is not State.UP
        },
        "happened": [
            {"at": format_rfc3339(epoch + time), "component": component, "text": text}
            for time, component, text in sorted(_list_changes(timeline))
        ],
        "causes": [{"name": describe_cause(cause), "confidence": cause.confidence} for cause in causes],
        "parts": len(timeline.components),
        "notes": list(describe_observer_overload(samples)),
        "do": recommended_actions,
        "never": prohibited_actions,
    }


def _list_changes(timeline: Timeline) -> Iterator[tuple[float, str, str]]:
    """Yield (time, component, text) for each failure, recovery and event since the recording began."""
    affected = set()
    for interval in timeline.intervals:
        unhealthy = interval.state is not State.UP
        if unhealthy or interval.component in affected:
            yield (
                interval.start,
                interval.component,
                f"{interval.state}: {interval.cause}" if interval.cause else str(interval.state),
            )
        if unhealthy:
            affected.add(interval.component)
    yield from ((event.time, event.component, event.text) for event in timeline.events if event.time > 0)


def _merge_advice(
    component_advice: tuple[dict[str, str], ...], groups: tuple[Advice, ...]
) -> tuple[list[dict[str, str]], list[dict[str, str]]]:
    """Return the recommended and the prohibited actions without duplicates. etcd and Vault often share them."""
    recommended_actions = {entry["do"]: entry["why"] for entry in component_advice}
    prohibited_actions = {entry["never"]: entry["why"] for entry in component_advice if entry["never"]}
    for group in groups:
        for action in group.actions[:1]:
            recommended_actions.setdefault(action.what, action.why)
        for entry in group.prohibitions:
            prohibited_actions.setdefault(f"do not {entry.what}", entry.why)
    return (
        [{"do": text, "why": reason} for text, reason in recommended_actions.items()],
        [{"never": text, "why": reason} for text, reason in prohibited_actions.items()],
    )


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
