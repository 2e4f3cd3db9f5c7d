"""The live status of an incident: unhealthy components, events, probable causes and advice.

Everything is JSON data, because it is computed and displayed in different processes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.incident.advise.condition import advised, watched
from meshlab.incident.advise.watched import document
from meshlab.incident.collect.observe.observed import busy
from meshlab.incident.collect.observe.samples import Samples
from meshlab.incident.live_analysis.silence import goes_on, silences
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.store.events import rfc3339
from meshlab.model import State, Timeline, Topology
from meshlab.planning.advise import Advice

Known = Mapping[str, Any]

SETTLED_S = 30.0
"""A cause is settled once it has led every ranking for this much recorded time."""
LIKELY = 0.5
SHOWN = 3


class Course:
    """Tracks whether the top cause of successive rankings has stopped changing."""

    def __init__(self) -> None:
        self._first: frozenset[str] = frozenset()
        self._since = 0.0

    def settled(self, found: Explanation, time: float) -> bool:
        """Record the ranking at `time_s`, and return whether its top cause is settled.

        Indistinguishable causes alternate in first place, so it is enough that one stays in the top group.
        """
        best = found.best
        top_causes = frozenset((best.name, *best.alike)) if found.known and best.fault else frozenset()
        if not self._first & top_causes:
            self._first = top_causes
            self._since = time
        self._first &= top_causes
        return bool(top_causes) and best.probability >= LIKELY and time - self._since >= SETTLED_S


def causes(found: Explanation, seen: Timeline, topology: Topology, *, settled: bool) -> dict[str, Any]:
    """Return the current ranking for JSON. Cause-specific advice is included only if it is `settled`."""
    ranking = document(found, seen, topology)
    return {
        "quiet": ranking["quiet"],
        "settled": settled,
        "causes": [
            {"name": cause["name"], "probability": cause["probability"], "alike": cause["alike"]}
            for cause in ranking["causes"][:SHOWN]
        ],
        "none_of_these": ranking["none_of_these"],
        "nothing_failed": ranking["nothing_failed"],
        "decide_by": ranking["decide_by"],
        "advice": ranking["advice"] if settled else [],
    }


def state(samples: Samples, seen: Timeline, topology: Topology) -> dict[str, Any]:
    """Return the current state for JSON. `timeline` comes from `build_timeline_without_blackouts`."""
    epoch = samples.epoch
    do, never = _advice(*advised(watched(seen, topology), topology)) if seen.horizon > 0 else ([], [])
    return {
        "at": rfc3339(epoch + seen.horizon),
        "watched_s": samples.horizon,
        "silent_since": rfc3339(epoch + silences(samples)[-1][0]) if goes_on(samples) else None,
        "not_well": {
            interval.component: {
                "state": str(interval.state),
                "since": rfc3339(epoch + interval.start),
                "why": interval.cause,
            }
            for interval in seen.intervals
            if interval.end >= seen.horizon and interval.state is not State.UP
        },
        "happened": [
            {"at": rfc3339(epoch + time), "component": component, "text": text}
            for time, component, text in sorted(_happened(seen))
        ],
        "parts": len(seen.components),
        "notes": list(busy(samples)),
        "do": do,
        "never": never,
    }


def joined(known: Known, ranking: Known | None) -> dict[str, Any]:
    """Add the latest ranking and its advice to a state. `ranking` is None until the first one is ready."""
    advice = ranking["advice"] if ranking else []

    def deduplicate(key: str) -> list[dict[str, str]]:
        reasons = {entry[key]: entry["why"] for entry in (*advice, *known[key]) if entry[key]}
        return [{key: text, "why": reason} for text, reason in reasons.items()]

    return {**known, "ranking": ranking, "do": deduplicate("do"), "never": deduplicate("never")}


def _happened(seen: Timeline) -> Iterator[tuple[float, str, str]]:
    """Yield (time, component, text) for each failure, recovery and event since the recording began."""
    affected = set()
    for interval in seen.intervals:
        unhealthy = interval.state is not State.UP
        if unhealthy or interval.component in affected:
            yield (
                interval.start,
                interval.component,
                f"{interval.state}: {interval.cause}" if interval.cause else str(interval.state),
            )
        if unhealthy:
            affected.add(interval.component)
    yield from ((event.time, event.component, event.text) for event in seen.events if event.time > 0)


def _advice(
    parts: tuple[dict[str, str], ...], groups: tuple[Advice, ...]
) -> tuple[list[dict[str, str]], list[dict[str, str]]]:
    """Return the recommended and the prohibited actions without duplicates. etcd and Vault often share them."""
    do = {entry["do"]: entry["why"] for entry in parts}
    never = {entry["never"]: entry["why"] for entry in parts if entry["never"]}
    for group in groups:
        for action in group.actions[:1]:
            do.setdefault(action.what, action.why)
        for entry in group.prohibitions:
            never.setdefault(f"do not {entry.what}", entry.why)
    return (
        [{"do": text, "why": reason} for text, reason in do.items()],
        [{"never": text, "why": reason} for text, reason in never.items()],
    )
