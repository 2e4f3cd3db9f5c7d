"""Rank the causes of a recording: simulate every candidate fault and compare it with the observations."""

from __future__ import annotations

import math
import time as clock
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.incident.rank.simulation.candidates import NOTHING, Candidate, candidates
from meshlab.incident.rank.simulation.hypotheses import (
    FaultSimulator,
    Progress,
    SimulationCache,
    build_scenario,
)
from meshlab.incident.rank.simulation.likelihood import Observations, build_observations
from meshlab.incident.rank.simulation.observation_model import (
    ObservationModel,
    get_series_kinds,
    load_observation_model,
)
from meshlab.incident.rank.simulation.reasons import Reasons, list_reasons
from meshlab.incident.rank.simulation.scores import MAX_TIE_DIFFERENCE, ScoredHypothesis, Scorer
from meshlab.incident.rank.simulation.search import SLOW_LAGS, Search, SearchResult
from meshlab.incident.rank.simulation.window import (
    BLIP_S,
    Window,
    check_recording,
    find_deviations,
    find_incident_window,
    find_leaders,
    find_probe_outages,
    is_all_unresponsive,
    measure_unprobed_time,
    with_parts,
    without_stalls,
)
from meshlab.model import Distribution, Interval, Timeline, Topology
from meshlab.model.health.forks import judge_as_observed
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.scenario.scenario import Fault, Scenario

MANUAL_UNSEAL_S = Distribution.lognormal(300.0, 1.5)
"""Seconds until an operator unseals Vault. It is wide, because in one incident that may be at once or never."""


@dataclass(frozen=True)
class LoggedCause:
    """A fault that a log line or a probe response reports: its catalogue id (`kind`), and the finding's lines.

    `at` is its start in seconds of the recording, or None if unknown. `follows` has the kind and component of each
    finding that it explains.
    """

    kind: str
    name: str
    components: tuple[str, ...]
    text: str
    proof: tuple[str, ...]
    at: float | None
    probability: float = 0.0
    follows: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True)
class Cause:
    """A simulated cause with its probability and evidence.

    Parameters
    ----------
    probability
        The posterior among all candidates, including those in `alike`.
    score
        The log likelihood ratio against no fault.
    rate_per_year
        How often the fault occurs; for a pair, how often both occur this close together by chance.
    alike
        Candidates with the same observable symptoms. Only the prior ranks them lower.
    components
        The names of what failed.
    parts
        For a pair, each fault as a cause of its own, in time order.
    logged_cause
        The underlying cause that the logs report, such as an Auto Scaling group that terminated a lost machine.
    fault_ids
        The catalogue id of each fault, where the scenario does not determine it.
    """

    name: str
    fault: Fault | None
    scenario: Scenario
    probability: float
    score: float
    rate_per_year: float
    source: str
    why: Reasons
    alike: tuple[str, ...] = ()
    components: tuple[str, ...] = ()
    parts: tuple[Cause, ...] = ()
    logged_cause: LoggedCause | None = None
    fault_ids: tuple[str, ...] = ()

    @property
    def tied_names(self) -> tuple[str, ...]:
        """The indistinguishable candidates. For a pair, those of each fault instead of every combination."""
        return tuple(dict.fromkeys(name for part in self.parts for name in part.alike)) or self.alike

    def to_dict(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "components": list(self.components),
            "probability": self.probability,
            "score": self.score,
            "at_s": self.fault.at if self.fault else None,
            "lasts_s": None if self.fault is None or math.isinf(self.fault.lasts) else self.fault.lasts,
            "rate_per_year": self.rate_per_year,
            "source": self.source,
            "alike": list(self.alike),
            "explains": list(self.why.explains),
            "misses": list(self.why.misses),
            "would_show": list(self.why.would_show),
        }


