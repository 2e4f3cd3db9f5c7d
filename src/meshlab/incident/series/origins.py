"""Decide where concurrent shifts originate: a slow server also slows its clients, and idles its own servers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import NORMAL_RESTART_S, group_overlapping
from meshlab.incident.detect.formatting import summarize_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.shifts import group_shifts, measure_strength
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.objects import guess_workload_name
from meshlab.incident.series.messages import find_log_shifts
from meshlab.incident.store.templates import LogTemplate
from meshlab.model.dependencies.edges import list_dependencies

MAX_CANDIDATES = 50
"""The strongest findings of a period that are compared with each other."""
MAX_ORIGINS = 5
MIN_SERVER_SHARE = 0.5
"""A server explains a client only if its own shift is at least this strong, relative to the client's."""
MIN_SLOW_SERVERS = 3
_INDIRECT_QUANTITIES = ("progress", "activity")
"""These change as a side effect of most faults."""


def trace_shifts(
    findings: Sequence[IncidentFinding],
    templates: Sequence[LogTemplate],
    evidence: Evidence,
    clients: Clients,
    within: tuple[float, float],
) -> Iterator[IncidentFinding]:
    """Yield the findings with the shifts of logs added, and without the shifts that something else explains."""
    named = [finding for finding in findings if not finding.shifts]
    yield from named
    rows = find_log_shifts(templates, clients.logs, clients.objects.capture.at)
    from_logs = group_shifts(row for row in rows if row.time <= within[1] and row.end_time >= within[0])
    faults = [one for one in named if (fault := get_fault_definition(one)) and fault.role != "symptom"]
    shifted = [finding for finding in findings if finding.shifts]
    shifted += [finding for finding in from_logs if not _is_named_in_its_log(finding, faults)]
    shifted = [finding for finding in shifted if not _is_side_effect(finding, faults)]
    if shifted:
        graph = _CallGraph(evidence, clients)
        for concurrent in group_overlapping(shifted, _get_onset_period):
            yield from _select_origins(concurrent, graph)


def _get_end(finding: IncidentFinding) -> float:
    return (finding.end or finding.last)[1]


def _get_onset_period(finding: IncidentFinding) -> tuple[float, float]:
    return finding.start[0], min(_get_end(finding), finding.start[0] + BURST_GAP_S)


def _coincides(finding: IncidentFinding, fault: IncidentFinding) -> bool:
    return fault.start[0] - BURST_GAP_S <= finding.start[0] <= _get_end(fault) + NORMAL_RESTART_S


def _is_named_in_its_log(finding: IncidentFinding, faults: Sequence[IncidentFinding]) -> bool:
    prefix = finding.proof[0].rpartition(":")[0] + ":"
    return any(
        place.startswith(prefix) for fault in faults if _coincides(finding, fault) for place in fault.proof
    )


def _is_side_effect(finding: IncidentFinding, faults: Sequence[IncidentFinding]) -> bool:
    return finding.shifts[0]["quantity"] in _INDIRECT_QUANTITIES and any(
        abs(finding.start[0] - fault.start[0]) <= BURST_GAP_S and _coincides(finding, fault)
        for fault in faults
    )


