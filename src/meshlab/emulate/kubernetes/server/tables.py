"""Server-side tables for ``kubectl get``, with the same columns as kube-apiserver."""

import time
from collections.abc import Callable
from typing import Any

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.resources import ApiResource
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.kubernetes.storage.events import to_core_event

Cell = Any
Column = tuple[str, str, int]
"""(name, type, priority); priority 1 is shown only with ``-o wide``."""


def format_age(timestamp: str | None) -> str:
    """Format the time since a timestamp like kubectl, for example ``5d3h``."""
    if not timestamp:
        return "<unknown>"
    return format_duration(time.time() - meta.parse_time(timestamp))


def _get_age(item: Object) -> str:
    return format_age(item["metadata"].get("creationTimestamp"))


def format_duration(seconds: float) -> str:
    """Format a duration in kubectl's short form."""
    total = int(max(0.0, seconds))
    minutes = total // 60
    hours = total // 3600
    days = total // 86400
    if total < 120:
        return f"{total}s"
    if minutes < 10:
        return f"{minutes}m{total % 60}s" if total % 60 else f"{minutes}m"
    if minutes < 180:
        return f"{minutes}m"
    if hours < 8:
        return f"{hours}h{minutes % 60}m" if minutes % 60 else f"{hours}h"
    if hours < 48:
        return f"{hours}h"
    if days < 8:
        return f"{days}d{hours % 24}h" if hours % 24 else f"{days}d"
    if days < 730:
        return f"{days}d"
    return f"{days // 365}y{days % 365}d"


def format_pod_status(pod: Object) -> str:
    """The STATUS column of a pod."""
    status = pod.get("status", {})
    reason = status.get("reason") or status.get("phase", "Unknown")
    statuses = status.get("containerStatuses") or []
    for entry in reversed(statuses):
        state = entry.get("state") or {}
        if (state.get("waiting") or {}).get("reason"):
            reason = state["waiting"]["reason"]
        elif "terminated" in state:
            terminated = state["terminated"]
            reason = terminated.get("reason") or f"ExitCode:{terminated.get('exitCode', 0)}"
    if pod["metadata"].get("deletionTimestamp"):
        return "Unknown" if status.get("reason") == "NodeLost" else "Terminating"
    return str(reason)


def _format_restarts(pod: Object) -> str:
    statuses = pod.get("status", {}).get("containerStatuses") or []
    count = sum(status.get("restartCount", 0) for status in statuses)
    finish_times = [
        status["lastState"]["terminated"]["finishedAt"]
        for status in statuses
        if (status.get("lastState") or {}).get("terminated", {}).get("finishedAt")
    ]
    return f"{count} ({format_age(max(finish_times))} ago)" if count and finish_times else str(count)


def _build_pod_cells(pod: Object) -> list[Cell]:
    status = pod.get("status", {})
    spec = pod.get("spec", {})
    statuses = status.get("containerStatuses") or []
    ready_count = sum(bool(s.get("ready")) for s in statuses)
    return [
        f"{ready_count}/{len(spec.get('containers') or ())}",
        format_pod_status(pod),
        _format_restarts(pod),
        _get_age(pod),
        status.get("podIP") or "<none>",
        spec.get("nodeName") or "<none>",
        status.get("nominatedNodeName") or "<none>",
        "<none>",
    ]


def format_node_roles(node: Object) -> str:
    """The ROLES column of a node."""
    prefix = "node-role.kubernetes.io/"
    labels = node["metadata"].get("labels") or {}
    return ",".join(sorted(k.removeprefix(prefix) for k in labels if k.startswith(prefix))) or "<none>"


def _build_node_cells(node: Object) -> list[Cell]:
    ready_condition = meta.find_condition(node, "Ready")
    if ready_condition is None:
        states = ["Unknown"]
    else:
        states = ["Ready" if ready_condition["status"] == "True" else "NotReady"]
    if node.get("spec", {}).get("unschedulable"):
        states.append("SchedulingDisabled")
    status = node.get("status", {})
    info = status.get("nodeInfo") or {}
    addresses = {a["type"]: a["address"] for a in status.get("addresses") or ()}
    return [
        ",".join(states),
        format_node_roles(node),
        _get_age(node),
        info.get("kubeletVersion", ""),
        addresses.get("InternalIP", "<none>"),
        addresses.get("ExternalIP", "<none>"),
        info.get("osImage", "<unknown>"),
        info.get("kernelVersion", "<unknown>"),
        info.get("containerRuntimeVersion", "<unknown>"),
    ]


