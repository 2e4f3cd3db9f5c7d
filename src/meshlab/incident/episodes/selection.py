"""Select one episode of a diagnosis. Works on the JSON document, so stored incidents need not be parsed again."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.grouping import MIN_RECURRENCES
from meshlab.incident.episodes.signals import RETRY_S
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import InputError
from meshlab.model.units import humanize_duration

RANKING_KEYS = ("causes", "none_of_these", "nothing_failed", "decide_by", "advice", "quiet")
MAX_ERRORS = 20
MAX_BLIP_S = 60.0
"""A resolved episode shorter than this ranks below a recurring fault."""
Document = Mapping[str, Any]


def select(
    known: Document,
    *,
    at: float | None = None,
    within: tuple[float, float] = UNBOUNDED_WINDOW,
    index: int | None = None,
) -> dict[str, Any]:
    """Return a copy of a diagnosis whose ranking, errors and headline describe one episode.

    By default this is the ongoing episode, else the most severe one. A recurring fault outranks a blip.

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


def _list_periods(episode: Document) -> list[tuple[float, float]]:
    """Return the start and end of each occurrence. An episode stored by an older release has one."""
    occurrences = episode.get("occurrences", ())
    periods = occurrences if len(occurrences) > 1 else [(episode["from"], episode["to"])]
    return [(_seconds(start), _seconds(end)) for start, end in periods]


def _choose(episodes: Sequence[Document], at: float | None, within: tuple[float, float]) -> int | None:
    periods = [
        (index, start, end)
        for index, episode in enumerate(episodes)
        for start, end in _list_periods(episode)
        if not (end < within[0] or start > within[1])
    ]
    if episodes and not periods:
        raise InputError.single("--since, --until", "no episode overlaps this period", "use a wider period")
    dated_periods = [period for period in periods if math.isfinite(period[1])]
    if at is not None and dated_periods:
        return _choose_at_time(episodes, dated_periods, at)
    priorities = {index: _get_priority(episodes[index]) for index, _, _ in periods}
    candidates = [
        index
        for index in priorities
        if not (
            _is_blip(episodes[index]) and any(_outlasts(episodes[n], episodes[index]) for n in priorities)
        )
    ]
    return max(candidates, key=lambda index: (priorities[index], index), default=None)


def _choose_at_time(
    episodes: Sequence[Document], periods: Sequence[tuple[int, float, float]], at: float
) -> int:
    """Return the best of the episodes nearest to a time. `periods` holds an episode's index, start and end."""
    distances = [max(start - at, at - end, 0.0) for _, start, end in periods]
    limit = min(distances) + RETRY_S
    # An episode that began around that time is a better match than one that had been running for hours.
    scores = [
        (episodes[index]["severity"] - math.log1p(abs(at - start) / GAP_S), index)
        for (index, start, _), distance in zip(periods, distances, strict=True)
        if distance <= limit
    ]
    return max(scores, key=lambda score: score[0])[1]


def _get_priority(episode: Document) -> tuple[int, float]:
    """Order ongoing episodes before possibly ongoing and resolved ones, and then by severity."""
    if episode["resolved"]:
        return 0, episode["severity"]
    return 2 if episode["resolved"] is False and episode["notable"] else 1, episode["severity"]


def _is_blip(episode: Document) -> bool:
    """Return whether an episode is resolved and lasted only a moment."""
    return bool(episode["resolved"]) and _seconds(episode["to"]) - _seconds(episode["from"]) < MAX_BLIP_S


def _outlasts(episode: Document, blip: Document) -> bool:
    """Return whether an episode is a recurring fault that matters more than a blip."""
    return episode.get("count", 1) >= MIN_RECURRENCES and (episode["notable"] or not blip["notable"])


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
    if episode.get("count", 1) > 1:
        parts.append(f"{episode['count']} times in {_roughly(end - _seconds(episode['from']))}")
    elif end - start >= 1:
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
        "occurrences": [[known.get("from"), known.get("to")]],
        "count": 1,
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
