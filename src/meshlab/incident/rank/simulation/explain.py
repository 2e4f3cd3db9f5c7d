"""From what was seen to the most likely cause: every candidate fault simulated, and ranked by likelihood."""

from __future__ import annotations

import math
import time as clock
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from typing import Any

from meshlab.incident.rank.simulation.candidates import NOTHING, Candidate, candidates
from meshlab.incident.rank.simulation.hypotheses import Memory, Progress, Stage, scenario_of
from meshlab.incident.rank.simulation.likelihood import Seen, seen
from meshlab.incident.rank.simulation.observation_model import ObservationModel, fitted, sorts_of
from meshlab.incident.rank.simulation.reasons import Reasons, reasons
from meshlab.incident.rank.simulation.scores import ALIKE, Ranked, Scales
from meshlab.incident.rank.simulation.search import SLOW_LAGS, Found, Search
from meshlab.incident.rank.simulation.window import (
    BLIP_S,
    Window,
    all_silent,
    check,
    deviating,
    incident_in,
    leaders,
    unasked,
    unheard,
    with_parts,
    without_stalls,
)
from meshlab.model import Distribution, Interval, Timeline, Topology
from meshlab.model.units import humanize_duration
from meshlab.parameters import Parameters
from meshlab.simulate.scenario.scenario import Fault, Scenario

PEOPLE = Distribution.lognormal(300.0, 1.5)
"""Seconds until people unseal Vault in one incident: whatever is usual, they may come at once, or not at all."""


