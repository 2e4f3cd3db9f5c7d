"""Convert Kubernetes API objects to records of their current state and past transitions.

A listing does not say when it was taken, so state records have no timestamp. Transitions in the status do.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from meshlab.base.parsing import strip_positions
from meshlab.importers.snapshot import Record, kubernetes_record
from meshlab.importers.snapshot.files.descriptions import records_from_description
from meshlab.importers.snapshot.files.objects import kind_by_shape
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.incident.parse.parsers.classifier import UNCLASSIFIED
from meshlab.incident.parse.parsers.interface import Item, LogRecord
from meshlab.incident.parse.parsers.kubernetes import events
from meshlab.incident.parse.parsers.kubernetes.fields import (
    format_subject,
    get_mapping,
    get_objects,
    parse_integer,
    parse_kubernetes_time,
)
from meshlab.incident.parse.parsers.kubernetes.messages import MESSAGE_CLASSIFIER
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import ParsedTimestamp

_POSITIVE_CONDITIONS = frozenset(
    ("Ready", "Available", "Healthy", "Initialized", "Established", "Progressing", "Synced", "Reconciled")
)
_IGNORED_CONDITIONS = frozenset(
    ("PodScheduled", "ContainersReady", "PodReadyToStartContainers", "DisruptionAllowed")
)


_TIMESTAMP = r"[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d [+-]\d{4}"
_CONDITION_ROW_PATTERN = re.compile(
    rf"\s+(?P<type>[A-Z]\w+)\s+(?P<status>True|False|Unknown)\s+{_TIMESTAMP}\s+(?P<lastTransitionTime>{_TIMESTAMP})"
    r"\s+(?P<reason>[A-Z]\w+)\s+(?P<message>\S.*)"
)


def parse_object(item: Item) -> Iterable[LogRecord] | None:
    """Parse a Kubernetes object. Return None for lists and other documents."""
    meta = get_mapping(item, "metadata")
    spec = get_mapping(item, "spec")
    status = get_mapping(item, "status")
    if not meta.get("name") or isinstance(item.get("items"), list):
        return None
    kind = str(item.get("kind") or "")
    if not kind and "containerStatuses" in status:
        kind = "Pod"
    elif not kind and "podCIDR" in spec:
        kind = "Node"
    elif not kind:
        kind = "Lease" if "holderIdentity" in spec else kind_by_shape(dict(item))
    if kind in KUBERNETES_KINDS or kind == "ConfigMap":
        return convert_to_log_records(kubernetes_record(kind, strip_positions(item), ""))
    return _convert_generic(kind, meta, status) if kind and item.get("apiVersion") else None


def parse_description(text: str) -> Iterable[LogRecord]:
    """Return the log records of one object in the output of ``kubectl describe``, without its events."""
    if records := records_from_description(text, ""):
        return convert_to_log_records(records[0])
    name = text.partition("\n")[0].removeprefix("Name:").strip()
    return _convert_generic("Object", {"name": name}, {})


def convert_to_log_records(record: Record) -> Iterator[LogRecord]:
    """Yield the state of an object, which carries its record, then the timed events that its status retains."""
    meta = {**get_mapping(record.data, "metadata"), "name": record.name}
    spec = get_mapping(record.data, "spec")
    if record.kind == "Pod":
        log_records = _convert_pod(record)
    elif record.kind == "Node":
        log_records = _convert_node(record)
    elif record.kind == "Lease" and "holderIdentity" in spec:
        log_records = _convert_lease(meta, spec)
    else:
        log_records = _convert_generic(record.kind, meta, record.status)
    yield with_state(next(log_records), record)
    yield from log_records


def get_pod_level(pod: Record) -> str:
    """Return the log level of a pod's state."""
    failed = pod.health.state == "down" or pod.status.get("phase") == "Failed"
    return "warning" if failed else "info"


def get_node_role(node: Record) -> str:
    """Return ``control-plane`` or ``worker``."""
    labels = (f"node-role.kubernetes.io/{role}" for role in ("control-plane", "controlplane", "master"))
    return "control-plane" if any(label in node.labels for label in labels) else "worker"


def parse_watch_event(change: str, item: Item) -> Iterable[LogRecord] | None:
    """Parse an ADDED, MODIFIED or DELETED notification."""
    log_records = parse_object(item)
    if change != "DELETED" or log_records is None:
        return log_records
    kind = str(item.get("kind", ""))
    name = str(get_mapping(item, "metadata").get("name", ""))
    text = f"{kind.lower()} {name} was deleted"
    return (LogRecord(text, None, "notice", "kubectl", format_subject(kind, name), kind="deleted"),)


