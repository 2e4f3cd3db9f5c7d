"""Select one episode of a diagnosis. Works on the JSON document, so stored incidents need not be parsed again."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.signals import RETRY_S
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import InputError
from meshlab.model.units import humanize_duration

RANKING_KEYS = ("causes", "none_of_these", "nothing_failed", "decide_by", "advice", "quiet")
MAX_ERRORS = 20
Document = Mapping[str, Any]


def select(
    known: Document,
    *,
    at: float | None = None,
    within: tuple[float, float] = UNBOUNDED_WINDOW,
    index: int | None = None,
) -> dict[str, Any]:
    """Return a copy of a diagnosis whose ranking, errors and headline describe one episode.

    By default this is the ongoing episode, else the most severe one.

    Parameters
    ----------
    at
        Select the episode at this time (Unix seconds), or the nearest one.
    within
        Consider only episodes that overlap this period (Unix seconds).
    index
        Select by position in ``known["episodes"]``.

    Raises
    ------
    InputError
        There is no episode at `index`, or none in the period.
    """
    episodes = known["episodes"]
    if index is None:
        index = _choose(episodes, at, within)
    elif isinstance(index, bool) or not isinstance(index, int) or not 0 <= index < len(episodes):
        hint = f"use 0 to {len(episodes) - 1}" if episodes else "this incident has no episodes"
        raise InputError.single("episode", f"there is no episode {index!r}", hint)
    chosen = None if index is None else episodes[index]
    captured = _seconds(known["capture"]["at"])
    own = {error["template"] for error in chosen["anomalies"]} if chosen else set()
    recent = [error for error in known.get("active_errors", ()) if error["template"] not in own]
    errors: dict[str, Document] = {}
    for error in (*(chosen["anomalies"] if chosen else ()), *known["other_errors"]):
        errors.setdefault(error.get("template") or error["text"], error)
    return {
        **known,
        "episode": index,
        "headline": _headline(known, chosen, captured),
        "ranking": {key: chosen[key] for key in RANKING_KEYS} if chosen else known["ranking"],
        "unexplained": list(errors.values())[:MAX_ERRORS],
        "recent_errors": recent,
    }


def _seconds(time: str | None) -> float:
    return datetime.fromisoformat(time).timestamp() if time else math.nan


def _choose(episodes: Sequence[Document], at: float | None, within: tuple[float, float]) -> int | None:
    spans = {number: (_seconds(one["from"]), _seconds(one["to"])) for number, one in enumerate(episodes)}
    numbers = [number for number, (start, end) in spans.items() if not (end < within[0] or start > within[1])]
    if episodes and not numbers:
        raise InputError.single("--since, --until", "no episode overlaps this period", "use a wider period")
    dated = [number for number in numbers if math.isfinite(spans[number][0])]
    if at is not None and dated:
        distance = {number: max(spans[number][0] - at, at - spans[number][1], 0.0) for number in dated}
        nearest = min(distance.values())
        near = [number for number in dated if distance[number] <= nearest + RETRY_S]
        # An episode that began around that time is a better match than one that had been running for hours.
        return max(near, key=lambda n: episodes[n]["severity"] - math.log1p(abs(at - spans[n][0]) / GAP_S))

    def priority(number: int) -> tuple[int, float, int]:
        one = episodes[number]
        status = 0 if one["resolved"] else 2 if one["resolved"] is False and one["notable"] else 1
        return status, one["severity"], number

    return max(numbers, key=priority, default=None)


def _headline(known: Document, episode: Document | None, captured: float) -> str:
    state = known["capture"]["summary"]
    limit = known["capture"].get("coverage", {}).get("summary", "")
    # A failure stands whatever else was not read.
    lead = state if known["capture"]["healthy"] is False else f"{state} {limit}".strip()
    if episode is None:
        return f"{lead} No known failure pattern was found.".strip()
    start = _seconds(episode["from"])
    end = _seconds(episode["to"])
    label = {True: "Earlier", False: "Ongoing", None: "Possibly ongoing"}[episode["resolved"]]
    if episode["resolved"] and not episode["notable"]:
        label = "Earlier (minor)"
    cause = episode["causes"][0] if episode["causes"] else {}
    if cause.get("at") and not episode["truncated"]:
        start = _seconds(cause["at"])
    parts = [episode["title"] + (" (cause unknown)" if cause.get("role") == "symptom" else "")]
    if end - start >= 1:
        parts.append(f"for {'at least ' if episode['truncated'] else ''}{_roughly(end - start)}")
    if captured - end >= RETRY_S:
        last = "" if episode["resolved"] else "last logged "
        parts.append(f"{last}{_roughly(captured - end)} before {'capture' if state else 'the logs end'}")
    return f"{lead} {label}: {', '.join(parts)}.".strip()


def _roughly(seconds: float) -> str:
    for unit, name in ((86400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * unit:
            return f"{round(seconds / unit)} {name}"
    return humanize_duration(round(seconds))


def with_episodes(known: Document) -> dict[str, Any]:
    """Return a diagnosis with the episode keys. One stored by an older release becomes a single episode."""
    if "episodes" in known:
        return dict(known)
    note = "stored by an older release; ingest the logs again to split them into episodes"
    causes = [
        {
            **cause,
            "resolved": False,
            "fault": cause["kind"],
            "role": "cause",
            "confidence": "low",
            "confidence_evidence": [note],
            "quote": None,
            "findings": [n for n, one in enumerate(known["findings"]) if one["text"] == cause["text"]],
            **{key: [{**line, "raw": line["text"]} for line in cause[key]] for key in ("for", "against")},
        }
        for cause in known["ranking"]["causes"]
    ]
    errors = [{**error, "reason": "background", "template": ""} for error in known["unexplained"]]
    episode = {
        **known["ranking"],
        "from": known.get("from"),
        "to": known.get("to"),
        "resolved": None,
        "resolution": note,
        "title": causes[0]["name"] if causes else "",
        "severity": 0.0,
        "notable": True,
        "components": sorted({name for cause in causes for name in cause["components"]}),
        "causes": causes,
        "findings": list(range(len(known["findings"]))),
        **{key: [] for key in ("truncated", "changes", "anomalies")},
    }
    capture: Document = {"at": known.get("to"), "summary": "", "healthy": None, "checks": []}
    added = {"ongoing": None, "capture": capture, "background": [], "other_errors": errors}
    return select({**known, **added, "episodes": [episode] if causes else []})
