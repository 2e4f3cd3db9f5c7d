"""Build the diagnosis of an incident as a JSON document.

The document holds the cluster state at capture (when the evidence was collected) and the episodes (periods of
related failures), each with ranked causes, original log lines and advice. A finding is a fact that a detector
recognised, a burst is a run of similar log messages, and a signal is either of them, classified for ranking.
"""

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from meshlab.importers.snapshot.health import unix_time
from meshlab.incident.advise.actions import build_advice, build_check_command
from meshlab.incident.detect.capture import Capture
from meshlab.incident.detect.chains.replicas import ReplicaHistory
from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.interface import Evidence, IncidentFinding, serialize_citation
from meshlab.incident.detect.vault.pods import find_vault_pod
from meshlab.incident.episodes.baseline import GAP_S, Baseline, Burst
from meshlab.incident.episodes.grouping import NOTABLE, Episode, uncited
from meshlab.incident.episodes.probed import add_probed_signals
from meshlab.incident.episodes.progress import refute_by_progress
from meshlab.incident.episodes.selection import MAX_ERRORS, UNKNOWN_CAUSE
from meshlab.incident.episodes.signals import RETRY_S, Signal, midpoint, signals
from meshlab.incident.graph.alerts import FORECAST_COMMANDS, Alert
from meshlab.incident.graph.focus import Focus
from meshlab.incident.graph.interface import ObjectDiagnosis, RootCause
from meshlab.incident.graph.subjects import Subjects
from meshlab.incident.parse.shifts import describe_shift
from meshlab.incident.rank.current import rank_current, select_in_focus, separate_current
from meshlab.incident.rank.hypotheses import (
    SURE,
    EpisodeRanking,
    Hypothesis,
    describe_cause,
    estimate_no_fault,
    rank_episode,
    suspicion,
)
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.rows import UNBOUNDED_WINDOW
from meshlab.model import Timeline

MAX_ERRORS_PER_LOG = 3
"""Errors of one log beyond this number are listed after those of all other logs."""
MAX_ANOMALIES = 10
MAX_CHANGES = 5
MAX_LINES = 6
ALERT_DELAY_S = 1800.0
"""How long a fault can precede its alert. Rules often wait 15 minutes, and average over several more."""
Json = dict[str, Any]