def _format_selector(selector: Object | None) -> str:
    labels = (selector or {}).get("matchLabels", selector) or {}
    return ",".join(f"{k}={v}" for k, v in sorted(labels.items())) or "<none>"


def _build_service_cells(service: Object) -> list[Cell]:
    spec = service.get("spec", {})
    ports = ",".join(
        f"{p['port']}:{p['nodePort']}/{p['protocol']}"
        if p.get("nodePort")
        else f"{p['port']}/{p['protocol']}"
        for p in spec.get("ports") or ()
    )
    return [
        spec.get("type", "<unknown>"),
        spec.get("clusterIP") or "<none>",
        spec.get("externalName") or "<none>",
        ports or "<none>",
        _get_age(service),
        _format_selector(spec.get("selector")),
    ]


def _format_containers_and_images(item: Object) -> tuple[str, str]:
    containers = item["spec"]["template"]["spec"].get("containers") or ()
    return ",".join(c["name"] for c in containers), ",".join(c["image"] for c in containers)


def _build_stateful_set_cells(item: Object) -> list[Cell]:
    status = item.get("status", {})
    return [
        f"{status.get('readyReplicas', 0)}/{item['spec'].get('replicas', 1)}",
        _get_age(item),
        *_format_containers_and_images(item),
    ]


def _build_deployment_cells(item: Object) -> list[Cell]:
    status = item.get("status", {})
    return [
        f"{status.get('readyReplicas', 0)}/{item['spec'].get('replicas', 1)}",
        status.get("updatedReplicas", 0),
        status.get("availableReplicas", 0),
        _get_age(item),
        *_format_containers_and_images(item),
        _format_selector(item["spec"].get("selector")),
    ]


def _build_replica_set_cells(item: Object) -> list[Cell]:
    status = item.get("status", {})
    return [
        item["spec"].get("replicas", 1),
        status.get("replicas", 0),
        status.get("readyReplicas", 0),
        _get_age(item),
        *_format_containers_and_images(item),
        _format_selector(item["spec"].get("selector")),
    ]


def _build_daemon_set_cells(item: Object) -> list[Cell]:
    status = item.get("status", {})
    return [
        status.get("desiredNumberScheduled", 0),
        status.get("currentNumberScheduled", 0),
        status.get("numberReady", 0),
        status.get("updatedNumberScheduled", 0),
        status.get("numberAvailable", 0),
        _format_selector(item["spec"]["template"]["spec"].get("nodeSelector")),
        _get_age(item),
        *_format_containers_and_images(item),
        _format_selector(item["spec"].get("selector")),
    ]


_ACCESS_MODE_ABBREVIATIONS = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}


def _format_access_modes(modes: list[str] | None) -> str:
    return ",".join(_ACCESS_MODE_ABBREVIATIONS.get(mode, mode) for mode in modes or ())


def _build_claim_cells(item: Object) -> list[Cell]:
    spec = item.get("spec", {})
    status = item.get("status", {})
    is_bound = bool(spec.get("volumeName"))
    phase = "Terminating" if item["metadata"].get("deletionTimestamp") else status.get("phase", "")
    return [
        phase,
        spec.get("volumeName", ""),
        (status.get("capacity") or {}).get("storage", "") if is_bound else "",
        _format_access_modes(status.get("accessModes")) if is_bound else "",
        spec.get("storageClassName") or "",
        "<unset>",
        _get_age(item),
        spec.get("volumeMode", "<unset>"),
    ]


def _build_volume_cells(item: Object) -> list[Cell]:
    spec = item.get("spec", {})
    status = item.get("status", {})
    claim = spec.get("claimRef")
    phase = "Terminating" if item["metadata"].get("deletionTimestamp") else status.get("phase", "")
    return [
        (spec.get("capacity") or {}).get("storage", ""),
        _format_access_modes(spec.get("accessModes")),
        spec.get("persistentVolumeReclaimPolicy", ""),
        phase,
        f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else "",
        spec.get("storageClassName", ""),
        "<unset>",
        status.get("reason", ""),
        _get_age(item),
        spec.get("volumeMode", "<unset>"),
    ]


def _build_namespace_cells(item: Object) -> list[Cell]:
    return [item.get("status", {}).get("phase", ""), _get_age(item)]


def _build_data_count_cells(item: Object) -> list[Cell]:
    count = len(item.get("data") or {}) + len(item.get("binaryData") or {})
    return [count, _get_age(item)]


def _build_secret_cells(item: Object) -> list[Cell]:
    return [item.get("type", ""), *_build_data_count_cells(item)]