def _convert_pod(pod: Record) -> Iterator[LogRecord]:
    meta = get_mapping(pod.data, "metadata")
    spec = get_mapping(pod.data, "spec")
    status = pod.status
    name = pod.name
    subject = format_subject("Pod", pod.name)
    containers = get_objects(status, "containerStatuses")
    ready = sum(container.get("ready") is True for container in containers)
    restarts = sum(parse_integer(container.get("restartCount")) or 0 for container in containers)
    phase = str(status.get("phase") or "Unknown")
    has_reason = pod.health.state != "unknown" and pod.health.reason not in (phase, "NotReady")
    reason = pod.health.reason if has_reason else ""
    node_suffix = f" on {spec['nodeName']}" if spec.get("nodeName") else ""
    fields = _make_fields(
        meta,
        phase=phase,
        reason=reason,
        ready=ready,
        containers=len(containers),
        restarts=restarts,
        node=spec.get("nodeName"),
    )
    text = f"pod {name}{node_suffix}: {phase}{', ' + reason if reason else ''}, "
    text += f"{ready} of {len(containers)} ready, {restarts} restarts"
    if not pod.condition("Ready") and pod.health.message:
        text += f": {pod.health.message}"
    yield LogRecord(text, None, get_pod_level(pod), "kubectl", subject, "state", fields)
    for container in (*get_objects(status, "initContainerStatuses"), *containers):
        container_name = str(container.get("name", ""))
        for state in ("lastState", "state"):
            if terminated := get_mapping(get_mapping(container, state), "terminated"):
                yield _convert_termination(name, subject, container_name, terminated, fields)
        if started_at := get_mapping(get_mapping(container, "state"), "running").get("startedAt"):
            text = f"pod {name}: container {container_name} started"
            yield LogRecord(
                text, parse_kubernetes_time(started_at), "info", "kubelet", subject, "started", fields
            )
    yield from _convert_conditions("Pod", name, status)
    grace_s = parse_integer(meta.get("deletionGracePeriodSeconds")) or 0
    # This is the end of the grace period.
    if deadline := parse_kubernetes_time(meta.get("deletionTimestamp")):
        timestamp = ParsedTimestamp(deadline.seconds - grace_s, deadline.resolution)
        text = f"pod {name} was to be deleted within {grace_s} s"
        yield LogRecord(text, timestamp, "notice", "kube-apiserver", subject, kind="deleted", fields=fields)


def _convert_termination(
    pod: str, subject: str, container: str, terminated: Item, fields: Mapping[str, Any]
) -> LogRecord:
    """Return the record of a terminated container, dated at its exit."""
    code = parse_integer(terminated.get("exitCode")) or 0
    reason = str(terminated.get("reason") or "")
    kind, level = ("stopped", "notice") if code == 0 else ("crash", "error")
    if reason == "OOMKilled":
        kind = "oom-kill"
        level = "critical"
    # Signal 9 is SIGKILL, which gives exit code 128 + 9.
    elif code == 137 or parse_integer(terminated.get("signal")) == 9:
        kind = "killed"
    text = f"pod {pod}: container {container} terminated: {reason or 'no reason'}, exit code {code}"
    text += f", {terminated['message']}" if terminated.get("message") else ""
    started_at = parse_kubernetes_time(terminated.get("startedAt"))
    finished_at = parse_kubernetes_time(terminated.get("finishedAt"))
    runtime = {"ran": finished_at.seconds - started_at.seconds} if started_at and finished_at else {}
    fields = {**fields, "container": container, "code": code, "reason": reason, **runtime}
    return LogRecord(text, finished_at, level, "kubelet", subject, kind=kind, fields=fields)


def _convert_node(node: Record) -> Iterator[LogRecord]:
    meta = get_mapping(node.data, "metadata")
    spec = get_mapping(node.data, "spec")
    status = node.status
    name = node.name
    state = node.condition("Ready")
    ready = str(state.get("status") or "Unknown")
    cordoned = spec.get("unschedulable") is True
    heartbeat = parse_kubernetes_time(state.get("lastHeartbeatTime"))
    info = get_mapping(status, "nodeInfo")
    taints = [f"{entry.get('key')}:{entry.get('effect')}" for entry in get_objects(spec, "taints")]
    fields = _make_fields(
        meta,
        ready=ready,
        cordoned=cordoned,
        taints=taints,
        version=info.get("kubeletVersion"),
        boot=info.get("bootID"),
        # The time of the kubelet's last heartbeat.
        heard=heartbeat and heartbeat.seconds,
    )
    readiness = {"True": "ready", "False": "not ready"}.get(ready, "status unknown")
    details = [readiness, "cordoned", *taints] if cordoned else [readiness, *taints]
    text = f"node {name}: {', '.join(details)}"
    addresses = (
        entry.get("address")
        for entry in get_objects(status, "addresses")
        if entry.get("type") == "InternalIP"
    )
    inventory = _make_fields(
        meta,
        seen=heartbeat and heartbeat.seconds,
        address=next(addresses, None),
        role=get_node_role(node) if node.labels else None,
    )
    level = "info" if node.health.state == "up" else "error"
    yield LogRecord(text, None, level, "kubectl", name, "state", fields | inventory)
    if created_at := parse_kubernetes_time(meta.get("creationTimestamp")):
        yield LogRecord(
            f"node {name} was registered", created_at, "notice", "kube-apiserver", name, "change", fields
        )
    yield from _convert_conditions("Node", name, status)


