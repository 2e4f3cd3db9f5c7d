"""Simulate candidate faults with given durations, and keep the result as the observer would record it."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.likelihood import SignRun
from meshlab.incident.rank.simulation.visibility import VIEWS, SeriesByName, View, predict_observations
from meshlab.model import Topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.run import simulate_with_parts
from meshlab.simulate.scenario.scenario import Scenario

LEAD_S = 5.0
"""Seconds before the fault in every simulation. Earlier history is the same for all, so it is not simulated."""

Progress = Callable[[int, int, str], None]
SimulationCache = dict[Hashable, tuple["Hypothesis", ...]]


@dataclass(frozen=True)
class TimedFault:
    """One fault of a hypothesis, with its duration (possibly infinite) and its delay after the first, in seconds."""

    candidate: Candidate
    lasts: float
    after: float = 0.0


def build_scenario(
    parts: Sequence[TimedFault], at: float, horizon: float, initial: Mapping[str, str]
) -> Scenario:
    """Return the scenario in which the first fault starts `at` seconds and the others follow it."""
    name = " and ".join(part.candidate.name for part in parts)
    faults = (part.candidate.schedule(at + part.after, part.lasts) for part in parts)
    return Scenario(name, horizon, tuple(fault for fault in faults if fault is not None), dict(initial))


@dataclass(frozen=True)
class Hypothesis:
    """Faults, and the series expected in each replicate. `edges` are the faults' start and end times."""

    parts: tuple[TimedFault, ...]
    view: View
    edges: tuple[float, ...]
    horizon: float
    replicates: tuple[SeriesByName, ...] = field(repr=False)

    @property
    def name(self) -> str:
        return " and ".join(part.candidate.name for part in self.parts)


@dataclass(frozen=True)
class FaultSimulator:
    """Simulates faults for `duration_s` after the first one, with the Raft leaders `initial`.

    `parameters` include those of the topology. `cache` holds the earlier results for both, and receives new ones.
    """

    topology: Topology
    parameters: Parameters
    duration_s: float
    initial: Mapping[str, str]
    seed: int
    cache: SimulationCache

    def simulate(self, parts: tuple[TimedFault, ...], replicates: int) -> tuple[Hypothesis, ...]:
        """Return one hypothesis, or two if the observations depend on the observer's position."""
        faults = tuple((part.candidate.name, part.lasts, part.after) for part in parts)
        key = (faults, self.duration_s, tuple(sorted(self.initial.items())), replicates, self.seed)
        if key not in self.cache:
            self.cache[key] = self._run(parts, replicates)
        return self.cache[key]

    def _run(self, parts: tuple[TimedFault, ...], replicates: int) -> tuple[Hypothesis, ...]:
        horizon = LEAD_S + self.duration_s
        scenario = build_scenario(parts, LEAD_S, horizon, self.initial)
        histories = simulate_with_parts(
            self.topology, scenario, self.parameters, replicates=replicates, seed=self.seed
        )
        edges = tuple(
            sorted({t for fault in scenario.faults for t in (fault.at, fault.until) if t < horizon})
        )
        learners = [name for part in parts for name in part.candidate.learners]
        has_partition = any(fault.kind == "partition" for fault in scenario.faults)
        hypotheses: list[Hypothesis] = []
        for view in VIEWS if has_partition else VIEWS[:1]:
            series = tuple(
                predict_observations(history, self.topology, scenario.faults, view, learners)
                for history in histories
            )
            if not hypotheses or series[0].keys() != hypotheses[0].replicates[0].keys():
                hypotheses.append(Hypothesis(parts, view, edges, horizon, series))
        return tuple(hypotheses)


def estimate_durations(symptoms: Iterable[SignRun], start: float, end: float, limit: int = 2) -> list[float]:
    """Return possible durations of a fault that began at `start`, from the symptoms that ended before `end`.

    The duration that the longest symptom suggests comes first.
    """
    finished = sorted(
        (symptom for symptom in symptoms if start + 1.0 < symptom.end < end - 1.0),
        key=lambda symptom: -symptom.length,
    )
    durations: list[float] = []
    for length in (float(round(symptom.end - start)) for symptom in finished):
        if all(abs(length - other) > 1.0 + 0.1 * other for other in durations):
            durations.append(length)
    return durations[:limit]
