"""Explain failing nodes, machines, Talos services and other parts of the platform."""

from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.parsing.coercion import as_string
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.health import unix_time
from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.capture import CHECK_LABELS, StatusCheck
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.graph.interface import LOG, STATUS, Explanation, Failure, Line, explain, refine
from meshlab.incident.graph.logs import LogIndex, quote_messages
from meshlab.incident.graph.objects import ObjectIndex, quote_event
from meshlab.incident.graph.pods import RESTART_WINDOW_S

MOMENTARY_S = 30.0
PRESSURES = ("DiskPressure", "MemoryPressure", "PIDPressure")
_KINDS = {"node": "Node", "machine": "Machine", "service": "Talos service", "tunnel": "KubeSpan tunnel"}


def explain_platform_check(
    check: StatusCheck, objects: ObjectIndex, logs: LogIndex, catalogue: Catalogue
) -> Failure:
    """Return the failure of anything but a pod or controller."""
    record = check.record
    assert record is not None
    message = " ".join(record.health.message.split())
    line = Line(check.proof, ": ".join(filter(None, (check.status, message))) or CHECK_LABELS[check.kind][1])
    if check.kind == "node":
        explanation = _explain_node(record, line, objects, catalogue)
    elif check.kind == "service":
        explanation = _explain_service(record, line, logs)
        if "Waiting" in check.status:  # A controller provides what a service waits for.
            errors = logs.find_controller_errors(check.node, objects.capture.at - RESTART_WINDOW_S)
            explanation = replace(explanation, lines=(*explanation.lines, *quote_messages(errors[:2])))
    else:
        explanation = explain("unhealthy", line, source=STATUS, detail=check.status)
    # Health checks of a busy node time out now and then.
    is_momentary = (
        check.kind == "service"
        and record.status.get("phase") == "Running"
        and check.since is not None
        and objects.capture.at - check.since < MOMENTARY_S
    )
    if is_momentary:
        explanation = replace(explanation, caveat="its health check has only just begun to fail")
    if check.kind == "apiserver" and objects.snapshot.covers("Node") and objects.snapshot.covers("Pod"):
        is_momentary = True
        explanation = replace(explanation, caveat="one readiness check failed, but the API served its lists")
    kind = _KINDS.get(check.kind, CHECK_LABELS[check.kind][0])
    return Failure(kind, check, explanation, is_momentary=is_momentary)


def _explain_node(node: Record, line: Line, objects: ObjectIndex, catalogue: Catalogue) -> Explanation:
    condition = node.condition("Ready")
    if str(condition.get("status")) == "Unknown":
        return explain("node-unreachable", line, source="its Ready condition")
    if not condition.get("message"):
        return explain("node-not-ready", line, source=STATUS, role="symptom")
    warnings = [
        quote_event(event)
        for event in objects.list_events(node)
        if event.get("type") == "Warning" and objects.get_event_age(event) < RESTART_WINDOW_S
    ]
    explanation = explain("node-not-ready", line, *warnings[:1], source="its Ready condition")
    return refine(explanation, catalogue, subject="node", event="unhealthy")


def _explain_service(service: Record, line: Line, logs: LogIndex) -> Explanation:
    for log in logs.get_logs(service):
        errors = quote_messages(logs.find_last_errors(log))
        if errors and service.status.get("phase") != "Running" and logs.ends_in_error(log):
            return explain("service-fails", *errors, line, source=LOG, role="cause")
        if errors:
            return explain("service-fails", line, *errors[:2], source=STATUS)
    return explain("service-fails", line, source=STATUS, role="" if service.health.message else "symptom")


def find_node_pressure(objects: ObjectIndex, evidence: Evidence) -> Iterator[Failure]:
    """Yield the nodes that are Ready, but evict or reject pods for lack of a resource."""
    for node in objects.snapshot.get_records("Node"):
        conditions = [node.condition(name) for name in PRESSURES]
        condition = next((one for one in conditions if str(one.get("status")) == "True"), None)
        if condition is None or node.health.state != "up":
            continue
        name = evidence.resolve_name(node.name)
        pressure = as_string(condition.get("type"))
        since = unix_time(condition.get("lastTransitionTime"))
        check = StatusCheck("pressure", name, name, False, pressure, since, node.source, record=node)
        line = Line(node.source, f"{pressure}: {as_string(condition.get('message'))}")
        yield Failure("Node", check, explain("runs-low", line, source="its condition", detail=pressure))
