"""The diagnosis as a JSON document: state at capture, episodes, their causes with original lines, and advice."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from meshlab.incident.advise.actions import advice, check_command
from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.changes import LANE
from meshlab.incident.detect.interface import Evidence, Finding, cited_line
from meshlab.incident.detect.vault.pods import pod
from meshlab.incident.episodes.baseline import GAP_S, Baseline, Burst
from meshlab.incident.episodes.grouping import NOTABLE, Episode, episodes, uncited
from meshlab.incident.episodes.selection import MAX_ERRORS
from meshlab.incident.episodes.signals import RETRY_S, Signal, midpoint, signals
from meshlab.incident.rank.hypotheses import EpisodeRanking, Hypothesis, rank_episode, suspicion
from meshlab.incident.rank.ranking import SURE, nothing_failed
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import ALWAYS

PER_LOG = 3
"""Errors of one log beyond this number are listed after those of all other logs."""
MAX_ANOMALIES = 10
MAX_CHANGES = 5
MAX_LINES = 6
Json = dict[str, Any]


def diagnose(
    found: Sequence[Finding],
    evidence: Evidence,
    capture: Capture,
    baseline: Baseline,
    read_lines: Callable[[Iterable[str]], Mapping[str, str]],
    within: tuple[float, float] = ALWAYS,
) -> Json:
    """Run the episode, rank and advise stages. `episodes.selection.select` completes the result.

    Parameters
    ----------
    read_lines
        Returns the original text of each ``file:line``.
    within
        The period that `findings` was limited to, in Unix seconds.
    """
    bursts = uncited(found, baseline, within)
    classified = signals(found, bursts, evidence, capture, baseline, within[1])
    all_episodes = episodes(classified, evidence)
    rankings = [rank_episode(episode, evidence) for episode in all_episodes]

    writer = _Writer(found, evidence, capture, baseline, bursts)
    related = {signal for episode in all_episodes for signal in episode.context}
    passing = capture.passing and not capture.scope.gaps
    has_errors = not passing and any(burst.template.level != "warning" for burst in bursts)
    no_fault_probability = nothing_failed(found, complaints=has_errors, healthy=passing)
    active_errors = (
        burst
        for burst in bursts
        if burst.template.level != "warning" and capture.at - burst.last <= 3 * GAP_S
        if burst.unusual or burst.count * GAP_S > burst.last - burst.start
    )
    document = {
        "ongoing": _ongoing(all_episodes, classified, capture, within[1]),
        "capture": capture.to_dict(),
        "episodes": [writer.episode(*pair) for pair in zip(all_episodes, rankings, strict=True)],
        "background": [
            {"finding": writer.numbers[id(signal.finding)], "reason": signal.background}
            for signal in classified
            if signal.finding and signal.background and signal not in related
        ],
        "active_errors": [
            writer.error(burst, burst.reason) for burst in _varied(active_errors, MAX_ANOMALIES)
        ],
        "other_errors": [writer.error(burst, "background") for burst in _varied(bursts, MAX_ERRORS)],
        "ranking": {
            **{key: [] for key in ("causes", "decide_by", "advice")},
            "none_of_these": 1 - no_fault_probability,
            "nothing_failed": no_fault_probability,
            "quiet": True,
        },
    }
    writer.quote(read_lines)
    return document


def _ongoing(
    split: Sequence[Episode], classified: Sequence[Signal], capture: Capture, until: float
) -> bool | None:
    """Return whether the incident is ongoing, or None if the evidence does not show it."""
    states = {episode.status.resolved for episode in split}
    if capture.failing or False in states:
        return True
    if None in states or capture.scope.gaps:
        return None
    if not (capture.passing or (classified and until >= capture.at)):
        return None
    return False


def _varied(bursts: Iterable[Burst], limit: int) -> list[Burst]:
    """Return the first burst of each template, moving those beyond `MAX_ERRORS_PER_LOG` to the end."""
    first_by_template: dict[object, Burst] = {}
    for burst in bursts:
        first_by_template.setdefault(burst.template.id, burst)
    counts: Counter[tuple[str, str]] = Counter()

    def exceeds_log_limit(one: Burst) -> bool:
        log = (one.template.file, one.template.program)
        counts[log] += 1
        return counts[log] > PER_LOG

    return sorted(first_by_template.values(), key=exceeds_log_limit)[:limit]


class _Writer:
    """Builds the JSON objects, and fills in their original lines with a single read at the end."""

    def __init__(
        self,
        found: Sequence[Finding],
        evidence: Evidence,
        capture: Capture,
        baseline: Baseline,
        bursts: Sequence[Burst],
    ) -> None:
        self.numbers = {id(finding): number for number, finding in enumerate(found)}
        self._evidence = evidence
        self._capture = capture
        self._baseline = baseline
        self._bursts = [burst for burst in bursts if burst.reason != "background"]
        events = (
            (midpoint(finding.start), index)
            for index, finding in enumerate(found)
            if not finding.state and not finding.fault
        )
        self._events = sorted(event for event in events if math.isfinite(event[0]))
        self._found = found
        self._texts = {row.evidence: row.text for row in reversed(evidence.rows)}
        self._quotes: list[tuple[Json, str, str]] = []

    def quote(self, read_lines: Callable[[Iterable[str]], Mapping[str, str]]) -> None:
        lines = read_lines(sorted({location for _, _, location in self._quotes}))
        for target, key, location in self._quotes:
            target[key] = lines.get(location) or target["text"]
            target["text"] = target["text"] or target[key]

    def episode(self, episode: Episode, ranking: EpisodeRanking) -> Json:
        status = episode.status
        hypotheses = ranking.hypotheses
        end = self._capture.at if status.confirmed and math.isfinite(episode.start) else episode.last
        causes = [self._cause(hypothesis, hypotheses) for hypothesis in hypotheses]
        members = [signal for signal in (*episode.signals, *episode.context) if signal.finding]
        indexes = {self.numbers[id(signal.finding)] for signal in members}
        indexes |= {index for _, index in self._between(episode.start - 1, end + 1)}
        preceding = self._between(episode.start - 6 * GAP_S, episode.start + RETRY_S)
        changes = [
            {"at": rfc3339(time), "component": LANE, "text": change.text, "proof": list(change.proof)}
            for time, index in sorted(preceding, key=lambda event: -event[0])
            if (change := self._found[index]).component == LANE
        ]
        spans = self._baseline.spans
        return {
            "from": rfc3339(episode.start),
            "to": rfc3339(max(end, episode.last)),
            "resolved": status.resolved,
            "resolution": status.resolution,
            "title": causes[0]["name"] if causes else self._found[min(indexes)].text,
            "severity": round(episode.severity, 2),
            "notable": episode.severity >= NOTABLE or status.confirmed,
            "components": sorted(
                {name for signal in episode.signals for name in signal.component.split("--") if name}
            ),
            "truncated": sorted(
                {signal.file for signal in members if signal.truncated and spans[signal.file].wrapped}
            ),
            "causes": causes,
            "none_of_these": ranking.none_of_these,
            "nothing_failed": ranking.nothing_failed,
            **self._advice(hypotheses),
            "quiet": not members,
            "findings": sorted(indexes),
            "changes": changes[:MAX_CHANGES],
            "anomalies": [self.error(burst, burst.reason) for burst in self._anomalies(episode, end)],
        }

    def _between(self, start: float, end: float) -> list[tuple[float, int]]:
        return self._events[
            bisect_left(self._events, (start, 0)) : bisect_left(self._events, (end, math.inf))
        ]

    def _anomalies(self, episode: Episode, end: float) -> list[Burst]:
        """Return the episode's unclassified errors, then the other unusual messages of its period."""
        unclassified = sorted(
            (signal for signal in episode.signals if signal.burst),
            key=lambda signal: -suspicion(signal, episode),
        )
        since = episode.start - GAP_S / 2
        components = {signal.component for signal in episode.signals}

        def is_related(burst: Burst) -> bool:
            if not burst.unusual:
                return since <= burst.last and burst.template.component in components
            return since <= burst.start and (burst.start <= episode.last + GAP_S or end - burst.last < GAP_S)

        others = [burst for burst in self._bursts if burst.start <= end and is_related(burst)]
        return _varied([*(signal.burst for signal in unclassified if signal.burst), *others], MAX_ANOMALIES)

    def _advice(self, hypotheses: Sequence[Hypothesis]) -> Json:
        best = hypotheses[0] if hypotheses else None
        if best is None or best.lead.finding is None:
            return {"decide_by": [], "advice": []}
        close = len(hypotheses) > 1 and best.probability < SURE
        command = check_command(best.lead.finding, self._evidence) if close else ""
        cautious = bool(best.lead.resolved) or best.confidence == "low"
        return {
            "decide_by": [{"between": list(map(_name, hypotheses[:2])), "command": command}]
            if command
            else [],
            "advice": [advice(best.lead.finding, self._evidence, resolved=cautious)],
        }

    def _cause(self, cause: Hypothesis, ranked: Sequence[Hypothesis]) -> Json:
        lead = cause.lead
        findings = [signal.finding for signal in cause.signals if signal.finding]
        effects = [signal.finding for signal in cause.explains if signal.finding]
        kind = findings[0].kind if findings else "unknown"
        components = list(
            dict.fromkeys(name for signal in cause.signals for name in signal.component.split("--"))
        )
        if lead.burst:
            locations = [lead.burst.place]
        else:
            locations = [location for finding in (*findings, *effects) for location in finding.proof]
        chain = dict.fromkeys((finding.kind, finding.component) for finding in effects)
        pods = [str(finding.details["pod"]) for finding in findings if finding.details.get("pod")]
        if lead.fault and lead.fault.subject == "vault":
            pods += [pod(self._evidence, finding.component) for finding in findings]
        return {
            "kind": kind,
            "fault": lead.fault.id if lead.fault else kind,
            "role": lead.role,
            "name": _name(cause),
            "components": list(dict.fromkeys(filter(None, (*components, *pods)))),
            "probability": cause.probability,
            "confidence": cause.confidence,
            "confidence_evidence": list(cause.confidence_evidence),
            "resolved": all(signal.resolved for signal in cause.signals),
            "at": rfc3339(min((signal.start for signal in cause.signals if signal.dated), default=math.nan)),
            "text": lead.burst.template.example if lead.burst else findings[0].text,
            "quote": self._line(locations[0], "text") if locations else None,
            "findings": [self.numbers[id(finding)] for finding in findings],
            "chain": [
                {"kind": kind, "components": components, "caused_by": None},
                *(
                    {"kind": effect, "components": affected.split("--"), "caused_by": kind}
                    for effect, affected in chain
                ),
            ],
            "for": self._lines(locations),
            "against": self._lines(
                signal.finding.proof[0] for signal in cause.leaves if signal.finding and signal.finding.proof
            ),
            "alike": [
                _name(other)
                for other in ranked
                if other is not cause and abs(other.probability - cause.probability) < 0.1 * cause.probability
            ],
        }

    def _lines(self, places: Iterable[str]) -> list[Json]:
        """Return a few lines, preferring different messages to repeats of one."""
        unique = list(dict.fromkeys(places))[: 10 * MAX_LINES]
        first: dict[object, str] = {}
        for location in unique:
            template, _ = self._baseline.locate(location)
            first.setdefault(template.id if template else location, location)
        return [
            self._line(location, "raw")
            for location in list(dict.fromkeys((*first.values(), *unique)))[:MAX_LINES]
        ]

    def _line(self, place: str, key: str) -> Json:
        line = cited_line(place, self._texts.get(place, ""))
        self._quotes.append((line, key, place))
        return line

    def error(self, burst: Burst, reason: str) -> Json:
        template = burst.template
        error = {
            "severity": template.level,
            "count": burst.count,
            "at": rfc3339(burst.start),
            "last": rfc3339(burst.last),
            "component": template.component or template.program,
            "text": template.example,
            "proof": [burst.place],
            "template": template.text,
            "reason": reason,
        }
        self._quotes.append((error, "raw", burst.place))
        return error


def _name(cause: Hypothesis) -> str:
    lead = cause.lead
    if lead.fault is None:
        source = " on ".join(dict.fromkeys(filter(None, (lead.program, lead.component)))) or lead.file
        return f"unclassified errors from {source}"
    others = len({signal.component for signal in cause.signals}) - 1
    program = lead.finding.details.get("program", "") if lead.finding else ""
    return lead.fault.describe(lead.component, program) + (f" (and {others} more)" if others else "")