def diagnose(
    findings: Sequence[IncidentFinding],
    evidence: Evidence,
    subjects: Subjects,
    failing: ObjectDiagnosis,
    baseline: Baseline,
    read_lines: Callable[[Iterable[str]], Mapping[str, str]],
    within: tuple[float, float] = UNBOUNDED_WINDOW,
    focus: Focus | None = None,
    alert: Alert | None = None,
    replicas: Sequence[ReplicaHistory] = (),
    recording: Timeline | None = None,
    probed: Sequence[IncidentFinding] = (),
) -> Json:
    """Run the episode, rank and advise stages. The result is the JSON of their part of a `Summary`.

    Parameters
    ----------
    subjects, failing
        The checks at capture, and the objects that fail them.
    read_lines
        Returns the original text of each ``file:line``.
    within
        The period that `findings` was limited to, in Unix seconds.
    focus
        The objects that `failing` was limited to.
    alert
        A symptom that counts as real, even if every check passes.
    recording, probed
        The timeline of the probes, if there were any, and those of the `findings` that it shows.
    """
    bursts = uncited(findings, baseline, within)
    capture = subjects.capture
    logged = [finding for finding in findings if finding not in probed]
    classified_signals = signals(logged, bursts, evidence, subjects, baseline, until=within[1])
    if recording:
        classified_signals = add_probed_signals(classified_signals, probed, recording)
    classified_signals = [refute_by_progress(signal, replicas) for signal in classified_signals]
    if focus:
        classified_signals = select_in_focus(classified_signals, failing, focus)
        bursts = [burst for burst in bursts if subjects.find_object(burst.place) in focus.records]
    elif alert:
        classified_signals = _select_alerted(classified_signals, alert, replicas)
    if alert and _has_caught_up(alert, replicas):
        alert = {**alert, "firing": False}
    is_real = alert and alert["firing"] and alert["name"] not in FORECAST_COMMANDS
    alerted_at = unix_time(alert["at"]) if alert and is_real else None
    if alerted_at is not None:
        classified_signals = [_reopen(signal, alerted_at, capture) for signal in classified_signals]
    current, others = separate_current(classified_signals, failing, evidence)
    all_episodes = sorted(
        filter(None, (*others, current)),
        key=lambda episode: episode.start if math.isfinite(episode.start) else math.inf,
    )
    rankings = [
        rank_current(episode, failing, evidence) if episode is current else rank_episode(episode, evidence)
        for episode in all_episodes
    ]

    writer = _DiagnosisWriter(findings, evidence, subjects, baseline, bursts)
    bursts = [burst for burst in bursts if not subjects.is_outdated(burst.place)]
    context_signals = {signal for episode in all_episodes for signal in episode.context}
    all_follow = bool(replicas) and all(replica.is_following for replica in replicas)
    checks_pass = capture.passing and not capture.scope.gaps
    has_errors = not checks_pass and any(burst.template.level != "warning" for burst in bursts)
    no_fault_probability = estimate_no_fault(findings, has_errors=has_errors, is_healthy=checks_pass)
    if alerted_at is not None:
        no_fault_probability = 0.0
    # Errors logged shortly before the capture that are unusual, or recur more than once per `GAP_S` on average.
    active_errors = (
        burst
        for burst in bursts
        if burst.template.level != "warning" and capture.at - burst.last <= 3 * GAP_S
        if burst.unusual or burst.count * GAP_S > burst.last - burst.start
    )
    document = {
        "ongoing": _is_ongoing(
            all_episodes, bool(classified_signals or recording) or all_follow, capture, within[1]
        ),
        "replicas": [replica.to_dict() for replica in replicas],
        "capture": capture.to_dict(),
        "logs_from": format_rfc3339(min((span.first for span in baseline.spans.values()), default=math.nan)),
        **failing.to_dict(),
        "episodes": [writer.serialize_episode(*pair) for pair in zip(all_episodes, rankings, strict=True)],
        "background": [
            {"finding": writer.finding_indexes[id(signal.finding)], "reason": signal.background}
            for signal in classified_signals
            if signal.finding and signal.background and signal not in context_signals
        ],
        "active_errors": [
            writer.serialize_error(burst, burst.reason)
            for burst in _select_varied_bursts(active_errors, MAX_ANOMALIES)
        ],
        "other_errors": [
            writer.serialize_error(burst, "background") for burst in _select_varied_bursts(bursts, MAX_ERRORS)
        ],
        "ranking": {
            **{key: [] for key in ("causes", "decide_by", "advice")},
            "none_of_these": 1 - no_fault_probability,
            "nothing_failed": no_fault_probability,
            "quiet": True,
        },
    }
    if focus:
        document |= _describe_focus(focus, failing, all_episodes, capture)
    if alert:
        document["alert"] = alert
    if alerted_at is not None:
        document["ongoing"] = True
    writer.fill_quotes(read_lines)
    return document


def _select_alerted(
    all_signals: list[Signal], alert: Alert, replicas: Sequence[ReplicaHistory]
) -> list[Signal]:
    """Leave out the findings of the other replicas, if the evidence has the replica or chain of an alert."""
    named = {one.source.name for one in replicas if one.source.name == alert.get("replica")}
    named = named or {
        one.source.name
        for one in replicas
        if alert.get("workload") in (one.source.workload, one.source.service_name)
    }
    return [
        signal
        for signal in all_signals
        if not (named and signal.finding) or signal.finding.details.get("replica") in (None, *named)
    ]


def _has_caught_up(alert: Alert, replicas: Sequence[ReplicaHistory]) -> bool:
    """Return whether the replica of a lag alert has followed its chain again since, which outdates the alert."""
    alerted_at = unix_time(alert["at"])
    if alert["name"] != "MeshlabReplicaBehind" or alerted_at is None:
        return False
    return any(
        one.source.name == alert.get("replica") and one.is_following and one.intervals[-1].start > alerted_at
        for one in replicas
    )


