"""The live status of an incident: unhealthy components, events, probable causes and advice.

Everything is JSON data, because it is computed and displayed in different processes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.capacity.advise import Advice
from meshlab.incident.advise.condition import advise_on_condition, infer_condition_from_recording
from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.collect.observe.timeline_builder import describe_observer_overload
from meshlab.incident.live_analysis.blackouts import find_blackouts, is_blackout_ongoing
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.store.events import format_rfc3339
from meshlab.model import State, Timeline, Topology

StatusDocument = Mapping[str, Any]

SETTLED_S = 30.0
"""A cause is settled once it has led every ranking for this much recorded time."""
MIN_SETTLED_PROBABILITY = 0.5
MAX_SHOWN_CAUSES = 3


class RankingTracker:
    """Tracks whether the top cause of successive rankings has stopped changing."""

    def __init__(self) -> None:
        self._top_causes: frozenset[str] = frozenset()
        self._since = 0.0

    def update(self, explanation: Explanation, time_s: float) -> bool:
        """Record the ranking at `time_s`, and return whether its top cause is settled.

        Indistinguishable causes alternate in first place, so it is enough that one stays in the top group.
        """
        best = explanation.best
        top_causes = frozenset((best.name, *best.alike)) if explanation.known and best.fault else frozenset()
        if not self._top_causes & top_causes:
            self._top_causes = top_causes
            self._since = time_s
        self._top_causes &= top_causes
        return (
            bool(top_causes)
            and best.probability >= MIN_SETTLED_PROBABILITY
            and time_s - self._since >= SETTLED_S
        )


def summarize_ranking(
    explanation: Explanation, timeline: Timeline, topology: Topology, *, settled: bool
) -> dict[str, Any]:
    """Return the current ranking for JSON. Cause-specific advice is included only if it is `settled`."""
    ranking = serialize_explanation(explanation, timeline, topology)
    return {
        "quiet": ranking["quiet"],
        "settled": settled,
        "causes": [
            {"name": cause["name"], "probability": cause["probability"], "alike": cause["alike"]}
            for cause in ranking["causes"][:MAX_SHOWN_CAUSES]
        ],
        "none_of_these": ranking["none_of_these"],
        "nothing_failed": ranking["nothing_failed"],
        "decide_by": ranking["decide_by"],
        "advice": ranking["advice"] if settled else [],
    }


def summarize_state(samples: WatchSamples, timeline: Timeline, topology: Topology) -> dict[str, Any]:
    """Return the current state for JSON. `timeline` comes from `build_timeline_without_blackouts`.

    ``silent_since`` is when all machines stopped responding, or None. ``not_well`` holds the unhealthy
    components, and ``parts`` counts all observed ones.
    """
    epoch = samples.epoch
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
        "parts": len(timeline.components),
        "notes": list(describe_observer_overload(samples)),
        "do": recommended_actions,
        "never": prohibited_actions,
    }


def merge_status(status: StatusDocument, ranking: StatusDocument | None) -> dict[str, Any]:
    """Add the latest ranking and its advice to a state. `ranking` is None until the first one is ready."""
    advice = ranking["advice"] if ranking else []

    def deduplicate(key: str) -> list[dict[str, str]]:
        reasons = {entry[key]: entry["why"] for entry in (*advice, *status[key]) if entry[key]}
        return [{key: text, "why": reason} for text, reason in reasons.items()]

    return {**status, "ranking": ranking, "do": deduplicate("do"), "never": deduplicate("never")}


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
