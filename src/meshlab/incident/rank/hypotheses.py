"""Rank the faults in the logs of one episode, with one hypothesis per fault. `current` adds the object graph.

A hypothesis scores its prior, times a factor for each other fault or symptom that it explains. Each of those counts
once, however many nodes and logs repeat it. The weights are estimates, so `Hypothesis.probability` only orders the
causes: show `Hypothesis.confidence` to users.
"""

import math
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.catalogue.interface import INTERMEDIATE_PRIOR
from meshlab.incident.detect.formatting import format_count, summarize_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding
from meshlab.incident.detect.shifts import measure_finding
from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.consequences import Consequences
from meshlab.incident.episodes.grouping import Episode, causal_view
from meshlab.incident.episodes.signals import RETRY_S, Signal
from meshlab.incident.graph.interface import RootCause

OTHER, QUIET = 0.05, 0.01
"""The priors of a fault that no line reports, and of no fault."""
SURE = 0.9
"""A less probable cause is compared with the next one."""
HARMLESS_KINDS = ("probe", "false-alarm")
"""The kinds of findings which show that an apparent fault is harmless."""
CONSISTENT_PROBABILITY = 0.8
"""The probability of no fault if all errors are known to be harmless, and of a fault if none is."""
EXPLAINS_FAULT, EXPLAINS_SYMPTOM = 8.0, 3.0
"""Likelihood ratios for each fault and symptom explained. Symptoms are correlated, so each is weak evidence."""
CONFIRMED = 3.0
"""Likelihood ratio of a fault that the status at capture shows."""
UNLIKELY = 0.15
"""Factor for a fault that is background, or that recovered while its episode continued."""
SHIFT = 0.45
"""Factor for a series that reached a known limit. It ranks below a logged fault, and above a logged symptom."""
MAX_LEADS = 10
"""How many of a fault's earliest findings are compared to find the one that explains most."""
_SEVERITY = {"critical": 1.2, "major": 1.0, "minor": 0.4}


@dataclass(frozen=True)
class Hypothesis:
    """A candidate cause: the signals of one fault (the most decisive first), its effects and the other signals.

    `root` is the root cause in the object graph that it stands for or explains. `is_dependency` means that
    `root` is only a client of the program with this fault.
    """

    signals: tuple[Signal, ...]
    probability: float
    explains: tuple[Signal, ...] = ()
    leaves: tuple[Signal, ...] = ()
    confidence: str = "low"
    confidence_evidence: tuple[str, ...] = ()
    root: RootCause | None = None
    is_dependency: bool = False

    @property
    def lead(self) -> Signal:
        return self.signals[0]


@dataclass(frozen=True)
class EpisodeRanking:
    """Hypotheses, the most likely first. Their probabilities and the two alternatives add up to one.

    Unless a rule names a serious fault, `unexplained` has the errors and shifts without a rule, the most telling first.
    """

    hypotheses: tuple[Hypothesis, ...]
    none_of_these: float
    nothing_failed: float
    unexplained: tuple[Signal, ...] = ()


def rank_episode(
    episode: Episode, evidence: Evidence, only_effects: Container[Signal] = ()
) -> EpisodeRanking:
    """Rank the faults of an episode. What no rule explains is evidence, and never a candidate.

    The signals in `only_effects` can be explained, but are no candidates.
    """
    candidates = _list_candidates(episode, evidence, only_effects)
    unknown_score = OTHER
    unexplained: list[Signal] = []
    if not any(candidate.lead.serious for candidate in candidates):
        symptom_scores = [
            candidate.probability for candidate in candidates if candidate.lead.role == "symptom"
        ]
        unknown_score = max(OTHER, max(symptom_scores, default=0.0) / 2)
        unexplained = _list_unexplained(episode)
        if unexplained and unexplained[0].serious:  # A fatal error says more than any symptom.
            unknown_score += 1.5 * max((candidate.probability for candidate in candidates), default=OTHER)
    total = sum(candidate.probability for candidate in candidates) + unknown_score + QUIET
    ranked = [replace(candidate, probability=candidate.probability / total) for candidate in candidates]
    ranked.sort(key=lambda hypothesis: -hypothesis.probability)
    hypotheses = tuple(_add_confidence(hypothesis, ranked) for hypothesis in ranked)
    return EpisodeRanking(hypotheses, unknown_score / total, QUIET / total, tuple(unexplained))