class _CallGraph:
    """The servers of each workload, from the spec, the pods' settings and the labels of service mesh metrics."""

    def __init__(self, evidence: Evidence, clients: Clients) -> None:
        objects = clients.objects
        self._workloads = {
            pod.name: controller.name for pod in objects.pods if (controller := objects.get_controller(pod))
        }
        edges = [(edge.client, edge.service) for edge in list_dependencies(evidence.topology)]
        edges += [tuple(row.keys["ends"]) for row in evidence.select("sample") if "ends" in row.keys]
        for setting in clients.settings:
            edges += [(setting.workload.name, one.name) for one in clients.list_servers(setting.address)]
        self._servers: dict[str, set[str]] = defaultdict(set)
        self._reachable: dict[str, set[str]] = {}
        for client, server in edges:
            self._servers[self.get_workload(client)].add(self.get_workload(server))

    def get_workload(self, component: str) -> str:
        return self._workloads.get(component) or guess_workload_name(component)

    def get_servers(self, client: IncidentFinding) -> set[str]:
        """Return the workloads that a component calls directly."""
        return self._servers[self.get_workload(client.component)]

    def calls(self, client: IncidentFinding, server: IncidentFinding) -> bool:
        """Return whether one component calls another, directly or through others."""
        if client.component not in self._reachable:
            reached = self._reachable[client.component] = set()
            pending = [self.get_workload(client.component)]
            while pending:
                new = self._servers[pending.pop()] - reached
                reached |= new
                pending += new
        return self.get_workload(server.component) in self._reachable[client.component]


def _measure(finding: IncidentFinding) -> float:
    """Return the strength of a finding. Its series are correlated, so each further one counts less."""
    return sum(measure_strength(shift) * 0.25**rank for rank, shift in enumerate(finding.shifts))


def _explains(server: IncidentFinding, client: IncidentFinding, graph: _CallGraph) -> bool:
    return (
        graph.calls(client, server)
        and not graph.calls(server, client)
        and client.shifts[0]["quantity"] in ("quality", *_INDIRECT_QUANTITIES)
        and _measure(server) >= MIN_SERVER_SHARE * _measure(client)
    )


def _list_delayed_servers(
    client: IncidentFinding, deepest: Sequence[IncidentFinding], graph: _CallGraph
) -> list[IncidentFinding]:
    """Return a client's servers if most of them became slow independently, which points to the client's network."""
    servers = graph.get_servers(client)
    slow = [
        server
        for server in deepest
        if server.shifts[0]["quantity"] == "quality" and graph.get_workload(server.component) in servers
        if _explains(server, client, graph)
    ]
    count = len({graph.get_workload(server.component) for server in slow})
    return slow if count >= max(MIN_SLOW_SERVERS, len(servers) / 2) else []


def _select_origins(findings: Sequence[IncidentFinding], graph: _CallGraph) -> Iterator[IncidentFinding]:
    """Yield the findings that no server's shift explains. Each gains weight from its effects."""
    candidates = sorted(findings, key=_measure, reverse=True)[:MAX_CANDIDATES]
    deepest = [one for one in candidates if not any(_explains(server, one, graph) for server in candidates)]
    origins = []
    for finding in candidates:
        if finding in deepest:
            relation = "clients"
            effects = [client for client in candidates if _explains(finding, client, graph)]
            support = max(map(_measure, effects), default=0.0)
        elif effects := _list_delayed_servers(finding, deepest, graph):
            relation = "servers"
            support = sum(map(_measure, effects))
        else:
            continue
        details = dict(finding.details)
        if effects:
            names = summarize_names(sorted({graph.get_workload(effect.component) for effect in effects}))
            details["trend"] = f"its {relation} changed at the same time: {names}"
        origins.append(replace(finding, details=details, weight=_measure(finding) + support))
    lead, *others = sorted(origins, key=lambda finding: -finding.weight)
    for finding in (lead, *[other for other in others if _is_rival(other, lead)][: MAX_ORIGINS - 1]):
        yield replace(finding, weight=finding.weight / lead.weight)


def _is_rival(finding: IncidentFinding, lead: IncidentFinding) -> bool:
    """Return whether a weaker finding is more than a side effect of the strongest, or its aftermath."""
    shift, strongest = finding.shifts[0], lead.shifts[0]
    if shift["quantity"] in _INDIRECT_QUANTITIES and shift["quantity"] != strongest["quantity"]:
        return False
    outlasts = shift["ongoing"] and not strongest["ongoing"]
    return not outlasts or _get_end(finding) - _get_end(lead) > NORMAL_RESTART_S
