"""From what was seen to the most likely cause: every candidate fault simulated, and ranked by likelihood."""

from __future__ import annotations

import math
import time as clock
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from meshlab.incident.explain.candidates import NOTHING, Candidate, candidates
from meshlab.incident.explain.hypotheses import Memory, Progress, scenario_of
from meshlab.incident.explain.ranking import Ranked
from meshlab.incident.explain.reasons import Reasons, reasons
from meshlab.incident.explain.search import Search
from meshlab.incident.explain.window import (
    BLIP_S,
    Window,
    all_silent,
    by_state,
    check,
    deviating,
    incident_in,
)
from meshlab.model import Interval, Timeline, Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.scenario import Fault, Scenario

if TYPE_CHECKING:
    from meshlab.parameters import Parameters

TELLS = 2.0
"""A cause has something to say of what was seen when it is that much likelier than nothing at all."""
ALIKE = 1.0
"""Two causes whose log likelihoods differ by less than this in every component, and by less than 1.5 in all,
cannot be told apart."""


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
        Log likelihood of what was seen (a composite one: compare it, do not believe it to the digit).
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
    them worked, which nothing that it saw can tell.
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
        return (best.name, *best.alike) if best.alike else ()

    @property
    def first_sign(self) -> Interval | None:
        """The first deviation that the likeliest cause explains; the first of all where it explains none."""
        for seen_so in self.deviations:
            for component, start, end in self.best.why.told:
                if component == seen_so.component and seen_so.start < end and start < seen_so.end:
                    return seen_so
        return self.deviations[0] if self.deviations else None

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
            "first_deviation_s": self.first_deviation,
            "first_sign_s": self.first_sign.start if self.first_sign else None,
            "deviations": [
                {"component": i.component, "state": str(i.state), "start_s": i.start, "end_s": i.end}
                for i in self.deviations
            ],
            "cannot_tell": list(self.cannot_tell),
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

    Raises
    ------
    InputError
        Nothing was watched, or it was another cluster.
    """
    started = clock.monotonic()
    check(observed, topology)
    known = tuple(among) if among is not None else candidates(topology)
    if NOTHING not in known:
        known = (NOTHING, *known)
    observed = by_state(observed)
    deviations = deviating(observed, topology)
    if not deviations:
        return _quiet(observed, len(known), clock.monotonic() - started)
    window = incident_in(deviations, observed.horizon)
    search = Search(topology, observed, window, known, parameters, seed, progress, memory, favoured or {})
    ranked = search.ranked()
    return Explanation(
        _grouped(ranked, search),
        window.deviations,
        min(search.onsets),
        len(search.known),
        search.simulations,
        clock.monotonic() - started,
        _notes(window, deviations, observed),
        1.0 - sum(entry.probability for entry in ranked),
        all_silent(window.deviations, topology),
    )


def _notes(window: Window, deviations: Sequence[Interval], observed: Timeline) -> tuple[str, ...]:
    notes = ["at most two faults at once are among the candidates"]
    other = [i for i in deviations if i.length > BLIP_S and i not in window.deviations]
    if other:
        notes.append(
            f"{other[0].component} was {other[0].state} for {duration(other[0].length)} at another time of the"
            f" {duration(observed.horizon)} that were watched: look at that by itself"
        )
    return tuple(notes)


def _grouped(ranked: Sequence[Ranked], search: Search) -> tuple[Cause, ...]:
    """Causes that would have looked the same become one, named by the likeliest of them."""
    left = list(ranked)
    quiet = next((entry.score.total for entry in ranked if entry.quiet), -math.inf)
    causes: list[Cause] = []
    while left:
        head, *left = left
        tells = not head.quiet and head.score.total > quiet + TELLS
        favoured = search.favoured.get(head.name, 1.0)  # other evidence may tell them apart
        as_likely = (entry for entry in left if search.favoured.get(entry.name, 1.0) == favoured)
        alike = [entry for entry in as_likely if _look_alike(head, entry)] if tells else []
        left = [entry for entry in left if entry not in alike]
        causes.append(_cause(head, alike, search))
    return tuple(sorted(causes, key=lambda c: (-c.probability, c.name)))


def _look_alike(a: Ranked, b: Ranked) -> bool:
    if b.quiet or len(a.parts) != len(b.parts):
        return False
    apart = abs(a.score.by_component - b.score.by_component)
    return bool(apart.max() < ALIKE and abs(a.score.total - b.score.total) < 1.5)


def _cause(head: Ranked, alike: Sequence[Ranked], search: Search) -> Cause:
    scenario = scenario_of(head.parts, max(0.0, head.score.time), search.observed.horizon, search.initial)
    parts = [part.candidate for part in head.parts]
    together = (search.window.end - search.window.start) ** (len(parts) - 1)
    return Cause(
        head.name,
        scenario.faults[0] if scenario.faults else None,
        scenario,
        head.probability + sum(entry.probability for entry in alike),
        head.score.total,
        math.prod(one.rate for one in parts) * together * 31557600.0,
        "; ".join(dict.fromkeys(one.source for one in parts)),
        reasons(search.what, head.score),
        tuple(entry.name for entry in alike),
        tuple(dict.fromkeys(name for one in parts for name in one.components)),
        tuple(_cause(search.alone[one.name], (), search) for one in parts) if len(parts) > 1 else (),
    )


def _quiet(observed: Timeline, known: int, seconds: float) -> Explanation:
    watched = f"nothing deviated in {duration(observed.horizon)}"
    cause = Cause(
        NOTHING.name,
        None,
        Scenario(NOTHING.name, observed.horizon),
        1.0,
        0.0,
        0.0,
        NOTHING.source,
        Reasons((watched,), (), ()),
    )
    note = "a fault that leaves no trace in what was looked at cannot be excluded"
    return Explanation((cause,), (), None, known, 0, seconds, (note,))