def estimate_no_fault(findings: Sequence[IncidentFinding], *, has_errors: bool, is_healthy: bool) -> float:
    """Return the probability that nothing failed, given that no finding shows a fault.

    Unexplained errors lower it. Passing status checks or findings of harmless noise raise it.
    """
    if has_errors:
        return 1 - CONSISTENT_PROBABILITY
    is_harmless = any(finding.kind in HARMLESS_KINDS for finding in findings)
    return CONSISTENT_PROBABILITY if is_healthy or is_harmless else 0.5


def _list_candidates(
    episode: Episode, evidence: Evidence, only_effects: Container[Signal]
) -> list[Hypothesis]:
    """Return a hypothesis for each fault. Its probability is a score that is not yet normalized."""
    signals = [signal for signal in (*episode.signals, *episode.context) if signal.finding]
    consequences = Consequences([causal_view(signal) for signal in signals], evidence)
    positions_by_fault: dict[tuple[str, str], list[int]] = defaultdict(list)
    for position, signal in enumerate(signals):
        is_routine_symptom = signal.background and signal.role == "symptom"
        if signal.fault and not (signal.lacks_rule or signal in only_effects or is_routine_symptom):
            positions_by_fault[signal.fault.id, signal.component if signal.shift else ""].append(position)
    candidates = []
    for positions in positions_by_fault.values():
        priority = {n: (_is_unlikely(signals[n], episode), not signals[n].confirmed) for n in positions}
        leads = sorted(positions, key=priority.__getitem__)[:MAX_LEADS]
        effect_counts = {n: len(consequences.reached(n)) for n in leads}
        positions.sort(key=lambda n: (priority[n], -effect_counts.get(n, 0)))
        reached = consequences.reached(*positions)
        accounted = reached.union(positions)
        occurrences = tuple(signals[n] for n in positions)
        effects = tuple(signals[n] for n in sorted(reached))
        unexplained = tuple(
            signal for n, signal in enumerate(signals) if n not in accounted and not signal.background
        )
        candidates.append(
            Hypothesis(occurrences, _score(occurrences[0], effects, episode), effects, unexplained)
        )
    return candidates


def _is_unlikely(signal: Signal, episode: Episode) -> bool:
    has_ended = signal.resolved or signal.refuted
    return bool(signal.background or (has_ended and episode.status.resolved is False))


def _select_distinct(signals: Iterable[Signal]) -> list[Signal]:
    """Return one signal per fault, leaving out background."""
    by_fault = {
        signal.finding.fault or signal.finding.kind: signal
        for signal in signals
        if signal.finding and not signal.background
    }
    return list(by_fault.values())


def _score(lead: Signal, explained: Sequence[Signal], episode: Episode) -> float:
    assert lead.fault is not None and lead.finding is not None
    if lead.shift:
        prior = min(lead.fault.prior, INTERMEDIATE_PRIOR)
        return SHIFT * prior * (UNLIKELY if _is_unlikely(lead, episode) else 1)
    effects = _select_distinct(explained)
    symptoms = sum(effect.role == "symptom" for effect in effects)
    support = math.pow(EXPLAINS_FAULT, len(effects) - symptoms) * math.pow(EXPLAINS_SYMPTOM, symptoms**0.5)
    is_unlikely = _is_unlikely(lead, episode)
    if lead.role == "symptom":
        # The cause of a symptom also explains its effects, so a symptom gains little from them.
        return lead.fault.prior * (2 - 1 / support) * (UNLIKELY if is_unlikely else 1)
    if is_unlikely:
        support = min(support, EXPLAINS_FAULT)
    score = lead.fault.prior * _SEVERITY[lead.fault.severity] * support
    score *= CONFIRMED if lead.confirmed else 1
    return score * (UNLIKELY if is_unlikely else 1)


def _list_unexplained(episode: Episode) -> list[Signal]:
    """Return the shifts, and the unclassified errors that did not begin well after the first symptom.

    An error that is fatal or still repeats says more than the change in activity that comes with it.
    """
    findings = [signal for signal in episode.signals if signal.finding]
    onset = min((signal.start for signal in findings if signal.dated), default=math.inf)
    errors = [
        signal
        for signal in episode.signals
        if signal.burst and not (signal.resolved and signal.start > onset + RETRY_S)
    ]
    errors.sort(key=lambda signal: -suspicion(signal, episode))
    shifts = [signal for signal in findings if signal.lacks_rule]
    shifts.sort(key=lambda signal: -measure_finding(signal.finding) if signal.finding else 0.0)
    is_telling = any(error.serious or error.resolved is False for error in errors[:1])
    return [*errors[:1], *shifts, *errors[1:]] if is_telling else [*shifts, *errors]


