"""The impact that logs prove: a lower bound on each service's downtime, and sustained failures of its clients.

A service without log lines has an unknown impact, not none.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from typing import Any

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding, TimeBounds, measure_gap
from meshlab.incident.rank.scenario import get_service_names, has_spec, has_topology
from meshlab.incident.record import Incident
from meshlab.incident.report.formatting import BUDGET_S, format_budget_share
from meshlab.incident.report.from_logs.chain_verdicts import OutagePeriod, judge_services
from meshlab.incident.report.from_logs.client_failures import (
    describe_failures,
    measure_duration,
    select_client_failures,
)
from meshlab.incident.report.from_logs.summary import Summary, in_scope, seconds, selected
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import State, Topology
from meshlab.model.states import SERVICES
from meshlab.model.units import humanize_duration

TIME_RESOLUTION_S = 0.001
"""Findings are stored to the microsecond. A row this close to a finding's start or end is that event."""
BURST_S = 1.0
"""Lines within this time are one message, and give no duration for a fault without an end."""
MAX_CITATIONS = 2
SERVED = "served throughout, because another replica followed the chain"
SERVING_UNKNOWN = "the evidence does not show whether another replica served it"
RECOVERY_KEYS = {"nospace": "alarm", "audit-blocked": "audit"}
"""The key of the rows that show recovery, by the kind of finding."""


@dataclass(frozen=True)
class Impact:
    """What the logs prove about one service.

    `symptoms` are findings about it that prove no outage. `dependency` is the service whose outage it shares.
    `client_failures` show that it failed those clients, which others may not have noticed. `serving` says
    what the states of a chain's replicas show, if that is no outage.
    """

    service: str
    periods: tuple[OutagePeriod, ...] = ()
    symptoms: tuple[IncidentFinding, ...] = ()
    dependency: str = ""
    client_failures: tuple[Summary, ...] = ()
    serving: str = ""

    @property
    def is_known(self) -> bool:
        return bool(self.periods or self.client_failures or self.symptoms or self.serving)

    @property
    def outage_s(self) -> float:
        """The proven downtime of the whole service, in seconds."""
        dated = (outage for outage in self.periods if outage.start != UNKNOWN_TIME)
        groups = group_overlapping(dated, lambda outage: (outage.start[0], outage.last[1]))
        return sum(max(outage.at_least_s for outage in group) for group in groups)

    @property
    def client_failures_s(self) -> float:
        return measure_duration(self.client_failures)

    @property
    def at_least_s(self) -> float | None:
        """The seconds for which the service failed some or all clients, or None if the logs give no duration."""
        longest_s = max(self.outage_s, self.client_failures_s)
        return longest_s if longest_s >= TIME_RESOLUTION_S else None

    @property
    def is_ongoing(self) -> bool:
        has_open_outage = not all(outage.has_ended for outage in self.periods)
        return has_open_outage or any(failure["ongoing"] for failure in self.client_failures)

    @property
    def proof(self) -> tuple[str, ...]:
        """The lines of the longest outages and the client failures, or else of the symptoms."""
        longest = sorted(self.periods, key=lambda outage: (outage.has_ended, -outage.at_least_s))
        lines = [line for outage in longest for line in outage.proof]
        lines += [line for failure in self.client_failures for line in failure["proof"]]
        lines = lines or [line for symptom in self.symptoms if not self.serving for line in symptom.proof[:1]]
        return tuple(dict.fromkeys(lines))[:MAX_CITATIONS]

    @property
    def text(self) -> str:
        """The outage and the client failures in words."""
        parts = [self._describe_outage()] if self.periods else [self.serving] * bool(self.serving)
        parts += [describe_failures(self.client_failures)] if self.client_failures else []
        return "; ".join(parts) or ("degraded, downtime unknown" if self.symptoms else "unknown")

    @property
    def share(self) -> str:
        """The share of the error budget in words."""
        if not self.at_least_s:
            return "none" if self.serving == SERVED else "unknown"
        return f"at least {format_budget_share(_round_down(self.at_least_s / BUDGET_S, 2) * BUDGET_S)}"

    def to_dict(self) -> dict[str, Any]:
        has_failed = bool(self.periods or self.client_failures)
        return {
            "away": has_failed or None,
            "at_least_s": self.at_least_s,
            "error_budget_at_least": self.at_least_s and self.at_least_s / BUDGET_S,
            "end_seen": not self.is_ongoing if has_failed else None,
            "text": self.text,
            "proof": list(self.proof),
            "client_failures": list(self.client_failures),
        }

    def _describe_outage(self) -> str:
        effect = "rejected writes" if all(outage.is_write_only for outage in self.periods) else "unavailable"
        is_timed = self.outage_s >= TIME_RESOLUTION_S
        duration = f"at least {_format_lower_bound(self.outage_s)}" if is_timed else "an unknown time"
        dependency = f" (depends on {self.dependency})" if self.dependency else ""
        end = "" if all(outage.has_ended for outage in self.periods) else ", no end logged"
        return f"{effect} for {duration}{dependency}{end}"


