"""The search for a cause: a first look at every candidate, a second at the best, then at two of them together."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.explain.candidates import Candidate
from meshlab.incident.explain.grid import Grid
from meshlab.incident.explain.hypotheses import Hypothesis, Memory, Part, Progress, imagine, lengths_seen
from meshlab.incident.explain.ranking import Ranked, Seen, over_time, seen
from meshlab.incident.explain.together import Pair, likely_pairs, machines_of
from meshlab.incident.explain.window import Window, deviates, without_blips
from meshlab.model import Timeline, Topology
from meshlab.parameters import Parameters
from meshlab.simulate.scenario.kinds.interface import KUBELET

Wanted = Mapping[tuple[Part, ...], Pair | None]

LAGS = (-1.0, -0.5, 0.0, 0.5, 1.0, 1.5, 2.0, 3.0, 4.0, 6.0, 8.0, 11.0, 15.0, 20.0, 30.0, 45.0, 60.0)
"""Seconds by which a fault may precede the first deviation that was seen."""
APART_S = 1.5
"""Trouble that began so long after other trouble may have a beginning of its own."""
NEAR = (-1.0, -0.5, 0.0, 0.5, 1.0)
"""Seconds by which two faults together are moved about the time at which the first fits best."""
SCREEN, REFINE = 4, 24
"""Replicates of the first look at every candidate, and of the second at those that are left."""
KEEP, WITHIN = 5, 14.0
"""How many are looked at again, and how far behind the best they may be (natural logarithm)."""
QUIET = 0.5
"""Prior probability that nothing failed at all: somebody asks because something looked odd."""
OTHERS = 0.02
"""Share of faults that are none of the candidates."""
FREE = 1e-4
"""Probability that such a fault shows in just this stretch of a component: it may show anything, so little of each."""


class Search:
    """One explanation under way: `what` was seen in the `window`, and which candidates are `known`.

    `alone` has each candidate by name, with the length and at the time at which it fits best.
    """

    def __init__(
        self,
        topology: Topology,
        observed: Timeline,
        window: Window,
        known: Sequence[Candidate],
        parameters: Parameters | None,
        seed: int,
        progress: Progress | None,
        memory: Memory | None,
        favoured: Mapping[str, float],
    ) -> None:
        self.topology, self.window, self.favoured = topology, window, favoured
        troubled = {i.component for i in window.deviations}
        self.known = [one for one in known if not one.shows or troubled.intersection(one.shows)]
        self.observed = without_blips(observed, window, topology)
        self.parameters, self.seed, self.progress, self.memory = parameters, seed, progress, memory
        changes = [t for i in window.lasting for t in (i.start, i.end) if window.start <= t < window.end]
        self.what: Seen = seen(
            self.observed, topology, Grid.over(observed.components, window.start, window.end, changes)
        )
        self.initial = leaders(observed, topology, window.start)
        self.onsets = onsets(window)
        self.times = sorted(
            {onset - lag for onset in self.onsets for lag in LAGS if onset - lag < window.end}
        )
        self.watched = 10.0 * math.ceil((window.end - min(self.onsets) + LAGS[-1] + 1.0) / 10.0)
        self.rates = sum(candidate.rate for candidate in known) or 1.0
        self.simulations = 0
        self.alone: dict[str, Ranked] = {}

    def ranked(self) -> list[Ranked]:
        """Gives all that was tried with its probability, the likeliest first.

        What their sum is short of one is the probability that it was none of them.
        """
        single: dict[tuple[Part, ...], Pair | None] = {(Part(one, math.inf),): None for one in self.known}
        tried = self._try(single, SCREEN)
        alone = _best(tried)
        shorter: Wanted = {
            (Part(one, lasts),): None
            for one in (entry.parts[0].candidate for entry in alone if entry.score.tells)
            for lasts in self._lengths(one)
        }
        single.update(shorter)
        tried += self._try(shorter, SCREEN)
        alone = _best(tried)
        self.alone = {entry.name: entry for entry in alone}
        found = self._again(alone, single)
        best = max(entry.weight for entry in found)
        pairs: Wanted = {
            pair.parts: pair
            for pair in likely_pairs(_beside(tried), self.what, self.topology)
            if pair.hoped > best - WITHIN
        }
        if pairs:
            found += self._again(self._look(pairs, SCREEN), pairs)
        none = self._none_of_these()
        top = max(none, *(entry.weight for entry in found))
        weights = [math.exp(entry.weight - top) for entry in found]
        total = sum(weights) + math.exp(none - top)
        found = [replace(entry, probability=w / total) for entry, w in zip(found, weights, strict=True)]
        return sorted(found, key=lambda entry: (-entry.probability, entry.name))

    def _again(self, looked: list[Ranked], wanted: Wanted) -> list[Ranked]:
        """Simulates the best more often; the others stay as they are."""
        best = max(entry.weight for entry in looked)
        again = [entry for entry in looked if entry.weight > best - WITHIN][:KEEP]
        refined = self._look({entry.parts: wanted[entry.parts] for entry in again}, REFINE)
        names = {entry.name for entry in refined}
        return refined + [entry for entry in looked if entry.name not in names]

    def _none_of_these(self) -> float:
        """Gives the logarithm of prior and likelihood of a fault that is no candidate."""
        total = math.log((1 - QUIET) * OTHERS) + math.log(FREE) * len((*self.what.booted, *self.what.said))
        for stretches, well in zip(self.what.stretches, self.what.well, strict=True):
            for one, log in zip(stretches, well.tolist(), strict=True):
                odd = deviates(one.state, one.component, self.topology)
                total += max(log, math.log(FREE)) if odd else log
        return total

    def _look(self, wanted: Wanted, replicates: int) -> list[Ranked]:
        """Simulates and scores; gives the best of each."""
        return _best(self._try(wanted, replicates))

    def _try(self, wanted: Wanted, replicates: int) -> list[Ranked]:
        hypotheses = imagine(
            self.topology,
            wanted,
            self.what.grid.components,
            watched=self.watched,
            initial=self.initial,
            replicates=replicates,
            seed=self.seed,
            parameters=self.parameters,
            progress=self.progress,
            memory=self.memory,
        )
        self.simulations += len(wanted) * replicates
        pairs = ((hypothesis, wanted[hypothesis.parts]) for hypothesis in hypotheses)
        return [self._weigh_pair(one, pair) if pair else self._weigh(one) for one, pair in pairs]

    def _weigh(self, hypothesis: Hypothesis) -> Ranked:
        (part,) = hypothesis.parts
        candidate = part.candidate
        times = self._times(candidate) if candidate.fault is not None else [self.onsets[0]]
        on = {*candidate.components, *machines_of(candidate.fault, self.topology)}
        on &= {i.component for i in self.window.lasting}  # who was well all the time tells no time
        own = [row for row, name in enumerate(self.what.grid.components) if name in on]
        score, beside, evidence = over_time(self.what, hypothesis, times, own)
        if candidate.fault is None:
            return Ranked(score, math.log(QUIET), evidence, beside)
        share = math.log((1 - QUIET) * max(candidate.rate, 1e-15) / self.rates)
        share += math.log(self.favoured.get(candidate.name, 1.0))
        prior = share + candidate.log_length(part.lasts, self.window.end - score.time)
        return Ranked(score, prior, evidence, beside, float(beside.by_component[own].sum()))

    def _times(self, candidate: Candidate) -> list[float]:
        """Gives when a fault may have begun: around the first trouble, and, beside another, around that of its own."""
        own = [i.start for i in self.window.lasting if i.component in candidate.components]
        apart = [start for start in own if all(abs(start - onset) > APART_S for onset in self.onsets)]
        return sorted(
            {*self.times, *(start - lag for start in apart for lag in LAGS if start - lag < self.window.end)}
        )

    def _weigh_pair(self, hypothesis: Hypothesis, pair: Pair) -> Ranked:
        """Weighs two faults: each may have come at any of the times, and few of them are tried."""
        score, beside, evidence = over_time(self.what, hypothesis, [pair.time + lag for lag in NEAR])
        return Ranked(score, pair.prior, evidence - 2 * math.log(len(self.times) / len(NEAR)), beside)

    def _lengths(self, candidate: Candidate) -> list[float]:
        """Gives how long a fault may have lasted that was over before the end."""
        if not candidate.lasting:
            return []
        lengths: list[float] = []
        own = [i for i in self.window.deviations if i.component in candidate.components]
        for length in lengths_seen(self.window.deviations, self.onsets[0], self.window.end, own):
            lengths.append(length)
            boot = self._boot(candidate)
            if boot and length - boot > 0.5:
                lengths.append(length - boot)  # it was back before it had booted
            elif boot and candidate.fault and candidate.fault.machine:
                lengths.append(0.5)  # a process that ended once
        return lengths

    def _boot(self, candidate: Candidate) -> float:
        """Median seconds that the machines of a failed place need to boot, or a process to be started anew; else 0."""
        if candidate.fault is None or candidate.fault.kind != "fail":
            return 0.0
        if candidate.fault.machine:
            return self._anew(candidate.fault.targets[0])
        if not any(name in self.topology for name in candidate.components):
            return 0.0
        machines = [m for name in candidate.components for m in self.topology.machines_in(name)]
        if not machines:
            return 0.0
        key = f"machine.{machines[0].name}.boot"
        table = self.parameters
        if table is not None:
            table = table.joined(self.topology)
            if key in table:
                return table.distribution(key).quantile(0.5)
        return machines[0].boot.quantile(0.5)

    def _anew(self, component: str) -> float:
        """Median seconds until a process of etcd, of the API or a kubelet that ended once is there again."""
        table = self.parameters or Parameters.defaults()
        if component == KUBELET:
            return table.value("etcd.service-restart")
        if any(group.name == component for group in self.topology.raft_groups):
            return table.value("etcd.service-restart") + table.distribution("etcd.start").quantile(0.5)
        return table.distribution("apiserver.restart").quantile(0.5)


def _best(entries: Iterable[Ranked]) -> list[Ranked]:
    """Gives the best of each candidate, whatever its length and from wherever it was seen; best first."""
    best: dict[str, Ranked] = {}
    for entry in entries:
        held = best.get(entry.name)
        if held is None or entry.weight > held.weight:
            best[entry.name] = entry
    return sorted(best.values(), key=lambda entry: (-entry.weight, entry.name))


def _beside(entries: Iterable[Ranked]) -> list[Ranked]:
    """Gives each candidate as it would be beside another fault: so long, and then, as what it is on says."""
    best: dict[str, Ranked] = {}
    for entry in entries:
        held = best.get(entry.name)
        if held is None or (round(entry.told), entry.weight) > (round(held.told), held.weight):
            best[entry.name] = entry
    return [replace(entry, score=entry.beside) for entry in best.values()]


def onsets(window: Window, most: int = 3) -> tuple[float, ...]:
    """Gives the instants around which the fault is looked for, weightiest first: where the longest deviation began,
    where the first that is no mere blip began, and the first of all (which may be an unanswered question)."""
    longest = max(window.deviations, key=lambda i: (i.length, -i.start))
    found: list[float] = []
    for interval in (longest, *window.lasting[:2], window.deviations[0]):
        if all(abs(interval.start - other) > APART_S for other in found):
            found.append(interval.start)
    return tuple(found[:most])


def leaders(observed: Timeline, topology: Topology, time: float) -> dict[str, str]:
    """Gives who led each raft group at an instant, by group; none where nobody knew."""
    voters = {group.name: group.voters for group in topology.raft_groups}
    found: dict[str, str] = {}
    for event in observed.events:
        name = event.text.split()[0] if event.kind in ("leader", "election") and event.text else ""
        if event.time <= time and name in voters.get(event.component, ()):
            found[event.component] = name
    return found
