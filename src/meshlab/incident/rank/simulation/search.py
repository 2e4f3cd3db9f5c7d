"""The search for a cause: a first look at every candidate, a second at the best, then at two of them together."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.hypotheses import Part, Progress, Stage, lengths_seen
from meshlab.incident.rank.simulation.scores import Ranked, Scales
from meshlab.incident.rank.simulation.together import TWO, Pair, likely_pairs
from meshlab.incident.rank.simulation.window import STALL_S, Window
from meshlab.simulate.scenario.kinds.interface import KUBELET

LAGS = (-1.0, -0.5, 0.0, 0.5, 1.0, 2.0, 3.0, 4.5, 6.5, 9.0, 12.0, 16.0, 21.0, 28.0, 40.0, 60.0)
"""Seconds by which a fault may precede a trouble that was seen."""
SLOW_LAGS = (90.0, 130.0, 180.0, 240.0, 310.0)
"""And more for the first: Talos gives a peer up after minutes."""
APART_S, ONSETS = 2.0, 6
"""Trouble that began so long after other trouble may have a beginning of its own; so many are tried."""
NEAR = (-1.5, -0.75, 0.0, 0.75, 1.5)
"""Seconds by which two faults together are moved about the time at which the first fits best."""
SCREEN, REFINE = 3, 12
"""Replicates of the first look at every candidate, and of the second at those that are left."""
KEEP, WITHIN = 6, 9.0
"""How many are looked at again, and how far behind the best they may be (natural logarithm)."""
SHORTER = 14
"""Of so many candidates it is tried whether they were over before the end."""
QUIET = 0.5
"""Prior probability that nothing failed at all: somebody asks because something looked odd."""
OTHERS = 0.05
"""Share of faults that are none of the candidates."""
MISLED = 0.04
"""How often the model is sure and wrong: so much of each entry goes to none of them. On incidents that the simulator
made it was 2 %, on real ones 8 % (docs/accuracy.md)."""


@dataclass(frozen=True)
class Found:
    """What a search comes to: its entries, the likeliest first; what is left for nothing and for none of them.

    `alone` has each candidate that tells of some trouble, with the length at which it fits best; `discarded` says of
    each other why it does not. `quiet` is the log likelihood that nothing failed.
    """

    ranked: tuple[Ranked, ...]
    nothing_failed: float
    none_of_these: float
    quiet: float
    alone: Mapping[str, Ranked]
    discarded: Mapping[str, str]
    simulations: int


class Search:
    """One explanation under way; `favoured` says by a candidate's name how many times likelier lines make it."""

    def __init__(
        self,
        stage: Stage,
        scales: Scales,
        window: Window,
        known: Sequence[Candidate],
        favoured: Mapping[str, float],
        progress: Progress | None,
    ) -> None:
        self._stage = stage
        self._scales = scales
        self._window = window
        self._progress = progress
        self._known = known
        self._favoured = favoured
        self._troubles = scales.what.troubles
        first = onsets(scales)
        times = {onset - lag for onset in first for lag in LAGS} | {min(first) - lag for lag in SLOW_LAGS}
        self._times = sorted({round(4 * time) / 4 for time in times})
        self._rates = sum(candidate.rate for candidate in known) or 1.0
        self._simulations = 0

    def found(self) -> Found:
        """Simulates and weighs."""
        troubled = {one.component for one in self._troubles}
        watched = set(self._scales.what.names)
        discarded = {
            one.name: f"it would affect {' or '.join(shows)}, where no failure was observed"
            for one in self._known
            if (shows := [name for name in one.shows if name in watched]) and troubled.isdisjoint(shows)
        }
        tried = self._try(
            {(Part(one, math.inf),): None for one in self._known if one.name not in discarded}, SCREEN
        )
        telling = {entry.name for entry in tried if self._scales.tells(entry.score)}
        discarded |= {entry.name: self._why_not(entry) for entry in tried if entry.name not in telling}
        tried = [entry for entry in tried if entry.name in telling]
        tried += self._try(
            {(part,): None for entry in _promising(tried, self._scales) for part in self._shorter(entry)},
            SCREEN,
        )
        alone = _best(tried)
        found = self._again(alone, {})
        quiet = self._scales.quiet()
        rest = [math.log(QUIET) + quiet, math.log((1 - QUIET) * OTHERS) + self._scales.unknown(self._times)]
        best = max((*rest, *(entry.weight for entry in found)))
        hoped = likely_pairs(tried, self._scales.what, self._stage.topology, best - WITHIN / 2)
        if pairs := {pair.parts: pair for pair in hoped}:
            found += self._again(_best(self._try(pairs, SCREEN)), pairs, best)
        if first := max(found, key=lambda entry: entry.weight, default=None):
            rest[1] = _in_all(rest[1], *self._with_yet_another(first, tried))
        total = _in_all(*rest, *(entry.weight for entry in found))
        found = [replace(one, probability=(1 - MISLED) * math.exp(one.weight - total)) for one in found]
        nothing, other = ((1 - MISLED) * math.exp(weight - total) for weight in rest)
        none = other + MISLED
        ranked = tuple(sorted(found, key=lambda entry: (-entry.probability, entry.name)))
        return Found(
            ranked, nothing, none, quiet, {one.name: one for one in alone}, discarded, self._simulations
        )

    def _with_yet_another(self, first: Ranked, alone: Sequence[Ranked]) -> Iterator[float]:
        """Gives the weights of the best entry with one more fault in the lanes that it does not tell.

        That may be no candidate; or it is one, and a third. Neither is an entry. Brief trouble calls for none.
        """
        told = {self._scales.what.names[row] for row in self._scales.told(first.score)}
        if all(one.component in told or one.length <= STALL_S for one in self._troubles):
            return
        yield first.prior + math.log(TWO * OTHERS) + self._scales.unknown(self._times, first.score)
        own = {part.candidate.name for part in first.parts}
        for third in alone if len(own) > 1 else ():
            if third.name not in own:
                evidence = self._scales.with_other(first.score, third.score)
                yield first.prior + third.prior + math.log(TWO) + evidence

    def _why_not(self, entry: Ranked) -> str:
        names = [self._scales.what.names[row] for row in entry.score.foretold.rows]
        if not names:
            return "it would not affect any probed component"
        more = f" and {len(names) - 3} more" if len(names) > 3 else ""
        return f"it explains no observation and predicts different symptoms in {', '.join(names[:3])}{more}"

    def _again(
        self, looked: list[Ranked], pairs: Mapping[tuple[Part, ...], Pair], best: float = -math.inf
    ) -> list[Ranked]:
        """Simulates the best more often; the others stay as they are."""
        best = max((best, *(entry.weight for entry in looked)))
        again = [entry for entry in looked if entry.weight > best - WITHIN][:KEEP]
        refined = _best(self._try({entry.parts: pairs.get(entry.parts) for entry in again}, REFINE))
        return refined + looked[len(again) :]

    def _try(self, wanted: Mapping[tuple[Part, ...], Pair | None], replicates: int) -> list[Ranked]:
        found = []
        for number, (parts, pair) in enumerate(wanted.items()):
            if self._progress:
                self._progress(number, len(wanted), " and ".join(part.candidate.name for part in parts))
            views = self._stage.play(parts, replicates)
            for hypothesis in views:
                score = self._scales.score(
                    hypothesis, [pair.time + lag for lag in NEAR] if pair else self._times
                )
                prior = pair.prior if pair else self._prior(parts[0], score.time)
                found.append(Ranked(score, prior - math.log(len(views))))
        if self._progress and wanted:
            self._progress(len(wanted), len(wanted), "")
        self._simulations += len(wanted) * replicates
        return found

    def _prior(self, part: Part, time: float) -> float:
        candidate = part.candidate
        share = (
            (1 - QUIET) * max(candidate.rate, 1e-15) / self._rates * self._favoured.get(candidate.name, 1.0)
        )
        return math.log(share) + candidate.log_length(part.lasts, self._window.end - time)

    def _shorter(self, entry: Ranked) -> list[Part]:
        """Gives a candidate with the lengths that it may have had where it was over before the end."""
        candidate = entry.parts[0].candidate
        names = self._scales.what.names
        own = {names[row] for row in entry.score.foretold.rows}
        troubles = [one for one in self._troubles if one.component in own]
        if not candidate.lasting or not troubles:
            return []
        lengths = lengths_seen(troubles, troubles[0].start, self._window.end)
        back = self._back(candidate)
        sooner = (back, back / 2) if back > 4.0 else (back,) if back > 1.0 else ()
        lengths += [max(0.5, round(length - by)) for length in lengths for by in sooner]
        return [Part(candidate, length) for length in dict.fromkeys(lengths)]

    def _back(self, candidate: Candidate) -> float:
        """Gives the median seconds that the machines of a failed place need to boot, or a process to start; else 0."""
        fault = candidate.fault
        topology = self._stage.topology
        table = self._stage.parameters
        if fault is None or fault.kind != "fail":
            return 0.0
        if fault.targets[0] == KUBELET:
            return table.value("etcd.service-restart")
        if fault.machine and any(group.name == fault.targets[0] for group in topology.raft_groups):
            return table.value("etcd.service-restart") + table.distribution("etcd.start").quantile(0.5)
        if fault.machine:
            return table.distribution("apiserver.restart").quantile(0.5)
        if any(one.name == fault.targets[0] for one in topology.workloads):
            return table.value("pod.backoff")
        machines = topology.machines_in(fault.targets[0])
        return table.distribution(f"machine.{machines[0].name}.boot").quantile(0.5) if machines else 0.0


