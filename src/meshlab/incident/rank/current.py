"""Order the causes of the episode that holds the objects failing at capture.

The object graph gives the order. A fault from the logs takes the place of a root cause only if it concerns that
object or something it depends on, no later check refutes it, and it explains more than the object's own words.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import groupby, islice
from pathlib import PurePosixPath

from meshlab.incident.detect.capture import POD_CHECKS
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.grouping import Episode, episodes
from meshlab.incident.episodes.signals import NODE_PROGRAMS, RETRY_S, Signal
from meshlab.incident.graph.focus import Focus
from meshlab.incident.graph.interface import ERRORS, LOG, ROLES, Failure, ObjectDiagnosis, RootCause
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.incident.rank.hypotheses import EpisodeRanking, Hypothesis, rank_episode

MAX_ROOT_CAUSES = 20
"""Further ones are listed only among the failing objects."""
_CLIENT_KINDS = ("refused", "timeout", "dns")
"""The symptoms that healthy clients of a failing object log."""
_CONTROL_PLANE_PROGRAMS = ("etcd", "kube-apiserver")
_UNEXPLAINED_SHARE = {"high": 0.05, "medium": 0.2, "low": 0.5}
"""The estimated probability that no listed cause is right, by the confidence of the first."""


def separate_current(
    all_signals: Sequence[Signal], diagnosis: ObjectDiagnosis, evidence: Evidence
) -> tuple[Episode | None, list[Episode]]:
    """Return the episode of the failing objects, and the others. Unrelated signals get episodes of their own."""
    findings = {id(cause.finding) for cause in diagnosis.causes}
    all_episodes = episodes(all_signals, evidence)
    stalls = {
        signal: None
        for cause in diagnosis.causes[:MAX_ROOT_CAUSES]
        for signal in all_signals
        if _stalled_api(signal, cause)
    }
    current = [
        episode
        for episode in all_episodes
        if any(id(one.finding) in findings or one in stalls for one in episode.signals)
    ]
    if not current:
        return None, list(all_episodes)
    scope = _Scope(diagnosis.failures)
    signals = [signal for episode in current for signal in episode.signals]
    related = {
        signal: None
        for signal in signals
        if id(signal.finding) in findings
        or (not signal.outdated and (scope.includes(signal) or _is_client_symptom(signal)))
    } | stalls
    context = {
        signal: None
        for episode in current
        for signal in episode.context
        if scope.includes(signal) and signal not in stalls
    }
    others = [episode for episode in all_episodes if all(episode is not one for one in current)]
    others += episodes([signal for signal in signals if signal not in related], evidence)
    return Episode(tuple(related), tuple(context)), others


def select_in_focus(signals: Sequence[Signal], diagnosis: ObjectDiagnosis, focus: Focus) -> list[Signal]:
    """Return the signals of the objects in focus, of their servers and nodes, and of the causes of their failures."""
    findings = {id(cause.finding) for cause in diagnosis.causes}
    scope = _Scope(diagnosis.failures)

    def is_selected(signal: Signal) -> bool:
        if id(signal.finding) in findings or scope.owns(signal):
            return True
        if any(_stalled_api(signal, cause) for cause in diagnosis.causes):
            return True
        subject = signal.check.record if signal.check else signal.source
        if subject is not None and subject.kind not in ("Node", "TalosService"):
            return subject in focus.records or subject in focus.servers
        return signal.component in focus.nodes or scope.shares_node(signal)

    return list(filter(is_selected, signals))


def _stalled_api(signal: Signal, cause: RootCause) -> bool:
    """Return whether etcd or its disk had a fault when an object failed on the API. etcd may have recovered since."""
    at = cause.api_error_at
    if at is None or signal.fault is None or not signal.serious:
        return False
    if signal.fault.group != "etcd" and signal.program != "etcd":
        return False
    return not (at < signal.start - RETRY_S / 2 or at > signal.last + RETRY_S)


def _is_client_symptom(signal: Signal) -> bool:
    if signal.burst:
        return signal.burst.template.kind in _CLIENT_KINDS
    return signal.role == "symptom" and signal.finding is not None and signal.finding.kind in _CLIENT_KINDS


class _Scope:
    """Some failing objects, and what they depend on."""

    def __init__(self, failures: Sequence[Failure]) -> None:
        self._objects = {failure.record or failure.check for failure in failures}
        self._names = {failure.check.name for failure in failures}
        self._names |= {failure.workload.name for failure in failures if failure.workload}
        self._nodes = {failure.check.node for failure in failures} - {""}
        self._nodes |= {failure.check.name for failure in failures if failure.check.kind == "tunnel"}
        self._has_platform_failure = any(failure.layer != "workload" for failure in failures)

    def owns(self, signal: Signal) -> bool:
        """Return whether a signal is about one of the objects, or was logged by it."""
        return signal.check is not None and (signal.check.record or signal.check) in self._objects

    def includes(self, signal: Signal) -> bool:
        """Return whether a signal concerns the objects or their dependencies, or may do so."""
        if self.owns(signal) or _is_control_plane(signal):
            return True
        check = signal.check
        is_from_other_pod = check is None and signal.source is not None and signal.source.kind == "Pod"
        if is_from_other_pod or (check and check.kind not in ("node", "service", "pressure")):
            # The clients and peers of a failing node report it too.
            return self._has_platform_failure and signal.role == "symptom"
        if signal.finding and signal.fault and signal.fault.subject == "pod":
            named = {signal.component.rpartition("/")[2], signal.finding.details.get("pod", "")}
            is_known = "pod" in signal.finding.details
            return self._has_platform_failure or not is_known or not self._names.isdisjoint(named)
        if not self._nodes.isdisjoint((*signal.component.split("--"), signal.node)):
            return True
        if check is None:
            return True
        return self._has_platform_failure and signal.role == "symptom"

    def may_have_written(self, signal: Signal) -> bool:
        """Return False for a line of another object, or in a file that is named after a pod of another workload."""
        if self.owns(signal):
            return True
        if signal.source is not None:
            return signal.source.kind != "Pod"
        stem = PurePosixPath(signal.file).stem
        workload = guess_workload_name(stem)
        return workload == stem or any(workload.endswith(guess_workload_name(name)) for name in self._names)

    def shares_node(self, signal: Signal) -> bool:
        return not self._nodes.isdisjoint(signal.component.split("--"))


def _is_control_plane(signal: Signal) -> bool:
    is_etcd_fault = signal.fault is not None and signal.fault.group == "etcd"
    return (
        is_etcd_fault
        or signal.component == "kubernetes-api"
        or signal.program.startswith(_CONTROL_PLANE_PROGRAMS)
    )


def rank_current(episode: Episode, diagnosis: ObjectDiagnosis, evidence: Evidence) -> EpisodeRanking:
    """Return each root cause, preceded by a fault that explains it, and then the other faults of the episode."""
    by_finding = {id(signal.finding): signal for signal in episode.signals}
    own_signals = {cause: by_finding[id(cause.finding)] for cause in diagnosis.causes}
    logged = rank_episode(episode, evidence, only_effects=set(own_signals.values()))
    from_logs = list(logged.hypotheses)
    candidates = []
    for cause, signal in islice(own_signals.items(), MAX_ROOT_CAUSES):
        scope = _Scope(cause.failures)
        repeats = [one for one in from_logs if one.lead.fault is signal.fault and scope.includes(one.lead)]
        from_logs = [one for one in from_logs if all(one is not repeat for repeat in repeats)]
        own = _build_hypothesis(cause, signal, repeats)
        stall = _find_stall(from_logs, cause)
        deeper = stall or next((one for one in from_logs if _explains(one, cause, signal, scope)), None)
        if deeper is None:
            candidates.append([own])
            continue
        from_logs = [one for one in from_logs if deeper.lead not in one.signals]
        explained = replace(deeper, root=cause, is_dependency=bool(stall) and not scope.owns(deeper.lead))
        caveat = cause.explanation.caveat
        if cause.lead.check.kind == ERRORS:
            caveat = caveat or "the pod is Ready, and may only pass on the error of a server"
        if scope.owns(deeper.lead) and caveat and deeper.confidence == "high":
            reasons = (*deeper.confidence_evidence, caveat)
            explained = replace(explained, confidence="medium", confidence_evidence=reasons)
        candidates.append([explained] if scope.owns(deeper.lead) else [explained, own])
    ranked = _move_unexplained_last(candidates)
    quoted = {line.place for cause in diagnosis.causes for line in cause.explanation.lines}
    for hypothesis in from_logs:
        finding = hypothesis.lead.finding
        if finding and hypothesis.lead.role != "symptom" and quoted.isdisjoint(finding.proof):
            ranked.append(_demote(hypothesis))

    unexplained = _UNEXPLAINED_SHARE[ranked[0].confidence]
    weights = [1 / position**3 for position in range(1, len(ranked) + 1)]
    scale = (1 - unexplained) / sum(weights)
    hypotheses = (
        replace(one, probability=weight * scale) for one, weight in zip(ranked, weights, strict=True)
    )
    return EpisodeRanking(tuple(hypotheses), unexplained, 0.0, logged.unexplained)


def _find_stall(hypotheses: Sequence[Hypothesis], cause: RootCause) -> Hypothesis | None:
    """Return the deepest fault of etcd that explains a cause, with only its occurrences at that time."""
    for hypothesis in sorted(hypotheses, key=lambda one: one.lead.role != "cause"):
        if stalls := tuple(signal for signal in hypothesis.signals if _stalled_api(signal, cause)):
            reason = f"{cause.lead.label} failed on the API at the same time"
            confidence = "medium" if hypothesis.confidence == "low" else hypothesis.confidence
            return replace(hypothesis, signals=stalls, confidence=confidence, confidence_evidence=(reason,))
    return None


def _move_unexplained_last(candidates: Sequence[Sequence[Hypothesis]]) -> list[Hypothesis]:
    """Flatten the hypotheses of each root cause. Within a layer, those that remain mere symptoms come last."""

    def get_layer(hypotheses: Sequence[Hypothesis]) -> object:
        root = hypotheses[0].root
        return root and (root.lead.layer, root.lead.is_dormant)

    def is_unexplained(hypotheses: Sequence[Hypothesis]) -> bool:
        first = hypotheses[0]
        if first.root and first.root.is_needed:
            return False
        if first.root and first.lead.finding is first.root.finding:
            return first.root.explanation.role == "symptom"
        return not first.lead.serious

    return [
        hypothesis
        for _, layer in groupby(candidates, get_layer)
        for hypotheses in sorted(layer, key=is_unexplained)
        for hypothesis in hypotheses
    ]


def _build_hypothesis(cause: RootCause, signal: Signal, repeats: Sequence[Hypothesis]) -> Hypothesis:
    explanation = cause.explanation
    reasons = ["no other failure is seen to explain it", f"the line is from {explanation.source}"]
    if cause.consequences:
        reasons.append(f"it explains {format_count(len(cause.consequences), 'other failing object')}")
    if explanation.caveat:
        reasons.append(explanation.caveat)
    elif explanation.role != "cause":
        reasons.append("no rule identifies the underlying reason in these lines")
    return Hypothesis(
        (signal, *(other for repeat in repeats for other in repeat.signals if not other.refuted)),
        0.0,
        explains=tuple(effect for repeat in repeats for effect in repeat.explains),
        confidence=explanation.confidence,
        confidence_evidence=tuple(reasons),
        root=cause,
    )


def _explains(hypothesis: Hypothesis, cause: RootCause, signal: Signal, scope: _Scope) -> bool:
    """Return whether a fault from the logs says more about a root cause than the object's own explanation."""
    lead = hypothesis.lead
    explanation = cause.explanation
    if lead.shift:
        return False
    if lead.refuted or lead.background or not scope.includes(lead) or _missed_onset(lead, cause):
        return False
    is_from_failing_pod = lead.check and not lead.check.healthy and lead.check.kind in POD_CHECKS
    if is_from_failing_pod and not scope.owns(lead):
        return False
    is_from_platform = _is_control_plane(lead) or lead.program in NODE_PROGRAMS
    if cause.lead.kind == "Pod" and not is_from_platform and not scope.may_have_written(lead):
        return False
    # A kubelet reports the faults of its pods and its CNI plugin. They do not stop it from reporting.
    if explanation.fault.id == "node-unreachable" and lead.fault and lead.fault.subject == "pod":
        return False
    if cause.lead.check.kind == ERRORS and explanation.role != "cause":
        return lead.fault is not None and lead.serious and lead.resolved is False
    if explanation.role == "symptom":
        return lead.serious or (
            lead.fault is not None and (lead.role != "symptom" or lead.fault.severity != "minor")
        )
    if lead.fault is None or lead.role == "symptom":
        return False
    leads_to_it = signal in hypothesis.explains
    if explanation.role == "intermediate":
        is_deeper = ROLES.index(lead.role) < ROLES.index(explanation.role)
        if cause.lead.check.kind == "reference":
            # The client's other connection errors are symptoms of the same kind.
            return is_deeper and lead.resolved is False
        is_near = scope.owns(lead) or scope.shares_node(lead)
        return leads_to_it or (is_deeper and is_near) or (is_deeper and cause.lead.layer != "workload")
    if scope.owns(lead):
        # A rule only names the object's own last error.
        assert lead.finding is not None
        is_quoted = not {line.place for line in explanation.lines}.isdisjoint(lead.finding.proof)
        return explanation.source == LOG and (is_quoted or (lead.failing and lead.role == "cause"))
    is_active_cause = lead.resolved is False and lead.role == "cause"
    if _is_control_plane(lead):
        return is_active_cause and (
            lead.fault.severity == "critical" or (leads_to_it and cause.lead.is_static)
        )
    return is_active_cause and leads_to_it and scope.shares_node(lead) and explanation.fault.role != "cause"


def _missed_onset(signal: Signal, cause: RootCause) -> bool:
    """Return whether a fault is over, and either ended well before a root cause began or only began after it."""
    onsets = [failure.check.since for failure in cause.failures if failure.check.since is not None]
    if not (signal.resolved and onsets):
        return False
    return signal.last + GAP_S < min(onsets) or signal.start > max(onsets) + RETRY_S


def _demote(hypothesis: Hypothesis) -> Hypothesis:
    """Return a fault that does not explain any root cause, with that as its caveat."""
    lead = hypothesis.lead
    if lead.refuted and lead.check:
        caveat = f"{lead.check.label} passed its check afterwards"
    else:
        caveat = "the failing objects have another explanation"
    return replace(
        hypothesis, confidence="low", confidence_evidence=(hypothesis.confidence_evidence[0], caveat)
    )
