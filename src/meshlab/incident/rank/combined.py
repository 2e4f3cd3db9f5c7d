"""Combine the ranking of a recording with the faults that its logs report.

A simulation shows what happened to the components. A log line can show why, or report a fault that is not
simulated. A finding that matches a candidate makes it more likely and becomes its underlying cause. Other logged
faults take a share of "unknown cause" if they explain the recorded symptoms, and of "nothing failed" if probes
cannot detect them. The weights are estimates.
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
from meshlab.incident.rank.fault_ids import get_fault_id, list_fault_ids
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.explain import Cause, Explanation, LoggedCause, explain
from meshlab.incident.rank.simulation.hypotheses import Progress
from meshlab.incident.rank.simulation.pairs import get_fault_machines
from meshlab.incident.rank.simulation.window import (
    BLIP_S,
    Window,
    check_recording,
    find_deviations,
    find_incident_window,
    with_parts,
)
from meshlab.incident.record import Incident
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import State
from meshlab.simulate.scenario.scenario import Fault as SimulatorFault

if TYPE_CHECKING:
    from meshlab.simulate.parameters import Parameters

SOON_S, EARLY_S, AFTER_S = 12.0, 120.0, 30.0
"""A finding matches a fault that starts up to `SOON_S` later (`EARLY_S` if announced), or `AFTER_S` earlier."""
ANNOUNCED_FAULTS = (
    "terminated-by-asg",
    "terminated-by-aws",
    "terminated-by-person",
    "instance-impaired",
    "hardware",
    "filesystem",
)
"""Faults that are logged before they take effect."""
SOLE_FINDING_PROBABILITY = 0.9
"""The probability of a fault that is not simulated, if the probes found nothing else.

This applies to a chain node that reports a stall, and to an unresponsive Talos API on a running machine.
"""
UNOBSERVABLE_FAULTS = ("webhook", "overload", "clock-step", "connections-full")
"""Faults that can spare the observer, which writes one object as an administrator over existing connections."""
PEER_REPORTED_FAULTS = ("certificate", "not-yet-valid", "certificate-name", "certificate-authority")
"""Faults that the peers of the faulty component report."""


def explain_incident(
    incident: Incident,
    *,
    parameters: Parameters | None = None,
    seed: int = 0,
    progress: Progress | None = None,
) -> Explanation:
    """Return the causes of a recorded incident, from its samples and logs. Raises the same errors as `explain`."""
    recording = incident.recorded_timeline
    topology = incident.topology
    assert recording is not None
    check_recording(recording, topology)
    evidence = _IncidentFindings(incident)
    fault_ids = {item: get_fault_id(item, topology) for item in candidates(topology) if item.fault}
    prior_factors = {
        item.name: evidence.get_prior_factor(item.fault, fault_id)
        for item, fault_id in fault_ids.items()
        if item.fault
    }
    explanation = explain(
        topology, recording, parameters=parameters, seed=seed, progress=progress, prior_factors=prior_factors
    )
    explanation = replace(
        explanation,
        causes=tuple(replace(item, logged_cause=evidence.logged_cause(item)) for item in explanation.causes),
    )
    return _add_logged_causes(explanation, evidence, set(fault_ids.values()))


def _add_logged_causes(
    explanation: Explanation, evidence: _IncidentFindings, simulated_ids: set[str]
) -> Explanation:
    """Return the ranking with the logged faults that no simulation covers."""
    reason = explanation.best.logged_cause if explanation.known else None
    nothing = sum(item.probability for item in explanation.causes if item.fault is None)
    causes = [
        item
        for item in ranking.rank(evidence.findings, evidence.evidence).causes
        if not (reason and reason.proof == item.finding.proof)
        if evidence.is_chain_lagging(item.finding)
        or (_get_id(item.finding) not in simulated_ids and item.fault.prior > SYMPTOM_PRIOR)
    ]
    undetectable = [
        item
        for item in causes
        if item.fault.prior >= CAUSE_PRIOR or _get_id(item.finding) in UNOBSERVABLE_FAULTS
    ]
    following = [symptom for item in undetectable for symptom in item.explains]
    undetectable = [item for item in undetectable if item.finding not in following] or undetectable
    unknown_shares = [
        item.probability * share if (share := evidence.get_explained_share(item)) >= 0.5 else 0.0
        for item in causes
    ]
    no_fault_shares = [
        item.fault.prior / len(undetectable) if item in undetectable else 0.0 for item in causes
    ]
    sole_weights = [item.probability * evidence.is_sole_finding(item) for item in causes]
    sole_shares = [
        SOLE_FINDING_PROBABILITY * item / sum(sole_weights) if item else 0.0 for item in sole_weights
    ]
    rest = 1 - sum(sole_shares)
    logged = (
        evidence.logged_causes(
            item.finding, rest * (explanation.none_of_these * a + nothing * b) + c, item.explains
        )
        for item, a, b, c in zip(causes, unknown_shares, no_fault_shares, sole_shares, strict=True)
        if a or b or c
    )
    rescaled = (
        replace(item, probability=rest * item.probability * (1.0 if item.fault else 1 - sum(no_fault_shares)))
        for item in explanation.causes
    )
    simulated, only_logged = _merge_duplicates(list(rescaled), logged)
    return replace(
        explanation,
        causes=tuple(sorted(simulated, key=lambda item: -item.probability)),
        logged_causes=tuple(sorted(only_logged, key=lambda item: -item.probability)),
        none_of_these=rest * explanation.none_of_these * (1 - sum(unknown_shares)),
        unexplained_findings=tuple(
            evidence.logged_causes(item, 0.0)
            for item in evidence.findings
            if evidence.is_talos_unresponsive(item)
        ),
    )


def _merge_duplicates(
    causes: list[Cause], logged: Iterable[LoggedCause]
) -> tuple[list[Cause], list[LoggedCause]]:
    """Merge each logged fault that is also the underlying cause of a simulated one. The likelier gets both shares."""
    remaining = []
    for logged_cause in logged:
        twin = next(
            (
                cause
                for cause in causes
                if cause.logged_cause and cause.logged_cause.proof == logged_cause.proof
            ),
            None,
        )
        if twin is None:
            remaining.append(logged_cause)
            continue
        causes = [cause for cause in causes if cause is not twin]
        both = logged_cause.probability + twin.probability
        if twin.probability >= logged_cause.probability:
            causes.append(replace(twin, probability=both))
        else:
            remaining.append(replace(logged_cause, probability=both))
    return causes, remaining


def _invert_aliases(names: object) -> dict[str, str]:
    """Return the machine of each alias, from the incident's metadata."""
    entries = names.items() if isinstance(names, dict) else ()
    return {str(alias): str(name) for name, others in entries if isinstance(others, list) for alias in others}


