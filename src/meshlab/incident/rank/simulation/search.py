"""Search for the cause: screen every candidate, refine the best ones, then try pairs."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.hypotheses import (
    FaultSimulator,
    Progress,
    TimedFault,
    estimate_durations,
)
from meshlab.incident.rank.simulation.pairs import SECOND_FAULT_FACTOR, Pair, select_pairs
from meshlab.incident.rank.simulation.scores import ScoredHypothesis, Scorer
from meshlab.incident.rank.simulation.window import STALL_S, Window
from meshlab.simulate.scenario.kinds.interface import KUBELET

LAGS = (-1.0, -0.5, 0.0, 0.5, 1.0, 2.0, 3.0, 4.5, 6.5, 9.0, 12.0, 16.0, 21.0, 28.0, 40.0, 60.0)
"""Seconds by which a fault may precede an observed symptom."""
SLOW_LAGS = (90.0, 130.0, 180.0, 240.0, 310.0)
"""Longer lags for the first symptom: Talos takes minutes to mark a peer as down."""
APART_S, MAX_ONSETS = 2.0, 6
"""Symptoms that start this far apart may have separate onsets; and how many onsets are tried."""
PAIR_SHIFTS_S = (-1.5, -0.75, 0.0, 0.75, 1.5)
"""Seconds by which a pair of faults is shifted around the best-fitting time of its first fault."""
SCREENING_REPLICATES, REFINING_REPLICATES = 3, 12
"""Replicates for screening every candidate, and for refining the best ones."""
MAX_REFINED, MAX_LOG_DEFICIT = 6, 9.0
"""How many candidates are refined, and how far their log weight may be below the best."""
MAX_DURATION_SEARCHES = 14
"""The number of candidates for which finite durations are tried."""
NO_FAULT_PRIOR = 0.5
"""The prior probability that nothing failed. It is not higher because the user noticed something."""
UNKNOWN_SHARE = 0.05
"""The share of faults that are not among the candidates."""
MODEL_ERROR_SHARE = 0.04
"""The share of every probability that goes to "unknown cause", for confident errors of the model.

