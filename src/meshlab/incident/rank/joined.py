"""One ranking of what was watched and what lines say.

A simulation tells what happened to the parts; a line may tell why, or name a fault that no simulation plays. So a fact
that names a candidate makes it likelier, and stands behind it as its reason. Other faults that facts name take their
share of "none of what I know", if they tell the trouble that was seen, and of "nothing failed", if a watch need not see
them. Lines are strong and not infallible; their weights are estimates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.incident.catalogue.interface import CAUSE_PRIOR, SYMPTOM_PRIOR, FaultDefinition
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.table import detect_findings
from meshlab.incident.episodes.consequences import parts_of
from meshlab.incident.parse.names import NameResolver
from meshlab.incident.rank import ranking
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, Named, explain
from meshlab.incident.rank.simulation.hypotheses import Progress
from meshlab.incident.rank.simulation.together import machines_of
from meshlab.incident.rank.simulation.window import BLIP_S, Window, check, deviating, incident_in, with_parts
from meshlab.incident.rank.watched import kinds_of, word_of
from meshlab.incident.record import Incident
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import State
from meshlab.simulate import Fault as Simulated

if TYPE_CHECKING:
    from meshlab.parameters import Parameters

SOON_S, EARLY_S, AFTER_S = 12.0, 120.0, 30.0
"""A line stands behind a fault that began so long after it (one of `EARLY` so long), or so long before."""
EARLY = (
    "terminated-by-asg",
    "terminated-by-aws",
    "terminated-by-person",
    "instance-impaired",
    "hardware",
    "filesystem",
)
"""Faults that are told before they do anything."""
ANSWERED = 0.9
"""That it is the cause, where the watch found nothing but what no simulation plays: a chain node that says that it gets
no further, a Talos API that stays silent on a machine that lives."""
UNNOTICED = ("webhook", "overload", "clock-step", "connections-full")
"""Faults that may stop others and spare the observer: it writes one thing, as an administrator, on old connections."""
BY_OTHERS = ("certificate", "not-yet-valid", "certificate-name", "certificate-authority")
"""Faults that are told by others than who has them."""


def explained(
    incident: Incident,
    *,
    parameters: Parameters | None = None,
    seed: int = 0,
    progress: Progress | None = None,
) -> Explanation:
    """Gives the causes of an incident that was watched, by all its evidence; raises what `explain` does."""
    seen = incident.recorded_timeline
    topology = incident.topology
    assert seen is not None
    check(seen, topology)
    facts = _Facts(incident)
    words = {one: word_of(one, topology) for one in candidates(topology) if one.fault}
    favoured = {one.name: facts.favour(one.fault, word) for one, word in words.items() if one.fault}
    found = explain(topology, seen, parameters=parameters, seed=seed, progress=progress, favoured=favoured)
    found = replace(found, causes=tuple(replace(one, behind=facts.behind(one)) for one in found.causes))
    return _with_named(found, facts, set(words.values()))


def _with_named(found: Explanation, facts: _Facts, played: set[str]) -> Explanation:
    """Gives the ranking with the faults that are named, and that no simulation has as they were seen."""
    reason = found.best.behind if found.known else None
    nothing = sum(one.probability for one in found.causes if one.fault is None)
    causes = [
        one
        for one in ranking.rank(facts.found, facts.evidence).causes
        if not (reason and reason.proof == one.finding.proof)
        if facts.falls_behind(one.finding)
        or (_key(one.finding) not in played and one.fault.prior > SYMPTOM_PRIOR)
    ]
    unseen = [one for one in causes if one.fault.prior >= CAUSE_PRIOR or _key(one.finding) in UNNOTICED]
    following = [sign for one in unseen for sign in one.explains]
    unseen = [one for one in unseen if one.finding not in following] or unseen
    of_unknown = [
        one.probability * share if (share := facts.share_told(one)) >= 0.5 else 0.0 for one in causes
    ]
    of_nothing = [one.fault.prior / len(unseen) if one in unseen else 0.0 for one in causes]
    answered = [one.probability * facts.is_all_that_was_found(one) for one in causes]
    of_all = [ANSWERED * one / sum(answered) if one else 0.0 for one in answered]
    rest = 1 - sum(of_all)
    named = (
        facts.named(one.finding, rest * (found.none_of_these * a + nothing * b) + c, one.explains)
        for one, a, b, c in zip(causes, of_unknown, of_nothing, of_all, strict=True)
        if a or b or c
    )
    left = (
        replace(one, probability=rest * one.probability * (1.0 if one.fault else 1 - sum(of_nothing)))
        for one in found.causes
    )
    simulated, only_named = _each_once(list(left), named)
    return replace(
        found,
        causes=tuple(sorted(simulated, key=lambda one: -one.probability)),
        named=tuple(sorted(only_named, key=lambda one: -one.probability)),
        none_of_these=rest * found.none_of_these * (1 - sum(of_unknown)),
        beside=tuple(facts.named(one, 0.0) for one in facts.found if facts.unreached(one)),
    )


def _each_once(causes: list[Cause], named: Iterable[Named]) -> tuple[list[Cause], list[Named]]:
    """Gives both without a fault that is named and stands behind a simulated one too: the likelier has both shares."""
    kept = []
    for one in named:
        twin = next((cause for cause in causes if cause.behind and cause.behind.proof == one.proof), None)
        if twin is None:
            kept.append(one)
            continue
        causes = [cause for cause in causes if cause is not twin]
        both = one.probability + twin.probability
        if twin.probability >= one.probability:
            causes.append(replace(twin, probability=both))
        else:
            kept.append(replace(one, probability=both))
    return causes, kept


def _given(names: object) -> dict[str, str]:
    """Gives the machine of each other name, from what an incident has kept of them."""
    kept = names.items() if isinstance(names, dict) else ()
    return {str(also): str(name) for name, others in kept if isinstance(others, list) for also in others}


def _key(one: IncidentFinding) -> str:
    return one.fault or one.kind


def _fault(one: IncidentFinding) -> FaultDefinition:
    return one.definition or FAULTS[_key(one)]


def _between(rows: Sequence[EvidenceRow], since: float, until: float) -> Iterator[EvidenceRow]:
    """Gives the rows that may be of a time. A line without one, a panic say, is older than those below it."""
    over: dict[str, int] = {}
    for row in rows:
        if row.t_hi < since and row.source.endswith(".log"):
            over[row.source] = max(row.line, over.get(row.source, 0))
    within = (row for row in rows if row.t_hi >= since and row.t_lo <= until)
    return (row for row in within if row.dated or row.line >= over.get(row.source, 0))


class _Facts:
    """The facts of an incident's own time, found anew in its own lines: a log tells of the faults before it too."""

    def __init__(self, incident: Incident) -> None:
        seen = incident.recorded_timeline
        assert seen is not None
        self._incident = incident
        self._epoch = seen.epoch or 0.0
        lasting = [one for one in deviating(with_parts(seen), incident.topology) if one.length > BLIP_S]
        window = incident_in(lasting, seen.horizon) if lasting else Window(0.0, seen.horizon, ())
        self._trouble = (
            (window.lasting[0].start, window.lasting[-1].start) if lasting else (SOON_S, seen.horizon)
        )
        since = self._epoch + min(window.start, self._trouble[0] - SOON_S)
        until = self._epoch + window.end + AFTER_S
        given = _given(incident.about.get("names"))
        names = NameResolver(incident.topology, given)
        names.finalize()
        own = _between(incident.rows, since, until)
        rows = tuple(replace(row, component=given.get(row.component, row.component)) for row in own)
        self.evidence = Evidence(rows, incident.topology, names)
        self.found = [one for one in detect_findings(self.evidence) if _key(one) not in EARLY]
        # Stored rows hold only what the parsers classified; signatures also matched the other lines.
        again = {_key(one) for one in self.found}
        self.found += [
            one
            for one in incident.findings
            if one.count and _key(one) not in (*again, *EARLY) and since <= one.start[0] <= until
        ]
        self.found += [
            one
            for one in incident.findings
            if one.start[0] <= until
            if (_key(one) in EARLY and self._near(one, *self._trouble))
            or (self._is_watched(one) and (one.end is None or one.end[1] >= since))
        ]

    def _at(self, one: IncidentFinding) -> float | None:
        return None if one.start == UNKNOWN_TIME else sum(one.start) / 2 - self._epoch

    def _near(self, one: IncidentFinding, first: float, last: float) -> bool:
        before = EARLY_S if _key(one) in EARLY else SOON_S
        return one.start[1] - self._epoch >= first - before and one.start[0] - self._epoch <= last + AFTER_S

    def _is_watched(self, one: IncidentFinding) -> bool:
        return all(map(self._incident.is_sample, one.proof))

    def falls_behind(self, one: IncidentFinding) -> bool:
        """Says whether a chain node says by itself that it gets no further, while its network does."""
        return self._is_watched(one) and one.kind == "chain-stands" and one.state is State.SYNCING

    def unreached(self, one: IncidentFinding) -> bool:
        """Says whether a machine lived while its Talos API was silent: no lane tells of that."""
        return self._is_watched(one) and one.fault == "talos-away"

    def is_all_that_was_found(self, cause: ranking.Cause) -> bool:
        """Says whether a cause tells all that the observer found, and that is more than a simulation can."""
        beyond = self.falls_behind(cause.finding) or any(
            map(self.unreached, (cause.finding, *cause.explains))
        )
        return beyond and self.share_told(cause) == 1

    def weight(self, one: IncidentFinding) -> float:
        """Gives how many times likelier a line makes the fault that it names."""
        return 1 + _fault(one).prior / ranking.BY_ITSELF

    def favour(self, fault: Simulated, word: str) -> float:
        """Gives how many times likelier the lines make a fault."""
        telling = (one for one in self.naming(fault, word) if _fault(one).prior > SYMPTOM_PRIOR)
        return max(map(self.weight, telling), default=1.0)

    def naming(
        self, fault: Simulated, word: str, when: tuple[float, float] | None = None
    ) -> list[IncidentFinding]:
        """Gives the facts of lines that name a fault, or a reason for it."""
        topology = self._incident.topology
        machines = machines_of(fault, topology)

        def is_on(one: IncidentFinding) -> bool:
            ends = parts_of(one, topology)
            if fault.kind == "partition":
                return ends == {
                    machine.name for name in fault.names for machine in topology.machines_in(name)
                }
            if _key(one) in BY_OTHERS:
                return "etcd" in fault.targets
            return not ends.isdisjoint((*machines, *fault.names))

        return [
            one
            for one in self.found
            if get_fault_definition(one) and _key(one) in (word, *FAULTS[word].explained_by) and is_on(one)
            if not self._is_watched(one) and self._near(one, *(when or self._trouble))
        ]

    def behind(self, cause: Cause) -> Named | None:
        """Gives the reason that a fact names for a single fault: of several, the most telling, and the first.

        A mere sign makes no fault likelier, and is the reason of one that it stands behind all the same.
        """
        if cause.fault is None or cause.parts:
            return None
        (own,) = kinds_of(cause, self._incident.topology)
        reasons = [one for one in self.naming(cause.fault, own, (cause.fault.at,) * 2) if _key(one) != own]
        best = max(reasons, key=self.weight, default=None)
        return self.named(best, cause.probability) if best else None

    def share_told(self, cause: ranking.Cause) -> float:
        """Gives how much of what the observer found a cause explains."""
        told, left = (
            sum(map(self._is_watched, some)) for some in ((cause.finding, *cause.explains), cause.leaves)
        )
        return told / (told + left) if told else 0.0

    def named(
        self, one: IncidentFinding, probability: float, explains: Sequence[IncidentFinding] = ()
    ) -> Named:
        """Gives a fact as a cause; where the watch saw what came of it begin within its own time, that dates it."""
        seen = (sign for sign in explains if self._is_watched(sign) and sign.start[1] <= one.start[1])
        at = self._at(min(seen, key=lambda sign: sign.start, default=one))
        ends: Sequence[str] = one.component.split("--")
        name = _fault(one).describe(one.component, one.details.get("program", ""))
        follows = tuple(dict.fromkeys((sign.kind, sign.component) for sign in explains))
        return Named(_key(one), name, tuple(ends), one.text, one.proof, at, probability, follows)
