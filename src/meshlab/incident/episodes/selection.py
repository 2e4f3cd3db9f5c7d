"""Select one episode of a diagnosis, and write its headline. A stored incident need not be parsed again for that."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from meshlab.base.units import humanize_duration
from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.signals import MIN_RECURRENCES, RETRY_S
from meshlab.incident.graph.alerts import FORECAST_COMMANDS, Alert
from meshlab.incident.parse.parsers.fallback import guess_level
from meshlab.incident.summary.evidence import CapturedState
from meshlab.incident.summary.records import EpisodeSummary, Summary, UnclassifiedError
from meshlab.model import InputError
from meshlab.model.chains.states import ReplicaState

UNKNOWN_CAUSE = "cause unknown"
"""The title of an episode that has only unclassified errors and shifted series."""
MAX_ERRORS = 20
MAX_BLIP_S = 60.0
"""A resolved episode shorter than this ranks below a recurring fault."""
_KILL_KINDS = ("killed", "oom-kill", "crash")


def select(diagnosis: Summary, *, at: float | None = None, index: int | None = None) -> Summary:
    """Return a copy of a diagnosis whose ranking, errors and headline describe one episode.

    By default this is the one that fails at capture, else the most severe one. A recurring fault outranks a blip.

    Parameters
    ----------
    at
        Select the episode at this time (Unix seconds), or the nearest one.
    index
        Select by position in ``diagnosis.episodes``.

    Raises
    ------
    InputError
        There is no episode at `index`.
    """
    episodes = diagnosis.episodes
    if index is None:
        alert = diagnosis.alert
        if alert and at is None and not (alert["firing"] and any(one.resolved is False for one in episodes)):
            at = _parse_time(alert["at"])
        index = _choose(episodes, at)
    elif isinstance(index, bool) or not isinstance(index, int) or not 0 <= index < len(episodes):
        hint = f"use 0 to {len(episodes) - 1}" if episodes else "this incident has no episodes"
        raise InputError.single("episode", f"there is no episode {index!r}", hint)
    chosen = None if index is None else episodes[index]
    captured = _parse_time(diagnosis.capture.at)
    episode_templates = {error.template for error in chosen.anomalies} if chosen else set()
    recent = [error for error in diagnosis.active_errors if error.template not in episode_templates]
    errors: dict[str, UnclassifiedError] = {}
    for error in (*(chosen.anomalies if chosen else ()), *diagnosis.other_errors):
        errors.setdefault(error.template or error.text, error)
    return replace(
        diagnosis,
        episode=index,
        headline=_build_headline(diagnosis, chosen, captured),
        ranking=chosen.ranking if chosen else diagnosis.ranking,
        unexplained=tuple(errors.values())[:MAX_ERRORS],
        recent_errors=tuple(recent),
    )


def _parse_time(time: str | None) -> float:
    return datetime.fromisoformat(time).timestamp() if time else math.nan


def _list_periods(episode: EpisodeSummary) -> list[tuple[float, float]]:
    """Return the start and end of each occurrence. An episode stored by an older release has one."""
    occurrences = episode.occurrences
    periods = occurrences if len(occurrences) > 1 else [(episode.start, episode.end)]
    return [(_parse_time(start), _parse_time(end)) for start, end in periods]


def _choose(episodes: Sequence[EpisodeSummary], at: float | None) -> int | None:
    periods = [
        (index, start, end) for index, episode in enumerate(episodes) for start, end in _list_periods(episode)
    ]
    dated_periods = [period for period in periods if math.isfinite(period[1])]
    if at is not None and dated_periods:
        return _choose_at_time(episodes, dated_periods, at)
    priorities = {}
    for index, episode in enumerate(episodes):
        is_outlasted = _is_blip(episode) and any(_outlasts(other, episode) for other in episodes)
        if is_outlasted or any(_is_catch_up(episode, other) for other in episodes):
            continue
        is_side_effect = any(_is_side_effect(episode, other) for other in episodes)
        priorities[index] = (0, episode.severity) if is_side_effect else _get_priority(episode)
    return max(priorities, key=lambda index: (priorities[index], index), default=None)


def _choose_at_time(
    episodes: Sequence[EpisodeSummary], periods: Sequence[tuple[int, float, float]], at: float
) -> int:
    """Return the best of the episodes nearest to a time. `periods` holds an episode's index, start and end."""
    distances = [max(start - at, at - end, 0.0) for _, start, end in periods]
    limit = min(distances) + RETRY_S
    # An episode that began around that time is a better match than one that had been running for hours.
    scores = [
        (episodes[index].severity - math.log1p(abs(at - start) / GAP_S), index)
        for (index, start, _), distance in zip(periods, distances, strict=True)
        if distance <= limit
    ]
    return max(scores, key=lambda score: score[0])[1]


