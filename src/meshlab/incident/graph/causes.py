"""Follow the dependencies of failing objects to their root causes."""

import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.bursts import build_finding
from meshlab.incident.detect.capture import CHECK_LABELS, CONTROLLER_CHECKS, POD_CHECKS, StatusCheck
from meshlab.incident.detect.coverage import CONTROLLERS
from meshlab.incident.detect.formatting import shorten_text, summarize_names
from meshlab.incident.detect.interface import (
    UNKNOWN_TIME,
    UNNAMED_MACHINE,
    Evidence,
    IncidentFinding,
    get_fault_definition,
)
from meshlab.incident.detect.subjects import identify
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.dependencies import Dependencies
from meshlab.incident.graph.finished import find_failed_jobs, find_repeated_evictions
from meshlab.incident.graph.interface import (
    CONFIDENCES,
    ERRORS,
    LAYERS,
    Failure,
    Line,
    ObjectDiagnosis,
    RootCause,
)
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.graph.machines import explain_platform_check, find_node_pressure
from meshlab.incident.graph.objects import DEPLOYMENT_POD_PATTERN, ObjectIndex
from meshlab.incident.graph.ready_pods import find_erring_pods
from meshlab.incident.graph.servers import ServerChecks
from meshlab.incident.graph.services import ServiceFailures
from meshlab.incident.graph.workloads import WorkloadFailures
from meshlab.incident.store.templates import mask_message

MAX_NAMES = 3
MAX_DETAIL = 160
_NODE_LAYERS = ("instance", "machine", "service", "node", "pressure")
_NODE_LOCAL_FAULTS = ("network-plugin", "addresses-used-up", "container-create", "volume", "image")
"""Faults that are likely a node's if they hit several workloads there, and none elsewhere."""


def diagnose_objects(
    objects: ObjectIndex,
    logs: LogIndex,
    evidence: Evidence,
    catalogue: Catalogue,
    following: Collection[str] = (),
) -> ObjectDiagnosis:
    """Return the objects that are failing at capture time, and the root causes among them."""
    clients = Clients(objects, logs)
    failures = _quote_original_lines(list(_find_failures(objects, logs, evidence, catalogue)), logs)
    named = {
        address[:2]
        for failure in failures
        if failure.record and failure.explanation.role == "cause"
        for address, _ in clients.find_addresses(failure.explanation.text, failure.record)
    }
    failing = {failure.record for failure in failures if failure.record}
    services = ServiceFailures(objects, clients, failing, named)
    services.find()
    failures += services.failures
    failures += _quote_original_lines(find_erring_pods(clients, failures, catalogue, following), logs)

    dependencies = Dependencies(failures, objects, clients)
    servers = ServerChecks(clients, dependencies)
    edges = _link_failures(failures, dependencies, servers)
    consequences = _find_roots(edges)
    groups = _group_roots(sorted(consequences, key=_get_order))
    causes = []
    for (lead, *others), is_needed in _order_groups(groups, consequences, dependencies):
        affected = {failure for root in (lead, *others) for failure in consequences[root]}
        api_error_at = _get_error_time(lead, logs, objects) if dependencies.fails_on_api(lead) else None
        group = (lead.with_caveat(servers.find_caveat(lead)), *others)
        name = name_cause(group)
        finding = _build_cause_finding(name, group, objects.capture.at, evidence)
        paths = (failure.path for failure in (*group, *affected) if failure.kind == "Service")
        callers = sorted({caller for path in paths for caller in clients.callers.get(path, ())})
        consequent = tuple(sorted(affected, key=_get_order))
        cause = RootCause(name, group, consequent, tuple(callers), finding)
        causes.append(replace(cause, is_needed=is_needed, api_error_at=api_error_at))
    names = {failure: name_cause([failure]) for failure in services.unused}
    return ObjectDiagnosis(tuple(sorted(edges, key=_get_order)), tuple(causes), tuple(services.unused), names)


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
    yield from workloads.find_sealed_pods()
    yield from find_failed_jobs(workloads)
    yield from find_repeated_evictions(objects)
    yield from workloads.find_exited_containers()
    yield from workloads.find_unbound_claims(pods)
    yield from workloads.find_idle_schedulers(pods)


def _link_failures(
    failures: Sequence[Failure], dependencies: Dependencies, servers: ServerChecks
) -> dict[Failure, list[Failure]]:
    """Return what each failure depends on, without recovered clients and with shared servers."""
    recovered = set(filter(servers.has_recovered, failures))
    edges = {
        failure: [other for other in dependencies.find(failure) if other not in recovered]
        for failure in failures
        if failure not in recovered
    }
    for client, others in edges.items():
        for server in [other for other in others if dependencies.is_provoked(other, client)]:
            others.remove(server)
            edges[server].append(client)
    for server, clients in servers.find_shared_servers([failure for failure in edges if not edges[failure]]):
        edges[server] = []
        workloads = {client.workload for client in clients}
        for failure, others in edges.items():
            is_unexplained_replica = failure.workload in workloads and failure.explanation.role == "symptom"
            if failure in clients or is_unexplained_replica:
                others.append(server)
    return edges


def _find_roots(edges: Mapping[Failure, list[Failure]]) -> dict[Failure, set[Failure]]:
    """Return the failures that depend on no other, and the consequences of each.

    Of failures that depend on each other, the one with the best explanation counts.
    """
    if not any(edges.values()):
        return {failure: set() for failure in edges}
    import networkx as nx

    graph: nx.DiGraph[Failure] = nx.DiGraph()
    graph.add_nodes_from(edges)
    graph.add_edges_from((failure, other) for failure, others in edges.items() for other in others)

    def get_rank(failure: Failure) -> tuple[bool, bool, tuple[object, ...]]:
        return failure.kind == "Service", failure.kind in CONTROLLERS, _get_priority([failure], 0)

    roots = [min(component, key=get_rank) for component in nx.attracting_components(graph)]
    return {root: nx.ancestors(graph, root) for root in roots}


