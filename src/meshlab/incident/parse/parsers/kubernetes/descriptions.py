"""``kubectl describe`` of pods and nodes, given back the shape that the API has for them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.incident.parse.parsers.kubernetes.fields import number, part


def described(tree: Mapping[str, Any]) -> dict[str, Any]:
    """Gives the object that a description is of, as far as a reader of objects needs it.

    Notes
    -----
    Columns of a node's conditions: type, status, last heartbeat, last transition, reason, message; of a pod's: type
    and status (pkg/describe/describe.go).
    """
    meta = {
        "name": tree.get("Name"),
        "namespace": tree.get("Namespace"),
        "creationTimestamp": tree.get("CreationTimestamp"),
    }
    # People leave parts out: then the rows stand under another heading.
    tables = (_rows(one) for one in tree.values())
    rows = next((found for found in tables if found and found[0][:2] == ["Type", "Status"]), [])
    conditions = [dict(zip(_CONDITION, row, strict=False)) for row in rows if row[0] not in ("Type", "----")]
    if "System Info" in tree or "Roles" in tree:
        info = {
            "kubeletVersion": part(tree, "System Info").get("Kubelet Version"),
            "bootID": part(tree, "System Info").get("Boot ID"),
        }
        spec: dict[str, Any] = {"unschedulable": tree.get("Unschedulable") == "true"}
        return {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": meta,
            "spec": spec,
            "status": {"conditions": conditions, "nodeInfo": info},
        }
    if "Containers" in tree and "Node" in tree:
        status = {
            "phase": str(tree.get("Status", "")).split(" ")[0],
            "reason": tree.get("Reason"),
            "containerStatuses": _containers(part(tree, "Containers")),
            "initContainerStatuses": _containers(part(tree, "Init Containers")),
        }
        node = str(tree["Node"]).split("/")[0]
        return {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": meta,
            "spec": {"nodeName": node},
            "status": status,
        }
    return {"apiVersion": "v1", "kind": "Object", "metadata": meta, "status": {"conditions": conditions}}


def _rows(tree: Any) -> list[list[str]]:
    """Gives the table below a heading; none where something else stands there, as in an object of another's making."""
    rows = tree.get(":rows") if isinstance(tree, Mapping) else None
    found = rows if isinstance(rows, list) else []
    return [
        row for row in found if isinstance(row, list) and row and all(isinstance(cell, str) for cell in row)
    ]


_CONDITION = ("type", "status", "lastHeartbeatTime", "lastTransitionTime", "reason", "message")


def _containers(tree: Mapping[str, Any]) -> list[dict[str, Any]]:
    return [
        {
            "name": name,
            "ready": one.get("Ready") == "True",
            "restartCount": number(one.get("Restart Count")) or 0,
            "state": _state(one.get("State")),
            "lastState": _state(one.get("Last State")),
        }
        for name, one in tree.items()
        if isinstance(one, Mapping)
    ]


def _state(tree: Any) -> dict[str, Any]:
    if not isinstance(tree, Mapping):
        return {}
    state = {
        "reason": tree.get("Reason"),
        "message": tree.get("Message"),
        "exitCode": number(tree.get("Exit Code")),
        "signal": number(tree.get("Signal")),
        "startedAt": tree.get("Started"),
        "finishedAt": tree.get("Finished"),
    }
    return {str(tree.get("", "")).lower(): state}