Their measured rate was 2 % on simulated incidents and 8 % on injected ones.
"""


@dataclass(frozen=True)
class SearchResult:
    """The hypotheses, most likely first, and the probabilities of no fault and of an unknown one.

    `alone` has each candidate that explains a symptom, with its best-fitting duration. `discarded` has the reason
    for every other candidate. `quiet` is the log likelihood that nothing failed.
    """

    ranked: tuple[ScoredHypothesis, ...]
    nothing_failed: float
    none_of_these: float
    quiet: float
    alone: Mapping[str, ScoredHypothesis]
    discarded: Mapping[str, str]
    simulations: int


class Search:
    """One search. `prior_factors` holds, by candidate name, how much more likely the logs make it."""

    def __init__(
        self,
        simulator: FaultSimulator,
        scorer: Scorer,
        window: Window,
        candidates: Sequence[Candidate],
        prior_factors: Mapping[str, float],
        progress: Progress | None,
    ) -> None:
        self._simulator = simulator
        self._scorer = scorer
        self._window = window
        self._progress = progress
        self._candidates = candidates
        self._prior_factors = prior_factors
        self._symptoms = scorer.observations.symptoms
        starts = find_onsets(scorer)
        times = {onset - lag for onset in starts for lag in LAGS} | {min(starts) - lag for lag in SLOW_LAGS}
        self._times = sorted({round(4 * time) / 4 for time in times})
        self._rates = sum(candidate.rate for candidate in candidates) or 1.0
        self._simulations = 0

    def run(self) -> SearchResult:
        """Simulate and score the candidates."""
        unhealthy = {item.component for item in self._symptoms}
        probed = set(self._scorer.observations.names)
        discarded = {
            item.name: f"it would affect {' or '.join(affected)}, where no failure was observed"
            for item in self._candidates
            if (affected := [name for name in item.affected_series if name in probed])
            and unhealthy.isdisjoint(affected)
        }
        tried = self._score_all(
            {(TimedFault(item, math.inf),): None for item in self._candidates if item.name not in discarded},
            SCREENING_REPLICATES,
        )
        explaining = {entry.name for entry in tried if self._scorer.explains_any(entry.score)}
        discarded |= {
            entry.name: self._describe_mismatch(entry) for entry in tried if entry.name not in explaining
        }
        tried = [entry for entry in tried if entry.name in explaining]
        tried += self._score_all(
            {
                (part,): None
                for entry in _select_promising(tried, self._scorer)
                for part in self._vary_duration(entry)
            },
            SCREENING_REPLICATES,
        )
        alone = _select_best(tried)
        entries = self._refine(alone, {})
        quiet = self._scorer.quiet()
        rest = [
            math.log(NO_FAULT_PRIOR) + quiet,
            math.log((1 - NO_FAULT_PRIOR) * UNKNOWN_SHARE) + self._scorer.unknown(self._times),
        ]
        best = max((*rest, *(entry.weight for entry in entries)))
        promising = select_pairs(
            tried, self._scorer.observations, self._simulator.topology, best - MAX_LOG_DEFICIT / 2
        )
        if pairs := {pair.parts: pair for pair in promising}:
            entries += self._refine(_select_best(self._score_all(pairs, SCREENING_REPLICATES)), pairs, best)
        if first := max(entries, key=lambda entry: entry.weight, default=None):
            rest[1] = _log_sum(rest[1], *self._weigh_extra_fault(first, tried))
        total = _log_sum(*rest, *(entry.weight for entry in entries))
        entries = [
            replace(item, probability=(1 - MODEL_ERROR_SHARE) * math.exp(item.weight - total))
            for item in entries
        ]
        nothing, other = ((1 - MODEL_ERROR_SHARE) * math.exp(weight - total) for weight in rest)
        none = other + MODEL_ERROR_SHARE
        ranked = tuple(sorted(entries, key=lambda entry: (-entry.probability, entry.name)))
        return SearchResult(
            ranked, nothing, none, quiet, {item.name: item for item in alone}, discarded, self._simulations
        )

    def _weigh_extra_fault(
        self, first: ScoredHypothesis, alone: Sequence[ScoredHypothesis]
    ) -> Iterator[float]:
        """Yield the log weights of the best entry plus another fault in the series that it does not explain.

        That fault is unknown, or a third candidate. Neither becomes an entry. Brief symptoms need no further
        fault.
        """
        explained = {
            self._scorer.observations.names[row] for row in self._scorer.list_explained_rows(first.score)
        }
        if all(symptom.component in explained or symptom.length <= STALL_S for symptom in self._symptoms):
            return
        yield (
            first.prior
            + math.log(SECOND_FAULT_FACTOR * UNKNOWN_SHARE)
            + self._scorer.unknown(self._times, first.score)
        )
        names = {part.candidate.name for part in first.parts}
        for third in alone if len(names) > 1 else ():
            if third.name not in names:
                evidence = self._scorer.combine(first.score, third.score)
                yield first.prior + third.prior + math.log(SECOND_FAULT_FACTOR) + evidence

    def _describe_mismatch(self, entry: ScoredHypothesis) -> str:
        names = [self._scorer.observations.names[row] for row in entry.score.forecast.rows]
        if not names:
            return "it would not affect any probed component"
        more = f" and {len(names) - 3} more" if len(names) > 3 else ""
        return f"it explains no observation and predicts different symptoms in {', '.join(names[:3])}{more}"

    def _refine(
        self,
        screened: list[ScoredHypothesis],
        pairs: Mapping[tuple[TimedFault, ...], Pair],
        best: float = -math.inf,
    ) -> list[ScoredHypothesis]:
        """Simulate the best entries with more replicates, and keep the others as they are."""
        best = max((best, *(entry.weight for entry in screened)))
        selected = [entry for entry in screened if entry.weight > best - MAX_LOG_DEFICIT][:MAX_REFINED]
        refined = _select_best(
            self._score_all({entry.parts: pairs.get(entry.parts) for entry in selected}, REFINING_REPLICATES)
        )
        return refined + screened[len(selected) :]

    def _score_all(
        self, hypotheses: Mapping[tuple[TimedFault, ...], Pair | None], replicates: int
    ) -> list[ScoredHypothesis]:
        entries = []
        for number, (parts, pair) in enumerate(hypotheses.items()):
            if self._progress:
                self._progress(number, len(hypotheses), " and ".join(part.candidate.name for part in parts))
            views = self._simulator.simulate(parts, replicates)
            for hypothesis in views:
                score = self._scorer.score(
                    hypothesis, [pair.time + lag for lag in PAIR_SHIFTS_S] if pair else self._times
                )
                prior = pair.prior if pair else self._compute_log_prior(parts[0], score.time)
                entries.append(ScoredHypothesis(score, prior - math.log(len(views))))
        if self._progress and hypotheses:
            self._progress(len(hypotheses), len(hypotheses), "")
        self._simulations += len(hypotheses) * replicates
        return entries

    def _compute_log_prior(self, part: TimedFault, time: float) -> float:
        candidate = part.candidate
        share = (
            (1 - NO_FAULT_PRIOR)
            * max(candidate.rate, 1e-15)
            / self._rates
            * self._prior_factors.get(candidate.name, 1.0)
        )
        return math.log(share) + candidate.log_duration_probability(part.lasts, self._window.end - time)

    def _vary_duration(self, entry: ScoredHypothesis) -> list[TimedFault]:
        """Return a candidate with each duration that it may have had if it ended during the recording."""
        candidate = entry.parts[0].candidate
        names = self._scorer.observations.names
        affected = {names[row] for row in entry.score.forecast.rows}
        symptoms = [symptom for symptom in self._symptoms if symptom.component in affected]
        if not candidate.has_duration or not symptoms:
            return []
        lengths = estimate_durations(symptoms, symptoms[0].start, self._window.end)
        restart_s = self._estimate_restart_s(candidate)
        offsets = (restart_s, restart_s / 2) if restart_s > 4.0 else (restart_s,) if restart_s > 1.0 else ()
        lengths += [max(0.5, round(length - offset)) for length in lengths for offset in offsets]
        return [TimedFault(candidate, length) for length in dict.fromkeys(lengths)]

    def _estimate_restart_s(self, candidate: Candidate) -> float:
        """Return the median seconds that failed machines need to boot, or a process to start; otherwise 0."""
        fault = candidate.fault
        topology = self._simulator.topology
        table = self._simulator.parameters
        if fault is None or fault.kind != "fail":
            return 0.0
        if fault.targets[0] == KUBELET:
            return table.value("etcd.service-restart")
        if fault.machine and any(group.name == fault.targets[0] for group in topology.raft_groups):
            return table.value("etcd.service-restart") + table.distribution("etcd.start").quantile(0.5)
        if fault.machine:
            return table.distribution("apiserver.restart").quantile(0.5)
        if any(workload.name == fault.targets[0] for workload in topology.workloads):
            return table.value("pod.backoff")
        machines = topology.machines_in(fault.targets[0])
        return table.distribution(f"machine.{machines[0].name}.boot").quantile(0.5) if machines else 0.0


def _log_sum(*weights: float) -> float:
    """Return the logarithm of a sum, given the logarithms of its terms."""
    top = max(weights)
    return top + math.log(sum(math.exp(weight - top) for weight in weights))


def _select_best(entries: Iterable[ScoredHypothesis]) -> list[ScoredHypothesis]:
    """Return each candidate's best entry over all durations and observer positions, best first."""
    best: dict[str, ScoredHypothesis] = {}
    for entry in entries:
        current = best.get(entry.name)
        if current is None or entry.weight > current.weight:
            best[entry.name] = entry
    return sorted(best.values(), key=lambda entry: (-entry.weight, entry.name))


def _select_promising(entries: Iterable[ScoredHypothesis], scorer: Scorer) -> list[ScoredHypothesis]:
    """Return the best-fitting entries, and those that predict the most observed symptoms and the fewest others."""
    best = _select_best(entries)
    by_matches = sorted(
        best,
        key=lambda entry: (-scorer.count_matches(entry.score), len(entry.score.forecast.rows), -entry.prior),
    )
    return list(
        {
            entry.name: entry
            for entry in (*best[: MAX_DURATION_SEARCHES // 2], *by_matches[: MAX_DURATION_SEARCHES // 2])
        }.values()
    )


def find_onsets(scorer: Scorer) -> list[float]:
    """Return the times around which a fault is searched: the starts of the first and of the longest symptoms."""
    symptoms = scorer.observations.symptoms
    starts: list[float] = []
    for symptom in (symptoms[0], *sorted(symptoms, key=lambda symptom: -symptom.length)):
        if all(abs(symptom.start - other) > APART_S for other in starts):
            starts.append(symptom.start)
    return starts[:MAX_ONSETS]