def _round_down(number: float, digits: int) -> float:
    """Round a lower bound down to some significant digits."""
    step = 10.0 ** (math.floor(math.log10(number)) + 1 - digits)
    return math.floor(round(number / step, 2)) * step


def _format_lower_bound(seconds: float) -> str:
    """Format like `humanize_duration`: minutes with whole seconds, hours and days with three digits."""
    if 60 <= seconds < 3600:
        return humanize_duration(math.floor(round(seconds, 3)))
    unit = 1 if seconds < 60 else 3600 if seconds < 2 * 86400 else 86400
    return humanize_duration(_round_down(seconds / unit, 3) * unit)


def limit_to_episode(incident: Incident, summary: Summary) -> Incident:
    """Return the incident with only the findings of the selected episode."""
    return replace(incident, findings=tuple(incident.findings[index] for index in in_scope(summary)))


def assess_episode_impact(incident: Incident, summary: Summary) -> tuple[Impact, ...]:
    """Return the impact of the selected episode on each service, the longest first."""
    episode = selected(summary)
    findings = list(incident.findings)
    for cause in (episode.get("automatic") or episode).get("causes", ()):
        for index in () if cause["resolved"] else cause["findings"]:
            if _ends_with_the_evidence(findings[index], episode):
                findings[index] = replace(findings[index], end=None)
    incident = replace(incident, findings=tuple(findings))
    chains = _assess_chains(incident, summary)
    return assess_impact(limit_to_episode(incident, summary), select_client_failures(summary), chains)


def _assess_chains(incident: Incident, summary: Summary) -> Iterator[Impact]:
    """Yield the impact on each workload whose Service had an outage of a replica."""
    designed = incident.topology.platform.chain_services if has_spec(incident) else ()
    services = {name: service for service in designed for name in service.workload_names}
    sizes = {name: (service.replica_count, service.needed) for name, service in services.items()}
    for verdict in judge_services(summary, sizes):
        service = services.get(verdict.workload)
        for member in service.workload_names if service else (verdict.workload,):
            yield Impact(member, verdict.periods, serving=SERVED if verdict.is_served else SERVING_UNKNOWN)


def _ends_with_the_evidence(finding: IncidentFinding, episode: Summary) -> bool:
    """Return whether the end of a finding is only its latest line. One that counts its lines has no other end."""
    if finding.end is None or finding.recovery or episode["resolved"]:
        return False
    silence_s = seconds(episode["to"]) - finding.end[1]
    if finding.count:
        return silence_s < BURST_GAP_S
    return episode["resolved"] is False and silence_s < BURST_S


