"""Follow the dependencies of failing objects to their root causes."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.bursts import build_finding
from meshlab.incident.detect.capture import CHECK_LABELS, CONTROLLER_CHECKS, StatusCheck
from meshlab.incident.detect.formatting import shorten_text, summarize_names
from meshlab.incident.detect.interface import UNKNOWN_TIME, Evidence, IncidentFinding, get_fault_definition
from meshlab.incident.detect.subjects import identify
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.dependencies import Dependencies
from meshlab.incident.graph.interface import CONFIDENCES, LAYERS, Failure, Line, ObjectDiagnosis, RootCause
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.graph.machines import explain_platform_check, find_node_pressure
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.incident.graph.services import ServiceFailures
from meshlab.incident.graph.workloads import WorkloadFailures
from meshlab.incident.store.templates import mask_message

MAX_NAMES = 3
MAX_DETAIL = 160
_NODE_LAYERS = ("instance", "machine", "service", "node", "pressure")
_NODE_LOCAL_FAULTS = ("network-plugin", "addresses-used-up", "container-create", "volume", "image")
"""Faults that are likely a node's if they hit several workloads there, and none elsewhere."""
_GENERATED_POD_NAME_PATTERN = re.compile(r"(.+-[b-df-hj-np-tv-z\d]{5,10})-\w{5}")
"""The name of a Deployment's pod. Captures its ReplicaSet."""


def diagnose_objects(
    objects: ObjectIndex, logs: LogIndex, evidence: Evidence, catalogue: Catalogue
) -> ObjectDiagnosis:
    """Return the objects that are failing at capture time, and the root causes among them."""
    clients = Clients(objects, logs)
    failures = list(_find_failures(objects, logs, evidence, catalogue))
    services = ServiceFailures(objects, clients, {failure.record for failure in failures if failure.record})
    services.find()
    failures += services.failures

    roots, consequences = _find_roots(failures, Dependencies(failures, objects, clients))
    groups = sorted(
        _group_roots(roots),
        key=lambda group: _get_priority(group, sum(len(consequences[one]) for one in group)),
    )
    originals = _read_log_lines([group[0] for group in groups], logs)
    causes = []
    for lead, *others in groups:
        lines = tuple(Line(place, originals.get(place) or text) for place, text in lead.explanation.lines)
        group = (replace(lead, explanation=replace(lead.explanation, lines=lines)), *others)
        affected = {failure for root in (lead, *others) for failure in consequences[root]}
        name = name_cause(group)
        finding = _build_cause_finding(name, group, objects.capture.at, evidence)
        paths = (failure.path for failure in (*group, *affected) if failure.kind == "Service")
        callers = sorted({caller for path in paths for caller in clients.callers.get(path, ())})
        causes.append(
            RootCause(name, group, tuple(sorted(affected, key=_get_order)), tuple(callers), finding)
        )
    names = {failure: name_cause([failure]) for failure in services.unused}
    return ObjectDiagnosis(
        tuple(sorted(failures, key=_get_order)), tuple(causes), tuple(services.unused), names
    )


def _find_failures(
    objects: ObjectIndex, logs: LogIndex, evidence: Evidence, catalogue: Catalogue
) -> Iterator[Failure]:
    workloads = WorkloadFailures(objects, logs, catalogue)
    pods = []
    for check in objects.capture.failing:
        if check.kind == "pod":
            pods.append(workloads.explain_pod(check))
        elif check.kind in CONTROLLER_CHECKS:
            yield workloads.explain_controller(check)
        else:
            yield explain_platform_check(check, objects, logs, catalogue)
    yield from pods
    yield from find_node_pressure(objects, evidence)
    yield from workloads.find_restarting_pods()
    yield from workloads.find_exited_containers()
    yield from workloads.find_unbound_claims(pods)
    yield from workloads.find_idle_schedulers(pods)


def _find_roots(
    failures: Sequence[Failure], dependencies: Dependencies
) -> tuple[list[Failure], dict[Failure, set[Failure]]]:
    """Return the failures that depend on no other, and the consequences of each.

    Of failures that depend on each other, the one with the best explanation counts.
    """
    if not failures:
        return [], {}
    import networkx as nx

    graph: nx.DiGraph[Failure] = nx.DiGraph()
    graph.add_nodes_from(failures)
    graph.add_edges_from((failure, other) for failure in failures for other in dependencies.find(failure))
    roots = [
        min(component, key=lambda failure: (failure.kind == "Service", _get_priority([failure], 0)))
        for component in nx.attracting_components(graph)
    ]
    return sorted(roots, key=_get_order), {root: nx.ancestors(graph, root) for root in roots}