def _get_priority(episode: EpisodeSummary) -> tuple[int, float]:
    """Order the episode of the failing objects first, then ongoing, possibly ongoing and resolved ones by severity."""
    if episode.failing:
        return 3, episode.severity
    if episode.resolved is False and episode.notable:
        return 2, episode.severity
    has_only_shifts = episode.title == UNKNOWN_CAUSE and not episode.quiet
    if episode.resolved or (episode.resolved is None and has_only_shifts):
        return 0, episode.severity
    return 1, episode.severity


def _is_side_effect(episode: EpisodeSummary, outage: EpisodeSummary) -> bool:
    """Return whether a minor episode of unknown outcome began and ended during a notable one."""
    return episode.resolved is None and not episode.notable and _lies_within(episode, outage)


def _is_catch_up(episode: EpisodeSummary, outage: EpisodeSummary) -> bool:
    """Return whether an episode is only the catch-up of chain replicas at the end of a longer outage."""
    is_lag = {cause.fault for cause in episode.causes} == {"chain-lags"}
    began_later = _parse_time(outage.start) + RETRY_S < _parse_time(episode.start)
    return is_lag and bool(episode.resolved) and began_later and _lies_within(episode, outage, RETRY_S)


def _lies_within(episode: EpisodeSummary, outage: EpisodeSummary, margin_s: float = 0.0) -> bool:
    start, end = _parse_time(outage.start) - RETRY_S, _parse_time(outage.end) + margin_s
    return bool(outage.notable) and start <= _parse_time(episode.start) and _parse_time(episode.end) < end


def _is_blip(episode: EpisodeSummary) -> bool:
    """Return whether an episode is resolved and lasted only a moment."""
    return bool(episode.resolved) and _parse_time(episode.end) - _parse_time(episode.start) < MAX_BLIP_S


def _outlasts(episode: EpisodeSummary, blip: EpisodeSummary) -> bool:
    """Return whether an episode is a recurring fault that matters more than a blip."""
    return episode.count >= MIN_RECURRENCES and (episode.notable or not blip.notable)


def _build_headline(diagnosis: Summary, episode: EpisodeSummary | None, captured: float) -> str:
    impact = f"{diagnosis.users_saw}." if diagnosis.users_saw else ""
    state = diagnosis.capture.summary
    coverage = diagnosis.capture.coverage.summary
    # Incomplete coverage qualifies a healthy state, but not a failure.
    opening = state if diagnosis.capture.healthy is False else f"{state} {coverage}".strip()
    opening = diagnosis.about.summary if diagnosis.about else opening
    if alert := diagnosis.alert:
        opening = f"{_describe_alert(alert, captured, diagnosis.about is not None)} {opening}".strip()
        if command := FORECAST_COMMANDS.get(alert["name"]):
            opening += f" It is a forecast, which `{command}` explains."
        elif alert["firing"] and (episode is None or episode.resolved):
            return f"{impact} {opening} The cause of the alert was not found.".strip()
    if episode and episode.statement:
        # The title has the duration of each fault, and the period includes the recovery.
        return " ".join(filter(None, (impact, opening, _describe_statement(episode))))
    opening = f"{impact} {opening}".strip()
    if episode is None or episode.title == UNKNOWN_CAUSE:
        return f"{opening} {_describe_unknown(diagnosis, episode)}".strip()
    start = _parse_time(episode.start)
    end = _parse_time(episode.end)
    label = {True: "Earlier", False: "Ongoing", None: "Possibly ongoing"}[episode.resolved]
    if episode.resolved and not (episode.notable or impact):
        label = "Earlier (minor)"
    cause = next(iter(episode.causes), None)
    if cause and cause.at and not episode.truncated:
        start = _parse_time(cause.at)
    parts = [episode.title + (" (cause unknown)" if not cause or cause.role == "symptom" else "")]
    if episode.count > 1:
        parts.append(f"{episode.count} times in {humanize_duration(round(end - _parse_time(episode.start)))}")
    elif end - start >= 1:
        parts.append(f"for {'at least ' if episode.truncated else ''}{humanize_duration(round(end - start))}")
    elif cause and cause.time_of_day:
        parts.append(f"from {cause.time_of_day} log time (the log has no dates)")
    if captured - end >= RETRY_S:
        last = "" if episode.resolved else "last logged "
        reference = "capture" if state else "the logs end"
        parts.append(f"{last}{humanize_duration(round(captured - end))} before {reference}")
    return f"{opening} {label}: {', '.join(parts)}.".strip()