def suspicion(signal: Signal, episode: Episode) -> float:
    """Score an unclassified error within its episode: best if unusual and at the onset."""
    assert signal.burst is not None
    delay = signal.start - episode.start if signal.dated else 0.0
    return signal.burst.score - min(abs(delay) / GAP_S, 1.0) + (not signal.resolved)


def _add_confidence(hypothesis: Hypothesis, ranked: Sequence[Hypothesis]) -> Hypothesis:
    """Add the confidence. High needs a line that names a cause, independent support and no close alternative."""
    lead = hypothesis.lead
    if lead.shift:
        is_clear = all(
            other is hypothesis or other.probability < hypothesis.probability / 2 for other in ranked
        )
        return replace(
            hypothesis,
            confidence="medium" if is_clear else "low",
            confidence_evidence=("it rests on a comparison with its own past",),
        )
    support = list(_list_support(hypothesis))
    caveats = list(_list_caveats(hypothesis, ranked[0]))
    has_alternative = any(
        other is not hypothesis and other.probability >= hypothesis.probability / 2 for other in ranked
    )
    line_count = sum(signal.count for signal in hypothesis.signals)
    names_cause = lead.role == "cause" or (lead.confirmed and (len(support) > 1 or line_count > 1))
    if caveats or not (names_cause or support or line_count >= 3):
        confidence = "low"
    else:
        confidence = "high" if names_cause and support and not has_alternative else "medium"
    reasons = ["one line shows it" if line_count == 1 else f"at least {line_count} lines show it"]
    reasons += support or ["no independent evidence"]
    reasons += caveats or (["another cause fits about as well"] if has_alternative else [])
    return replace(hypothesis, confidence=confidence, confidence_evidence=tuple(reasons))


def _list_support(hypothesis: Hypothesis) -> Iterator[str]:
    lead = hypothesis.lead
    if lead.confirmed:
        yield "the status at capture shows it"
    if any(signal.probed for signal in hypothesis.signals):
        yield "the probes show it"
    if any(signal.finding and signal.finding.corroborated for signal in hypothesis.signals):
        yield "independent evidence confirms it"
    effects = (
        effect
        for effect in hypothesis.explains
        if (effect.file, effect.program) != (lead.file, lead.program)
        # A fault that its subject's check shows to be over does not explain errors that continue.
        if not (lead.refuted and effect.resolved is False)
    )
    if count := len(_select_distinct(effects)):
        yield f"it explains {format_count(count, 'symptom')} in other logs"


def _list_caveats(hypothesis: Hypothesis, best: Hypothesis) -> Iterator[str]:
    lead = hypothesis.lead
    if lead.role == "symptom":
        yield "it is a symptom with several possible causes"
    if lead.background:
        yield "it is also logged in normal operation"
    if hypothesis.probability < best.probability / 2:
        yield "another cause fits better"


def describe_cause(cause: Hypothesis) -> str:
    """Return the name under which a cause is shown."""
    root = cause.root
    if root and cause.lead.finding is root.finding:
        return root.name
    title = _describe_fault(cause)
    if root is None or cause.is_dependency or root.lead.layer != "workload":
        return title
    is_named = any(failure.check.name in title for failure in root.failures)
    return title if is_named else f"{root.lead.label}: {title}"


def _describe_fault(cause: Hypothesis) -> str:
    lead = cause.lead
    assert lead.fault is not None
    other_component_count = len({signal.component for signal in cause.signals}) - 1
    program = lead.finding.details.get("program", "") if lead.finding else ""
    title = lead.fault.describe(lead.component, program)
    replicas = {
        signal.finding.details.get("replica", "")
        for signal in cause.signals
        if signal.finding and signal.component == lead.component
    }
    if names := sorted(replicas - {"", lead.component}):
        title = f"{summarize_names(names)}: {title}"
    return title + (f" (and {other_component_count} more)" if other_component_count else "")