def _group_roots(roots: Sequence[Failure]) -> list[list[Failure]]:
    """Group the replicas of a workload, and other objects whose explanations differ only in names and numbers."""

    def get_key(failure: Failure) -> object:
        explanation = failure.explanation
        text = explanation.lines[0].text
        for name in (failure.check.name, (failure.workload or failure.check).name):
            text = text.replace(name, "")
        is_own = explanation.role != "cause" or explanation.fault.kind in ("config", "oom-kill")
        owner = _get_replica_key(failure) if is_own and failure.layer == "workload" else ""
        program = failure.check.name if failure.layer == "service" else ""
        return failure.kind, explanation.fault.id, explanation.role, owner, program, mask_message(text)

    # A replica whose log was not read shows only a symptom. It joins the best-explained replica of its workload.
    best_replicas: dict[object, Failure] = {}
    for failure in sorted(roots, key=lambda failure: CONFIDENCES.index(failure.explanation.confidence)):
        if failure.kind == "Pod" and failure.explanation.role != "symptom":
            best_replicas.setdefault(_get_replica_key(failure), failure)
    groups: dict[object, list[Failure]] = {}
    for failure in sorted(roots, key=lambda failure: failure.explanation.role == "symptom"):
        is_unexplained_pod = failure.kind == "Pod" and failure.explanation.role == "symptom"
        lead = best_replicas.get(_get_replica_key(failure), failure) if is_unexplained_pod else failure
        groups.setdefault(get_key(lead), []).append(failure)
    return list(groups.values())


def _get_replica_key(failure: Failure) -> object:
    """Return a key that the replicas of a workload share. Without their controller, their names show it."""
    workload = failure.workload
    if workload is not None and workload.kind == "Pod":
        generated = _GENERATED_POD_NAME_PATTERN.fullmatch(workload.name)
        return (workload.namespace, generated[1]) if generated else workload
    return workload or failure.check.name


def _get_priority(group: Sequence[Failure], consequence_count: int) -> tuple[object, ...]:
    """Sort by layer. Within one, prefer a stated reason, and then the larger impact.

    A momentary failure cannot explain older ones, so it ranks with the workloads.
    """
    lead = group[0]
    confidence = CONFIDENCES.index(lead.explanation.confidence)
    layer = "workload" if lead.is_momentary else lead.layer
    return LAYERS.index(layer), confidence, -len(group) - consequence_count, lead.label


def _get_order(failure: Failure) -> tuple[int, str]:
    return LAYERS.index(failure.layer), failure.label


def _read_log_lines(failures: Sequence[Failure], logs: LogIndex) -> Mapping[str, str]:
    places = [
        line.place for failure in failures for line in failure.explanation.lines if logs.find(line.place)
    ]
    return logs.read_lines(places)


def name_cause(failures: Sequence[Failure]) -> str:
    """Return the title of the failures' fault, with the names of the objects and the detail of the explanation."""
    lead = failures[0]
    explanation = lead.explanation
    fault = explanation.fault
    # A title that has the objects as the subject of a singular verb.
    each = "each of " if len(failures) > 1 and re.match(r"\{component\} (?!cannot)", fault.title) else ""
    if fault.id == "unhealthy" and lead.check.kind in CHECK_LABELS:
        verb = "is" if len(failures) == 1 else "are"
        title = f"{_name_objects(failures)} {verb} {CHECK_LABELS[lead.check.kind][1]}"
    elif lead.layer in _NODE_LAYERS or fault.id == "api-server-exits":
        nodes = list(dict.fromkeys(failure.check.node or failure.check.name for failure in failures))
        title = fault.describe(
            each + summarize_names(nodes, MAX_NAMES), lead.check.name if lead.layer == "service" else ""
        )
    else:
        title = fault.describe(each + _name_objects(failures))
        hosts = {failure.check.node for failure in failures}
        is_shared = len({failure.workload for failure in failures}) > 1
        if fault.id in _NODE_LOCAL_FAULTS and is_shared and len(hosts) == 1 and lead.check.node:
            title += f" on {lead.check.node}"
    detail = shorten_text(explanation.detail, MAX_DETAIL)
    return f"{title}: {detail}" if detail else title


