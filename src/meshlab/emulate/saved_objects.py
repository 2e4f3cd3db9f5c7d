"""Convert the saved evidence of an incident into Kubernetes nodes, pods, namespaces and events.

`saved_cluster` serves these objects to kubectl. In an evidence row, `component` is the machine that a log line
comes from, and `actor` is the program that wrote it.
"""

import hashlib
import re
from collections.abc import Iterator
from typing import Any

from meshlab.emulate.kubernetes.objects.meta import format_timestamp
from meshlab.emulate.saved_logs import list_log_sources
from meshlab.incident.detect.chains.nodes import identify_chain
from meshlab.incident.record import Incident
from meshlab.model import State
from meshlab.review.interface import is_specified

Object = dict[str, Any]
PodLogSources = dict[tuple[str, str], tuple[str, str]]
"""Maps a pod's (namespace, name) to the (machine, program) whose log it presents."""

SYSTEM_NAMESPACE = "kube-system"
DEFAULT_NAMESPACE = "default"
_POD_PROGRAM_PATTERN = re.compile(r"etcd|vault|openbao|kube-.*|coredns|cilium.*|flannel.*")
"""Programs that are presented as pods, in addition to blockchain clients."""
_REASON_PATTERN = re.compile(r"[A-Z][A-Za-z]+")
_NON_EVENT_KINDS = ("", "sample", "state")
_WARNING_SEVERITIES = ("warning", "error", "critical")
_READY_STATUS = {State.UP: "True", State.DEGRADED: "True"}


def build_objects(incident: Incident, log_sources: PodLogSources) -> dict[str, list[Object]]:
    """Return the objects by plural resource name. Each list is ordered by time or name.

    Only known facts are included. An unobserved node has no conditions, every pod has phase Unknown, and
    machine properties that the topology merely assumes are omitted.
    """
    events = list(_build_events(incident, log_sources))
    pods = list(_build_pods(log_sources, _list_machine_names(incident)))
    nodes = [_build_node(incident, name) for name in _list_machine_names(incident)]
    names = sorted(
        {DEFAULT_NAMESPACE, SYSTEM_NAMESPACE, *(obj["metadata"]["namespace"] for obj in (*pods, *events))}
    )
    namespaces = [
        {**_build_base_object("Namespace", name), "spec": {}, "status": {"phase": "Active"}} for name in names
    ]
    return {"nodes": nodes, "pods": pods, "events": events, "namespaces": namespaces}


def map_pods_to_log_sources(incident: Incident) -> PodLogSources:
    log_sources = {}
    for component, actor in sorted(list_log_sources(incident)):
        if _POD_PROGRAM_PATTERN.fullmatch(actor) or identify_chain(actor):
            if identify_chain(actor):
                namespace = "chains"
            elif actor in ("vault", "openbao"):
                namespace = "vault"
            else:
                namespace = SYSTEM_NAMESPACE
            pod_name = _sanitize_name(component if component.startswith(actor) else f"{actor}-{component}")
            log_sources[namespace, pod_name] = component, actor
    return log_sources


def _list_machine_names(incident: Incident) -> list[str]:
    return [machine.name for machine in incident.topology.machines]


def _build_node(incident: Incident, name: str) -> Object:
    machine = incident.topology.machine(name)
    timeline = incident.timeline
    # Read the state just before the end of the timeline.
    state = timeline.state_at(name, max(0.0, timeline.horizon - 1e-6))
    ready_condition = (
        {"type": "Ready", "status": _READY_STATUS.get(state, "Unknown"), "reason": str(state)}
        if state
        else None
    )
    roles = {"node-role.kubernetes.io/control-plane": ""} if machine.role == "control-plane" else {}
    allocatable = {"cpu": str(machine.cores), "memory": str(int(machine.memory))}
    return {
        **_build_base_object("Node", name, labels=roles),
        "spec": {},
        "status": {
            "addresses": [{"type": "InternalIP", "address": machine.address}]
            if is_specified(machine, "address")
            else [],
            "conditions": [ready_condition] if ready_condition else [],
            "allocatable": allocatable if is_specified(machine, "cores") else {},
        },
    }


def _build_pods(log_sources: PodLogSources, machines: list[str]) -> Iterator[Object]:
    for (namespace, name), (component, actor) in log_sources.items():
        container = {"name": _sanitize_name(actor), "image": "saved"}
        # stern reads the log only of a container that has a state and an id.
        terminated = {
            "reason": "Saved",
            "message": "placeholder for a saved log; the container's real state is unknown",
            "containerID": f"saved://{_derive_uid('Pod', namespace, name)}",
        }
        yield {
            **_build_base_object("Pod", name, namespace, labels={"app": _sanitize_name(actor)}),
            "spec": {"nodeName": component if component in machines else "", "containers": [container]},
            "status": {
                "phase": "Unknown",
                "containerStatuses": [container | {"state": {"terminated": terminated}}],
            },
        }


def _build_events(incident: Incident, log_sources: PodLogSources) -> Iterator[Object]:
    machines = set(_list_machine_names(incident))
    pods_by_source = {source: key for key, source in log_sources.items()}
    for number, row in enumerate(incident.rows):
        if row.kind in _NON_EVENT_KINDS or not row.dated:
            continue
        namespace, pod = pods_by_source.get((row.component, row.actor), (DEFAULT_NAMESPACE, ""))
        if row.component in machines and not pod:
            # kubectl looks up a node's events with the node name as the UID.
            involved_object = {"kind": "Node", "name": row.component, "uid": row.component}
        else:
            name = pod or _sanitize_name(row.component)
            involved_object = {
                "kind": "Pod",
                "name": name,
                "namespace": namespace,
                "uid": _derive_uid("Pod", namespace, name),
            }
        timestamp = format_timestamp(row.time)
        reason = str(row.keys.get("reason", ""))
        yield {
            **_build_base_object(
                "Event", f"{_sanitize_name(row.component or 'incident')}.{number:08x}", namespace, timestamp
            ),
            "involvedObject": involved_object,
            "reason": reason
            if _REASON_PATTERN.fullmatch(reason)
            else "".join(map(str.capitalize, row.kind.split("-"))),
            "message": f"{row.text} [{row.evidence}]",
            "type": "Warning" if row.severity in _WARNING_SEVERITIES else "Normal",
            "source": {"component": row.actor, "host": row.component},
            "firstTimestamp": timestamp,
            "lastTimestamp": timestamp,
            "count": 1,
        }


def _build_base_object(
    kind: str,
    name: str,
    namespace: str = "",
    created_at: str | None = None,
    labels: dict[str, str] | None = None,
) -> Object:
    uid = _derive_uid(kind, namespace, name)
    metadata: Object = {"name": name, "uid": uid, "resourceVersion": "1", "creationTimestamp": created_at}
    metadata |= {"namespace": namespace} if namespace else {}
    metadata |= {"labels": labels} if labels else {}
    return {"kind": kind, "apiVersion": "v1", "metadata": metadata}


def _derive_uid(kind: str, namespace: str, name: str) -> str:
    return hashlib.sha256(f"{kind}/{namespace}/{name}".encode()).hexdigest()[:32]


def _sanitize_name(text: str) -> str:
    """Convert text to a valid Kubernetes object name."""
    return re.sub(r"[^a-z0-9.-]+", "-", text.lower()).strip("-.") or "unknown"
