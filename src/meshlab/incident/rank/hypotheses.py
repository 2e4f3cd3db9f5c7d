"""Rank the faults in the logs of one episode, with one hypothesis per fault. `current` adds the object graph.

A hypothesis scores its prior, times a factor for each other fault or symptom that it explains. Each of those counts
once, however many nodes and logs repeat it. The weights are estimates, so `Hypothesis.probability` only orders the
causes: show `Hypothesis.confidence` to users.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Container, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.detect.interface import Evidence
from meshlab.incident.episodes.baseline import GAP_S
from meshlab.incident.episodes.consequences import Consequences
from meshlab.incident.episodes.grouping import Episode, causal_view
from meshlab.incident.episodes.signals import RETRY_S, Signal
from meshlab.incident.graph.interface import RootCause
from meshlab.incident.rank.ranking import OTHER, QUIET

EXPLAINS_FAULT, EXPLAINS_SYMPTOM = 8.0, 3.0
"""Likelihood ratios for each fault and symptom explained. Symptoms are correlated, so each is weak evidence."""
CONFIRMED = 3.0
"""Likelihood ratio of a fault that the status at capture shows."""
DOUBTFUL = 0.15
"""Factor for a fault that is background, or that recovered while its episode continued."""
MAX_LEADS = 10
"""How many of a fault's earliest findings are compared to find the one that explains most."""
_SEVERITY = {"critical": 1.2, "major": 1.0, "minor": 0.4}


@dataclass(frozen=True)
class Hypothesis:
    """A candidate cause: the signals of one fault (the most telling first), and what it does and does not explain.

    `root` is the root cause in the object graph that it stands for or explains.
    """

    signals: tuple[Signal, ...]
    probability: float
    explains: tuple[Signal, ...] = ()
    leaves: tuple[Signal, ...] = ()
    confidence: str = "low"
    confidence_evidence: tuple[str, ...] = ()
    root: RootCause | None = None

    @property
    def lead(self) -> Signal:
        return self.signals[0]


@dataclass(frozen=True)
class EpisodeRanking:
    """Hypotheses, the most likely first. Their probabilities and the two alternatives add up to one."""

    hypotheses: tuple[Hypothesis, ...]
    none_of_these: float
    nothing_failed: float


def rank_episode(
    episode: Episode, evidence: Evidence, only_effects: Container[Signal] = ()
) -> EpisodeRanking:
    """Rank the faults of an episode. Where it has only symptoms, its most unusual error is a candidate too.

    The signals in `only_effects` can be explained, but are no candidates.
    """
    known = [one for one in (*episode.signals, *episode.context) if one.finding]
    effects = Consequences([causal_view(one) for one in known], evidence)
    faults: dict[str, list[int]] = defaultdict(list)
    for number, one in enumerate(known):
        if one.fault and one not in only_effects and not (one.background and one.role == "symptom"):
            faults[one.fault.id].append(number)
    candidates = []
    for numbers in faults.values():
        priority = {n: (_doubtful(known[n], episode), not known[n].confirmed) for n in numbers}
        reach = {n: len(effects.reached(n)) for n in sorted(numbers, key=priority.__getitem__)[:MAX_LEADS]}
        numbers.sort(key=lambda n: (priority[n], -reach.get(n, 0)))
        reached = effects.reached(*numbers)
        accounted = reached.union(numbers)
        own, explains = (tuple(known[n] for n in some) for some in (numbers, sorted(reached)))
        leaves = tuple(one for n, one in enumerate(known) if n not in accounted and not one.background)
        candidates.append(Hypothesis(own, _score(own, explains, episode), explains, leaves))
    other = OTHER
    if not any(one.lead.serious for one in candidates):
        symptoms = [one.probability for one in candidates if one.lead.role == "symptom"]
        other = max(OTHER, max(symptoms, default=0.0) / 2)
        if suspect := _suspect(episode):
            best = max((one.probability for one in candidates), default=OTHER)
            candidates.append(Hypothesis((suspect,), 1.5 * best if suspect.serious else other / 2))
    total = sum(one.probability for one in candidates) + other + QUIET
    ranked = [replace(one, probability=one.probability / total) for one in candidates]
    ranked.sort(key=lambda one: -one.probability)
    return EpisodeRanking(
        tuple(_with_confidence(one, ranked) for one in ranked), other / total, QUIET / total
    )