def _convert_lease(meta: Item, spec: Item) -> Iterator[LogRecord]:
    name = str(meta["name"])
    holder = str(spec["holderIdentity"] or "nobody")
    subject = name if meta.get("namespace") == "kube-node-lease" else format_subject("Lease", name)
    fields = _make_fields(
        meta,
        holder=holder,
        transitions=parse_integer(spec.get("leaseTransitions")),
        seconds=spec.get("leaseDurationSeconds"),
    )
    renewed_at = parse_kubernetes_time(spec.get("renewTime"))
    acquired_at = parse_kubernetes_time(spec.get("acquireTime"))
    yield LogRecord(
        f"lease {name} was last renewed, by {holder}", renewed_at, "info", "kubectl", subject, "state", fields
    )
    if acquired_at:
        yield LogRecord(
            f"lease {name} was taken by {holder}", acquired_at, "notice", "kubectl", subject, "lease", fields
        )


def _convert_generic(kind: str, meta: Item, status: Item) -> Iterator[LogRecord]:
    name = str(meta["name"])
    counts = {
        key: value for key, value in status.items() if isinstance(value, int) and not isinstance(value, bool)
    }
    phase = status.get("phase")
    details = [str(phase)] if phase else []
    details += [f"{key} {value}" for key, value in counts.items() if key != "observedGeneration"]
    text = f"{kind.lower()} {name}: {', '.join(details) or 'exists'}"
    fields = _make_fields(meta, **{**counts, "phase": phase})
    yield LogRecord(text, None, "info", "kubectl", format_subject(kind, name), kind="state", fields=fields)
    yield from _convert_conditions(kind, name, status)


def _convert_conditions(kind: str, name: str, status: Item) -> Iterator[LogRecord]:
    """Yield the last transition of the Ready condition and of each abnormal condition."""
    for entry in get_objects(status, "conditions"):
        condition_type = str(entry.get("type"))
        state = str(entry.get("status"))
        timestamp = parse_kubernetes_time(entry.get("lastTransitionTime"))
        is_normal = (condition_type in _POSITIVE_CONDITIONS) == (state == "True") and state != "Unknown"
        if (
            timestamp is None
            or condition_type in _IGNORED_CONDITIONS
            or (is_normal and condition_type != "Ready")
            or entry.get("reason") == "PodCompleted"  # a pod that succeeded stops being Ready
        ):
            continue
        reason = str(entry.get("reason") or "")
        message = str(entry.get("message") or "")
        healthy = condition_type in _POSITIVE_CONDITIONS and state == "True"
        record = events.make_event_record(
            reason, message or reason, kind, name, timestamp, warning=not healthy
        )
        is_unready = condition_type == "Ready" and not healthy
        classification = MESSAGE_CLASSIFIER.classify(message) if is_unready else UNCLASSIFIED
        failure = classification.kind or ("overload" if "Pressure" in condition_type else "unhealthy")
        event_kind, level = ("healthy", "notice") if healthy else (failure, "error")
        fields = {**record.fields, **classification.fields, "condition": condition_type, "state": state}
        subject = f"{kind.lower()} {name}".strip()
        text = f"{subject}: {condition_type} became {state}: {message or reason}".rstrip(": ")
        yield record._replace(text=text, kind=event_kind, level=level, fields=fields, program="kubectl")


def parse_condition_line(text: str) -> LogRecord | None:
    """Parse a condition row of ``kubectl describe node`` that was pasted without the node name."""
    match = _CONDITION_ROW_PATTERN.match(text)
    if match is None:
        return None
    record = next(_convert_conditions("Node", "", {"conditions": [match.groupdict()]}), None)
    return record or LogRecord(" ".join(text.split()), None, "info", "kubectl")


def _make_fields(meta: Item, /, **fields: Any) -> dict[str, Any]:
    candidates = {"namespace": meta.get("namespace"), "uid": meta.get("uid"), **fields}
    return {key: value for key, value in candidates.items() if value not in (None, "", [])}