def _build_event_cells(item: Object) -> list[Cell]:
    if "regarding" in item:
        item = to_core_event(item)
    involved_object = item.get("involvedObject") or {}
    source = item.get("source") or {}
    series = item.get("series") or {}
    last_seen = series.get("lastObservedTime") or item.get("lastTimestamp") or item.get("eventTime")
    first_seen = item.get("firstTimestamp") or item.get("eventTime")
    source_text = source.get("component") or item.get("reportingComponent", "")
    if source.get("host"):
        source_text = f"{source_text}, {source['host']}"
    return [
        format_age(last_seen),
        item.get("type", ""),
        item.get("reason", ""),
        f"{involved_object.get('kind', '').lower()}/{involved_object.get('name', '')}",
        involved_object.get("fieldPath", ""),
        source_text,
        (item.get("message") or "").strip(),
        format_age(first_seen),
        series.get("count") or item.get("count") or 1,
        item["metadata"]["name"],
    ]


def _build_lease_cells(item: Object) -> list[Cell]:
    return [item.get("spec", {}).get("holderIdentity", ""), _get_age(item)]


def _build_budget_cells(item: Object) -> list[Cell]:
    spec = item.get("spec", {})
    limits = [
        spec.get(field) if spec.get(field) is not None else "N/A"
        for field in ("minAvailable", "maxUnavailable")
    ]
    return [*map(str, limits), item.get("status", {}).get("disruptionsAllowed", 0), _get_age(item)]


def _build_storage_class_cells(item: Object) -> list[Cell]:
    return [
        item.get("provisioner", ""),
        item.get("reclaimPolicy", "Delete"),
        item.get("volumeBindingMode", "Immediate"),
        bool(item.get("allowVolumeExpansion")),
        _get_age(item),
    ]


def _build_endpoints_cells(item: Object) -> list[Cell]:
    addresses = []
    for subset in item.get("subsets") or ():
        for port in subset.get("ports") or ():
            addresses += [f"{a['ip']}:{port['port']}" for a in subset.get("addresses") or ()]
    text = ",".join(addresses[:3]) + (f" + {len(addresses) - 3} more..." if len(addresses) > 3 else "")
    return [text or "<none>", _get_age(item)]


def _build_endpoint_slice_cells(item: Object) -> list[Cell]:
    ports = ",".join(str(p.get("port", "*")) for p in item.get("ports") or ()) or "<unset>"
    addresses = [address for endpoint in item.get("endpoints") or () for address in endpoint["addresses"]]
    text = ",".join(addresses[:3]) + (f" + {len(addresses) - 3} more..." if len(addresses) > 3 else "")
    return [item.get("addressType", ""), ports, text or "<unset>", _get_age(item)]


def _build_service_account_cells(item: Object) -> list[Cell]:
    return [_get_age(item)]


def _build_role_binding_cells(item: Object) -> list[Cell]:
    reference = item.get("roleRef", {})
    subjects = item.get("subjects") or ()

    def format_subjects(kind: str) -> str:
        matching = [s for s in subjects if s.get("kind") == kind]
        return ", ".join(
            f"{s['namespace']}/{s['name']}" if s.get("namespace") else s["name"] for s in matching
        )

    return [
        f"{reference.get('kind', '')}/{reference.get('name', '')}",
        _get_age(item),
        format_subjects("User"),
        format_subjects("Group"),
        format_subjects("ServiceAccount"),
    ]


def _build_created_at_cells(item: Object) -> list[Cell]:
    return [item["metadata"].get("creationTimestamp", "")]


def _build_network_policy_cells(item: Object) -> list[Cell]:
    return [_format_selector(item.get("spec", {}).get("podSelector")), _get_age(item)]


def _build_priority_class_cells(item: Object) -> list[Cell]:
    return [
        item.get("value", 0),
        bool(item.get("globalDefault")),
        _get_age(item),
        item.get("preemptionPolicy", "PreemptLowerPriority"),
    ]


def _parse_columns(text: str) -> list[Column]:
    """Parse column names separated by ``|``. The prefix ``+`` marks a wide column, and ``#`` an integer column."""
    columns = []
    for name in text.split("|"):
        wide = name.startswith("+")
        name = name.lstrip("+")
        kind = "integer" if name.startswith("#") else "string"
        columns.append((name.lstrip("#"), kind, 1 if wide else 0))
    return columns