def _get_id(finding: IncidentFinding) -> str:
    return finding.fault or finding.kind


def _get_definition(finding: IncidentFinding) -> FaultDefinition:
    return finding.definition or FAULTS[_get_id(finding)]


def _select_rows(rows: Sequence[EvidenceRow], since: float, until: float) -> Iterator[EvidenceRow]:
    """Yield the rows that may lie in a period. An undated line, such as a panic, precedes the lines below it."""
    last_earlier_line: dict[str, int] = {}
    for row in rows:
        if row.t_hi < since and row.source.endswith(".log"):
            last_earlier_line[row.source] = max(row.line, last_earlier_line.get(row.source, 0))
    within = (row for row in rows if row.t_hi >= since and row.t_lo <= until)
    return (row for row in within if row.dated or row.line >= last_earlier_line.get(row.source, 0))


class _IncidentFindings:
    """The findings of the incident's period. They are detected again, because the logs also hold earlier faults."""

    def __init__(self, incident: Incident) -> None:
        recording = incident.recorded_timeline
        assert recording is not None
        self._incident = incident
        self._epoch = recording.epoch or 0.0
        lasting = [
            item for item in find_deviations(with_parts(recording), incident.topology) if item.length > BLIP_S
        ]
        window = (
            find_incident_window(lasting, recording.horizon)
            if lasting
            else Window(0.0, recording.horizon, ())
        )
        self._onset = (
            (window.lasting[0].start, window.lasting[-1].start) if lasting else (SOON_S, recording.horizon)
        )
        since = self._epoch + min(window.start, self._onset[0] - SOON_S)
        until = self._epoch + window.end + AFTER_S
        aliases = _invert_aliases(incident.about.get("names"))
        names = NameResolver(incident.topology, aliases)
        names.finalize()
        period_rows = _select_rows(incident.rows, since, until)
        rows = tuple(replace(row, component=aliases.get(row.component, row.component)) for row in period_rows)
        self.evidence = Evidence(rows, incident.topology, names)
        self.findings = [
            item for item in detect_findings(self.evidence) if _get_id(item) not in ANNOUNCED_FAULTS
        ]
        # Stored rows hold only what the parsers classified; signatures also matched the other lines.
        detected_ids = {_get_id(item) for item in self.findings}
        self.findings += [
            item
            for item in incident.findings
            if item.count
            and _get_id(item) not in (*detected_ids, *ANNOUNCED_FAULTS)
            and since <= item.start[0] <= until
        ]
        self.findings += [
            item
            for item in incident.findings
            if item.start[0] <= until
            if (_get_id(item) in ANNOUNCED_FAULTS and self._is_near(item, *self._onset))
            or (self._is_recorded(item) and (item.end is None or item.end[1] >= since))
        ]

    def _get_start(self, finding: IncidentFinding) -> float | None:
        return None if finding.start == UNKNOWN_TIME else sum(finding.start) / 2 - self._epoch

    def _is_near(self, finding: IncidentFinding, first: float, last: float) -> bool:
        before = EARLY_S if _get_id(finding) in ANNOUNCED_FAULTS else SOON_S
        return (
            finding.start[1] - self._epoch >= first - before
            and finding.start[0] - self._epoch <= last + AFTER_S
        )

    def _is_recorded(self, finding: IncidentFinding) -> bool:
        return all(map(self._incident.is_sample, finding.proof))

    def is_chain_lagging(self, finding: IncidentFinding) -> bool:
        """Return whether a chain node reports that it is stalled while its network advances."""
        return (
            self._is_recorded(finding) and finding.kind == "chain-stands" and finding.state is State.SYNCING
        )

    def is_talos_unresponsive(self, finding: IncidentFinding) -> bool:
        """Return whether a running machine's Talos API was unresponsive, which no simulated series shows."""
        return self._is_recorded(finding) and finding.fault == "talos-away"

    def is_sole_finding(self, cause: ranking.Cause) -> bool:
        """Return whether a cause that no simulation covers explains everything that the probes found."""
        is_unsimulated = self.is_chain_lagging(cause.finding) or any(
            map(self.is_talos_unresponsive, (cause.finding, *cause.explains))
        )
        return is_unsimulated and self.get_explained_share(cause) == 1

    def weight(self, finding: IncidentFinding) -> float:
        """Return how much more likely a finding makes its fault."""
        return 1 + _get_definition(finding).prior / ranking.COINCIDENCE_PROBABILITY

    def get_prior_factor(self, fault: SimulatorFault, fault_id: str) -> float:
        """Return how much more likely the logs make a fault."""
        causes = (
            finding
            for finding in self.select_reporting(fault, fault_id)
            if _get_definition(finding).prior > SYMPTOM_PRIOR
        )
        return max(map(self.weight, causes), default=1.0)

    def select_reporting(
        self, fault: SimulatorFault, fault_id: str, when: tuple[float, float] | None = None
    ) -> list[IncidentFinding]:
        """Return the log findings that report a fault or an underlying cause of it."""
        topology = self._incident.topology
        machines = get_fault_machines(fault, topology)

        def is_on(finding: IncidentFinding) -> bool:
            ends = parts_of(finding, topology)
            if fault.kind == "partition":
                return ends == {
                    machine.name for name in fault.names for machine in topology.machines_in(name)
                }
            if _get_id(finding) in PEER_REPORTED_FAULTS:
                return "etcd" in fault.targets
            return not ends.isdisjoint((*machines, *fault.names))

        return [
            finding
            for finding in self.findings
            if get_fault_definition(finding)
            and _get_id(finding) in (fault_id, *FAULTS[fault_id].explained_by)
            and is_on(finding)
            if not self._is_recorded(finding) and self._is_near(finding, *(when or self._onset))
        ]

    def logged_cause(self, cause: Cause) -> LoggedCause | None:
        """Return the underlying cause of a single fault: the finding with the highest prior, and then the first.

        A symptom does not raise the fault's probability, but can still be returned.
        """
        if cause.fault is None or cause.parts:
            return None
        (fault_id,) = list_fault_ids(cause, self._incident.topology)
        reasons = [
            finding
            for finding in self.select_reporting(cause.fault, fault_id, (cause.fault.at,) * 2)
            if _get_id(finding) != fault_id
        ]
        best = max(reasons, key=self.weight, default=None)
        return self.logged_causes(best, cause.probability) if best else None

    def get_explained_share(self, cause: ranking.Cause) -> float:
        """Return the share of the recorded findings that a cause explains."""
        explain_incident, unexplained = (
            sum(map(self._is_recorded, findings))
            for findings in ((cause.finding, *cause.explains), cause.leaves)
        )
        return explain_incident / (explain_incident + unexplained) if explain_incident else 0.0

    def logged_causes(
        self, finding: IncidentFinding, probability: float, explains: Sequence[IncidentFinding] = ()
    ) -> LoggedCause:
        """Return a finding as a cause. A recorded symptom that began no later than the finding dates it."""
        recorded = (
            symptom
            for symptom in explains
            if self._is_recorded(symptom) and symptom.start[1] <= finding.start[1]
        )
        at = self._get_start(min(recorded, key=lambda symptom: symptom.start, default=finding))
        ends: Sequence[str] = finding.component.split("--")
        name = _get_definition(finding).describe(finding.component, finding.details.get("program", ""))
        follows = tuple(dict.fromkeys((symptom.kind, symptom.component) for symptom in explains))
        return LoggedCause(
            _get_id(finding), name, tuple(ends), finding.text, finding.proof, at, probability, follows
        )
