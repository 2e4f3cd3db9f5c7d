"""Convert an incident into Kubernetes nodes, pods, namespaces and events."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from typing import Any

from meshlab.emulate.kubernetes.node.podstatus import stamp
from meshlab.emulate.saved_logs import who_spoke
from meshlab.incident.detect.chains.nodes import chain
from meshlab.incident.record import Incident
from meshlab.model import State
from meshlab.review.interface import stated

Object = dict[str, Any]
Programs = dict[tuple[str, str], tuple[str, str]]
"""Maps a pod's (namespace, name) to the (machine, program) whose log it presents."""

SYSTEM = "kube-system"
ALL = "default"
_IN_PODS = re.compile(r"etcd|vault|openbao|kube-.*|coredns|cilium.*|flannel.*")
"""Programs that are presented as pods, in addition to blockchain clients."""
_REASON = re.compile(r"[A-Z][A-Za-z]+")
_NOT_EVENTS = ("", "sample", "state")
_WARNS = ("warning", "error", "critical")
_READY = {State.UP: "True", State.DEGRADED: "True"}


def objects(incident: Incident, spoke: Programs) -> dict[str, list[Object]]:
    """Return the objects by plural resource name. Each list is ordered by time or name.

    Only known facts are included. An unobserved node has no conditions, every pod has phase Unknown, and
    machine properties that the topology merely assumes are omitted.
    """
    events = list(_events(incident, spoke))
    pods = list(_pods(spoke, _machines(incident)))
    nodes = [_node(incident, name) for name in _machines(incident)]
    names = sorted({ALL, SYSTEM, *(obj["metadata"]["namespace"] for obj in (*pods, *events))})
    namespaces = [{**_meta("Namespace", name), "spec": {}, "status": {"phase": "Active"}} for name in names]
    return {"nodes": nodes, "pods": pods, "events": events, "namespaces": namespaces}


def programs(incident: Incident) -> Programs:
    log_sources = {}
    for component, actor in sorted(who_spoke(incident)):
        if _IN_PODS.fullmatch(actor) or chain(actor):
            if chain(actor):
                namespace = "chains"
            elif actor in ("vault", "openbao"):
                namespace = "vault"
            else:
                namespace = SYSTEM
            pod_name = _named(component if component.startswith(actor) else f"{actor}-{component}")
            log_sources[namespace, pod_name] = component, actor
    return log_sources


def _machines(incident: Incident) -> list[str]:
    return [machine.name for machine in incident.topology.machines]


def _node(incident: Incident, name: str) -> Object:
    machine = incident.topology.machine(name)
    observed = incident.timeline
    state = observed.state_at(name, max(0.0, observed.horizon - 1e-6))
    ready = {"type": "Ready", "status": _READY.get(state, "Unknown"), "reason": str(state)} if state else None
    roles = {"node-role.kubernetes.io/control-plane": ""} if machine.role == "control-plane" else {}
    allocatable = {"cpu": str(machine.cores), "memory": str(int(machine.memory))}
    return {
        **_meta("Node", name, labels=roles),
        "spec": {},
        "status": {
            "addresses": [{"type": "InternalIP", "address": machine.address}]
            if stated(machine, "address")
            else [],
            "conditions": [ready] if ready else [],
            "allocatable": allocatable if stated(machine, "cores") else {},
        },
    }


def _pods(spoke: Programs, machines: list[str]) -> Iterator[Object]:
    for (namespace, name), (component, actor) in spoke.items():
        container = {"name": _named(actor), "image": "saved"}
        # stern reads the log only of a container that has a state and an id.
        terminated = {
            "reason": "Saved",
            "message": "placeholder for a saved log; the container's real state is unknown",
            "containerID": f"saved://{_uid('Pod', namespace, name)}",
        }
        yield {
            **_meta("Pod", name, namespace, labels={"app": _named(actor)}),
            "spec": {"nodeName": component if component in machines else "", "containers": [container]},
            "status": {
                "phase": "Unknown",
                "containerStatuses": [container | {"state": {"terminated": terminated}}],
            },
        }


def _events(incident: Incident, spoke: Programs) -> Iterator[Object]:
    machines = set(_machines(incident))
    pods_by_source = {source: key for key, source in spoke.items()}
    for number, row in enumerate(incident.rows):
        if row.kind in _NOT_EVENTS or not row.dated:
            continue
        namespace, pod = pods_by_source.get((row.component, row.actor), (ALL, ""))
        if row.component in machines and not pod:
            # kubectl looks up a node's events with the node name as the UID.
            involved_object = {"kind": "Node", "name": row.component, "uid": row.component}
        else:
            name = pod or _named(row.component)
            involved_object = {
                "kind": "Pod",
                "name": name,
                "namespace": namespace,
                "uid": _uid("Pod", namespace, name),
            }
        timestamp = stamp(row.time)
        reason = str(row.keys.get("reason", ""))
        yield {
            **_meta("Event", f"{_named(row.component or 'incident')}.{number:08x}", namespace, timestamp),
            "involvedObject": involved_object,
            "reason": reason
            if _REASON.fullmatch(reason)
            else "".join(map(str.capitalize, row.kind.split("-"))),
            "message": f"{row.text} [{row.evidence}]",
            "type": "Warning" if row.severity in _WARNS else "Normal",
            "source": {"component": row.actor, "host": row.component},
            "firstTimestamp": timestamp,
            "lastTimestamp": timestamp,
            "count": 1,
        }


def _meta(
    kind: str, name: str, namespace: str = "", at: str | None = None, labels: dict[str, str] | None = None
) -> Object:
    uid = _uid(kind, namespace, name)
    metadata: Object = {"name": name, "uid": uid, "resourceVersion": "1", "creationTimestamp": at}
    metadata |= {"namespace": namespace} if namespace else {}
    metadata |= {"labels": labels} if labels else {}
    return {"kind": kind, "apiVersion": "v1", "metadata": metadata}


def _uid(kind: str, namespace: str, name: str) -> str:
    return hashlib.sha256(f"{kind}/{namespace}/{name}".encode()).hexdigest()[:32]


def _named(text: str) -> str:
    """Convert text to a valid Kubernetes object name."""
    return re.sub(r"[^a-z0-9.-]+", "-", text.lower()).strip("-.") or "unknown"
