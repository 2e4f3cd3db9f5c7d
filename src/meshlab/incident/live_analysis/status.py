"""The live status of an incident: unhealthy components, events, causes and advice.

Everything is JSON data, because it is computed and displayed in different processes.
"""

from collections.abc import Iterator
from typing import Any

from meshlab.capacity.advise import Advice
from meshlab.incident.advise.condition import advise_on_condition, infer_condition_from_recording
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.collect.observe.timeline_builder import describe_observer_overload
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.detect.observations import detect_recorded_findings
from meshlab.incident.episodes.grouping import Episode
from meshlab.incident.episodes.probed import build_probed_signal
from meshlab.incident.live_analysis.blackouts import find_blackouts, is_blackout_ongoing
from meshlab.incident.rank.hypotheses import Hypothesis, describe_cause, rank_episode
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import State, Timeline, Topology

MAX_SHOWN_CAUSES = 3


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