def _in_all(*weights: float) -> float:
    """Gives the logarithm of a sum, from those of its terms."""
    top = max(weights)
    return top + math.log(sum(math.exp(weight - top) for weight in weights))


def _best(entries: Iterable[Ranked]) -> list[Ranked]:
    """Gives the best of each candidate, whatever its length and from wherever it was seen; best first."""
    best: dict[str, Ranked] = {}
    for entry in entries:
        held = best.get(entry.name)
        if held is None or entry.weight > held.weight:
            best[entry.name] = entry
    return sorted(best.values(), key=lambda entry: (-entry.weight, entry.name))


def _promising(entries: Iterable[Ranked], scales: Scales) -> list[Ranked]:
    """Gives those that fit best as they are, and those that foretell most of what was seen, and least beside it."""
    best = _best(entries)
    telling = sorted(
        best, key=lambda one: (-scales.meets(one.score), len(one.score.foretold.rows), -one.prior)
    )
    return list({one.name: one for one in (*best[: SHORTER // 2], *telling[: SHORTER // 2])}.values())


def onsets(scales: Scales) -> list[float]:
    """Gives the instants around which a fault is looked for: where the first trouble began, and the longest."""
    troubles = scales.what.troubles
    found: list[float] = []
    for one in (troubles[0], *sorted(troubles, key=lambda one: -one.length)):
        if all(abs(one.start - other) > APART_S for other in found):
            found.append(one.start)
    return found[:ONSETS]