@dataclass(frozen=True)
class Named:
    """A fault that a line or an answer names: its `kind` in the vocabulary, and the fact with its `proof`.

    `at` is when it began, in seconds from the watch's zero; None where nobody says. `follows` are kind and component of
    the facts that come of it.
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
    """A possible cause: what, how likely, and why.

    Parameters
    ----------
    probability
        Posterior among all candidates, that of those in `alike` included.
    score
        By how much likelier it makes what was seen than that nothing failed (natural logarithm).
    rate_per_year
        How often such a fault happens; of two at once, how often they come within one such incident by chance.
    alike
        Other candidates that would have looked the same from here; the prior alone ranks them lower.
    components
        What a person would look at: the names of what broke.
    parts
        Of two faults at once, each as it would be alone, in the order in which they came.
    behind
        What a line says that it came of: a machine is lost because its Auto Scaling group ended it.
    words
        What the vocabulary calls each of its faults, where the scenario does not say it.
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
    behind: Named | None = None
    words: tuple[str, ...] = ()

    @property
    def looks_like(self) -> tuple[str, ...]:
        """What it cannot be told from, in short: of two at once what each cannot, and not every pair of these."""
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
    """Causes ranked, most likely first.

    `named` are faults that no simulation plays and that the evidence names, the likeliest first. `none_of_these` is the
    probability that it was yet another; with those of all the others it adds up to one.
    `all_silent` says that for a while no machine answered: the ranking holds only if the observer's own way to
    them worked, which nothing that it saw can tell. `discarded` are the candidates that were thrown away, each
    with the reason. `beside` is what was seen and no candidate can explain, whichever of them it was. `unasked` are the
    seconds for which a machine could not be asked while Omni was away or slow: what befell it then is not ranked.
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
    named: tuple[Named, ...] = ()
    discarded: tuple[tuple[str, str], ...] = ()
    beside: tuple[Named, ...] = ()
    unasked: float = 0.0

    @property
    def known(self) -> bool:
        """Whether one of the candidates is likelier than any other fault, and than that it was none of them."""
        return self.best.probability >= self.none_of_these and self.first_named is None

    @property
    def first_named(self) -> Named | None:
        """The likeliest of all, where that is one which the evidence names and no simulation plays."""
        first = next(iter(self.named), None)
        return first if first and first.probability > max(self.best.probability, self.none_of_these) else None

    @property
    def best(self) -> Cause:
        return self.causes[0]

    @property
    def cannot_tell(self) -> tuple[str, ...]:
        """The causes between which what was seen does not decide; empty where there is one."""
        best = self.best
        return (*(one.name for one in best.parts or (best,)), *best.looks_like) if best.alike else ()

    @property
    def first_sign(self) -> Interval | None:
        """The first deviation that the likeliest cause explains; the first of all where it explains none."""
        return next(filter(self.best.why.tells, self.deviations), next(iter(self.deviations), None))

    @property
    def unexplained(self) -> tuple[Interval, ...]:
        """What deviated before the first sign: it has to do with something else."""
        first = self.first_sign
        return tuple(i for i in self.deviations if first is not None and i.start < first.start)

    def to_dict(self) -> dict[str, Any]:
        return {
            "causes": [cause.to_dict() for cause in self.causes],
            "none_of_these": self.none_of_these,
            "all_silent": self.all_silent,
            "unasked_s": self.unasked,
            "first_deviation_s": self.first_deviation,
            "first_sign_s": self.first_sign.start if self.first_sign else None,
            "deviations": [
                {"component": i.component, "state": str(i.state), "start_s": i.start, "end_s": i.end}
                for i in self.deviations
            ],
            "cannot_tell": list(self.cannot_tell),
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
    favoured: Mapping[str, float] | None = None,
    progress: Progress | None = None,
    memory: Memory | None = None,
    looks: ObservationModel | None = None,
) -> Explanation:
    """Gives the candidate faults ranked by how well their simulation tells what was observed.

    Every single fault of the topology is simulated (`candidates`), with the leaders that were seen before it,
    for the lengths that the outages suggest; the likelihood of what was seen is averaged over the times at which
    it may have begun, and weighed by how often such a fault happens and lasts so long. Where one alone leaves trouble
    unexplained, two are simulated together. Causes that would look the same are one entry, which says so.

    Parameters
    ----------
    parameters
        How parts behave there: `Parameters.embedded()` for the embedded cluster.
    among
        Candidates to choose from; by default all single faults.
    favoured
        By the name of a candidate, how many times likelier other evidence makes it.
    progress
        Called with (done, of, what).
    memory
        A dictionary in which simulations are kept for the next explanation on the same topology and parameters.
    looks
        The model of the observer; by default the one that was fitted.

    Raises
    ------
    InputError
        Nothing was watched, or it was another cluster.
    """
    started = clock.monotonic()
    check(observed, topology)
    known = [one for one in (candidates(topology) if among is None else among) if one.fault]
    observed = with_parts(observed)
    looks = looks or fitted()
    left_out = tuple(
        f"ignored {humanize_duration(end - start)} from +{humanize_duration(start)}: "
        "most control-plane nodes did not respond"
        " to probes, but writes succeeded"
        for start, end in unheard(observed, topology)
    )
    observed = without_stalls(observed, topology)
    deviations = deviating(observed, topology)
    if not deviations:
        return _quiet(observed, len(known) + 1, clock.monotonic() - started, left_out)
    window = incident_in(deviations, observed.horizon)
    what = seen(observed, sorts_of(topology), window, looks)
    if not what.troubles:
        return _quiet(observed, len(known) + 1, clock.monotonic() - started, left_out, window.deviations)
    first = what.troubles[0].start
    stage = staged(topology, observed, window, first, parameters, seed, {} if memory is None else memory)
    found = Search(stage, Scales(what, looks), window, known, favoured or {}, progress).found()
    causes = [
        *_Entries(found, what, stage, observed.horizon).grouped(favoured or {}),
        _nothing(found, what, observed),
    ]
    return Explanation(
        tuple(sorted(causes, key=lambda one: (-one.probability, one.name))),
        window.deviations,
        first,
        len(known) + 1,
        found.simulations,
        clock.monotonic() - started,
        (*_notes(window, deviations, observed), *left_out),
        found.none_of_these,
        all_silent(window.deviations, topology),
        discarded=tuple(found.discarded.items()),
        unasked=unasked(observed, window.deviations, topology),
    )


def staged(
    topology: Topology,
    observed: Timeline,
    window: Window,
    first: float,
    parameters: Parameters | None,
    seed: int,
    memory: Memory,
) -> Stage:
    """Gives the stage for the faults of a window whose `first` trouble began at so many seconds."""
    table = (parameters or Parameters.defaults()).joined(topology)
    table = table.with_value("vault.unseal-by-people", PEOPLE, "[E] one incident")
    watched = 2.0 ** math.ceil(math.log2(window.end - first + SLOW_LAGS[-1]))
    return Stage(topology, table, watched, leaders(observed, topology, max(0.0, first - 1.0)), seed, memory)


def _notes(window: Window, deviations: Sequence[Interval], observed: Timeline) -> tuple[str, ...]:
    notes = ["candidates include at most two simultaneous faults"]
    other = [i for i in deviations if i.length > BLIP_S and i not in window.deviations]
    if other:
        notes.append(
            f"{other[0].component} was {other[0].state} for {humanize_duration(other[0].length)} elsewhere in the"
            f" {humanize_duration(observed.horizon)} recording; analyse that period separately"
        )
    return tuple(notes)


@dataclass(frozen=True)
class _Entries:
    """Makes causes of what a search has found in a watch of `horizon` seconds."""

    found: Found
    what: Seen
    stage: Stage
    horizon: float

    def grouped(self, favoured: Mapping[str, float]) -> list[Cause]:
        """Causes that would have looked the same become one, named by the commonest; lines may tell them apart."""
        left = list(self.found.ranked)
        causes = []
        while left:
            head, *left = left
            as_likely = (one for one in left if favoured.get(one.name, 1.0) == favoured.get(head.name, 1.0))
            alike = {one.name: one for one in as_likely if _look_alike(head, one)}
            left = [one for one in left if one.name not in alike]
            usual, *others = sorted((head, *alike.values()), key=lambda one: -one.prior)
            causes.append(self._cause(usual, others))
        return causes

    def _other_pairs(self, parts: Sequence[Candidate]) -> list[str]:
        """Gives the pairs that were not simulated, as each of their faults tells the same as one of these."""
        own = tuple(one.name for one in parts)
        each = map(self._telling_as, parts)
        return [" and ".join(names) for names in product(*each) if names != own] if len(parts) > 1 else []

    def _telling_as(self, one: Candidate) -> list[str]:
        alone = self.found.alone
        return [name for name, other in alone.items() if other.score.tells_as(alone[one.name].score)]

    def _part(self, one: Candidate) -> Cause:
        alike = tuple(name for name in self._telling_as(one) if name != one.name)
        return replace(self._cause(self.found.alone[one.name], ()), alike=alike)

    def _cause(self, head: Ranked, alike: Sequence[Ranked]) -> Cause:
        scenario = scenario_of(head.parts, max(0.0, head.score.time), self.horizon, self.stage.initial)
        parts = [part.candidate for part in head.parts]
        together = (head.parts[-1].after + 1.0) ** (len(parts) - 1)
        return Cause(
            head.name,
            scenario.faults[0],
            scenario,
            head.probability + sum(entry.probability for entry in alike),
            head.score.evidence - self.found.quiet,
            math.prod(one.rate for one in parts) * together * 31557600.0,
            "; ".join(dict.fromkeys(one.source for one in parts)),
            reasons(self.what, head.score),
            tuple(dict.fromkeys((*(entry.name for entry in alike), *self._other_pairs(parts)))),
            tuple(dict.fromkeys(name for one in parts for name in one.components)),
            tuple(map(self._part, parts)) if len(parts) > 1 else (),
            words=tuple(one.word for one in parts),
        )


def _look_alike(a: Ranked, b: Ranked) -> bool:
    apart = a.score.by_lane - b.score.by_lane
    return len(a.parts) == len(b.parts) and bool(max(abs(apart).max(), abs(apart.sum())) < ALIKE)


def _nothing(found: Found, what: Seen, observed: Timeline) -> Cause:
    missed = tuple(
        f"{one.component} {one.state} for {humanize_duration(one.length)}" for one in what.troubles
    )
    scenario = Scenario(NOTHING.name, observed.horizon)
    why = Reasons((), missed, ())
    return Cause(NOTHING.name, None, scenario, found.nothing_failed, 0.0, 0.0, NOTHING.source, why)


def _quiet(
    observed: Timeline, known: int, seconds: float, notes: Sequence[str], blips: tuple[Interval, ...] = ()
) -> Explanation:
    how = f" for more than {humanize_duration(BLIP_S)}" if blips else ""
    why = Reasons((f"no component was unhealthy{how} in {humanize_duration(observed.horizon)}",), (), ())
    cause = Cause(
        NOTHING.name, None, Scenario(NOTHING.name, observed.horizon), 1.0, 0.0, 0.0, NOTHING.source, why
    )
    note = "a fault that the probes cannot detect is not ruled out"
    return Explanation((cause,), blips, blips[0].start if blips else None, known, 0, seconds, (note, *notes))