def _doubtful(signal: Signal, episode: Episode) -> bool:
    is_over = signal.resolved or signal.refuted
    return bool(signal.background or (is_over and episode.status.resolved is False))


def _distinct(signals: Sequence[Signal]) -> list[Signal]:
    """Return one signal per fault, leaving out background."""
    kept = (one for one in signals if not one.background)
    return list({one.finding.fault or one.finding.kind: one for one in kept if one.finding}.values())


def _score(own: Sequence[Signal], explains: Sequence[Signal], episode: Episode) -> float:
    lead = own[0]
    assert lead.fault is not None
    effects = _distinct(explains)
    symptoms = sum(one.role == "symptom" for one in effects)
    support = math.pow(EXPLAINS_FAULT, len(effects) - symptoms) * math.pow(EXPLAINS_SYMPTOM, symptoms**0.5)
    if lead.role == "symptom":
        # Whatever causes a symptom also explains what follows from it, so a symptom gains little.
        return lead.fault.prior * (2 - 1 / support) * (DOUBTFUL if _doubtful(lead, episode) else 1)
    if _doubtful(lead, episode):
        support = min(support, EXPLAINS_FAULT)
    score = lead.fault.prior * _SEVERITY[lead.fault.severity] * support
    score *= CONFIRMED if lead.confirmed else 1
    return score * (DOUBTFUL if _doubtful(lead, episode) else 1)


def _suspect(episode: Episode) -> Signal | None:
    """Return the most unusual unclassified error that did not begin well after the first symptom."""
    onset = min((one.start for one in episode.signals if one.finding and one.dated), default=math.inf)
    early = [
        one for one in episode.signals if one.burst and not (one.resolved and one.start > onset + RETRY_S)
    ]
    return max(early, key=lambda one: suspicion(one, episode), default=None)


def suspicion(signal: Signal, episode: Episode) -> float:
    """Score an unclassified error within its episode: best if unusual and at the onset."""
    assert signal.burst is not None
    delay = signal.start - episode.start if signal.dated else 0.0
    return signal.burst.score - min(abs(delay) / GAP_S, 1.0) + (not signal.resolved)


def _with_confidence(hypothesis: Hypothesis, ranked: Sequence[Hypothesis]) -> Hypothesis:
    """Add the confidence word. High needs a line that names a cause, independent support and no close rival."""
    lead = hypothesis.lead
    if lead.burst:
        why = ("no rule matches this error", f"it is {lead.burst.reason} in this log")
        return replace(hypothesis, confidence_evidence=why)
    independent = []
    if lead.confirmed:
        independent.append("the status at capture shows it")
    if any(one.finding and one.finding.corroborated for one in hypothesis.signals):
        independent.append("independent evidence confirms it")
    elsewhere = [one for one in hypothesis.explains if (one.file, one.program) != (lead.file, lead.program)]
    if count := len(_distinct(elsewhere)):
        independent.append(f"it explains {count} symptom{'s' * (count > 1)} in other logs")
    doubts = []
    if lead.role == "symptom":
        doubts.append("it is a symptom with several possible causes")
    if lead.background:
        doubts.append("it is also logged in normal operation")
    if hypothesis.probability < ranked[0].probability / 2:
        doubts.append("another cause fits better")
    rival = any(one is not hypothesis and one.probability >= hypothesis.probability / 2 for one in ranked)
    lines = sum(one.count for one in hypothesis.signals)
    named = lead.role == "cause" or (lead.confirmed and (len(independent) > 1 or lines > 1))
    if doubts or not (named or independent or lines >= 3):
        word = "low"
    else:
        word = "high" if named and independent and not rival else "medium"
    reasons = ["one line shows it" if lines == 1 else f"at least {lines} lines show it"]
    reasons += independent or ["no independent evidence"]
    reasons += doubts or (["another cause fits about as well"] if rival else [])
    return replace(hypothesis, confidence=word, confidence_evidence=tuple(reasons))
