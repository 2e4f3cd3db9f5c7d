"""Hypotheses: each candidate, for each length that it may have had, simulated; kept as what an observer should see."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.likelihood import Stretch
from meshlab.incident.rank.simulation.visibility import VIEWS, Lanes, View, expected
from meshlab.model import Topology
from meshlab.parameters import Parameters
from meshlab.simulate.run.run import simulate_with_parts
from meshlab.simulate.scenario.scenario import Scenario

LEAD_S = 5.0
"""Quiet seconds before the fault in every simulation; the history before them is the same, so it is not run."""

Progress = Callable[[int, int, str], None]
Memory = dict[Hashable, tuple["Hypothesis", ...]]


@dataclass(frozen=True)
class Part:
    """One fault of a hypothesis: for how long (seconds; infinite: to the end), and how long after the first it came."""

    candidate: Candidate
    lasts: float
    after: float = 0.0


def scenario_of(parts: Sequence[Part], at: float, horizon: float, initial: Mapping[str, str]) -> Scenario:
    """Gives the scenario in which the first of some faults comes `at` seconds, and the others after it."""
    name = " and ".join(part.candidate.name for part in parts)
    faults = (part.candidate.happening(at + part.after, part.lasts) for part in parts)
    return Scenario(name, horizon, tuple(fault for fault in faults if fault is not None), dict(initial))


@dataclass(frozen=True)
class Hypothesis:
    """Faults, and what an observer should see in each replicate; they begin and end at `edges`."""

    parts: tuple[Part, ...]
    view: View
    edges: tuple[float, ...]
    horizon: float
    replicates: tuple[Lanes, ...] = field(repr=False)

    @property
    def name(self) -> str:
        return " and ".join(part.candidate.name for part in self.parts)


@dataclass(frozen=True)
class Stage:
    """Where faults are played: for how many seconds after the first, and who leads before it.

    `parameters` are joined with the topology. `memory` has what was simulated before on both; what is new is added.
    """

    topology: Topology
    parameters: Parameters
    watched: float
    initial: Mapping[str, str]
    seed: int
    memory: Memory

    def play(self, parts: tuple[Part, ...], replicates: int) -> tuple[Hypothesis, ...]:
        """Simulates faults; where what is seen depends on where the observer stands, there are two hypotheses."""
        faults = tuple((part.candidate.name, part.lasts, part.after) for part in parts)
        key = (faults, self.watched, tuple(sorted(self.initial.items())), replicates, self.seed)
        if key not in self.memory:
            self.memory[key] = self._played(parts, replicates)
        return self.memory[key]

    def _played(self, parts: tuple[Part, ...], replicates: int) -> tuple[Hypothesis, ...]:
        horizon = LEAD_S + self.watched
        scenario = scenario_of(parts, LEAD_S, horizon, self.initial)
        drawn = simulate_with_parts(
            self.topology, scenario, self.parameters, replicates=replicates, seed=self.seed
        )
        edges = tuple(
            sorted({t for fault in scenario.faults for t in (fault.at, fault.until) if t < horizon})
        )
        learners = [name for part in parts for name in part.candidate.learners]
        cut = any(fault.kind == "partition" for fault in scenario.faults)
        found: list[Hypothesis] = []
        for view in VIEWS if cut else VIEWS[:1]:
            lanes = tuple(expected(one, self.topology, scenario.faults, view, learners) for one in drawn)
            if not found or lanes[0].keys() != found[0].replicates[0].keys():
                found.append(Hypothesis(parts, view, edges, horizon, lanes))
        return tuple(found)


def lengths_seen(troubles: Iterable[Stretch], start: float, end: float, most: int = 2) -> list[float]:
    """Gives how long a fault that began at `start` may have lasted, by when its troubles were over before `end`.

    What was over when it had lasted longest comes first.
    """
    over = sorted((one for one in troubles if start + 1.0 < one.end < end - 1.0), key=lambda one: -one.length)
    kept: list[float] = []
    for length in (float(round(one.end - start)) for one in over):
        if all(abs(length - other) > 1.0 + 0.1 * other for other in kept):
            kept.append(length)
    return kept[:most]