def _order_groups(
    groups: Sequence[list[Failure]], consequences: Mapping[Failure, set[Failure]], dependencies: Dependencies
) -> Iterator[tuple[list[Failure], bool]]:
    """Yield the groups by priority, but each before its clients, and with whether it has any among them."""
    groups = sorted(
        groups, key=lambda group: _get_priority(group, sum(len(consequences[one]) for one in group))
    )
    positions = {
        failure: position
        for position, group in enumerate(groups)
        for root in group
        for failure in (root, *consequences[root])
    }
    needs = [
        sorted({positions.get(other, position) for other in dependencies.find_needed(group[0])} - {position})
        for position, group in enumerate(groups)
    ]
    needed = {other for others in needs for other in others}
    # The needs are transitive, so a server has fewer of them than its client.
    order = (
        other
        for position, others in enumerate(needs)
        for other in (*sorted(others, key=lambda other: len(needs[other])), position)
    )
    for position in dict.fromkeys(order):
        yield groups[position], position in needed


def _get_error_time(failure: Failure, logs: LogIndex, objects: ObjectIndex) -> float:
    log = next(filter(None, (logs.find(line.place) for line in failure.explanation.lines)), None)
    return logs.get_end_time(log) if log else objects.capture.at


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
    for failure in sorted(
        roots, key=lambda failure: (failure.explanation.role == "symptom", failure.is_dormant)
    ):
        is_unexplained_pod = failure.kind == "Pod" and failure.explanation.role == "symptom"
        lead = best_replicas.get(_get_replica_key(failure), failure) if is_unexplained_pod else failure
        groups.setdefault(get_key(lead), []).append(failure)
    return list(groups.values())


def _get_replica_key(failure: Failure) -> object:
    """Return a key that the replicas of a workload share. Without their controller, their names show it."""
    workload = failure.workload
    if workload is not None and workload.kind == "Pod":
        is_generated = DEPLOYMENT_POD_PATTERN.fullmatch(workload.name)
        return (workload.namespace, workload.name.rpartition("-")[0]) if is_generated else workload
    return workload or failure.check.name


def _get_priority(group: Sequence[Failure], consequence_count: int) -> tuple[object, ...]:
    """Sort active failures first, and then by layer. Within one, prefer a stated reason, and then the larger impact.

    A momentary failure cannot explain older ones, so it ranks with the workloads.
    """
    lead = group[0]
    confidence = CONFIDENCES.index(lead.explanation.confidence)
    layer = "workload" if lead.is_momentary else lead.layer
    is_dormant = not consequence_count and all(failure.is_dormant for failure in group)
    is_ready = lead.check.kind == ERRORS and not consequence_count
    return is_dormant, LAYERS.index(layer), is_ready, confidence, -len(group) - consequence_count, lead.label


def _get_order(failure: Failure) -> tuple[int, str]:
    return LAYERS.index(failure.layer), failure.label


def _quote_original_lines(failures: Sequence[Failure], logs: LogIndex) -> list[Failure]:
    """Replace the examples of message templates by the cited lines, which can name other addresses."""
    places = [
        line.place for failure in failures for line in failure.explanation.lines if logs.find(line.place)
    ]
    originals = logs.read_lines(places)
    quoted = []
    for failure in failures:
        lines = tuple(Line(place, originals.get(place) or text) for place, text in failure.explanation.lines)
        quoted.append(replace(failure, explanation=replace(failure.explanation, lines=lines)))
    return quoted


def name_cause(failures: Sequence[Failure]) -> str:
    """Return the title of the failures' fault, with the names of the objects and the detail of the explanation."""
    lead = failures[0]
    explanation = lead.explanation
    fault = explanation.fault
    # A title that has the objects as the subject of a singular verb.
    each = "each of " if len(failures) > 1 and re.match(r"\{component\} (?!cannot)", fault.title) else ""
    if fault.id in ("unhealthy", "pod-not-ready") and lead.check.kind in CHECK_LABELS:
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
    if check.kind in POD_CHECKS:
        return check.name, {**identify(check.name, evidence), **host, "pod": check.name, **namespace}
    if check.record and check.record.namespace and check.kind not in ("service", "tunnel"):
        return f"{check.record.kind.lower()}/{check.name}", {**host, **namespace, "name": check.name}
    if check.kind == "reference":
        return f"service/{check.name}" if check.namespace else check.name, {**namespace, "name": check.name}
    component = check.node or check.name
    programs = {"service": check.name, "etcd": "etcd"}
    program = {"program": programs[check.kind]} if check.kind in programs else {}
    return component, {**identify(component, evidence), **program}


def _locate(finding: IncidentFinding, pods: Mapping[str, StatusCheck], evidence: Evidence) -> IncidentFinding:
    """Give a finding without a component the node or name of the failing pod that logged it."""
    pod = next(filter(None, map(pods.get, finding.proof)), None)
    fault = get_fault_definition(finding)
    if pod is None or fault is None or finding.component != UNNAMED_MACHINE:
        return finding
    name, details = _identify(pod, evidence)
    return replace(
        finding,
        component=pod.node if fault.subject == "node" else name,
        details={**details, **finding.details},
    )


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
    pods = {
        line.place: cause.lead.check
        for cause in diagnosis.causes
        for line in cause.explanation.lines
        if cause.lead.kind == "Pod" and cause.lead.check.node
    }
    for finding in log_findings:
        if not finding.proof or not all(
            (finding.fault, finding.kind, place) in quoted for place in finding.proof
        ):
            yield _locate(finding, pods, evidence)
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