_TABLES: dict[str, tuple[str, Callable[[Object], list[Cell]]]] = {
    "Pod": ("Ready|Status|Restarts|Age|+IP|+Node|+Nominated Node|+Readiness Gates", _build_pod_cells),
    "Node": (
        "Status|Roles|Age|Version|+Internal-IP|+External-IP|+OS-Image|+Kernel-Version|+Container-Runtime",
        _build_node_cells,
    ),
    "Service": ("Type|Cluster-IP|External-IP|Port(s)|Age|+Selector", _build_service_cells),
    "StatefulSet": ("Ready|Age|+Containers|+Images", _build_stateful_set_cells),
    "Deployment": ("Ready|#Up-to-date|#Available|Age|+Containers|+Images|+Selector", _build_deployment_cells),
    "ReplicaSet": ("#Desired|#Current|#Ready|Age|+Containers|+Images|+Selector", _build_replica_set_cells),
    "DaemonSet": (
        "#Desired|#Current|#Ready|#Up-to-date|#Available|Node Selector|Age|+Containers|+Images|+Selector",
        _build_daemon_set_cells,
    ),
    "PersistentVolumeClaim": (
        "Status|Volume|Capacity|Access Modes|StorageClass|VolumeAttributesClass|Age|+VolumeMode",
        _build_claim_cells,
    ),
    "PersistentVolume": (
        "Capacity|Access Modes|Reclaim Policy|Status|Claim|StorageClass|VolumeAttributesClass|Reason|Age|+VolumeMode",
        _build_volume_cells,
    ),
    "Namespace": ("Status|Age", _build_namespace_cells),
    "ConfigMap": ("#Data|Age", _build_data_count_cells),
    "Secret": ("Type|#Data|Age", _build_secret_cells),
    "Event": (
        "Last Seen|Type|Reason|Object|+Subobject|+Source|Message|+First Seen|+#Count|+Name",
        _build_event_cells,
    ),
    "Lease": ("Holder|Age", _build_lease_cells),
    "PodDisruptionBudget": ("Min Available|Max Unavailable|#Allowed Disruptions|Age", _build_budget_cells),
    "StorageClass": (
        "Provisioner|ReclaimPolicy|VolumeBindingMode|AllowVolumeExpansion|Age",
        _build_storage_class_cells,
    ),
    "Endpoints": ("Endpoints|Age", _build_endpoints_cells),
    "EndpointSlice": ("AddressType|Ports|Endpoints|Age", _build_endpoint_slice_cells),
    "ServiceAccount": ("Age", _build_service_account_cells),
    "RoleBinding": ("Role|Age|+Users|+Groups|+ServiceAccounts", _build_role_binding_cells),
    "ClusterRoleBinding": ("Role|Age|+Users|+Groups|+ServiceAccounts", _build_role_binding_cells),
    "Role": ("Created At", _build_created_at_cells),
    "ClusterRole": ("Created At", _build_created_at_cells),
    "NetworkPolicy": ("Pod-Selector|Age", _build_network_policy_cells),
    "PriorityClass": ("#Value|Global-Default|Age|+PreemptionPolicy", _build_priority_class_cells),
}


def build_column_definitions(resource: ApiResource) -> list[Object]:
    text = _TABLES[resource.kind][0] if resource.kind in _TABLES else "Created At"
    columns: list[Column] = [*_parse_columns(text)]
    if resource.kind != "Event":
        columns.insert(0, ("Name", "string", 0))
    return [
        {
            "name": name,
            "type": kind,
            "format": "name" if name == "Name" else "",
            "description": name,
            "priority": priority,
        }
        for name, kind, priority in columns
    ]


def build_row(resource: ApiResource, item: Object, include_policy: str) -> Object:
    """Build a table row. ``include_policy`` is the client's ``includeObject`` policy: Metadata, Object or None."""
    _, build_cells = _TABLES.get(resource.kind, ("", _build_created_at_cells))
    cells = build_cells(item)
    if resource.kind != "Event":
        cells = [item["metadata"]["name"], *cells]
    table_row: Object = {"cells": cells}
    if include_policy == "Object":
        table_row["object"] = item
    elif include_policy != "None":
        table_row["object"] = to_partial_metadata(item)
    return table_row


def to_partial_metadata(item: Object) -> Object:
    """Reduce an object to its PartialObjectMetadata."""
    return {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": item["metadata"]}


def build_table(
    resource: ApiResource, items: list[Object], metadata: Object, include_policy: str, *, columns: bool = True
) -> Object:
    """Build a Table with one row per item."""
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": metadata,
        "columnDefinitions": build_column_definitions(resource) if columns else None,
        "rows": [build_row(resource, item, include_policy) for item in items],
    }