@dataclass(frozen=True)
class Explanation:
    """The causes of a recording, most likely first.

    Attributes
    ----------
    logged_causes
        Faults that the evidence reports and no simulation covers, most likely first.
    none_of_these
        The probability of an unknown cause. All probabilities together sum to one.
    all_silent
        No machine responded for some time. The ranking then holds only if the observer's own network worked.
    discarded
        The candidates that were ruled out, each with the reason.
    unexplained_findings
        Observations that no candidate can explain.
    unprobed_s
        Seconds for which a failure of Omni prevented probing a machine. Faults in that time are not ranked.
    """

    causes: tuple[Cause, ...]
    deviations: tuple[Interval, ...]
    first_deviation: float | None
    candidates: int
    simulations: int
    seconds: float
    notes: tuple[str, ...] = field(default=())
    none_of_these: float = 0.0
    all_silent: bool = False
    logged_causes: tuple[LoggedCause, ...] = ()
    discarded: tuple[tuple[str, str], ...] = ()
    unexplained_findings: tuple[LoggedCause, ...] = ()
    unprobed_s: float = 0.0

    @property
    def known(self) -> bool:
        """Whether a simulated candidate is more likely than any logged cause and than an unknown one."""
        return self.best.probability >= self.none_of_these and self.leading_logged_cause is None

    @property
    def leading_logged_cause(self) -> LoggedCause | None:
        """The most likely of all causes, if it is a logged one."""
        first = next(iter(self.logged_causes), None)
        return first if first and first.probability > max(self.best.probability, self.none_of_these) else None

    @property
    def best(self) -> Cause:
        return self.causes[0]

    @property
    def indistinguishable(self) -> tuple[str, ...]:
        """The best cause and those that the observations cannot distinguish from it; empty if there are none."""
        best = self.best
        return (*(cause.name for cause in best.parts or (best,)), *best.tied_names) if best.alike else ()

    @property
    def first_symptom(self) -> Interval | None:
        """The first deviation that the best cause explains, or else the first of all."""
        return next(filter(self.best.why.accounts_for, self.deviations), next(iter(self.deviations), None))

    @property
    def unexplained(self) -> tuple[Interval, ...]:
        """The deviations before the first symptom, which have another cause."""
        first = self.first_symptom
        return tuple(i for i in self.deviations if first is not None and i.start < first.start)

    def to_dict(self) -> dict[str, Any]:
        return {
            "causes": [cause.to_dict() for cause in self.causes],
            "none_of_these": self.none_of_these,
            "all_silent": self.all_silent,
            "unasked_s": self.unprobed_s,
            "first_deviation_s": self.first_deviation,
            "first_sign_s": self.first_symptom.start if self.first_symptom else None,
            "deviations": [
                {"component": i.component, "state": str(i.state), "start_s": i.start, "end_s": i.end}
                for i in self.deviations
            ],
            "cannot_tell": list(self.indistinguishable),
            "discarded": [{"name": name, "why": why} for name, why in self.discarded],
            "candidates": self.candidates,
            "simulations": self.simulations,
            "seconds": self.seconds,
            "notes": list(self.notes),
        }


