"""The outages that log lines prove. A service without such lines has an unknown state."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding, TimeBounds, measure_gap
from meshlab.incident.episodes.scope import seconds
from meshlab.incident.impact.spans import Source, Span
from meshlab.incident.record import Incident, get_service_names, has_topology
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.summary.records import EpisodeSummary, Summary
from meshlab.model import State, Topology
from meshlab.model.states import SERVICES

TIME_RESOLUTION_S = 0.001
"""Findings are stored to the microsecond. A row this close to a finding's start or end is that event."""
BURST_S = 1.0
"""Lines within this time are one message, and give no duration for a fault without an end."""
RECOVERY_KEYS = {"nospace": "alarm", "audit-blocked": "audit"}
"""The key of the rows that show recovery, by the kind of finding."""


def reopen_findings(incident: Incident, summary: Summary) -> list[IncidentFinding]:
    """Return the findings, without an end for those of the selected episode that last until the evidence ends."""
    episode = summary.selected
    findings = list(incident.findings)
    for cause in (episode.automatic or episode).causes:
        for index in () if cause.resolved else cause.findings:
            if _ends_with_the_evidence(findings[index], episode):
                findings[index] = replace(findings[index], end=None)
    return findings


def _ends_with_the_evidence(finding: IncidentFinding, episode: EpisodeSummary) -> bool:
    """Return whether the end of a finding is only its latest line. One that counts its lines has no other end."""
    if finding.end is None or finding.recovery or episode.resolved:
        return False
    silence_s = seconds(episode.end) - finding.end[1]
    if finding.count:
        return silence_s < BURST_GAP_S
    return episode.resolved is False and silence_s < BURST_S


def classify_findings(
    incident: Incident, findings: Sequence[IncidentFinding]
) -> tuple[dict[str, list[Span]], dict[str, list[IncidentFinding]]]:
    """Return the logged outages of each service, and its other findings."""
    topology = incident.topology
    is_modelled = has_topology(incident)
    names = get_service_names(topology) if is_modelled else {}
    rows = {row.evidence: row for row in incident.rows if row.dated}
    services = {*SERVICES, *(topology.service_names if is_modelled else ())}
    chains = topology.platform.chain_services
    replicated = {
        name for chain in chains if chain.replica_count > chain.needed for name in chain.workload_names
    }
    outages: dict[str, list[Span]] = defaultdict(list)
    symptoms: dict[str, list[IncidentFinding]] = defaultdict(list)
    for finding in findings:
        # Only the active Vault server writes an audit log, so a blocked one affects the whole service.
        name = "vault" if finding.kind == "audit-blocked" else finding.component
        name = names.get(name, name)
        if finding.state is None or name not in services:
            continue
        if "monitoring" in finding.details:  # `impact.monitoring` has the outages that it shows.
            symptoms[name].append(finding)
            continue
        is_full = (finding.kind, finding.fault) == ("nospace", "")
        # One sealed server, or one failed replica of several, may leave the service available.
        if name not in replicated and (
            is_full or not (finding.state.serving or finding.state is State.SEALED)
        ):
            is_write_only = name == names.get("etcd", "etcd")
            outages[name].append(replace(_measure_outage(finding, rows), is_write_only=is_write_only))
        else:
            symptoms[name].append(finding)
    for name, outage in _derive_from_machines(findings, topology) if is_modelled else ():
        outages[name].append(outage)
    return outages, symptoms


def _build_span(
    state: State,
    start: TimeBounds,
    end: TimeBounds,
    at_least_s: float,
    has_ended: bool,
    proof: tuple[str, ...],
) -> Span:
    """Return an outage of `at_least_s`, widened at both ends by the uncertainty of its start."""
    first, at_least_s = sum(start) / 2, max(at_least_s, 0.0)
    margin_s = max(min(start[1] - first, (sum(end) / 2 - first - at_least_s) / 2), 0.0)
    last = first + at_least_s + 2 * margin_s
    return Span(state, first, last, Source.LOGS, proof, margin_s, 2 * margin_s, has_ended)


def _measure_outage(finding: IncidentFinding, rows: Mapping[str, EvidenceRow]) -> Span:
    """Return the outage of a finding. Between two lines of one file, a clock offset does not affect the duration."""
    state = finding.state if finding.state and not finding.state.serving else State.DOWN
    if finding.start == UNKNOWN_TIME:
        return Span(state, 0.0, 0.0, Source.LOGS, finding.proof[:1], has_ended=False, is_dated=False)
    cited = [rows[line] for line in finding.proof if line in rows]
    # A finding's other lines may show its consequences, not that the fault continued.
    first = _find_row(finding.start, cited)
    repeats = [row for row in cited if first and (row.kind, row.component) == (first.kind, first.component)]
    last = (
        _find_row(finding.end, cited) if finding.end else max(repeats, key=lambda row: row.time, default=None)
    )
    end = finding.end or ((last.t_lo, last.t_hi) if last else finding.start)
    # A finding spans its first to its last line, even if the service recovered in between.
    recoveries = (
        row
        for row in rows.values()
        if row.kind == "healthy" and row.keys.get(RECOVERY_KEYS.get(finding.kind, ""))
    )
    last_certain = next((row for row in recoveries if finding.start[0] <= row.time <= end[1]), last)
    if measured := [row.took for row in cited if row.keys.get("metric")]:
        at_least_s = max(measured)
    else:
        at_least_s = (
            measure_gap(first, last_certain)[0]
            if first and last_certain
            else (last_certain.t_lo if last_certain else end[0]) - finding.start[1]
        )
    if finding.end is None and at_least_s < BURST_S:
        at_least_s = 0.0
    proof = (
        tuple(dict.fromkeys(row.evidence for row in (first, last_certain, last) if row)) or finding.proof[:2]
    )
    return _build_span(state, finding.start, end, at_least_s, finding.end is not None, proof)


def _find_row(time: TimeBounds, rows: Iterable[EvidenceRow]) -> EvidenceRow | None:
    return next((row for row in rows if abs(row.time - sum(time) / 2) < TIME_RESOLUTION_S), None)


def _derive_from_machines(
    findings: Sequence[IncidentFinding], topology: Topology
) -> Iterator[tuple[str, Span]]:
    """Yield the periods in which too few of a service's machines were running, or too few Vault servers unsealed."""
    powered_off = [item for item in findings if (item.kind, item.state) == ("instance", State.DOWN)]
    sealed = [
        item for item in findings if (item.kind, item.state, item.fault) == ("sealed", State.SEALED, "")
    ]
    needs = [
        (item.name, item.voters, item.quorum, powered_off if item.engine == "etcd" else powered_off + sealed)
        for item in topology.raft_groups
    ]
    needs += [
        (name, service.machines, service.needed, powered_off)
        for service in topology.platform.chain_services
        for name in service.workload_names
    ]
    for name, machines, needed, losses in needs:
        relevant = [item for item in losses if item.component in machines and item.start != UNKNOWN_TIME]
        for subset in combinations(relevant, max(len(machines) - needed + 1, 1)):
            start = max(item.start[0] for item in subset), max(item.start[1] for item in subset)
            ends = [item.end for item in subset if item.end]
            end = (min(item[0] for item in ends), min(item[1] for item in ends)) if ends else start
            if len({item.component for item in subset}) == len(subset) and (not ends or end[0] > start[1]):
                proof = tuple(line for item in subset for line in item.proof[:1])
                yield name, _build_span(State.DOWN, start, end, end[0] - start[1], bool(ends), proof)
