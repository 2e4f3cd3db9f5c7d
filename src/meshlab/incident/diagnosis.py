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
"""Unusual errors listed per log before any other log has to give way."""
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
        The period that `found` was limited to, in Unix seconds.
    """
    bursts = uncited(found, baseline, within)
    classified = signals(found, bursts, evidence, capture, baseline, within[1])
    split = episodes(classified, evidence)
    rankings = [rank_episode(one, evidence) for one in split]

    writer = _Writer(found, evidence, capture, baseline, bursts)
    related = {signal for one in split for signal in one.context}
    passing = capture.passing and not capture.scope.gaps
    errors = not passing and any(one.template.level != "warning" for one in bursts)
    nothing = nothing_failed(found, complaints=errors, healthy=passing)
    active = (
        one
        for one in bursts
        if one.template.level != "warning" and capture.at - one.last <= 3 * GAP_S
        if one.unusual or one.count * GAP_S > one.last - one.start
    )
    document = {
        "ongoing": _ongoing(split, classified, capture, within[1]),
        "capture": capture.to_dict(),
        "episodes": [writer.episode(*pair) for pair in zip(split, rankings, strict=True)],
        "background": [
            {"finding": writer.numbers[id(one.finding)], "reason": one.background}
            for one in classified
            if one.finding and one.background and one not in related
        ],
        "active_errors": [writer.error(one, one.reason) for one in _varied(active, MAX_ANOMALIES)],
        "other_errors": [writer.error(one, "background") for one in _varied(bursts, MAX_ERRORS)],
        "ranking": {
            **{key: [] for key in ("causes", "decide_by", "advice")},
            "none_of_these": 1 - nothing,
            "nothing_failed": nothing,
            "quiet": True,
        },
    }
    writer.quote(read_lines)
    return document


def _ongoing(
    split: Sequence[Episode], classified: Sequence[Signal], capture: Capture, until: float
) -> bool | None:
    states = {one.status.resolved for one in split}
    if capture.failing or False in states:
        return True
    if None in states or capture.scope.gaps:
        return None
    if not (capture.passing or (classified and until >= capture.at)):
        return None
    return False


def _varied(bursts: Iterable[Burst], limit: int) -> list[Burst]:
    """Return the first burst of each template, moving those beyond `PER_LOG` of one log to the end."""
    first: dict[object, Burst] = {}
    for one in bursts:
        first.setdefault(one.template.id, one)
    counts: Counter[tuple[str, str]] = Counter()

    def crowded(one: Burst) -> bool:
        counts[log := (one.template.file, one.template.program)] += 1
        return counts[log] > PER_LOG

    return sorted(first.values(), key=crowded)[:limit]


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
        self.numbers = {id(one): number for number, one in enumerate(found)}
        self._evidence = evidence
        self._capture = capture
        self._baseline = baseline
        self._bursts = [one for one in bursts if one.reason != "background"]
        events = ((midpoint(one.start), n) for n, one in enumerate(found) if not one.state and not one.fault)
        self._events = sorted(event for event in events if math.isfinite(event[0]))
        self._found = found
        self._texts = {row.evidence: row.text for row in reversed(evidence.rows)}
        self._quotes: list[tuple[Json, str, str]] = []

    def quote(self, read_lines: Callable[[Iterable[str]], Mapping[str, str]]) -> None:
        lines = read_lines(sorted({place for _, _, place in self._quotes}))
        for target, key, place in self._quotes:
            target[key] = lines.get(place) or target["text"]
            target["text"] = target["text"] or target[key]

    def episode(self, episode: Episode, ranking: EpisodeRanking) -> Json:
        status = episode.status
        hypotheses = ranking.hypotheses
        end = self._capture.at if status.confirmed and math.isfinite(episode.start) else episode.last
        causes = [self._cause(one, hypotheses) for one in hypotheses]
        members = [one for one in (*episode.signals, *episode.context) if one.finding]
        numbers = {self.numbers[id(one.finding)] for one in members}
        numbers |= {number for _, number in self._between(episode.start - 1, end + 1)}
        before = self._between(episode.start - 6 * GAP_S, episode.start + RETRY_S)
        changes = [
            {"at": rfc3339(time), "component": LANE, "text": one.text, "proof": list(one.proof)}
            for time, number in sorted(before, key=lambda event: -event[0])
            if (one := self._found[number]).component == LANE
        ]
        spans = self._baseline.spans
        return {
            "from": rfc3339(episode.start),
            "to": rfc3339(max(end, episode.last)),
            "resolved": status.resolved,
            "resolution": status.resolution,
            "title": causes[0]["name"] if causes else self._found[min(numbers)].text,
            "severity": round(episode.severity, 2),
            "notable": episode.severity >= NOTABLE or status.confirmed,
            "components": sorted(
                {name for one in episode.signals for name in one.component.split("--") if name}
            ),
            "truncated": sorted({one.file for one in members if one.truncated and spans[one.file].wrapped}),
            "causes": causes,
            "none_of_these": ranking.none_of_these,
            "nothing_failed": ranking.nothing_failed,
            **self._advice(hypotheses),
            "quiet": not members,
            "findings": sorted(numbers),
            "changes": changes[:MAX_CHANGES],
            "anomalies": [self.error(one, one.reason) for one in self._anomalies(episode, end)],
        }

    def _between(self, start: float, end: float) -> list[tuple[float, int]]:
        return self._events[
            bisect_left(self._events, (start, 0)) : bisect_left(self._events, (end, math.inf))
        ]

    def _anomalies(self, episode: Episode, end: float) -> list[Burst]:
        """Return the episode's unclassified errors, then the other unusual messages of its period."""
        own = sorted((one for one in episode.signals if one.burst), key=lambda one: -suspicion(one, episode))
        since = episode.start - GAP_S / 2
        components = {one.component for one in episode.signals}
        others = [
            one
            for one in self._bursts
            if one.start <= end
            if (
                (since <= one.start and (one.start <= episode.last + GAP_S or end - one.last < GAP_S))
                if one.unusual
                else since <= one.last and one.template.component in components
            )
        ]
        return _varied([*(one.burst for one in own if one.burst), *others], MAX_ANOMALIES)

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
        own = [one.finding for one in cause.signals if one.finding]
        effects = [one.finding for one in cause.explains if one.finding]
        kind = own[0].kind if own else "unknown"
        components = list(dict.fromkeys(name for one in cause.signals for name in one.component.split("--")))
        places = (
            [lead.burst.place] if lead.burst else [place for one in (*own, *effects) for place in one.proof]
        )
        chain = dict.fromkeys((one.kind, one.component) for one in effects)
        pods = [str(one.details["pod"]) for one in own if one.details.get("pod")]
        if lead.fault and lead.fault.subject == "vault":
            pods += [pod(self._evidence, one.component) for one in own]
        return {
            "kind": kind,
            "fault": lead.fault.id if lead.fault else kind,
            "role": lead.role,
            "name": _name(cause),
            "components": list(dict.fromkeys(filter(None, (*components, *pods)))),
            "probability": cause.probability,
            "confidence": cause.confidence,
            "confidence_evidence": list(cause.confidence_evidence),
            "resolved": all(one.resolved for one in cause.signals),
            "at": rfc3339(min((one.start for one in cause.signals if one.dated), default=math.nan)),
            "text": lead.burst.template.example if lead.burst else own[0].text,
            "quote": self._line(places[0], "text") if places else None,
            "findings": [self.numbers[id(one)] for one in own],
            "chain": [
                {"kind": kind, "components": components, "caused_by": None},
                *({"kind": effect, "components": on.split("--"), "caused_by": kind} for effect, on in chain),
            ],
            "for": self._lines(places),
            "against": self._lines(
                one.finding.proof[0] for one in cause.leaves if one.finding and one.finding.proof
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
        for place in unique:
            template, _ = self._baseline.locate(place)
            first.setdefault(template.id if template else place, place)
        return [
            self._line(place, "raw") for place in list(dict.fromkeys((*first.values(), *unique)))[:MAX_LINES]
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
    others = len({one.component for one in cause.signals}) - 1
    program = lead.finding.details.get("program", "") if lead.finding else ""
    return lead.fault.describe(lead.component, program) + (f" (and {others} more)" if others else "")