def _reopen(signal: Signal, alerted_at: float, capture: Capture) -> Signal:
    """Return a signal as ongoing if it accompanies a firing alert, and only passing checks speak against it."""
    has_recovered = signal.outdated or (signal.finding is not None and signal.finding.recovery)
    is_current = signal.last >= max(alerted_at, capture.at) - RETRY_S
    began_too_early = signal.start < alerted_at - ALERT_DELAY_S
    if signal.resolved is False or has_recovered or not is_current or began_too_early:
        return signal
    return replace(
        signal, resolved=False, resolution="the alert is still firing", background="", refuted=False
    )


def _describe_focus(
    focus: Focus, failing: ObjectDiagnosis, all_episodes: Sequence[Episode], capture: Capture
) -> Json:
    """Return the keys that replace those of the whole cluster."""
    count = sum(map(focus.includes, failing.failures))
    checked = {check.record for check in capture.checks}
    pods = {record for record in focus.records if record.kind == "Pod" and record.health.state != "finished"}
    is_checked = pods <= checked and not checked.isdisjoint(focus.records)
    if count:
        state = f"{focus.about} has {format_count(count, 'failing object')}."
    elif failing.causes:
        state = f"A dependency of {focus.about} fails."
    elif is_checked:
        state = f"{focus.about} passes its checks."
    else:
        state = f"The state of {focus.about} is not fully known."
    states = {episode.status.resolved for episode in all_episodes}
    ongoing: bool | None = bool(failing.causes) or False in states
    if not ongoing and (None in states or not is_checked):
        ongoing = None
    return {"ongoing": ongoing, "about": {"name": focus.about, "summary": state}}


def _is_ongoing(
    all_episodes: Sequence[Episode], has_evidence: bool, capture: Capture, until: float
) -> bool | None:
    """Return whether the incident is ongoing, or None if the evidence does not show it."""
    states = {episode.status.resolved for episode in all_episodes}
    if capture.failing or False in states:
        return True
    if None in states or capture.scope.gaps:
        return None
    if not (capture.passing or (has_evidence and not until < capture.at)):
        return None
    return False


def _select_varied_bursts(bursts: Iterable[Burst], limit: int) -> list[Burst]:
    """Return the first burst of each template, moving those beyond `MAX_ERRORS_PER_LOG` to the end."""
    first_by_template: dict[object, Burst] = {}
    for burst in bursts:
        first_by_template.setdefault(burst.template.id, burst)
    counts: Counter[tuple[str, str]] = Counter()

    def exceeds_log_limit(burst: Burst) -> bool:
        log = (burst.template.file, burst.template.program)
        counts[log] += 1
        return counts[log] > MAX_ERRORS_PER_LOG

    return sorted(first_by_template.values(), key=exceeds_log_limit)[:limit]


def _quote_shifts(finding: IncidentFinding) -> list[Json]:
    texts = (finding.text, *map(describe_shift, finding.shifts[1:]))
    return [
        serialize_citation(shift["place"], text) for shift, text in zip(finding.shifts, texts, strict=True)
    ]