def explain(
    topology: Topology,
    observed: Timeline,
    *,
    parameters: Parameters | None = None,
    seed: int = 0,
    among: Sequence[Candidate] | None = None,
    prior_factors: Mapping[str, float] | None = None,
    progress: Progress | None = None,
    cache: SimulationCache | None = None,
    model: ObservationModel | None = None,
) -> Explanation:
    """Return the candidate faults, ranked by how well their simulations fit the observations.

    Each single fault of the topology is simulated with the observed Raft leaders, for the durations that the
    outages suggest. Its likelihood is averaged over start times and weighted by its rate and duration. If no
    single fault explains all symptoms, pairs are simulated. Indistinguishable causes are merged into one entry.

    Parameters
    ----------
    parameters
        Timing parameters; `Parameters.embedded()` for the emulated cluster.
    among
        The candidates. By default, all single faults.
    prior_factors
        How much more likely other evidence makes a candidate, by its name.
    progress
        Called with (completed, total, candidate).
    cache
        Holds simulations for the next call with the same topology and parameters.
    model
        The observation model. By default, the fitted one.

    Raises
    ------
    InputError
        The timeline is empty, or belongs to another cluster.
    """
    started = clock.monotonic()
    check_recording(observed, topology)
    topology = judge_as_observed(topology, observed)
    faults = [item for item in (candidates(topology) if among is None else among) if item.fault]
    observed = with_parts(observed)
    model = model or load_observation_model()
    ignored_notes = tuple(
        f"ignored {humanize_duration(end - start)} from +{humanize_duration(start)}: "
        "most control-plane nodes did not respond"
        " to probes, but writes succeeded"
        for start, end in find_probe_outages(observed, topology)
    )
    observed = without_stalls(observed, topology)
    deviations = find_deviations(observed, topology)
    if not deviations:
        return _explain_healthy_recording(
            observed, len(faults) + 1, clock.monotonic() - started, ignored_notes
        )
    window = find_incident_window(deviations, observed.horizon)
    observations = build_observations(observed, get_series_kinds(topology), window, model)
    if not observations.symptoms:
        return _explain_healthy_recording(
            observed, len(faults) + 1, clock.monotonic() - started, ignored_notes, window.deviations
        )
    first = observations.symptoms[0].start
    simulator = create_simulator(
        topology, observed, window, first, parameters, seed, {} if cache is None else cache
    )
    result = Search(
        simulator, Scorer(observations, model), window, faults, prior_factors or {}, progress
    ).run()
    causes = [
        *_CauseBuilder(result, observations, simulator, observed.horizon).build_all(prior_factors or {}),
        _create_no_fault_cause(result, observations, observed),
    ]
    return Explanation(
        tuple(sorted(causes, key=lambda item: (-item.probability, item.name))),
        window.deviations,
        first,
        len(faults) + 1,
        result.simulations,
        clock.monotonic() - started,
        (*_list_notes(window, deviations, observed), *ignored_notes),
        result.none_of_these,
        is_all_unresponsive(window.deviations, topology),
        discarded=tuple(result.discarded.items()),
        unprobed_s=measure_unprobed_time(observed, window.deviations, topology),
    )


def create_simulator(
    topology: Topology,
    observed: Timeline,
    window: Window,
    first: float,
    parameters: Parameters | None,
    seed: int,
    cache: SimulationCache,
) -> FaultSimulator:
    """Return the simulator for a window whose `first` symptom began at that many seconds."""
    table = (parameters or Parameters.defaults()).joined(topology)
    table = table.with_value("vault.unseal-by-people", MANUAL_UNSEAL_S, "[E] one incident")
    duration_s = 2.0 ** math.ceil(math.log2(window.end - first + SLOW_LAGS[-1]))
    return FaultSimulator(
        topology, table, duration_s, find_leaders(observed, topology, max(0.0, first - 1.0)), seed, cache
    )


def _list_notes(window: Window, deviations: Sequence[Interval], observed: Timeline) -> tuple[str, ...]:
    notes = ["candidates include at most two simultaneous faults"]
    other = [i for i in deviations if i.length > BLIP_S and i not in window.deviations]
    if other:
        notes.append(
            f"{other[0].component} was {other[0].state} for {humanize_duration(other[0].length)} elsewhere in the"
            f" {humanize_duration(observed.horizon)} recording; analyse that period separately"
        )
    return tuple(notes)