def assess_impact(
    incident: Incident, client_failures: Iterable[Summary] = (), chains: Iterable[Impact] = ()
) -> tuple[Impact, ...]:
    """Return the impact on each service, the longest first.

    Without a topology, only the services that a finding or a client names are listed. What the replicas' states
    show about `chains` replaces what the findings suggest.
    """
    topology = incident.topology
    is_modelled = has_topology(incident)
    names = get_service_names(topology) if is_modelled else {}
    periods, symptoms = _classify_findings(incident, names)
    if is_modelled:
        for name, outage in _derive_from_machines(incident.findings, topology):
            periods[name].append(outage)
    serving = {}
    for chain in chains:
        periods[chain.service], serving[chain.service] = list(chain.periods), chain.serving
    failures = group_by(
        client_failures, lambda failure: str(names.get(failure["service"], failure["service"]))
    )
    impacts = {
        name: Impact(
            name,
            tuple(periods[name]),
            tuple(symptoms[name]),
            "",
            tuple(failures[name]),
            serving.get(name, ""),
        )
        for name in (*(topology.service_names if is_modelled else ()), *periods, *symptoms, *failures)
    }
    for api in (service for service in topology.services if service.role == "api" and is_modelled):
        for needed in (impacts[name] for name in api.needs if name in impacts and impacts[name].periods):
            impact = impacts[api.name]
            dependency = "" if impact.periods else needed.service
            impacts[api.name] = replace(
                impact, periods=(*impact.periods, *needed.periods), dependency=dependency
            )
    return tuple(
        sorted(
            impacts.values(),
            key=lambda impact: (-(impact.at_least_s or 0), not impact.periods, not impact.symptoms),
        )
    )


def _classify_findings(
    incident: Incident, names: Mapping[str, str]
) -> tuple[dict[str, list[OutagePeriod]], dict[str, list[IncidentFinding]]]:
    """Return the outages of each service, and its other findings. `names` are those of the topology."""
    topology = incident.topology
    rows = {row.evidence: row for row in incident.rows if row.dated}
    services = {*SERVICES, *(topology.service_names if has_topology(incident) else ())}
    chains = topology.platform.chain_services
    replicated = {
        name for chain in chains if chain.replica_count > chain.needed for name in chain.workload_names
    }
    periods: dict[str, list[OutagePeriod]] = defaultdict(list)
    symptoms: dict[str, list[IncidentFinding]] = defaultdict(list)
    for finding in incident.findings:
        # Only the active Vault server writes an audit log, so a blocked one affects the whole service.
        name = "vault" if finding.kind == "audit-blocked" else finding.component
        name = names.get(name, name)
        if finding.state is None or name not in services:
            continue
        is_full = (finding.kind, finding.fault) == ("nospace", "")
        # One sealed server, or one failed replica of several, may leave the service available.
        if name not in replicated and (
            is_full or not (finding.state.serving or finding.state is State.SEALED)
        ):
            is_write_only = name == names.get("etcd", "etcd")
            periods[name].append(replace(_measure_outage(finding, rows), is_write_only=is_write_only))
        else:
            symptoms[name].append(finding)
    return periods, symptoms


def _measure_outage(finding: IncidentFinding, rows: Mapping[str, EvidenceRow]) -> OutagePeriod:
    """Return the outage of a finding. Between two lines of one file, a clock offset does not affect the duration."""
    if finding.start == UNKNOWN_TIME:
        return OutagePeriod(UNKNOWN_TIME, UNKNOWN_TIME, 0.0, False, finding.proof[:1])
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
        tuple(dict.fromkeys(row.evidence for row in (first, last_certain, last) if row))
        or finding.proof[:MAX_CITATIONS]
    )
    return OutagePeriod(finding.start, end, max(at_least_s, 0.0), finding.end is not None, proof)


def _find_row(time: TimeBounds, rows: Iterable[EvidenceRow]) -> EvidenceRow | None:
    return next((row for row in rows if abs(row.time - sum(time) / 2) < TIME_RESOLUTION_S), None)


def _derive_from_machines(
    findings: Sequence[IncidentFinding], topology: Topology
) -> Iterator[tuple[str, OutagePeriod]]:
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
                yield name, OutagePeriod(start, end, max(end[0] - start[1], 0.0), bool(ends), proof)