class _DiagnosisWriter:
    """Builds the JSON objects, and fills in their original lines with a single read at the end."""

    def __init__(
        self,
        findings: Sequence[IncidentFinding],
        evidence: Evidence,
        subjects: Subjects,
        baseline: Baseline,
        bursts: Sequence[Burst],
    ) -> None:
        self.finding_indexes = {id(finding): number for number, finding in enumerate(findings)}
        self._evidence = evidence
        self._capture = subjects.capture
        self._logs = subjects.logs
        self._baseline = baseline
        self._bursts = [burst for burst in bursts if burst.reason != "background"]
        events = (
            (midpoint(finding.start), index)
            for index, finding in enumerate(findings)
            if not finding.state and not finding.fault
        )
        self._events = sorted(event for event in events if math.isfinite(event[0]))
        self._findings = findings
        self._texts = {row.evidence: row.text for row in reversed(evidence.rows)}
        series_counts = Counter(row.evidence for row in evidence.rows if "series" in row.keys)
        self._metric_places = {place for place, count in series_counts.items() if count > 1}
        # (JSON object, key to fill in, file:line) for each original line that `fill_quotes` must read.
        self._quotes: list[tuple[Json, str, str]] = []

    def fill_quotes(self, read_lines: Callable[[Iterable[str]], Mapping[str, str]]) -> None:
        lines = read_lines(sorted({location for _, _, location in self._quotes}))
        for target, key, location in self._quotes:
            target[key] = lines.get(location) or target["text"]
            target["text"] = target["text"] or target[key]

    def serialize_episode(self, episode: Episode, ranking: EpisodeRanking) -> Json:
        status = episode.status
        hypotheses = ranking.hypotheses
        end = self._capture.at if status.confirmed and math.isfinite(episode.start) else episode.last
        causes = [self._serialize_cause(hypothesis, hypotheses) for hypothesis in hypotheses]
        members = [signal for signal in (*episode.signals, *episode.context) if signal.finding]
        indexes = {self.finding_indexes[id(signal.finding)] for signal in members}
        indexes |= {index for _, index in self._get_events_between(episode.start - 1, end + 1)}
        preceding = self._get_events_between(episode.start - 6 * GAP_S, episode.start + RETRY_S)
        changes = [
            {
                "at": format_rfc3339(time),
                "component": CHANGES_COMPONENT,
                "text": change.text,
                "proof": list(change.proof),
            }
            for time, index in sorted(preceding, key=lambda event: -event[0])
            if (change := self._findings[index]).component == CHANGES_COMPONENT
        ]
        spans = self._baseline.spans
        symptoms = [signal.finding.text for signal in members if signal.finding and not signal.lacks_rule]
        return {
            "from": format_rfc3339(episode.start),
            "to": format_rfc3339(max(end, episode.last)),
            "occurrences": [list(map(format_rfc3339, period)) for period in episode.occurrences],
            "count": episode.count,
            "failing": any(hypothesis.root for hypothesis in hypotheses),
            "resolved": status.resolved,
            "resolution": status.resolution,
            "title": causes[0]["name"] if causes else next(iter(symptoms), UNKNOWN_CAUSE),
            "severity": round(episode.severity, 2),
            "notable": episode.severity >= NOTABLE or status.confirmed,
            "components": sorted(
                {name for signal in episode.signals for name in signal.component.split("--") if name}
            ),
            "truncated": sorted(
                {signal.file for signal in members if signal.truncated and spans[signal.file].wrapped}
            ),
            "causes": causes,
            "unexplained_lines": self._cite_unexplained(ranking.unexplained),
            "none_of_these": ranking.none_of_these,
            "nothing_failed": ranking.nothing_failed,
            **self._serialize_advice(hypotheses),
            "quiet": not members,
            "findings": sorted(indexes),
            "changes": changes[:MAX_CHANGES],
            "anomalies": [
                self.serialize_error(burst, burst.reason) for burst in self._select_anomalies(episode, end)
            ],
        }

    def _get_events_between(self, start: float, end: float) -> list[tuple[float, int]]:
        """Return (time, finding index) of the findings in a period that are neither faults nor state changes."""
        return self._events[
            bisect_left(self._events, (start, 0)) : bisect_left(self._events, (end, math.inf))
        ]

    def _select_anomalies(self, episode: Episode, end: float) -> list[Burst]:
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
        return _select_varied_bursts(
            [*(signal.burst for signal in unclassified if signal.burst), *others], MAX_ANOMALIES
        )

    def _serialize_advice(self, hypotheses: Sequence[Hypothesis]) -> Json:
        top_hypothesis = hypotheses[0] if hypotheses else None
        if top_hypothesis is None or top_hypothesis.lead.finding is None:
            return {"decide_by": [], "advice": []}
        is_ambiguous = len(hypotheses) > 1 and top_hypothesis.probability < SURE and not top_hypothesis.root
        # The state of a replica is no alternative to its cause.
        findings = (hypothesis.lead.finding for hypothesis in hypotheses[:2])
        is_ambiguous &= not any(one and "replica_state" in one.details for one in findings)
        finding, fault, root = top_hypothesis.lead.finding, top_hypothesis.lead.fault, top_hypothesis.root
        if root and fault and fault.subject == "chain":  # Its finding may name only the workload.
            finding = replace(finding, details={**root.finding.details, **finding.details})
        command = build_check_command(finding, self._evidence, self._capture) if is_ambiguous else ""
        cautious = bool(top_hypothesis.lead.resolved) or top_hypothesis.confidence == "low"
        advice = build_advice(finding, self._evidence, resolved=cautious, capture=self._capture)
        if root and root.explanation.fault.id == "api-server-exits":
            # kubectl may not work without this API server.
            commands = [command for command in advice["commands"] if not command.startswith("kubectl ")]
            advice["commands"] = commands or [
                build_check_command(root.finding, self._evidence, self._capture)
            ]
        return {
            "decide_by": [{"between": list(map(describe_cause, hypotheses[:2])), "command": command}]
            if command
            else [],
            "advice": [advice],
        }

    def _serialize_cause(self, cause: Hypothesis, ranked: Sequence[Hypothesis]) -> Json:
        lead = cause.lead
        findings = [signal.finding for signal in cause.signals if signal.finding]
        effects = [signal.finding for signal in cause.explains if signal.finding]
        kind = findings[0].kind
        components = list(
            dict.fromkeys(name for signal in cause.signals for name in signal.component.split("--"))
        )
        locations = [location for finding in (*findings, *effects) for location in finding.proof]
        locations[1:] = (location for location in locations[1:] if location not in self._metric_places)
        if locations and (fatal := self._logs.find_later_fatal_line(locations[0])):
            locations.insert(1, fatal)
        chain = dict.fromkeys((finding.kind, finding.component) for finding in effects)
        pods = [str(finding.details["pod"]) for finding in findings if finding.details.get("pod")]
        if lead.fault and lead.fault.subject == "vault":
            pods += [find_vault_pod(self._evidence, finding.component) for finding in findings]
        document = {
            "kind": kind,
            "fault": lead.fault.id if lead.fault else kind,
            "role": lead.role,
            "name": describe_cause(cause),
            "components": list(dict.fromkeys(filter(None, (*components, *pods)))),
            "probability": cause.probability,
            "confidence": cause.confidence,
            "confidence_evidence": [
                *cause.confidence_evidence,
                *filter(None, (finding.details.get("trend") for finding in findings[:1])),
            ],
            "resolved": all(signal.resolved for signal in cause.signals),
            "at": format_rfc3339(
                min((signal.start for signal in cause.signals if signal.dated), default=math.nan)
            ),
            "text": findings[0].text,
            "quote": self._cite_line(locations[0], "text") if locations else None,
            "findings": [self.finding_indexes[id(finding)] for finding in findings],
            "chain": [
                {"kind": kind, "components": components, "caused_by": None},
                *(
                    {"kind": effect, "components": affected.split("--"), "caused_by": kind}
                    for effect, affected in chain
                ),
            ],
            "for": self._cite_lines(locations),
            "against": self._cite_lines(
                signal.finding.proof[0] for signal in cause.leaves if signal.finding and signal.finding.proof
            ),
            "alike": [
                describe_cause(other)
                for other in ranked
                if other is not cause and abs(other.probability - cause.probability) < 0.1 * cause.probability
            ],
        }
        if not document["at"] and "time_of_day" in findings[0].details:
            document["time_of_day"] = findings[0].details["time_of_day"]
        if locations and locations[0] in self._metric_places:
            # One line holds every series of a response, so only the finding tells which one it means.
            quotes = [
                serialize_citation(finding.proof[0], finding.text)
                for finding in (*findings, *effects)
                if self._metric_places.intersection(finding.proof[:1])
            ][:MAX_LINES]
            document |= self._serialize_series(quotes, locations)
        if lead.finding and lead.finding.shifts:
            document |= self._serialize_series(_quote_shifts(lead.finding), lead.finding.proof)
        return document | self._serialize_root(cause, cause.root, document) if cause.root else document

    def _cite_unexplained(self, unexplained: Sequence[Signal]) -> list[Json]:
        """Return a line for each error or shift. A later fatal line of the first one's log precedes them."""
        lines = []
        for signal in unexplained[:MAX_LINES]:
            place = signal.places[0]
            if signal.finding:
                lines.append({**serialize_citation(place, signal.finding.text), "raw": signal.finding.text})
            elif not lines and (fatal := self._logs.find_later_fatal_line(place)):
                lines += [self._cite_line(fatal, "raw"), self._cite_line(place, "raw")]
            else:
                lines.append(self._cite_line(place, "raw"))
        return lines

    def _serialize_series(self, quotes: Sequence[Json], places: Iterable[str]) -> Json:
        """Return the keys of a cause whose evidence is series. The log lines among `places` follow as examples."""
        examples = self._cite_lines(place for place in places if place not in self._metric_places)
        return {"quote": quotes[0], "for": [*({**one, "raw": one["text"]} for one in quotes), *examples]}

    def _serialize_root(self, cause: Hypothesis, root: RootCause, document: Json) -> Json:
        """Return the keys that a root cause adds or replaces. Its lines are the object's own words."""
        own_lines = [
            {**serialize_citation(line.place, line.text), "raw": line.text} for line in root.explanation.lines
        ]
        cited = {line.place for line in root.explanation.lines}
        cited |= {place for failure in root.failures for place in failure.check.proofs}
        places = (place for signal in cause.signals if signal.finding for place in signal.finding.proof)
        # `kubectl get events` and `describe` print the same Event.
        message = root.explanation.lines[0].text.partition(": ")[2]
        other_lines = self._cite_lines(
            place
            for place in places
            if place not in cited and not (message and message in self._texts.get(place, ""))
        )
        keys: Json = {
            "object": root.lead.label,
            "objects": [failure.label for failure in root.failures],
            "consequences": [failure.label for failure in root.consequences],
            "clients": list(root.clients),
        }
        if cause.is_dependency:
            server = " on ".join(dict.fromkeys(("etcd", cause.lead.component)))
            keys |= {
                "object": server,
                "objects": [server],
                "consequences": [*keys["objects"], *keys["consequences"]],
            }
        if cause.lead.finding is not root.finding:
            # The log of a restarted container covers only its last run.
            if cause.lead.failing and cause.lead.truncated and (since := root.lead.check.since):
                keys["at"] = format_rfc3339(min(since, cause.lead.start))
            return {**keys, "for": [*other_lines[:1], *own_lines, *other_lines[1:]][:MAX_LINES]}
        names = (
            name for failure in root.failures[:MAX_LINES] for name in (failure.check.name, failure.check.node)
        )
        is_platform = root.lead.layer not in ("workload", "scheduler")
        return {
            **keys,
            "role": root.explanation.role,
            "components": list(
                dict.fromkeys(filter(None, (*document["components"], *(names if is_platform else ()))))
            ),
            "quote": serialize_citation(*root.explanation.lines[0]),
            "for": [*own_lines, *other_lines][:MAX_LINES],
        }

    def _cite_lines(self, locations: Iterable[str]) -> list[Json]:
        """Return a few lines, preferring different messages to repeats of one."""
        unique_locations = list(dict.fromkeys(locations))[: 10 * MAX_LINES]
        first_by_template: dict[object, str] = {}
        for location in unique_locations:
            template, _ = self._baseline.locate(location)
            first_by_template.setdefault(template.id if template else location, location)
        return [
            self._cite_line(location, "raw")
            for location in list(dict.fromkeys((*first_by_template.values(), *unique_locations)))[:MAX_LINES]
        ]

    def _cite_line(self, location: str, key: str) -> Json:
        line = serialize_citation(location, self._texts.get(location, ""))
        self._quotes.append((line, key, location))
        return line

    def serialize_error(self, burst: Burst, reason: str) -> Json:
        template = burst.template
        error = {
            "severity": template.level,
            "count": burst.count,
            "at": format_rfc3339(burst.start),
            "last": format_rfc3339(burst.last),
            "component": template.component or template.program,
            "text": template.example,
            "proof": [burst.place],
            "template": template.text,
            "reason": reason,
        }
        self._quotes.append((error, "raw", burst.place))
        return error
