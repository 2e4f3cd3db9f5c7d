"""One ranking of what was watched and what lines say.

A simulation tells what happened to the parts; a line may tell why, or name a fault that no simulation plays. So a fact
that names a candidate makes it likelier, and stands behind it as its reason. Other faults that facts name take their
share of "none of what I know", if they tell the trouble that was seen. Lines are strong and not infallible; what a
member answers of itself is all but so. The weights are estimates.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.incident.causes import ranking
from meshlab.incident.causes.consequences import fault_of
from meshlab.incident.causes.faults.interface import SIGN
from meshlab.incident.causes.faults.played import BEHIND
from meshlab.incident.causes.faults.table import FAULTS
from meshlab.incident.causes.watched import kind_of
from meshlab.incident.evidence.findings.interface import UNKNOWN, Evidence, Finding
from meshlab.incident.explain.candidates import candidates
from meshlab.incident.explain.explain import Cause, Explanation, Named, explain
from meshlab.incident.explain.hypotheses import Progress
from meshlab.incident.explain.together import machines_of
from meshlab.incident.explain.window import by_state, deviating, incident_in
from meshlab.incident.record import Incident
from meshlab.simulate import Fault as Simulated

if TYPE_CHECKING:
    from meshlab.parameters import Parameters

ANSWERED = 100.0
"""How many times likelier an answer to the observer makes the fault that it names."""
BEFORE_S, AFTER_S = 120.0, 30.0
"""A line stands behind a fault that began so long after it, or so long before."""
_DIRECT = ("learner-stuck", "removed-alive", "chain-stands", "mesh-pair-down")
"""What answers say, and the likelihood of states does not look at."""


def explained(
    incident: Incident,
    *,
    parameters: Parameters | None = None,
    seed: int = 0,
    progress: Progress | None = None,
) -> Explanation:
    """Gives the causes of an incident that was watched, by all its evidence; raises what `explain` does."""
    seen = incident.watched
    assert seen is not None
    facts = _Facts(incident)
    simulated = {one.name: one.fault for one in candidates(incident.topology) if one.fault}
    favoured = {name: facts.favour(one) for name, one in simulated.items()}
    found = explain(
        incident.topology, seen, parameters=parameters, seed=seed, progress=progress, favoured=favoured
    )
    if found.first_deviation is None:
        return found
    found = replace(found, causes=tuple(replace(one, behind=facts.behind(one)) for one in found.causes))
    return _with_named(found, facts, {kind_of(one, incident.topology) for one in simulated.values()})


def _with_named(found: Explanation, facts: _Facts, played: set[str]) -> Explanation:
    """Gives the ranking with the faults that are named and not `played`."""
    reason = found.best.behind if found.known else None
    weights: list[tuple[float, ranking.Cause]] = []
    left = found.none_of_these
    for cause in ranking.rank(facts.found, facts.evidence).causes:
        one, told = cause.finding, (cause.finding, *cause.explains)
        answered = any(facts.is_direct(fact) and _key(fact) not in played for fact in told)
        if (
            _key(one) in played
            or (reason and reason.proof == one.proof)
            or not (answered or cause.fault.told > SIGN)
        ):
            continue
        share = facts.share_told(cause)
        if share >= 0.5:
            taken = found.none_of_these * cause.probability * share
            left -= taken
            weights.append(
                (taken + (ANSWERED * cause.probability if answered and share == 1 else 0.0), cause)
            )
    total = 1 - found.none_of_these + left + sum(weight for weight, _ in weights)
    named = (facts.named(cause.finding, weight / total, cause.explains) for weight, cause in weights)
    return replace(
        found,
        causes=tuple(replace(one, probability=one.probability / total) for one in found.causes),
        named=tuple(sorted(named, key=lambda one: -one.probability)),
        none_of_these=left / total,
    )


def _key(one: Finding) -> str:
    return one.fault or one.kind


class _Facts:
    """The facts of an incident's own time: `found` has none that was over before its trouble, or began after."""

    def __init__(self, incident: Incident) -> None:
        seen = incident.watched
        assert seen is not None
        self._incident, self._epoch = incident, seen.epoch or 0.0
        self.evidence = Evidence(incident.rows, incident.topology)
        self.found: list[Finding] = []
        self._trouble = (0.0, 0.0)
        self._down: list[set[str]] = []
        if deviations := deviating(by_state(seen), incident.topology):
            window = incident_in(deviations, seen.horizon)
            self._trouble = window.lasting[0].start, window.lasting[-1].start
            tunnels = (one for one in seen.events if one.kind == "tunnel-down")
            self._down = [
                set(one.component.split("--")) for one in tunnels if window.start <= one.time <= window.end
            ]
            since, until = self._epoch + self._trouble[0] - AFTER_S, self._epoch + window.end
            self.found = [
                one
                for one in incident.findings
                if one.start[0] <= until
                and (one.end is None or one.end[1] >= since or self._near(one, *self._trouble))
            ]

    def _at(self, one: Finding) -> float | None:
        return None if one.start == UNKNOWN else sum(one.start) / 2 - self._epoch

    def _near(self, one: Finding, first: float, last: float) -> bool:
        return one.start[1] - self._epoch >= first - BEFORE_S and one.start[0] - self._epoch <= last + AFTER_S

    def _is_watched(self, one: Finding) -> bool:
        return all(map(self._incident.is_sample, one.proof))

    def is_direct(self, one: Finding) -> bool:
        """Says whether an answer names a fault that the likelihood of states knows nothing of."""
        return self._is_watched(one) and _key(one) in _DIRECT

    def weight(self, one: Finding) -> float:
        """Gives how many times likelier a fact makes the fault that it names."""
        return ANSWERED if self._is_watched(one) else 1 + FAULTS[_key(one)].told / ranking.BY_ITSELF

    def favour(self, fault: Simulated) -> float:
        """Gives how many times likelier the facts make a fault; a cut is unlikely where other tunnels are down."""
        if fault.kind == "partition" and self._down:
            topology = self._incident.topology
            a, b = (
                {one.name for name in side for one in topology.machines_in(name)} for side in fault.groups[:2]
            )
            if not any(pair & a and pair & b for pair in self._down):
                return 1 / ANSWERED
        return max(map(self.weight, self.naming(fault)), default=1.0)

    def naming(self, fault: Simulated, when: tuple[float, float] | None = None) -> list[Finding]:
        """Gives the facts that name a fault, or a reason for it. What the simulation is held against counts once."""
        topology = self._incident.topology
        kind, machines = kind_of(fault, topology), machines_of(fault, topology)

        def is_on(one: Finding) -> bool:
            ends = set(one.component.split("--"))
            if fault.kind == "partition":
                return ends == {
                    machine.name for name in fault.names for machine in topology.machines_in(name)
                }
            return not ends.isdisjoint((*machines, *fault.targets))

        return [
            one
            for one in self.found
            if fault_of(one) and _key(one) in (kind, *BEHIND.get(kind, ())) and is_on(one)
            if self.is_direct(one)
            or (not self._is_watched(one) and self._near(one, *(when or self._trouble)))
        ]

    def behind(self, cause: Cause) -> Named | None:
        """Gives the reason that a fact names for a single fault: of several, the most telling, and the first."""
        if cause.fault is None or cause.parts:
            return None
        own = kind_of(cause.fault, self._incident.topology)
        reasons = [one for one in self.naming(cause.fault, (cause.fault.at,) * 2) if _key(one) != own]
        best = max(reasons, key=self.weight, default=None)
        return self.named(best, cause.probability) if best and FAULTS[_key(best)].told > SIGN else None

    def share_told(self, cause: ranking.Cause) -> float:
        """Gives how much of what the observer found a cause explains."""
        told, left = (
            sum(map(self._is_watched, some)) for some in ((cause.finding, *cause.explains), cause.leaves)
        )
        return told / (told + left) if told else 0.0

    def named(self, one: Finding, probability: float, explains: Iterable[Finding] = ()) -> Named:
        ends: Sequence[str] = one.component.split("--")
        name = FAULTS[_key(one)].name.format(" and ".join(ends))
        follows = tuple(dict.fromkeys((sign.kind, sign.component) for sign in explains))
        return Named(_key(one), name, tuple(ends), one.text, one.proof, self._at(one), probability, follows)