@dataclass(frozen=True)
class _CauseBuilder:
    """Builds the causes from the search result of a recording of `horizon` seconds."""

    run: SearchResult
    observations: Observations
    simulator: FaultSimulator
    horizon: float

    def build_all(self, prior_factors: Mapping[str, float]) -> list[Cause]:
        """Merge indistinguishable causes under the most frequent one, unless the logs favour one of them."""
        remaining = list(self.run.ranked)
        causes = []
        while remaining:
            head, *remaining = remaining
            as_likely = (
                entry
                for entry in remaining
                if prior_factors.get(entry.name, 1.0) == prior_factors.get(head.name, 1.0)
            )
            alike = {entry.name: entry for entry in as_likely if _are_indistinguishable(head, entry)}
            remaining = [entry for entry in remaining if entry.name not in alike]
            usual, *others = sorted((head, *alike.values()), key=lambda entry: -entry.prior)
            causes.append(self._build_cause(usual, others))
        return causes

    def _list_tied_pairs(self, parts: Sequence[Candidate]) -> list[str]:
        """Return the pairs that were not simulated because each of their faults is equivalent to one of these."""
        part_names = tuple(part.name for part in parts)
        equivalents = map(self._list_equivalent, parts)
        return (
            [" and ".join(names) for names in product(*equivalents) if names != part_names]
            if len(parts) > 1
            else []
        )

    def _list_equivalent(self, candidate: Candidate) -> list[str]:
        alone = self.run.alone
        return [
            name for name, other in alone.items() if other.score.is_equivalent(alone[candidate.name].score)
        ]

    def _build_part(self, candidate: Candidate) -> Cause:
        alike = tuple(name for name in self._list_equivalent(candidate) if name != candidate.name)
        return replace(self._build_cause(self.run.alone[candidate.name], ()), alike=alike)

    def _build_cause(self, head: ScoredHypothesis, alike: Sequence[ScoredHypothesis]) -> Cause:
        scenario = build_scenario(head.parts, max(0.0, head.score.time), self.horizon, self.simulator.initial)
        parts = [part.candidate for part in head.parts]
        window_s = (head.parts[-1].after + 1.0) ** (len(parts) - 1)
        return Cause(
            head.name,
            scenario.faults[0],
            scenario,
            head.probability + sum(entry.probability for entry in alike),
            head.score.evidence - self.run.quiet,
            math.prod(candidate.rate for candidate in parts) * window_s * 31557600.0,
            "; ".join(dict.fromkeys(candidate.source for candidate in parts)),
            list_reasons(self.observations, head.score),
            tuple(dict.fromkeys((*(entry.name for entry in alike), *self._list_tied_pairs(parts)))),
            tuple(dict.fromkeys(name for candidate in parts for name in candidate.components)),
            tuple(map(self._build_part, parts)) if len(parts) > 1 else (),
            fault_ids=tuple(candidate.fault_id for candidate in parts),
        )


def _are_indistinguishable(a: ScoredHypothesis, b: ScoredHypothesis) -> bool:
    apart = a.score.by_series - b.score.by_series
    return len(a.parts) == len(b.parts) and bool(max(abs(apart).max(), abs(apart.sum())) < MAX_TIE_DIFFERENCE)


def _create_no_fault_cause(result: SearchResult, observations: Observations, observed: Timeline) -> Cause:
    missed = tuple(
        f"{symptom.component} {symptom.state} for {humanize_duration(symptom.length)}"
        for symptom in observations.symptoms
    )
    scenario = Scenario(NOTHING.name, observed.horizon)
    why = Reasons((), missed, ())
    return Cause(NOTHING.name, None, scenario, result.nothing_failed, 0.0, 0.0, NOTHING.source, why)


def _explain_healthy_recording(
    observed: Timeline,
    candidate_count: int,
    seconds: float,
    notes: Sequence[str],
    blips: tuple[Interval, ...] = (),
) -> Explanation:
    qualifier = f" for more than {humanize_duration(BLIP_S)}" if blips else ""
    why = Reasons(
        (f"no component was unhealthy{qualifier} in {humanize_duration(observed.horizon)}",), (), ()
    )
    cause = Cause(
        NOTHING.name, None, Scenario(NOTHING.name, observed.horizon), 1.0, 0.0, 0.0, NOTHING.source, why
    )
    note = "a fault that the probes cannot detect is not ruled out"
    return Explanation(
        (cause,), blips, blips[0].start if blips else None, candidate_count, 0, seconds, (note, *notes)
    )