def _name_objects(failures: Sequence[Failure]) -> str:
    lead = failures[0]
    if len(failures) == 1:
        return lead.label
    workloads = {failure.workload or failure: failure for failure in failures}
    has_controllers = any(failure.workload and failure.workload.kind != "Pod" for failure in failures)
    if lead.kind != "Pod" or not has_controllers:
        return f"{lead.kind}s {summarize_names([failure.path for failure in failures], MAX_NAMES)}"
    names = [
        "/".join(filter(None, (failure.check.namespace, (failure.workload or failure.check).name)))
        for failure in workloads.values()
    ]
    return f"{len(failures)} pods of {summarize_names(names, MAX_NAMES)}"


def _build_cause_finding(
    name: str, group: Sequence[Failure], at: float, evidence: Evidence
) -> IncidentFinding:
    lead = group[0]
    explanation = lead.explanation
    component, details = _identify(lead.check, evidence)
    if explanation.fault.subject == "node" and lead.check.node:
        component = lead.check.node
    since = min((failure.check.since for failure in group if failure.check.since is not None), default=at)
    places = [line.place for line in explanation.lines]
    places += [failure.check.proof for failure in group[:MAX_NAMES]]
    return build_finding(
        explanation.fault,
        component,
        f"{name}: {shorten_text(explanation.lines[0].text)}",
        (),
        start=(since, since) if math.isfinite(since) else UNKNOWN_TIME,
        proof=tuple(dict.fromkeys(places)),
        details=details,
        definition=None if explanation.fault.group else explanation.fault,
    )


def _identify(check: StatusCheck, evidence: Evidence) -> tuple[str, dict[str, str]]:
    """Return the component of a check's finding, and the values for its commands."""
    host = {**identify(check.node, evidence), "node": check.node} if check.node else {}
    host = {key: value for key, value in host.items() if key in ("node", "address")}
    namespace = {"namespace": check.namespace} if check.namespace else {}
    if check.kind in ("pod", "container"):
        return check.name, {**host, **identify(check.name, evidence), "pod": check.name, **namespace}
    if check.record and check.record.namespace and check.kind not in ("service", "tunnel"):
        return f"{check.record.kind.lower()}/{check.name}", {**host, **namespace, "name": check.name}
    if check.kind == "reference":
        return f"service/{check.name}", {**namespace, "name": check.name}
    component = check.node or check.name
    programs = {"service": check.name, "etcd": "etcd"}
    program = {"program": programs[check.kind]} if check.kind in programs else {}
    return component, {**identify(component, evidence), **program}


def add_findings(
    diagnosis: ObjectDiagnosis, log_findings: Sequence[IncidentFinding], at: float, evidence: Evidence
) -> Iterator[IncidentFinding]:
    """Yield the findings of the logs and the root causes, and a symptom for each failing part that none cites.

    The symptoms put these parts on the timeline. A controller or Service would only repeat its pods there.
    """
    quoted = {
        (cause.finding.fault, cause.finding.kind, place)
        for cause in diagnosis.causes
        for place in cause.finding.proof
    }
    for finding in log_findings:
        if not finding.proof or not all(
            (finding.fault, finding.kind, place) in quoted for place in finding.proof
        ):
            yield finding
    yield from (cause.finding for cause in diagnosis.causes)
    cited = {place for finding in log_findings if get_fault_definition(finding) for place in finding.proof}
    leads = {cause.lead.check for cause in diagnosis.causes}
    for failure in diagnosis.failures:
        check = failure.check
        is_repeated = check.status == "NodeNotReady" or (
            failure.layer == "workload" and failure.kind != "Pod"
        )
        if check in leads or is_repeated or not cited.isdisjoint(check.proofs):
            continue
        noun, problem = CHECK_LABELS[check.kind]
        since = at if check.since is None else check.since
        component, details = _identify(check, evidence)
        yield build_finding(
            "ends-again" if "CrashLoopBackOff" in check.status else "unhealthy",
            component,
            f"{noun} {check.label} is {problem} at capture: {check.status}".removesuffix(": "),
            (),
            start=(since, since) if math.isfinite(since) else UNKNOWN_TIME,
            proof=check.proofs,
            details=details,
        )