def _describe_unknown(diagnosis: Summary, episode: EpisodeSummary | None) -> str:
    """Return the conclusion for evidence in which no rule found a fault or a symptom."""
    if episode is not None and episode.resolved is not True:
        label = "Ongoing" if episode.resolved is False else "Possibly ongoing"
        return f"{label}, cause unknown: no rule explains the evidence."
    if diagnosis.users_saw and not find_failure_sign(diagnosis):
        return "Cause unknown."
    return describe_without_episode(diagnosis)


def _describe_statement(episode: EpisodeSummary) -> str:
    start, end = (str(time)[:19].replace("T", " ") for time in (episode.start, episode.end))
    period = f"{start} to {end.removeprefix(start[:11])} UTC"
    title = episode.title.rstrip(".")
    if any(cause.confidence == "confirmed" for cause in episode.causes):
        return f"Stated: {title}. Period: {period}."
    return f"Stated period: {period}. No cause is stated" + (
        "." if title in ("", UNKNOWN_CAUSE) else f"; the evidence suggests: {title}."
    )


def _describe_alert(alert: Alert, captured: float, has_subject: bool) -> str:
    others = f" (1 of {alert['others'] + 1})" if alert["others"] else ""
    verb = "has been firing since" if alert["firing"] else "is resolved; it fired at"
    subject = alert.get("replica") or alert.get("workload")
    others += f" for {subject}" if subject else ""
    text = f"Alert {alert['name']}{others} {verb} {datetime.fromisoformat(str(alert['at'])):%Y-%m-%d %H:%M:%S} UTC"
    if _parse_time(alert["at"]) > captured:
        text += ", after the evidence ends"
    is_matched = has_subject or subject or not alert["subjects"]
    return text + ("." if is_matched else "; its labels match no object in the evidence.")


def convert_to_episode(diagnosis: Summary) -> Summary:
    """Return a diagnosis that an older release stored without episodes, as a single episode."""
    note = "stored by an older release; ingest the logs again to split them into episodes"
    causes = tuple(
        replace(
            cause,
            resolved=False,
            fault=cause.kind,
            role="cause",
            confidence="low",
            confidence_evidence=(note,),
            findings=tuple(n for n, finding in enumerate(diagnosis.findings) if finding.text == cause.text),
        )
        for cause in diagnosis.ranking.causes
    )
    episode = EpisodeSummary(
        **vars(replace(diagnosis.ranking, causes=causes)),
        start=diagnosis.start,
        end=diagnosis.end,
        occurrences=((diagnosis.start, diagnosis.end),),
        resolution=note,
        title=causes[0].name if causes else "",
        components=tuple(sorted({name for cause in causes for name in cause.components})),
        findings=tuple(range(len(diagnosis.findings))),
    )
    return replace(
        diagnosis,
        capture=CapturedState(diagnosis.end),
        other_errors=diagnosis.unexplained,
        episodes=(episode,) if causes else (),
    )


def describe_without_episode(summary: Summary) -> str:
    """Return the conclusion for evidence in which no episode was found."""
    sign = find_failure_sign(summary)
    return f"No cause was identified, but {sign}." if sign else "No known failure pattern was found."


def find_failure_sign(summary: Summary) -> str:
    """Return the clearest sign of a failure that is too brief or vague to form an episode, or an empty string."""
    return next(_iter_signs(summary), "")


def _iter_signs(summary: Summary) -> Iterator[str]:
    for error in (*summary.active_errors, *summary.other_errors):
        if error.severity == "critical":
            yield f"{error.proof[0]} reports a fatal error"
    background = (summary.findings[entry.finding] for entry in summary.background)
    kills = [place for finding in background if finding.kind in _KILL_KINDS for place in finding.proof]
    if len(kills) > 1:
        yield f"a process was killed or crashed repeatedly, as in {kills[0]}"
    states = _find_last_states(summary)
    yield from (f"{name} is {state}" for name, state in states.items() if state is not ReplicaState.FOLLOWING)
    for log in summary.failing_logs:
        if any(line.is_last and guess_level(line.raw) in ("error", "critical") for line in log.lines):
            yield f"the log of {log.name} ends with an error"
        # A digest has more than the last line only if a message repeats or is an error.
        is_stuck = any(line.count > 1 or not line.is_last for line in log.lines)
        if is_stuck and log.is_replica and log.name not in states:
            yield f"the log of {log.name} shows no progress on its chain"
    for entry in summary.timeline_entries:
        if entry.kind == "alert":
            yield entry.text


def _find_last_states(summary: Summary) -> dict[str, ReplicaState]:
    """Return the last known state of each replica that has one."""
    return {
        interval.replica: interval.state
        for interval in summary.intervals
        if interval.state is not ReplicaState.UNKNOWN
    }
